"""POST ingest/TOPIC, with the requests that log shippers send."""

import base64
import contextlib
import gzip
import http.client
import json
import re
import socket
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote_plus

from tests.console.nodes import BINARY, dev, start_cluster, until

NDJSON = {"Content-Type": "application/x-ndjson"}
GZIP = {**NDJSON, "Content-Encoding": "gzip"}
JSON = {"Content-Type": "application/json"}
PASSWORD = "correct: horse"


def post(node, target, body, headers=NDJSON, source="127.0.0.1"):
    """Returns the status and the parsed response."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=90, source_address=(source, 0))
    connection.request("POST", f"/api/v1/ingest/{target}", body, headers)
    response = connection.getresponse()
    result = response.status, json.loads(response.read())
    connection.close()
    return result


def begin(case, target, start, missing, headers=NDJSON):
    """Sends `start`, and leaves the body's last `missing` bytes to the caller."""
    connection = http.client.HTTPConnection("127.0.0.1", case.node.port, timeout=90)
    case.addCleanup(connection.close)
    connection.request("POST", f"/api/v1/ingest/{target}", start, {**headers, "Content-Length": str(len(start) + missing)})
    return connection


def values(node, topic):
    return node.cli("topic", "consume", topic, "-e").splitlines()


def basic(user, password=PASSWORD):
    return {**NDJSON, "Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


class Open(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = dev(cls.addClassCleanup)

    def test_each_form_of_body_gives_the_same_records(self):
        self.node.cli("topic", "create", "forms", "-p", "1")
        records = ['{"date":1.10,"log":"M\\u00fcller"}', '{"log": "Zoë, \\"b\\""}']
        lines = "\n".join(records).encode()
        forms = [
            (lines, NDJSON),
            (gzip.compress(lines + b"\n"), GZIP),
            (gzip.compress(lines[:-3]) + gzip.compress(lines[-3:]), GZIP),
            (iter([lines[:9], lines[9:], b" " * 300_000]), NDJSON),
            (iter([lines[:9], lines[9:]]), NDJSON),
            (f"[{','.join(records)}]".encode(), JSON),
            ("".join(records).encode(), JSON),
        ]
        for number, (body, headers) in enumerate(forms):
            stored = [{"index": 0, "count": 2, "offset": 2 * number}]
            data = {"partition": 0, "stored_count": 2, "failed_count": 0, "stored": stored, "failed": []}
            self.assertEqual(post(self.node, "forms", body, headers), (200, {"data": data, "command": None, "notes": []}))
        self.assertEqual(post(self.node, "forms", b"")[0], 200)
        self.assertEqual(values(self.node, "forms"), records * len(forms))

    def test_a_full_limit_makes_senders_retry(self):
        self.node.cli("topic", "create", "capped", "-p", "1")
        self.assertEqual(post(self.node, "capped", "1")[0], 200)
        self.node.cli(*"limit set capped --prefix capped --bytes 1".split())
        self.addCleanup(self.node.cli, "limit", "delete", "capped")
        until(lambda: self.node.api("limit/list")["data"][0]["is_full"])
        status, reply = post(self.node, "capped", "2")
        self.assertEqual(status, 503)
        self.assertIn("limit 'capped' is full", reply["error"])
        self.assertEqual(values(self.node, "capped"), ["1"])

    def test_bad_records_cost_only_themselves_and_the_response_locates_the_others(self):
        self.node.cli("topic", "create", "mixed", "-p", "1", "-c", "max.message.bytes=2000")
        lines = [json.dumps({"n": number}) for number in range(500)]
        lines[100], lines[300] = '{"cut', json.dumps("x" * 3_000)
        status, reply = post(self.node, "mixed", "\n".join(lines))
        self.assertEqual((status, reply["error"]), (422, "498 of 500 records were stored: line 101 is not one JSON value in UTF-8"))
        runs = [(run["index"], run["count"], run["offset"]) for run in reply["data"]["stored"]]
        self.assertEqual(runs, [(0, 100, 0), (101, 199, 100), (301, 199, 299)])
        self.assertEqual([(run["index"], run["count"], run["may_be_stored"]) for run in reply["data"]["failed"]], [(100, 1, False), (300, 1, False)])
        self.assertIn("max.message.bytes", reply["data"]["failed"][1]["error"])
        self.assertEqual(post(self.node, "mixed", "1")[0], 200)
        self.assertEqual(values(self.node, "mixed"), lines[:100] + lines[101:300] + lines[301:] + ["1"])

    def test_a_body_larger_than_the_producers_buffer_keeps_its_order(self):
        self.node.cli("topic", "create", "large", "-p", "3")
        lines = [json.dumps([number, "x" * 2_000]) for number in range(3_000)]
        status, reply = post(self.node, "large", gzip.compress("\n".join(lines).encode()), GZIP)
        self.assertEqual((status, reply["data"]["stored"]), (200, [{"index": 0, "count": 3_000, "offset": 0}]))
        self.assertTrue(values(self.node, "large") == lines)

    def test_a_key_chooses_the_partition_as_for_other_producers(self):
        self.node.cli("topic", "create", "keyed", "-p", "16")
        for key in ["web-1", "web-2", "web-3", "\ufffd a+b"]:
            expected = self.node.api("topic/produce", {"topic": "keyed", "key": key, "value": "0"})["data"]["partition"]
            self.assertEqual(post(self.node, f"keyed?key={quote_plus(key)}", "1")[1]["data"]["partition"], expected)
        self.assertEqual(self.node.cli("topic", "consume", "keyed", "--key", "web-2", "-e"), "0\n1\n")

    def test_a_topic_that_is_made_anew_gets_the_next_records(self):
        for partitions in ["8", "1"]:
            self.node.cli("topic", "create", "anew", "-p", partitions)
            self.assertEqual(post(self.node, "anew", partitions)[0], 200)
            self.assertEqual(values(self.node, "anew"), [partitions])
            self.node.cli("topic", "delete", "anew", "--yes")

    def test_slow_senders_do_not_delay_another(self):
        self.node.cli("topic", "create", "slow", "-p", "1")
        slow = [begin(self, "slow", b"", 2, {**NDJSON, "Expect": "100-continue"}) for _ in range(12)]
        for connection in slow:
            # The node sends this when it starts to read the body.
            self.assertEqual(connection.sock.recv(12, socket.MSG_PEEK), b"HTTP/1.1 100")
        self.assertEqual(post(self.node, "slow", "0")[0], 200)
        for connection in slow:
            connection.send(b"12")
        self.assertEqual([connection.getresponse().status for connection in slow], [200] * 12)
        self.assertEqual(values(self.node, "slow"), ["0"] + ["12"] * 12)

    def test_large_bodies_that_are_half_read_leave_room_for_a_small_one(self):
        self.node.cli("topic", "create", "crowd", "-p", "1")
        crowd = [begin(self, "crowd", b"1".ljust((4 << 20) - 2) + b"\n", 1) for _ in range(12)]
        self.assertEqual(post(self.node, "crowd", "0")[0], 200)
        for connection in crowd:
            connection.send(b"2")
        self.assertEqual([connection.getresponse().status for connection in crowd], [200] * 12)
        self.assertEqual(sorted(values(self.node, "crowd")), ["0"] + ["1"] * 12 + ["2"] * 12)

    def test_a_body_that_keeps_arriving_is_read_to_its_end(self):
        self.node.cli("topic", "create", "distant", "-p", "1")

        def lines():
            for number in range(22):
                yield f"{number}\n".ljust(4_000).encode()
                time.sleep(1)

        self.assertEqual(post(self.node, "distant", lines())[0], 200)
        self.assertEqual(values(self.node, "distant"), [str(number) for number in range(22)])

    def test_a_body_that_is_cut_off_gets_a_status_that_shippers_retry(self):
        self.node.cli("topic", "create", "cut")
        connection = begin(self, "cut", b"1\n", 2)
        connection.sock.shutdown(socket.SHUT_WR)
        self.assertEqual(connection.getresponse().status, 408)
        self.assertEqual(values(self.node, "cut"), [])

    def test_a_refused_request_stores_nothing(self):
        self.node.cli("topic", "create", "kept")
        for status, target, body, headers in [
            (400, "kept", "[1, 2", JSON),
            (400, "kept", gzip.compress(b"1\n2\n")[:-1], GZIP),
            (400, "kept?dry_run=true", "1", NDJSON),
            (400, "kept?key=" + "k" * 257, "1", NDJSON),
            (400, "kept?key=%ff", "1", NDJSON),
            (400, "kept?key=a&key=b", "1", NDJSON),
            (400, "kept/more", "1", NDJSON),
            (400, "", "1", NDJSON),
            (403, "kept", "1", {**NDJSON, "Origin": "http://other.example"}),
            (403, "kept", "1", {**NDJSON, "Sec-Fetch-Site": "cross-site"}),
            (403, "kept", "1", {**NDJSON, "Host": "other.example"}),
            (404, "missing", "1", NDJSON),
            (413, "kept", "1".ljust((4 << 20) + 1), NDJSON),
            (413, "kept", gzip.compress(b"1".ljust((16 << 20) + 1)), GZIP),
            (413, "kept", "1\n" * 100_001, NDJSON),
            (415, "kept", "1", {}),
            (415, "kept", "1", {"Content-Type": "text/plain"}),
            (415, "kept", "1", {**NDJSON, "Content-Encoding": "br"}),
        ]:
            self.assertEqual(post(self.node, target, body, headers)[0], status, (target, body[:20], headers))
        self.assertEqual(self.node.status("ingest/kept"), 405)
        self.assertEqual(values(self.node, "kept"), [])
        self.assertNotIn("missing", self.node.cli("topic", "list"))

    def test_a_body_that_is_not_stored_uses_no_quota(self):
        node = self.node = dev(self.addCleanup)
        node.cli("topic", "create", "logs", "-p", "1")
        node.cli(*"quota set --client-id thalweg-console --produce 1000".split())
        cut = begin(self, "logs", b"1\n", 2 << 20)
        cut.sock.shutdown(socket.SHUT_WR)
        self.assertEqual(cut.getresponse().status, 408)
        self.assertEqual(post(node, "logs", "x" * (2 << 20), JSON)[0], 400)
        self.assertEqual(post(node, "logs", "x" * (2 << 20))[0], 422)
        self.assertEqual(post(node, "logs", json.dumps("x" * 900_000))[0], 200)
        self.assertEqual(post(node, "logs", "1")[0], 429)

    def test_a_topic_with_small_batches_refuses_none(self):
        for topic, limit in [("usual", 1 << 20), ("narrow", 20_000)]:
            self.node.cli("topic", "create", topic, "-p", "1", "-c", f"max.message.bytes={limit}")
            self.assertEqual(post(self.node, topic, "12345678\n" * 20_000)[0], 200)
        doctor = subprocess.run([BINARY, "doctor", "-b", self.node.kafka], capture_output=True, text=True).stdout
        self.assertIn("every partition has a leader", doctor)
        self.assertNotIn("topic narrow", doctor)

    def test_each_refusal_is_counted_and_doctor_names_it(self):
        node = dev(self.addCleanup)
        refusals = [
            (403, "host", "1", {**NDJSON, "Host": "other.example"}),
            (404, "missing", "1", NDJSON),
            # The sender is still writing when it is refused.
            (413, "large", "1\n" * (16 << 20), NDJSON),
            (415, "plain", "1", {"Content-Type": "text/plain"}),
            (422, "mixed", "1\ntext", NDJSON),
        ]
        node.cli("topic", "create", "mixed")
        for status, topic, body, headers in [*refusals, (200, "mixed", "1", NDJSON)]:
            self.assertEqual(post(node, topic, body, headers)[0], status)

        counted = re.findall(r'thalweg_ingest_responses_total{status="(\d+)"} 1\n', node.request("/metrics").text)
        self.assertEqual(sorted(map(int, counted)), [200, 403, 404, 413, 415, 422])
        doctor = subprocess.run([BINARY, "doctor", "-b", node.kafka], capture_output=True, text=True).stdout
        for status, topic, _, _ in refusals:
            self.assertRegex(doctor, rf"HTTP sender at 127.0.0.1 was refused 1 time\(s\) for topic {topic}, .*: status {status}: ")


class Secured(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        flags = ["--set", "authorizer.enable=true", "--set", "super.users=User:ANONYMOUS"]
        cls.node = node = start_cluster(cls.addClassCleanup, *flags, secured="SASL_PLAINTEXT")[0]
        for topic in ["logs", "busy", "secret", "metered"]:
            node.cli("topic", "create", topic, "-p", "3", "-r", "3")
        for user in ["shipper", "fleet", "reader", "local"]:
            node.cli("user", "create", user, "--password-stdin", stdin=PASSWORD)
        node.cli(*"acl add --principal shipper --operation write --topic logs".split())
        node.cli(*"acl add --principal fleet --operation write --topic busy".split())
        node.cli(*"acl add --principal reader --operation read --topic secret".split())
        node.cli(*"acl add --principal local --operation write --topic secret --host 127.0.0.1".split())

    def test_a_sender_is_listed_once_with_its_own_address(self) -> None:
        self.node.cli("topic", "create", "listed")
        self.node.cli(*"acl add --principal shipper --operation write --topic listed".split())
        headers = {**basic("shipper"), "User-Agent": "Shipper/1.0"}
        self.assertEqual(post(self.node, "listed", b'{"a":1}', headers, source="127.0.0.7")[0], 200)
        rows = json.loads(self.node.cli(*"client list --topic listed --format json".split()))
        shown = [[row[key] for key in ("user", "client_id", "address", "library", "role")] for row in rows]
        self.assertEqual(shown, [["shipper", "(ingest)", "127.0.0.7", "Shipper/1.0", "writer"]])

    def test_a_password_or_a_token_gives_the_rights_of_its_user(self):
        token = self.node.api("login", {"user": "shipper", "password": PASSWORD})["data"]["token"]
        for status, topic, headers in [
            (200, "logs", basic("shipper")),
            (200, "logs", {**NDJSON, "Authorization": f"Bearer {token}"}),
            (401, "logs", basic("shipper", "wrong")),
            (401, "logs", basic("nobody")),
            (401, "logs", {**NDJSON, "Authorization": "Basic ?"}),
            (401, "logs", {**NDJSON, "Authorization": "Bearer "}),
            (401, "logs", NDJSON),
            (403, "logs", {**basic("shipper"), "Origin": "http://other.example"}),
            (403, "secret", basic("shipper")),
            (403, "secret", basic("reader")),
        ]:
            self.assertEqual(post(self.node, topic, str(status), headers)[0], status, (topic, headers))
        self.assertEqual((values(self.node, "logs"), values(self.node, "secret")), (["200"] * 2, []))
        self.assertEqual(self.node.status("topic/list", headers=basic("shipper")), 401)
        self.assertIn("Basic", self.node.request("/api/v1/ingest/logs", {}).getheader("WWW-Authenticate"))

    def test_a_known_password_does_not_widen_an_acl_with_a_host(self):
        statuses = [post(self.node, "secret", "", basic("local"), source)[0] for source in ["127.0.0.1", "127.0.0.2"]]
        self.assertEqual(statuses, [200, 403])

    def test_a_quota_lets_a_whole_body_in_and_then_refuses_only_its_user(self):
        self.node.cli("user", "create", "slow", "--password-stdin", stdin=PASSWORD)
        self.node.cli(*"quota set --user slow --produce 1000".split())
        for user in ["slow", "shipper"]:
            self.node.cli(*f"acl add --principal {user} --operation write --topic metered".split())
        lines = [json.dumps([number, "x" * 1_000]) for number in range(2_000)]
        self.assertEqual(post(self.node, "metered?key=a", gzip.compress("\n".join(lines).encode()), {**basic("slow"), **GZIP})[0], 200)

        refusal = begin(self, "metered?key=a", b"", 1, basic("slow")).getresponse()
        self.assertEqual(refusal.status, 429)
        self.assertIn(int(refusal.getheader("Retry-After")), range(1_800, 2_200))
        self.assertEqual(post(self.node, "metered?key=a", "1", basic("shipper"))[0], 200)
        self.node.cli(*"quota delete --user slow".split())
        until(lambda: post(self.node, "metered?key=a", "2", basic("slow"))[0] == 200)
        self.assertTrue(values(self.node, "metered") == [*lines, "1", "2"])

    def test_many_hosts_share_a_session(self):
        def ship(host):
            return post(self.node, "busy", str(host), basic("fleet"), f"127.0.0.{host}")[0]

        hosts = range(10, 50)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda host: until(lambda: ship(host) != 429), hosts))
        self.assertEqual(sorted(map(int, values(self.node, "busy"))), list(hosts))
        logins = [line for line in self.node.log.read_text().splitlines() if "console_login" in line and "User:fleet" in line]
        self.assertIn(len(logins), [1, 2])


class Outage(unittest.TestCase):
    def test_partitions_that_cannot_be_written_give_a_status_that_shippers_retry(self):
        node, _, last = start_cluster(self.addCleanup)
        node.cli("topic", "create", "logs", "-p", "1", "-r", "3", "-c", "min.insync.replicas=3")
        self.assertEqual(post(node, "logs", "0")[0], 200)
        node.cli("topic", "create", "single", "-p", "3", "-r", "1", "-c", "min.insync.replicas=1")
        keys = {post(node, f"single?key={key}", "0")[1]["data"]["partition"]: key for key in range(20)}
        last.stop()
        status, reply = post(node, "logs", "1\nbad\n2")
        self.assertEqual((status, reply["data"]["stored"], reply["data"]["failed_count"]), (503, [], 3))
        self.assertIn("NOT_ENOUGH_REPLICAS", reply["error"])

        replies = sorted((post(node, f"single?key={key}", "1") for key in keys.values()), key=lambda reply: reply[0])
        self.assertEqual([status for status, _ in replies], [200, 200, 503])
        self.assertIn("has had no leader", replies[2][1]["error"])
        self.assertEqual({post(node, "single", "2")[0] for _ in range(20)}, {200})

        last.start(*last.flags).wait()
        until(lambda: post(node, "logs", "3")[0] == 200)
        stored = values(node, "logs")
        self.assertEqual((stored[0], stored[-1]), ("0", "3"))
        self.assertTrue("1" not in stored or reply["data"]["failed"][0]["may_be_stored"])

    def test_a_stop_cuts_off_no_request_that_is_being_stored(self):
        node, other, _ = start_cluster(self.addCleanup)
        node.cli("topic", "create", "logs", "-p", "3", "-r", "3")
        body, statuses = (json.dumps("x" * 10_000) + "\n") * 200, []

        def ship():
            with contextlib.suppress(OSError, http.client.HTTPException):
                while 503 not in statuses:
                    statuses.append(post(node, "logs", body)[0])

        with ThreadPoolExecutor(4) as pool:
            for _ in range(4):
                pool.submit(ship)
            until(lambda: statuses.count(200) >= 4)
            began = time.monotonic()
            node.stop()
            # On a busy machine, a request may take longer than the stop waits.
            is_prompt = time.monotonic() - began < 5
        count = int(other.cli("topic", "consume", "logs", "-e", "--count-only"))
        (self.assertEqual if is_prompt else self.assertGreaterEqual)(count, 200 * statuses.count(200))

    def test_a_request_waits_out_a_failover_and_stores_its_records_once(self):
        node, _, last = start_cluster(self.addCleanup)
        node.cli("topic", "create", "logs", "-p", "3", "-r", "3")
        keys = {post(node, f"logs?key={key}", "0")[1]["data"]["partition"]: key for key in range(20)}
        last.kill()

        def ship(key):
            began = time.monotonic()
            status, reply = post(node, f"logs?key={key}", f'"{key}"')
            # On a busy machine, the failover may take longer than a request waits.
            self.assertTrue(status == 200 or time.monotonic() - began >= 15, reply)
            return [f'"{key}"'] if status == 200 else []

        with ThreadPoolExecutor(3) as pool:
            acknowledged = sum(pool.map(ship, keys.values()), [])
        until(lambda: all(post(node, f"logs?key={key}", "0")[0] == 200 for key in keys.values()))
        self.assertCountEqual([value for value in values(node, "logs") if value in acknowledged], acknowledged)
