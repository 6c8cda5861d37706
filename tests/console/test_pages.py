"""Every page against three open nodes. The tests run in order: the first needs an empty cluster, and the last kills nodes."""

import itertools
import json
import time
import unittest

from confluent_kafka import Consumer, Producer

from tests.console.browser import Keys, shared_browser
from tests.console.nodes import Node, commit, start_cluster, until

MARKUP = '<b>"x"</b><img src=x onerror=alert(1)>'


class Pages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.browser = shared_browser()
        cls.nodes = start_cluster(cls.addClassCleanup)
        cls.node = cls.nodes[0]

    def test_1_shortcuts_reach_each_page_of_an_empty_cluster(self):
        page = self.browser
        page.open(self.node)
        page.see("The cluster is healthy", "0 topics", *(node.kafka for node in self.nodes), self.nodes[2].grpc)
        page.check("empty-overview")
        texts = ["No topics", "No subjects", "No groups", "Configuration", "Nothing to move", "No links", "No transactions", "ACLs are off", "No quotas"]
        for key, text in zip("tsgbrlxuq", texts, strict=True):
            page.keys("g", key)
            page.see(text)
            page.check(f"empty-{key}")
        background = "return getComputedStyle(document.body).backgroundColor"
        light = page.run(background)
        page.press("Switch theme")
        self.assertNotEqual(page.run(background), light)
        page.press("Switch theme")

    def test_2_a_topic_is_created_changed_and_deleted_after_confirmation(self):
        page = self.browser
        page.open(self.node, "topics")
        page.press("Create topic")
        page.keys("draft", Keys.TAB, "4")
        page.see("thalweg topic create draft", "--partitions 4")
        page.check("create")
        self.assertNotIn("draft", self.node.cli("topic", "list"))
        page.confirm("Create")
        page.see("No records")
        page.press("Configuration")
        page.press("Edit retention.ms")
        page.type(value="2h")
        page.confirm("Change")
        page.see("7200000")
        page.check("configuration")
        page.press("Add partitions")
        page.keys("4")
        page.see("It has 4 partitions", "can only grow")
        page.type(to="6")
        page.see("thalweg topic add-partitions draft", "--to 6", "cannot shrink again", "No group was found")
        page.check("add-partitions")
        page.confirm("Add")
        until(lambda: len(self.node.api("topic/describe", topic="draft")["data"][0]["partitions"]) == 6)
        page.press("Delete topic")
        page.keys("wrong", Keys.ENTER)
        page.see("thalweg topic delete draft")
        self.assertIn("draft", self.node.cli("topic", "list"))
        page.type(confirm="draft")
        page.confirm("Delete")
        page.see("No topics")

    def test_3_records_are_browsed_searched_tailed_and_produced(self):
        page = self.browser
        self.node.cli("topic", "create", "notes", "-p1", "-r3")
        producer = Producer({"bootstrap.servers": self.node.kafka})
        for number in range(70):
            producer.produce("notes", f"note-{number}.", f"k{number}")
        producer.produce("notes", "é" * 5_000 + "the end")
        producer.produce("notes", b"\xff\x00\x01")
        producer.produce("notes", json.dumps({"id": 2**63 - 1, "html": MARKUP}), MARKUP, headers={MARKUP: MARKUP})
        producer.flush()
        page.open(self.node, "topics", "notes")
        page.see("50 records, newest first", "ff 00 01", MARKUP)
        page.keys("j", Keys.ENTER)
        page.see('"id": 9223372036854775807', MARKUP, within="dialog")
        page.check("record-markup")
        page.press("Value as Hex")
        page.see("000000  7b 22 69 64")
        page.keys(Keys.ESCAPE, "jj", Keys.ENTER)
        page.see("éthe end")
        page.keys(Keys.ESCAPE)
        page.press("Load more")
        page.see("73 records", "note-0.")
        page.keys(Keys.ESCAPE, "/", "note-6", Keys.ENTER)
        page.see("11 records")
        page.type(contains="", key="k6" + Keys.ENTER)
        page.see("1 record,", "note-6.")
        page.type(key="", where="id >" + Keys.ENTER)
        page.see("expected a value at the end")
        page.type(where=f"id > {2**63 - 2} and html contains '<b>'" + Keys.ENTER)
        page.see("1 record,", "73 searched", "--where")
        page.check("json-filter")
        page.press("Download")
        page.see("topic consume", "--json", within="dialog")
        self.assertEqual(page.download("Download", "notes.jsonl"), self.node.cli(*"topic consume notes -o72 -e --json".split()))
        page.see("Saved 1 record")
        page.check("download")
        page.keys(Keys.ESCAPE)
        page.choose("start", "Offset")
        page.type(where="", offset="68" + Keys.ENTER)
        page.driver.refresh()
        page.see("5 records, oldest first")
        page.choose("start", "Time")
        page.run("document.querySelector('[name=time]').value = '2999-01-01T00:00'")
        page.press("Search")
        page.see("0 records, oldest first", "@3247")
        page.press("Live tail")
        page.see("73 records")
        page.press("Produce a record")
        page.type(key="from-form", value="two\nlines", header="a=b")
        page.see("--header", within="dialog")
        page.check("produce")
        page.confirm("Produce")
        page.see("74 records", "from-form")
        self.assertEqual(self.node.cli("topic", "consume", "notes", "-o73", "-e", "-f%k %h %s"), "from-form a=b two\nlines")
        self.node.cli("topic", "alter", "notes", "--set", "retention.groups=archivists")
        page.press("Retention")
        page.see("retention.ms", "active segment", "archivists\t0\tNone")
        page.check("retention")

    def test_4_a_group_shows_lag_and_causes_and_is_reset_after_a_preview(self):
        page, group = self.browser, f"../{MARKUP}?#%"
        self.node.cli("topic", "create", "jobs", "-p2", "-r3")
        self.node.cli("topic", "produce", "jobs", "-p0", stdin="x\n" * 1_234)
        commit(self.node, group, "jobs", [200, 2**53 + 1])
        config = {"bootstrap.servers": self.node.kafka, "group.id": group, "client.id": MARKUP, "enable.auto.commit": False}
        member = Consumer(config | {"max.poll.interval.ms": 3_600_000})
        self.addCleanup(member.close)
        member.subscribe(["jobs"])
        until(lambda: member.poll(0.1))
        page.open(self.node, "groups")
        page.see("1,034", "Stable")
        page.press(group)
        page.see("1,034", "9007199254740993", f"Joined: {MARKUP}")
        page.check("group-markup")
        page.press("Delete group")
        page.see("has members; stop them first")
        page.confirm("Close")
        page.press("Reset offsets")
        page.see("--live", within="[role=alert]")
        self.assertEqual(self.node.api("group/describe", group=group)["data"][0]["total_lag"], 1_034)
        page.press("live", " ")
        page.see("--live", "--to earliest", within="dialog .command")
        page.see("rereads 200", "rereads 9,007,199,254,740,993")
        page.check("reset")
        page.confirm("Reset")
        page.see("1,234", within=".stats")

    def test_5_consumer_and_share_groups_show_their_type_and_lag(self):
        page, node = self.browser, self.node
        node.cli("topic", "create", "tasks", "-p1", "-r3")
        node.cli("topic", "produce", "tasks", stdin="x\n" * 50)
        node.cli(*"topic consume tasks -G modern --protocol consumer -c 7".split())
        node.cli(*"topic consume tasks -G workers --share -o beginning -c 9".split())
        for group, texts in {"modern": ["Consumer", "Lag in records\n43", "Epoch"], "workers": ["Share", "Waiting\n41"]}.items():
            page.open(node, "groups", group)
            page.see(*texts)
            page.check(f"group-{group}")
        page.keys("gg")
        page.see("Consumer\t43", "Share\t41")
        page.open(node, "topics", "tasks", "consumers")
        page.see("modern\tEmpty\tConsumer\t0\t43", "workers\tEmpty\tShare\t0\t41", "group list", "--topic tasks")
        self.assertNotIn("Classic", page.text())
        page.check("consumers")
        node.cli(*"topic trim tasks:0 --to 12".split())
        page.open(node, "groups", "workers")
        page.see("Deleted unprocessed\n3", "lost 3 record(s) of tasks-0")
        page.check("group-deleted")
        page.keys("go")
        page.see("Overview", "Share group workers has no worker")
        page.open(node, "groups", "workers")
        page.press("Delete group")
        page.see("thalweg group delete workers")
        page.check("delete-group")
        self.assertIn("workers", node.cli("group", "list"))
        page.confirm("Delete")
        page.see("modern")
        self.assertNotIn("workers", node.cli("group", "list"))

    def test_5_only_a_group_that_is_far_behind_does_not_keep_up(self):
        page, node = self.browser, self.node
        node.cli("topic", "create", "steady", "-p1", "-r3")
        producer = Producer({"bootstrap.servers": node.kafka})
        # The group commits 2 of 3,003 records, so it reads more slowly than they were written.
        for timestamp in [int(time.time() - 3_600) * 1_000] * 3 + [0] * 3_000:
            producer.produce("steady", "x", timestamp=timestamp)
        producer.flush()
        for offset in [0, 2]:
            commit(node, "slow", "steady", [offset])
        page.open(node, "groups", "slow")
        page.see("3,001")
        self.assertNotIn("Keeping up", page.text())

        offsets = itertools.count(3_003)

        def keeps_up():
            producer.produce("steady", "x")
            producer.flush()
            commit(node, "close", "steady", [next(offsets)])
            page.open(node, "groups", "close")
            page.see("Caught up")
            return "Keeping up" in page.text()

        until(keeps_up, page.text)
        page.check("keeping-up")

    def test_6_an_open_transaction_shows_its_partitions_and_records_show_its_outcome(self):
        page = self.browser
        self.node.cli("topic", "create", "ledger", "-p1", "-r3")
        producer = Producer({"bootstrap.servers": self.node.kafka, "transactional.id": MARKUP, "transaction.timeout.ms": 900_000})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("ledger", "x")
        producer.flush()
        page.open(self.node, "transactions")
        page.see("Ongoing")
        page.check("transactions")
        page.press(MARKUP)
        page.see("ledger\t0\t0")
        page.check("transaction")
        other = Producer({"bootstrap.servers": self.node.kafka, "transactional.id": "other"})
        other.init_transactions()
        other.begin_transaction()
        other.produce("ledger", "y")
        other.commit_transaction()
        self.node.cli("topic", "produce", "ledger", stdin="z\n")
        page.open(self.node, "topics", "ledger")
        page.press("uncommitted", " ")
        page.press("Live tail")
        page.see("Open\tnull\tx", "–\tnull\tz", "\ty")
        # The marker of a commit is written after the response.
        until(lambda: page.press("Search") or page.see("3 records") or "Pending\tnull\ty" in page.text(), page.text)
        page.check("records-open")
        page.press("Live tail")
        page.see("Open\tnull\tx")
        producer.abort_transaction()
        page.see("Aborted\tnull\tx", "Committed\tnull\ty")
        page.check("records-aborted")
        page.press("Partition 0, offset 0")
        page.see("was aborted", within="dialog")
        page.check("record-aborted")
        page.keys(Keys.ESCAPE)
        page.press("uncommitted", " ")
        page.press("Search")
        page.see("2 records")
        self.assertNotIn("--uncommitted", page.text())
        self.assertNotIn("Aborted", page.text("tbody"))

    def test_6_brokers_are_configured_together_or_alone(self):
        page, node = self.browser, self.node

        def values():
            return [node.cli(*f"cluster config get log.retention.bytes --broker {broker}".split()).strip() for broker in [1, 2]]

        page.open(node, "brokers")
        page.press("2")
        for scope, value, expected in [("All brokers", "1TiB", [2**40] * 2), ("Only broker 2", "2TiB", [2**40, 2**41])]:
            page.type(filter="log.retention")
            page.press("Edit log.retention.bytes")
            page.type(value=value)
            page.choose("scope", scope)
            page.see(f"log.retention.bytes={value}", within="dialog")
            self.assertEqual("will lose all but the last 1.0 TiB" in page.text("dialog"), scope == "All brokers")
            page.check("broker-setting")
            page.confirm("Change")
            until(lambda expected=expected: values() == [str(one) for one in expected], values)
        page.type(filter="")
        page.see("2 TiB\tbroker")
        page.check("broker")

    def test_6_limits_show_their_usage_and_quotas_their_throttled_users(self):
        self.node.cli(*"quota set --user ANONYMOUS --produce 1".split())
        self.addCleanup(self.node.cli, *"quota delete --user ANONYMOUS".split())
        self.node.cli(*"topic create capped -p 2".split())
        self.addCleanup(self.node.cli, *"topic delete capped".split())
        self.node.cli(*"topic produce capped --value a".split())
        self.node.cli(*"limit set team --prefix capped --partitions 5 --bytes 1".split())
        self.addCleanup(self.node.cli, *"limit delete team".split())
        self.browser.open(self.node, "quotas")
        self.browser.see("ANONYMOUS\tProduce", "team\tcapped\tfull\t2 of 5", "of 1 B")
        self.browser.check("limits")

    def test_6_quotas_are_added_changed_and_deleted(self):
        page = self.browser
        self.node.cli(*"quota set --default-user --fetch 1GiB".split())
        page.open(self.node, "quotas")
        page.press("Add quota")
        page.choose("client_id_kind", "Default")
        page.type(user=MARKUP, produce="10MiB", request_time="50")
        page.see("thalweg quota set", "--default-client-id", "--request-time 50")
        page.check("add-quota")
        page.confirm("Add")
        page.see(f"{MARKUP}\tdefault\t10 MiB/s\t–\t50%", "default\tany\t–\t1 GiB/s")
        page.check("quotas")
        name = f"the quota of user {MARKUP} and the default client id"
        page.press(f"Edit {name}")
        page.type(fetch="2MiB")
        page.confirm("Change")
        page.see("10 MiB/s\t2 MiB/s\t50%")
        page.press(f"Delete {name}")
        page.press("fetch", " ")
        page.check("delete-quota")
        page.confirm("Delete")
        page.see("default\t–\t2 MiB/s\t–")

    def test_7_a_plan_is_applied_and_canceled_and_a_broker_is_drained(self):
        page, node = self.browser, self.node

        def brokers():
            return {one["replicas"][0] for one in node.api("topic/describe", topic="skewed")["data"][0]["partitions"]}

        node.cli("broker", "cordon", "3")
        node.cli("topic", "create", "skewed", "-p6", "-r1")
        node.cli("broker", "uncordon", "3")
        for partition in range(6):
            node.cli("topic", "produce", "skewed", f"-p{partition}", stdin=("x" * 10_000 + "\n") * 300)
        node.cli("cluster", "config", "set", "follower.replication.throttled.rate", "1024")
        page.open(node, "rebalance")
        page.see("to copy", "skewed-")
        page.check("plan")
        page.press("Apply plan")
        page.confirm("Apply")
        page.see("Plan in progress", "Moving")
        page.check("progress")
        self.assertEqual(node.api("rebalance/cancel", {"dry_run": True})["data"]["plan"], node.api("rebalance/status")["data"]["plan"])
        page.press("Cancel plan")
        page.confirm("Cancel the moves")
        page.see("The plan has ended")
        self.assertNotIn("to copy", page.text())
        page.check("plan-ended")
        page.press("Propose a new plan")
        page.see("Proposed plan", "to copy")
        self.assertEqual(brokers(), {1, 2})
        node.request("/api/v1/broker/drain", {"broker": 2})
        page.press("Cancel plan")
        page.see("its moves start again", within="dialog")
        page.check("cancel-drain")
        page.press("Undrain broker 2")
        page.confirm("Undrain")
        page.see("The plan has ended")
        self.assertEqual(node.status("rebalance/cancel", {"dry_run": True}), 409)
        node.cli("cluster", "config", "set", "follower.replication.throttled.rate", "100000000")
        page.press("Drain broker 2")
        page.see("thalweg broker drain 2")
        page.check("drain")
        page.press("Drain")
        # The other topics have a replica on every broker, so only those of this one move.
        page.see("must keep its data", within="[role=alert]")
        page.confirm("Close")
        page.see("Drain blocked")
        page.check("drain-blocked")
        until(lambda: brokers() == {1, 3} and node.api("rebalance/status")["data"]["plan"] is None)
        page.press("Undrain broker 2")
        page.confirm("Undrain")
        until(lambda: not node.api("cluster/brokers")["data"]["brokers"][1]["draining"])

    def test_8_dead_nodes_are_reported_and_the_rest_stays_readable(self):
        page = self.browser
        until(lambda: any(sample["bytes_in"] for sample in self.node.api("cluster/throughput")["data"]))
        commit(self.node, "stranded", "skewed", [0] * 6)
        self.nodes[2].kill()
        until(lambda: any(topic["leaderless_partitions"] for topic in self.node.api("topic/list")["data"]))
        page.open(self.node)
        page.see("has 1 problem", "Down", "Start broker 3", "no leader")
        page.check("dead-overview")
        for path, text in {
            "topics": "offline",
            "topics/skewed/records": "have no leader and were not read",
            "topics/skewed/partitions": "No leader",
            "groups": "not counted in the lag",
            "groups/stranded": "have no leader and are not counted",
            "rebalance": "Down",
        }.items():
            page.open(self.node, *path.split("/"))
            page.see(text)
            page.check("dead-" + path.split("/")[-1])
        self.nodes[1].kill()
        until(lambda: any(check["status"] == "unknown" for check in self.node.api("cluster/health")["data"]["checks"]))
        page.open(self.node)
        until(lambda: "could not run" in page.text(".health"), page.text)
        page.check("dead-quorum")
        self.node.kill()
        page.keys("gt")
        page.see("This node does not respond")


class LinksAndTiers(unittest.TestCase):
    def test_a_linked_and_tiered_topic_is_shown(self):
        page, source, node = shared_browser(), Node(), Node()
        for one, flags in [(source, []), (node, ["--bucket", "bucket"])]:
            self.addCleanup(one.start("--listen", one.kafka, *flags, verb="dev").kill)
        source.wait().cli("topic", "produce", "payments", stdin="x\n" * 10)
        node.wait().cli("link", "create", "old", "--from", source.kafka, "--topics", "payments", "--acls", "false")
        until(lambda: node.api("link/list")["data"][0]["topic_count"])
        page.open(node)
        page.see("old\tCopying", source.kafka)
        page.check("links")
        page.open(node, "topics", "payments", "partitions")
        page.see("The link old copies this topic", "Tiered storage", "In the bucket")
        page.check("tiers")
        page.press("Copied by old")
        page.see("Lag in records\n0", "payments\tCopying\t0", "thalweg link status old")
        page.check("link")
        source.kill()
        page.see("Disconnected")
        page.see(source.kafka, within=".fault")
        page.check("link-disconnected")
