"""Schemas: the routes and pages on an open node, the permissions of users, and outside registries."""

import hashlib
import json
import subprocess
import unittest
from pathlib import Path

from tests.console.browser import Keys, shared_browser
from tests.console.nodes import BINARY, Node, dev, free_port, until
from tests.console.registry import FIELDS, LARGEST, Outside, avro, framed, record_of, register, write

MARKUP = "<b>x</b><img src=x onerror=alert(1)>"
ODD_SUBJECT = f"../{MARKUP}?#%"
PROTOBUF = 'syntax = "proto3"; message Click { string page = 1; } message View { int32 seconds = 1; }'


def consume(node, topic, headers=None, **query):
    return node.api("topic/consume", {"topic": topic, "from": "earliest", **query}, headers)


def values(reply):
    return [record["value"] for record in reply["data"]["records"]]


def subjects(node, headers=None, **query):
    return [row["subject"] for row in node.api("schema/subjects", headers=headers, **query)["data"]["subjects"]]


class OwnRegistry(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.registry = address = f"127.0.0.1:{free_port()}"
        cls.node = node = dev(cls.addClassCleanup, "--schema-registry", address)
        write(node, "plain", ["text", (7).to_bytes(8, "big"), b"\0\1"])
        cls.plain, cls.metrics_before = consume(node, "plain"), node.request("/metrics").text
        cls.key = register(address, "orders-key", '"string"')
        cls.id = register(address, "orders-value", record_of(*FIELDS))
        register(address, ODD_SUBJECT, record_of({"name": "city", "type": "string", "doc": MARKUP}, name="Address"))
        added = {"name": "address", "type": ["null", "Address"], "default": None, "doc": MARKUP}
        register(address, "orders-value", record_of(*FIELDS, added), references=[{"name": "Address", "subject": ODD_SUBJECT, "version": 1}])
        register(address, "clicks-value", PROTOBUF, schemaType="PROTOBUF")
        orders = [avro(LARGEST, MARKUP), avro(LARGEST - 1, 'a "b"'), avro(3, "é" * 3_000 + "the end"), b"\xff"]
        write(node, "orders", [*(framed(cls.id, order) for order in orders), framed(999, b"\xff")], [framed(cls.key, avro("first"))])

    def paste(self, command):
        return self.node.paste(f"export THALWEG_SCHEMA_REGISTRY=http://{self.registry}; {command}")

    def test_records_without_a_schema_id_leave_the_registry_unloaded(self):
        self.assertEqual(["schema" in value for value in values(self.plain)], [False] * 3)
        self.assertNotIn("--decode", self.plain["command"])
        self.assertNotIn("schema_registry_subjects", self.metrics_before)
        self.assertIn("schema_registry_subjects", self.node.request("/metrics").text)

    def test_a_record_is_decoded_or_raw_with_the_reason(self):
        records = consume(self.node, "orders")["data"]["records"]
        first, _, long, broken, unknown = (record["value"]["schema"] for record in records)
        self.assertEqual((first["id"], json.loads(first["json"])), (self.id, {"id": LARGEST, "note": MARKUP}))
        self.assertEqual(records[0]["key"]["schema"]["json"], '"first"')
        self.assertTrue(records[2]["truncated"] and len(long["json"].encode()) <= 2_048)
        self.assertIn(f"do not fit schema {self.id}", broken["error"])
        self.assertIn("no schema with id 999", unknown["error"])
        self.assertEqual(records[4]["value"]["base64"], "AAAAA+f/")

    def test_a_header_names_a_schema_and_a_number_does_not(self):
        guid = hashlib.md5(b'"string"').digest()
        write(self.node, "guids", [avro("text")], [framed(self.key, avro("ab"))], [("__value_schema_id", b"\1" + guid)])
        (record,) = consume(self.node, "guids")["data"]["records"]
        self.assertEqual(record["value"]["schema"], {"id": self.key, "json": '"text"', "error": None})
        self.assertIn("plain number", record["key"]["schema"]["error"])

    def test_a_search_sees_the_json_and_selects_what_its_command_does(self):
        for query, offsets in [
            ({"where": f"id == {LARGEST}"}, [0, 3, 4]),
            ({"contains": f'"id":{LARGEST - 1}'}, [1]),
            ({"contains": "the end", "where": "id < 4"}, [2]),
            ({"key": "first"}, [0]),
            ({"key": '"first"'}, [0]),
        ]:
            found = consume(self.node, "orders", **query)
            self.assertEqual([record["offset"] for record in found["data"]["records"]], offsets, query)
            self.assertEqual([json.loads(line)["offset"] for line in self.paste(found["command"]).splitlines()], offsets, query)

    def test_a_download_of_decoded_matches_can_be_produced(self):
        lines = self.node.api("topic/download", {"topic": "orders", "where": "id > 3"})["data"]["lines"]
        self.node.cli("topic", "create", "copy", "-p1")
        self.node.cli("topic", "produce", "copy", "--json", stdin=lines)
        originals = values(consume(self.node, "orders"))
        self.assertEqual(values(consume(self.node, "copy")), originals[:2] + originals[3:])

    def test_a_download_has_the_json_that_the_page_shows(self):
        page = shared_browser()
        page.open(self.node, "topics", "orders")
        page.see("first")
        page.press("Download")
        page.see("--decode", within="dialog .command")
        first, _, _, broken, _ = saved = [json.loads(line) for line in page.download("Download", "orders.jsonl").splitlines()]
        self.assertEqual((first["key"], first["payload"]), ("first", {"id": LARGEST, "note": MARKUP}))
        self.assertIn("do not fit", broken["payload_error"])
        self.assertEqual(json.loads(self.paste(page.text("dialog .command code") + " | sed -n 1p")), saved[0])

    def test_json_is_encoded_as_its_command_does(self):
        self.node.cli("topic", "create", "encoded", "-p1")
        order = {"topic": "encoded", "value_schema": "orders-value", "value": json.dumps({"id": LARGEST, "note": "", "address": None})}
        view = {"topic": "encoded", "value_schema": "clicks-value", "value_message": "View", "value": '{"seconds":4}'}
        for body in [{**order, "key": '"k"', "key_schema": "orders-key"}, view]:
            self.paste(self.node.api("topic/produce", body)["command"])
            records = self.node.api("topic/consume", {"topic": "encoded", "limit": 2})["data"]["records"]
            self.assertEqual(*((record["key"], record["value"]) for record in records))
            self.assertEqual(json.loads(records[0]["value"]["schema"]["json"]), json.loads(body["value"]))
        for change, status, text in [
            ({"value": '{"id": 1, "note": 2}'}, 400, "note"),
            ({"value_schema": "missing"}, 404, "missing"),
            ({"key_message": "View"}, 400, "needs key_schema"),
        ]:
            response = self.node.request("/api/v1/topic/produce", {**order, **change})
            self.assertEqual((response.status, text in response.text), (status, True), response.text)
        self.assertEqual(len(values(consume(self.node, "encoded"))), 4)

    def test_subjects_are_found_by_name_topic_and_id(self):
        self.assertEqual(subjects(self.node, contains="ORDERS", skip=1), ["orders-value"])
        self.assertEqual(subjects(self.node, topic="clicks"), ["clicks-value"])
        self.assertEqual(subjects(self.node, id=self.key), ["orders-key"])
        self.assertIn("clicks-value", self.paste(self.node.api("schema/subjects")["command"]))
        found = self.node.api("schema/subject", subject="clicks-value")
        self.assertIsNone(found["data"]["topic"])
        self.assertIn(found["data"]["text"].strip(), self.paste(found["command"]))
        for route, status in {"subjects?limit=0": 400, "subject?subject=..": 400, "subject?subject=a": 404, "diff?subject=orders-key&from=9": 404}.items():
            self.assertEqual(self.node.status(f"schema/{route}"), status, route)

    def test_pages_lead_from_a_record_to_its_schema_and_back(self):
        page = shared_browser()
        page.open(self.node, "topics", "orders")
        page.see(f'{{"id":{LARGEST},"note":"{MARKUP}"}}', "00 00 00 03 e7 ff", "--decode")
        page.check("decoded-records")
        page.press("Partition 0, offset 4")
        page.see("no schema with id 999", within="dialog")
        page.check("undecoded-record")
        page.keys(Keys.ESCAPE)
        page.press("Partition 0, offset 2")
        page.see('éthe end"', within="dialog")
        page.keys(Keys.ESCAPE)
        page.press("Partition 0, offset 0")
        page.see(f'"id": {LARGEST}', within="dialog")
        page.check("decoded-record")
        page.press("Value as Hex")
        page.see(f"000000  00 00 00 00 {self.id:02x} fe ff")
        page.press(f"Schema {self.id}")
        page.press("orders-value")
        page.see('{"name": "id", "type": "long"},', "BACKWARD", "From version 1 to version 2")
        page.press("Version", "2")
        page.see("--version 2", ODD_SUBJECT)
        self.assertIn('"name": "address"', page.text("ins"))
        self.assertEqual(page.text("del"), "")
        page.check("subject")
        page.press(ODD_SUBJECT)
        page.see(f'"doc": "{MARKUP}"', '"name": "city"')
        page.check("subject-markup")
        page.keys("gs")
        page.see("clicks-value\tProtobuf\t1", "4 of 4")
        page.check("subjects")
        page.press("orders-key")
        page.press("orders")
        page.see("5 records")
        page.run("document.querySelector('.tabs a[href$=schemas]').click()")
        page.see("orders-key\tAvro\t1", "orders-value\tAvro\t2")

    def test_the_produce_form_uses_the_subject_of_the_topic(self):
        page = shared_browser()
        self.node.cli("topic", "create", "clicks", "-p1")
        self.addCleanup(self.node.cli, "topic", "delete", "clicks")
        page.open(self.node, "topics", "clicks")
        page.press("Produce a record")
        page.see("Protobuf message", within="dialog")
        page.type(value='{"seconds": 4}')
        page.see("does not fit version 1 of clicks-value", "seconds", within="[role=alert]")
        page.check("produce-refused")
        page.type(value_message="View")
        page.see("--value-schema clicks-value --value-message View", within="dialog")
        page.check("produce-encoded")
        page.confirm("Produce")
        page.see('{"seconds":4}')


class Permissions(unittest.TestCase):
    def test_a_subject_follows_its_topic_in_both_kinds_of_registry(self):
        node, address, outside = Node(), f"127.0.0.1:{free_port()}", Outside(["public-value", "secret-value"])
        self.addCleanup(outside.close)
        self.addCleanup(node.kill)
        common = ["--coordinator-listen", node.grpc, "--set", "super.users=User:ANONYMOUS;User:admin"]
        node.start(*common, "--listen", node.kafka, "--schema-registry", address).wait()
        reference = {"name": "secret", "subject": "secret-value", "version": 1}
        register(address, "secret-value", record_of(*FIELDS, name="secret"))
        public = register(address, "public-value", record_of(*FIELDS, name="public"), references=[reference])
        ids = [public, register(address, "secret-value", record_of(FIELDS[0], {**FIELDS[1], "default": ""}, name="secret"))]
        write(node, "public", [framed(one, avro(1, "text")) for one in ids])
        node.cli("user", "create", "admin", "--password-stdin", stdin="password")
        common += ["--listen", f"PLAINTEXT://{node.kafka},SASL_PLAINTEXT://{node.secured}", "--set", "authorizer.enable=true"]
        for flags in [[], ["--console-schema-registry", outside.url]]:
            node.stop().start(*common, *flags).wait()
            node.cli("user", "create", "alice", "--password-stdin", stdin="password")
            node.cli(*"acl add --principal alice --topic public --operation read --operation write".split())
            tokens = (node.api("login", {"user": user, "password": "password"})["data"]["token"] for user in ["admin", "alice"])
            admin, alice = ({"Authorization": f"Bearer {token}"} for token in tokens)
            self.assertEqual([subjects(node, user) for user in [admin, alice]], [outside.subjects, ["public-value"]])
            self.assertEqual(subjects(node, alice, id=1 if flags else public), ["public-value"])
            self.assertEqual(node.api("schema/subject", headers=alice, subject="public-value")["data"]["topic"], "public")
            for route in ["subject?subject=secret-value", "diff?subject=secret-value&from=1", "subjects?topic=secret"]:
                self.assertEqual([node.status(f"schema/{route}", headers=user) for user in [admin, alice]], [200, 403], route)
            body = {"topic": "public", "value": "{}", "value_schema": "secret-value"}
            self.assertEqual(node.status("topic/produce", body, alice), 403)
            body = {"subject": "secret-key", "schema": '"int"', "dry_run": True}
            self.assertEqual([node.status("schema/register", body, user) for user in [admin, alice]], [400, 400] if flags else [200, 403])
            self.assertEqual(node.status("schema/register", {**body, "dry_run": False}, alice), 400 if flags else 403)
            self.assertEqual(node.status("topic/trim", {"topic": "public", "to": "latest"}, alice), 403)
            self.assertEqual([list(node.api("topic/policies", headers=user)["data"]) for user in [admin, alice]], [["public"], []])
            if not flags:
                for user, expected in [(admin, [True, True]), (alice, [True, False])]:
                    self.assertEqual([bool(value["schema"]["json"]) for value in values(consume(node, "public", user))], expected)
                for user, may_read in [(admin, True), (alice, False)]:
                    with self.subTest(may_read=may_read):
                        found = node.api("schema/subject", headers=user, subject="public-value")["data"]
                        self.assertEqual(found["references"], [{**reference, "may_read": may_read}])
                self.check_that_alice_gets_no_link_to_the_secret(node)
            node.cli("user", "delete", "alice", "--yes")
            refusal = until(lambda alice=alice: {node.status("schema/subjects", headers=alice)} - {200})
            self.assertEqual((refusal, node.status("topic/list", headers=alice)), ({401}, 401))

    def check_that_alice_gets_no_link_to_the_secret(self, node):
        page = shared_browser()
        page.open(node, "schemas", "public-value")
        page.type(user="alice", password="password" + Keys.ENTER)
        page.see("secret-value")
        with self.subTest("links"):
            self.assertEqual(page.text("a[href*=secret]"), "")
        page.press("Log out")
        page.see("Log in as a Kafka user")


class Registering(unittest.TestCase):
    def test_a_schema_is_checked_before_it_is_registered(self):
        page, address = shared_browser(), f"127.0.0.1:{free_port()}"
        node = dev(self.addCleanup, "--schema-registry", address)
        page.open(node, "schemas")
        page.press("Register a schema")
        page.type(subject="counts-value", schema='"integer"')
        page.see("integer", within="dialog [role=alert]")
        page.type(schema='"int"')
        page.see("Subject counts-value is new", "The schema is valid.")
        self.assertEqual(subjects(node), [])
        page.confirm("Register")
        page.press("New version")
        page.see("already version 1")
        page.type(schema='"string"')
        page.see("incompatible with counts-value")
        page.check("register-incompatible")
        page.type(schema='"long"')
        page.see("valid and compatible")
        page.check("register")
        page.confirm("Register")
        page.see("From version 1 to version 2")

        node.api("schema/register", {"subject": "clicks", "type": "protobuf", "schema": PROTOBUF})
        text = 'syntax = "proto3";\nimport "c.proto"; // it\'s 100%\nmessage Visit { Click first = 1; }'
        body = {"subject": "-visits", "type": "protobuf", "schema": text, "reference": "c.proto=clicks:1", "dry_run": True}
        schema_id = node.paste(f"export THALWEG_SCHEMA_REGISTRY=http://{address}; {node.api('schema/register', body)['command']}")
        self.assertEqual(node.api("schema/register", body)["data"], {"subject": "-visits", "version": 1, "id": int(schema_id)})
        self.assertEqual(node.status("schema/register", {"subject": "saved", "type": "json", "schema": '{"schema": "{}"}'}), 400)


class OutsideRegistry(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.outside = Outside([f"topic{number:05}-value" for number in range(100_000)])
        cls.addClassCleanup(cls.outside.close)
        cls.node = dev(cls.addClassCleanup, "--console-schema-registry", cls.outside.url)

    def setUp(self):
        self.outside.status = None
        self.outside.requests.clear()

    def test_requests_do_not_grow_with_the_records(self):
        write(self.node, "known", [framed(1 + number % 2, avro(number, "text")) for number in range(200)])
        found = consume(self.node, "known", contains='"id":198')
        self.assertEqual((len(values(found)), len(self.outside.requests)), (1, 2))
        self.assertEqual(json.loads(self.node.paste(found["command"]))["payload"], {"id": 198, "note": "text"})

    def test_binary_values_that_resemble_schema_ids_are_all_shown(self):
        write(self.node, "binary", [framed(1_000 + number, b"\xff") for number in range(150)])
        found = consume(self.node, "binary", limit=200)
        self.assertEqual(len(values(found)), 150)
        self.assertLessEqual(len(self.outside.requests), 100)
        # On a slow machine, the time for decoding ends first.
        self.assertRegex(found["notes"][0], "100 unknown schema ids|took more than|did not respond in time")

    def test_a_failing_registry_is_asked_once_and_ends_no_session(self):
        write(self.node, "failing", [framed(10 + number, b"\xff") for number in range(30)])
        for status in [401, 500]:
            self.setUp()
            self.outside.status = status
            found = consume(self.node, "failing")
            self.assertEqual((["out of order" in value["schema"]["error"] for value in values(found)], len(self.outside.requests)), ([True] * 30, 1))
            self.assertEqual(self.node.status("schema/subjects"), 503)

    def test_the_page_searches_100_000_subjects(self):
        page = shared_browser()
        page.open(self.node, "schemas")
        page.see("100,000 of 100,000", "Page 1 of 2,000")
        self.assertEqual(len(self.outside.requests), 51)
        page.keys("/", "TOPIC999")
        page.see("100 of 100,000")
        page.press("Next")
        page.see("topic99999-value", "Page 2 of 2")
        page.check("many-subjects")

    def test_the_login_and_ca_come_from_files(self):
        address = f"127.0.0.1:{free_port()}"
        secured = dev(self.addCleanup, "--secure", "--schema-registry", address)
        files, flag = Path(secured.directory.name, "data/security"), "--console-schema-registry"
        until((files / "admin.password").exists)
        url, login = f"{flag}=https://{address}", [f"{flag}-user=admin", f"{flag}-password-file={files}/admin.password"]
        node = dev(self.addCleanup, url, *login, f"{flag}-ca={files}/ca.pem")
        until(lambda: node.status("schema/subjects") == 200, lambda: node.request("/api/v1/schema/subjects").text)
        for flags, text in [(login, "no URL"), ([url, login[0]], "give both"), ([f"{flag}=http://a:hunter2@{address}"], "must not hold a login")]:
            words = [BINARY, "dev", "--data-dir", "refused", "--listen", f"127.0.0.1:{free_port()}", "--http", f"127.0.0.1:{free_port()}"]
            ended = subprocess.run([*words, "--schema-registry", "off", *flags], cwd=node.directory.name, capture_output=True, text=True, timeout=60)
            self.assertIn(text, ended.stderr)
            self.assertNotIn("hunter2", ended.stderr)
