"""The API of an open node: defaults, checks against other sites, parameters and paging."""

import json
import unittest
from pathlib import Path

from confluent_kafka import Producer

from tests.console.nodes import Node, commit, free_port, until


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
            ("topic/consume", {"topic": "kept", "where": "a = 1 xor b = 2"}),
            ("topic/consume", {"topic": "kept", "matches": "("}),
            ("topic/consume", {"topic": "kept", "to": "17"}),
            ("topic/consume", {"topic": "kept", "from": "1h", "to": "2h"}),
            ("topic/consume", {"topic": "kept", "findings": "{}"}),
            ("topic/download", {"topic": "kept", "limit": 0}),
            ("topic/add-partitions", {"topic": "kept"}),
            ("acl/delete", {}),
            ("acl/add", {"principal": "a", "topic": "t", "consumer": True}),
            ("quota/set", {"user": "a", "default_user": True, "produce": 1}),
            ("quota/set", {"user": "*", "produce": 1}),
            ("user/create", {"user": "a"}),
            ("user/create", {"user": "User:a", "password": "p"}),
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

    def test_shown_commands_for_users_quotas_and_settings_do_the_same_when_pasted(self):
        node, text = self.dev("--set", "authorizer.enable=true", "--set", "super.users=User:ANONYMOUS"), "-it's $HOME `x`"
        node.cli("topic", "produce", "t", stdin="a\nb\n")
        commit(node, text, "t", [1])
        Path(node.directory.name, "password.txt").write_text("secret\n")
        acl = {"principal": text, "topic": text, "prefixed": True, "operation": ["describe-configs", "All"], "host": "10.0.0.0/8", "deny": True}
        for route, body, listing, count in [
            ("user/create", {"user": text}, "user/list", 1),
            ("acl/add", acl, "acl/list", 2),
            ("acl/delete", {**acl, "operation": "All"}, "acl/list", 1),
            ("quota/set", {"user": text, "default_client_id": True, "fetch": "1MiB"}, "quota/list", 1),
            ("quota/delete", {"user": text, "default_client_id": True}, "quota/list", 0),
            ("topic/add-partitions", {"topic": "t", "to": 9}, "group/list?topic=t", 1),
            ("group/delete", {"group": text}, "group/list?topic=t", 0),
        ]:
            command = node.api(route, {**body, "dry_run": True})["command"]
            node.paste(f"cd {node.directory.name}; {command}" + (" --yes" if route == "acl/delete" else ""))
            listed = node.api(listing)
            self.assertEqual(len(listed["data"]), count, route)
            self.assertEqual(len(json.loads(node.paste(listed["command"] + " --format json"))), count, route)
        node.paste(node.api("cluster/config/set", {"set": "log.retention.ms=9d", "broker": 1, "dry_run": True})["command"])
        listed = node.api("cluster/config/list", broker=1)
        self.assertIn({"name": "log.retention.ms", "value": "777600000", "source": "broker", "read_only": False}, listed["data"])
        self.assertEqual(json.loads(node.paste(listed["command"] + " --format json")), listed["data"])

    def test_no_answer_repeats_a_secret(self):
        for route, body in [
            ("cluster/config/set", {"set": "ssl.keystore.password=hunter2", "dry_run": True}),
            ("cluster/config/set", {"set": "ssl.keystore.password hunter2"}),
            ("cluster/config/set", {"set": "remote.storage.url=s3://key:hunter2@bucket", "dry_run": True}),
            ("user/create", {"user": "a", "password": "hunter2\n"}),
            ("user/create", {"user": "a", "password": "hunter2"}),
        ]:
            self.assertNotIn("hunter2", self.node.request(f"/api/v1/{route}", body).text)

    def test_conditions_on_json_fields_select_what_their_command_does(self):
        values = [{"n": 1, "s": "it's"}, {"n": 2.5, "s": "b", "ok": False}, {"n": "3", "a": [{"b c": None}, 7]}, [1], "text", None]
        self.node.cli("topic", "produce", "json", "-p0", stdin="".join(json.dumps(value) + "\n" for value in values) + "{broken\n")
        for conditions, offsets in {
            "n >= 1 and n < 2.5": [0],
            "n > 2": [1, 2],
            "a == 7 or s =~ ^it": [0, 2],
            'n == "3" and a[1] = 7 and a[0]."b c" == null': [2],
            "ok == false": [1],
            "ok != false": [0, 2, 3, 4, 5],
            's contains "\'"': [0],
            "[0] == 1": [3],
        }.items():
            found = self.node.api("topic/consume", {"topic": "json", "from": "earliest", "where": conditions})
            self.assertEqual([record["offset"] for record in found["data"]["records"]], offsets, conditions)
            self.assertEqual([json.loads(line)["offset"] for line in self.node.paste(found["command"]).splitlines()], offsets, conditions)

    def test_a_download_has_the_lines_of_its_command_and_stops_at_the_first_end(self):
        node = self.node
        node.cli("topic", "create", "saved", "-p2")
        producer = Producer({"bootstrap.servers": node.kafka, "transactional.id": "saved", "compression.type": "lz4"})
        producer.init_transactions()
        for end in [producer.commit_transaction, producer.abort_transaction]:
            producer.begin_transaction()
            for number in range(50):
                producer.produce("saved", "x" * 100_000, b"\xff", headers={"h": b"\xfe"}, partition=number % 2)
            producer.flush()
            end()
        for committed, count in [(True, 50), (False, 100)]:
            query = {"topic": "saved", "committed": committed}
            expected = node.paste(node.api("topic/download", {**query, "dry_run": True})["command"]).splitlines()
            steps = [node.api("topic/download", query)["data"]]
            if not committed:
                node.cli("topic", "produce", "saved", "-p1", stdin="late\n")
            while steps[-1]["remaining"]:
                steps.append(node.api("topic/download", {**query, "cursor": steps[-1]["cursor"], "until": steps[-1]["ends"]})["data"])
            self.assertLess(max(len(step["lines"]) for step in steps), 5 << 20)
            lines = "".join(step["lines"] for step in steps).splitlines()
            self.assertEqual(len(lines), count)
            self.assertTrue(sorted(lines) == sorted(expected))
        self.assertEqual(node.api("topic/download", {"topic": "saved", "limit": 3})["data"]["count"], 3)

    def test_the_serving_broker_has_the_address_that_other_clients_get(self):
        node, port = Node(), free_port()
        advertised = f"PLAINTEXT://127.0.0.7:{port},PLAINTEXT@127.0.0.1/32://{node.kafka}"
        self.addCleanup(node.start("--listen", node.kafka, "--advertised", advertised, verb="dev").kill)
        self.assertEqual(node.wait().api("cluster/brokers")["data"]["brokers"][0]["address"], f"127.0.0.7:{port}")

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
        self.node.cli("topic", "produce", "large", "-z", "zstd", stdin="needle\n" + ("x" * 100_000 + "\n") * 1000)
        pages = list(self.pages(topic="large", key="absent"))
        self.assertTrue(pages[0]["partial"])
        self.assertEqual(sum(page["scanned"] for page in pages), 1001)

    def test_a_search_of_many_partitions_stops_at_its_budget_and_continues(self) -> None:
        self.node.cli("topic", "create", "broad", "-p150")
        producer = Producer({"bootstrap.servers": self.node.kafka, "compression.type": "zstd"})
        for partition in range(150):
            producer.produce("broad", "x" * 900_000, partition=partition)
        producer.flush()
        pages = list(self.pages(topic="broad", key="absent", limit=10))
        self.assertTrue(pages[0]["partial"])
        self.assertLess(pages[0]["scanned"], 100)
        self.assertEqual(sum(page["scanned"] for page in pages), 150)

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
