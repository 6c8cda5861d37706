"""A confirmed change does what its preview showed, and a preview refuses and warns as the change would."""

import json
import unittest
from datetime import datetime

from confluent_kafka import Consumer

from tests.console.browser import ZONE, Keys, shared_browser
from tests.console.nodes import commit, dev, until


def ms(text):
    return int(datetime.fromisoformat(text).timestamp() * 1000)


class Previews(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node, cls.page = dev(cls.addClassCleanup, "--set", "group.initial.rebalance.delay.ms=0"), shared_browser()

    def create(self, topic, *settings, records=()):
        self.node.cli("topic", "create", topic, "-p1", *(f"--config={setting}" for setting in settings))
        self.write(topic, records)

    def write(self, topic, records):
        self.node.cli("topic", "produce", topic, "--json", stdin="".join(json.dumps({"payload": "x"} | one) + "\n" for one in records))

    def offset(self, group):
        return self.node.api("group/describe", group=group)["data"][0]["partitions"][0]["committed_offset"]

    def member(self, group, topic):
        """A static member stays in its group when it closes."""
        config = {"bootstrap.servers": self.node.kafka, "group.id": group, "group.instance.id": "one", "enable.auto.commit": False}
        consumer = Consumer(config | {"session.timeout.ms": 600_000, "max.poll.interval.ms": 600_000, "log_level": 0})
        consumer.subscribe([topic])
        until(lambda: consumer.poll(0.2) or consumer.assignment())
        consumer.close()

    def assert_refused(self, text):
        self.page.see(text, within="dialog [role=alert]")
        self.assertTrue(self.page.run("return document.querySelector('dialog .actions button:last-child').disabled"))

    def test_a_time_is_read_as_the_list_shows_it(self):
        page, start = self.page, ms("2025-07-01T10:00Z")
        self.create("timed", "retention.ms=-1", records=[{"ts": start + number * 600_000} for number in range(30)])
        commit(self.node, "timed", "timed", [0])
        page.open(self.node, "topics", "timed")
        page.see("30 records")
        shown = page.text("[aria-label='Partition 0, offset 10']")
        self.assertEqual(shown, "2025-07-01 13:40:00.000")
        page.press("Download")
        page.type(**{"from": shown})
        self.assertEqual(json.loads(page.download("Download", "timed.jsonl").splitlines()[0])["offset"], 10)

        page.open(self.node, "groups", "timed")
        page.press("Reset offsets")
        for text, refusal in {"2025-10-26 02:30": "02:30:00+02:00 or", "2025-03-30 02:30": "skip", "2025-07-01T13": "not a local time"}.items():
            page.type(to=text)
            self.assert_refused(refusal)
        for text, count in {"2025-07-01T13:40Z": 22, "2025-07-01 13:40 +03:00": 4, "2025-7-1": None, shown: 10}.items():
            page.type(to=text)
            page.see(f"skips {count}" if count else "2025-07-01 00:00:00.000", within="dialog")
        page.confirm("Reset")
        self.assertEqual(self.offset("timed"), 10)

        page.open(self.node, "topics", "timed")
        page.press("Delete records")
        page.type(to=shown, confirm="timed")
        page.see(f"{shown} in {ZONE}", "up to 10 records", "13:40:00.000+02:00", within="dialog")
        page.check("local-time")
        page.confirm("Delete")
        page.see("20 records")

    def test_a_reset_applies_its_preview_and_is_undone(self):
        page = self.page
        self.create("moving", records=[{}] * 5)
        commit(self.node, "moving", "moving", [2])
        page.open(self.node, "groups", "moving")
        page.press("Undo reset")
        self.assert_refused("no reset to undo")
        page.confirm("Close")
        page.press("Reset offsets")
        page.type(to="1ms")
        page.see("skips 3", f"in {ZONE}", within="dialog")
        self.assertRegex(page.text("dialog .command"), r"--to \d{4}-\S+Z")
        self.write("moving", [{}] * 4)
        page.confirm("Reset")
        self.assertEqual(self.offset("moving"), 5)

        page.press("Undo reset")
        page.see("rereads 3", "--undo", within="dialog")
        page.check("undo")
        self.node.cli("group", "seek", "moving", "--to", "7")
        page.press("Undo")
        page.see("as after another reset", within="dialog")
        page.confirm("Close")
        page.press("Undo reset")
        page.see("rereads 2", within="dialog")
        page.confirm("Undo")
        self.assertEqual(self.offset("moving"), 5)

    def test_a_pause_stores_the_first_offsets_of_its_preview(self):
        page = self.page
        self.create("unread", records=[{}] * 3)
        self.node.cli("group", "alter", "unread", "--set", "offsets.policy=kafka")
        self.member("unread", "unread")
        page.open(self.node, "groups", "unread")
        page.press("Pause")
        page.choose("unread_from", "latest")
        page.see("unread-0\t3", within="dialog")
        self.write("unread", [{}] * 4)
        page.confirm("Pause")
        self.assertEqual(self.offset("unread"), 3)

    def test_no_change_reaches_a_topic_that_was_created_again(self):
        page, node = self.page, self.node
        self.create("again", records=[{}] * 2)
        for path, control, fields, verb in [
            ("topics/again", "Delete topic", {"confirm": "again"}, "Delete"),
            ("topics/again", "Delete records", {"confirm": "again"}, "Delete"),
            ("topics/again", "Add partitions", {"to": "2"}, "Add"),
            ("topics/again/configuration", "Edit retention.ms", {"value": "1"}, "Change"),
            ("groups/again", "Reset offsets", {"to": "latest"}, "Reset"),
        ]:
            commit(node, "again", "again", [1])
            page.open(node, *path.split("/"))
            page.press(control)
            page.type(**fields)
            page.focus(verb)
            node.cli("topic", "delete", "again")
            self.create("again", records=[{}] * 2)
            before = node.cli("topic", "describe", "again")
            page.press(verb)
            page.see("created again", within="dialog [role=alert]")
            page.confirm("Close")
            self.assertEqual(node.cli("topic", "describe", "again"), before)

    def test_a_reset_that_was_previewed_after_a_topic_was_created_again_is_applied(self):
        page, node = self.page, self.node
        for count in [2, 3]:
            node.cli("topic", "delete", "anew", "--if-exists")
            self.create("anew", records=[{}] * count)
            commit(node, "anew", "anew", [0])
            if count == 2:
                page.open(node, "groups", "anew")
            page.press("Reset offsets")
            page.type(to="latest")
            page.see(f"skips {count}", within="dialog")
            page.confirm("Reset")
            self.assertEqual(self.offset("anew"), count)

    def test_a_reset_does_not_create_a_deleted_group_again(self):
        page, node = self.page, self.node
        self.create("left", records=[{}] * 2)
        commit(node, "dropped", "left", [1])
        page.open(node, "groups", "dropped")
        page.press("Reset offsets")
        page.see("rereads 1", within="dialog")
        node.cli("group", "delete", "dropped")
        page.press("Reset")
        page.see("dropped", within="dialog [role=alert]")
        page.confirm("Close")
        self.assertNotIn("dropped", node.cli("group", "list"))

    def test_no_name_hides_the_loss_in_a_preview(self):
        self.create("try--dry-run", records=[{}] * 2)
        self.page.open(self.node, "topics", "try--dry-run")
        self.page.press("Delete topic")
        self.page.see("up to 2 record(s)", within="dialog")

    def test_a_change_with_many_notes_counts_those_that_it_leaves_out(self):
        page, node = self.page, self.node
        node.cli("topic", "create", "cut", "-p8")
        for partition in range(8):
            node.cli("topic", "produce", "cut", f"-p{partition}", stdin="x\ny\n")
        commit(node, "cut", "cut", [0] * 8)
        node.cli(*"group seek cut --to latest".split())
        node.cli(*"topic trim cut --to 1".split())
        page.open(node, "groups", "cut")
        page.press("Undo reset")
        page.confirm("Undo")
        page.see("5 more notes", "--undo", within=".toasts")

    def test_a_preview_counts_what_a_policy_or_a_size_deletes(self):
        page, node = self.page, self.node
        self.create("table", "cleanup.policy=compact", "retention.ms=1", records=[{"key": str(key)} for key in range(500)])
        page.open(node, "topics", "table", "configuration")
        page.press("Edit cleanup.policy")
        page.type(value="compact,delete")
        page.see("records older than 1 ms, even the last of a key: up to 500 record(s) now", within="dialog")

        self.create("sized", "segment.bytes=1MiB")
        for _ in range(5):
            self.write("sized", [{"payload": "x" * 600_000}])
        page.open(node, "topics", "sized", "configuration")
        page.press("Edit retention.bytes")
        page.type(value="1MiB")
        page.see("up to 3 record(s) now, the newest of them", within="dialog")
        page.check("loss-by-size")
        page.confirm("Change")
        segments = node.api("topic/why-kept", topic="sized")["data"][0]["segments"]
        self.assertEqual(min(one["base_offset"] for one in segments if one["is_held"]), 3)

    def test_a_preview_refuses_what_the_change_would(self):
        page, node = self.page, self.node
        self.create("team.a", "cleanup.policy=compact", "max.message.bytes=100")
        node.cli(*"limit set team --prefix team. --partitions 1".split())
        page.open(node, "topics")
        page.press("Create topic")
        for fields, refusal in [({"topic": "a b"}, "a b"), ({"topic": "team.b"}, "limit"), ({"topic": "b", "config": "cleanup.policy=never"}, "never")]:
            page.type(**fields)
            self.assert_refused(refusal)
        page.check("refused")
        page.keys(Keys.ESCAPE)

        commit(node, "running", "team.a", [0])
        self.member("running", "team.a")
        for route, body in [
            ("topic/create", {"topic": "team.a"}),
            ("topic/create", {"topic": "wide", "replicas": 2}),
            ("topic/add-partitions", {"topic": "team.a", "to": 2}),
            ("topic/produce", {"topic": "team.a", "value": "no key"}),
            ("topic/produce", {"topic": "team.a", "key": "k", "value": "x" * 100}),
            ("topic/produce", {"topic": "team.a", "key": "k", "value": "v", "partition": 1}),
            ("topic/produce", {"topic": "absent", "value": "v"}),
            ("cluster/config/set", {"set": "log.cleaner.threads=many"}),
            ("cluster/config/set", {"set": "no.such.key=1"}),
            ("group/seek", {"group": "running", "to": "earliest"}),
            ("group/delete", {"group": "running"}),
            ("user/create", {"user": ""}),
            ("user/create", {"user": "a\nb"}),
            ("user/create", {"user": "u" * 40_000}),
            ("user/delete", {"user": "absent"}),
            ("acl/add", {"principal": "ann", "topic": "t", "operation": "read"}),
            ("quota/set", {"user": "", "produce": "1MiB"}),
            ("quota/set", {"user": "u" * 40_000, "produce": "1MiB"}),
            ("quota/delete", {"user": "absent"}),
            ("rebalance/cancel", {}),
            ("broker/drain", {"broker": 9}),
            ("broker/undrain", {"broker": 9}),
        ]:
            with self.subTest(f"{route} {body}"[:100]):
                password = {"password": "a long secret"} if route == "user/create" else {}
                statuses = [node.status(route, body | more) for more in [{"dry_run": True}, password]]
                self.assertNotIn(200, statuses)

    def test_a_preview_warns_of_what_is_probably_not_meant(self):
        page = self.page
        self.node.cli(*"quota set --user ann --produce 1MiB".split())
        for path, control, fields, warning in [
            ("topics", "Create topic", {"topic": "brief", "config": "retention.ms=3"}, "means 3 millisecond(s)"),
            ("quotas", "Add quota", {"user": "ann", "produce": "2MiB"}, "1.0 MiB/s becomes 2.0 MiB/s"),
            ("quotas", "Add quota", {"user": "ann ", "produce": "2MiB"}, "ends with a space"),
            ("access", "Create user", {"user": "ann "}, "ends with a space"),
            ("schemas", "Register a schema", {"subject": "ordres-value", "schema": '"int"'}, "Subject ordres-value is new"),
        ]:
            page.open(self.node, path)
            page.press(control)
            page.type(**fields)
            page.see(warning, within="dialog .warn")
            self.assertNotIn("compatible", page.text("dialog"))
            page.check(f"warning-{path}")
