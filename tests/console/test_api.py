"""The API of an open node: defaults, checks against other sites, parameters and paging."""

import json
import unittest

from confluent_kafka import Producer
from nodes import Node, commit, free_port, until


class Api(unittest.TestCase):
    @classmethod
    def dev(cls, *flags, **options):
        node = Node()
        cls.addClassCleanup(node.start("--listen", node.kafka, *flags, verb="dev", **options).kill)
        return node.wait()

    @classmethod
    def setUpClass(cls):
        cls.node = cls.dev("--console-hosts", "console.example")
        cls.node.cli("topic", "create", "kept")

    def test_the_console_is_on_by_default_only_for_loopback(self):
        self.assertIn(self.node.url, self.node.log.read_text())
        self.assertEqual(self.node.status("topic/list", headers={"X-Forwarded-For": "192.0.2.1"}), 404)
        for mode, host, status in [("auto", "0.0.0.0", 404), ("on", "0.0.0.0", 200), ("off", "127.0.0.1", 404)]:
            node = self.dev(*(["--console", mode] if mode != "auto" else []), host=host)
            self.assertEqual([node.request(path).status for path in ["/", "/api/v1/topic/list", "/metrics"]], [status, status, 200])
            node.kill()

    def test_other_sites_can_neither_read_nor_change(self):
        for headers in [
            {"Host": "other.example"},
            {"Host": "localhost.other.example"},
            {"Origin": "http://other.example"},
            {"Origin": "http://127.0.0.1:1"},
            {"Origin": "null"},
            {"Sec-Fetch-Site": "same-site"},
        ]:
            self.assertEqual(self.node.status("topic/list", headers=headers), 403, headers)
            self.assertEqual(self.node.status("topic/delete", {"topic": "kept"}, headers), 403, headers)
        self.assertEqual(self.node.status("topic/delete", {"topic": "kept"}, {"Content-Type": "text/plain"}), 415)
        self.assertEqual(self.node.status("topic/delete?topic=kept"), 405)
        self.node.api("topic/describe", headers={"Host": "console.example", "Origin": "https://console.example"}, topic="kept")
        self.assertRegex(self.node.request("/").getheader("Content-Security-Policy"), "default-src 'none'.*frame-ancestors 'none'")

    def test_bad_parameters_change_nothing(self):
        for route, body in [
            ("topic/delete", {"topic": "kept", "dryrun": True}),
            ("topic/delete", {"topic": "kept", "dry_run": "yes"}),
            ("topic/delete?dry_run=true", {"topic": "kept"}),
            ("topic/delete", ["kept"]),
            ("topic/create", {"topic": "new", "partitions": "--if-not-exists"}),
            ("topic/consume", {"topic": "kept", "limit": 201}),
            ("topic/consume", {"topic": "kept", "cursor": "x"}),
            ("topic/consume", {"topic": "kept", "from": "1767225600000"}),
            ("topic/produce", {"topic": "kept"}),
        ]:
            self.assertEqual(self.node.status(route, body), 400, (route, body))
        self.assertEqual(self.node.status("topic/produce", {"topic": "missing", "value": "x"}), 404)
        self.assertEqual(self.node.api("topic/consume", {"topic": "kept"})["data"]["records"], [])

    def test_the_items_of_a_body_are_limited_but_not_those_in_a_string(self):
        items = [{"": 0}] * 2_000
        for value, status in [(items, 413), (json.dumps(items), 200)]:
            self.assertEqual(self.node.status("topic/produce", {"topic": "kept", "value": value, "dry_run": True}), status)

    def test_shown_commands_do_the_same_when_pasted(self):
        node, text = self.node, "-it's $HOME\n`x`"
        node.paste(node.api("topic/create", {"topic": "--help", "dry_run": True})["command"])
        node.paste(node.api("topic/produce", {"topic": "--help", "key": text, "value": text})["command"])
        node.paste(node.api("topic/produce", {"topic": "--help", "key": "other", "tombstone": True})["command"])
        self.assertEqual([one["value"] for one in node.api("topic/consume", {"topic": "--help", "limit": 2})["data"]["records"]], [None] * 2)
        found = node.api("topic/consume", {"topic": "--help", "key": text})
        self.assertEqual([record["value"]["text"] for record in found["data"]["records"]], [text] * 2)
        self.assertEqual([json.loads(line)["payload"] for line in node.paste(found["command"]).splitlines()], [text] * 2)
        listed = node.api("topic/list")
        self.assertEqual(json.loads(node.paste(listed["command"] + " --format json")), listed["data"])
        self.assertIn(f"-b {node.kafka}`", node.request("/api/v1/topic/describe?topic=missing").text)

    def pages(self, **query):
        while True:
            page = self.node.api("topic/consume", query)["data"]
            yield page
            if not page["remaining"]:
                return
            query["cursor"] = page["cursor"]

    def test_pages_hold_each_record_once_in_time_order(self):
        self.node.cli("topic", "create", "paged", "-p20", "-c", "retention.ms=-1")
        producer = Producer({"bootstrap.servers": self.node.kafka, "transactional.id": "paged"})
        producer.init_transactions()
        producer.begin_transaction()
        for number in range(600):
            producer.produce("paged", str(number), partition=number % 20 if number < 300 else 3, timestamp=10**12 + number)
        producer.commit_transaction()
        for query, expected in [
            ({}, range(599, -1, -1)),
            ({"from": f"@{10**12 + 111}"}, range(111, 600)),
            ({"from": "earliest", "contains": "7"}, [number for number in range(600) if "7" in str(number)]),
        ]:
            # A page that ran out of time leaves earlier records of some partitions to the next page.
            for _ in range(5):
                pages = list(self.pages(topic="paged", **query))
                found = [int(record["value"]["text"]) for page in pages for record in page["records"]]
                self.assertCountEqual(found, expected)
                if not any(page["partial"] for page in pages):
                    break
            self.assertEqual(found, list(expected))

    def test_a_search_stops_at_its_budget_and_continues(self):
        self.node.cli("topic", "produce", "large", "-z", "zstd", stdin="needle\n" + ("x" * 100_000 + "\n") * 800)
        pages = list(self.pages(topic="large", key="absent"))
        self.assertTrue(pages[0]["partial"])
        self.assertEqual(sum(page["scanned"] for page in pages), 801)

    def separate_roles(self, *flags):
        coordinator, broker = Node(), Node()
        self.addCleanup(coordinator.start("--roles", "coordinator", "--coordinator-listen", coordinator.grpc).kill)
        self.assertEqual(coordinator.wait().status("session"), 503)
        self.addCleanup(broker.start("--roles", "broker", "--coordinators", coordinator.grpc, "--listen", broker.kafka, *flags).kill)
        return coordinator, broker.wait()

    def test_a_coordinator_without_a_broker_refuses_a_cluster_with_acls(self):
        coordinator, _ = self.separate_roles("--set", "authorizer.enable=true")
        self.assertEqual(coordinator.status("topic/list"), 403)

    def test_a_coordinator_without_a_broker_serves_the_console(self):
        coordinator, broker = self.separate_roles()
        broker.cli("topic", "produce", "t", stdin="a\nb\nc\n")
        commit(broker, "g", "t", [1])
        self.assertEqual([sample["records"] for sample in coordinator.api("group/lag-history", group="g")["data"]][:1], [2])

    def test_a_node_that_cannot_reach_its_advertised_address_is_usable(self):
        node = self.dev("--advertised", f"127.0.0.1:{free_port()}")
        node.api("topic/create", {"topic": "t"})
        node.api("topic/produce", {"topic": "t", "value": "v"})
        until(lambda: node.api("topic/consume", {"topic": "t"})["data"]["records"])
