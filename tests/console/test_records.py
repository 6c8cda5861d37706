"""Finding records by time, escaped text and integer keys, placing keys, and deleting records."""

import json
import unittest

from confluent_kafka import Producer

from tests.console.browser import Keys, shared_browser
from tests.console.nodes import dev, until
from tests.console.registry import framed, write


class Records(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node, cls.browser = dev(cls.addClassCleanup), shared_browser()

    def assert_finds(self, topic, query, offsets):
        """The page, the download and the shown command select the same records."""
        body = {"topic": topic, "from": "earliest", **query}
        found = self.node.api("topic/consume", body)
        self.assertEqual([record["offset"] for record in found["data"]["records"]], offsets, query)
        for lines in [self.node.api("topic/download", body)["data"]["lines"], self.node.paste(found["command"])]:
            self.assertEqual([json.loads(line)["offset"] for line in lines.splitlines()], offsets, query)

    def test_text_is_found_and_shown_however_json_escapes_it(self):
        name = json.dumps({"name": "Müller 😀"})
        values = [name, "Müller", json.dumps({"body": name}), r'{"url": "http:\/\/a?b\u0026c\u202e"}', json.dumps('a "b"')]
        write(self.node, "people", values, [json.dumps("Köln")], [("from", json.dumps("Zoë"))])
        for text, offsets in {"Müller": [0, 1, 2], "😀": [0, 2], "//a?b&c": [3], 'a "b"': [4], "öl": [0], "Zoë": [*range(5)], "offset": []}.items():
            self.assert_finds("people", {"contains": text}, offsets)
        self.assert_finds("people", {"key": "Köln"}, [0])
        self.assert_finds("people", {"matches": "(?i)^MÜLLER$|a.b&c"}, [1, 3])
        page = self.browser
        page.open(self.node, "topics", "people")
        page.see('"Köln"\t{"name": "Müller 😀"}', r"http://a?b&c\u202e", r"M\\u00fcller")
        page.press("Partition 0, offset 0")
        page.see("Müller 😀", within="dialog")
        page.press("Value as Text")
        page.see(name, within="dialog")

    def test_a_range_of_times_has_the_late_records_and_no_others(self):
        self.node.cli("topic", "create", "late", "-p1", "-c", "retention.ms=-1")
        lines = [json.dumps({"payload": "x", "ts": 10**12 + second * 1000}) for second in [0, 2, 9, 1, 3, 4]]
        self.node.cli("topic", "produce", "late", "--json", stdin="\n".join(lines))
        self.assert_finds("late", {"from": f"@{10**12 + 2000}", "to": f"@{10**12 + 4000}"}, [1, 4])
        self.assert_finds("late", {"from": f"@{10**12 + 2000}"}, [1, 2, 4, 5])
        page = self.browser
        page.open(self.node, "topics", "late")
        page.see("6 records")
        end = "new Date(1e12 + 3000 - new Date(1e12).getTimezoneOffset() * 60000).toISOString().slice(0, 19)"
        page.run(f"document.querySelector('[name=until]').value = {end}")
        page.press("Search")
        page.see("3 records", "6 searched", f"--to @{10**12 + 3000}")

    def test_warnings_cover_all_steps_of_a_search(self):
        write(self.node, "mixed", ['{"a": 1}', "text", '{"b": 1}', '{"b": 1}'])
        query = {"topic": "mixed", "from": "earliest", "where": "a == 1 or b == 1 or c == 1", "limit": 1}
        steps = [self.node.api("topic/download", query)["data"]]
        while steps[-1]["remaining"]:
            earlier = {"cursor": steps[-1]["cursor"], "until": steps[-1]["ends"], "findings": steps[-1]["findings"]}
            steps.append(self.node.api("topic/download", {**query, **earlier})["data"])
        self.assertIn("none of 1 JSON value(s) has the field b", steps[0]["warnings"])
        self.assertEqual([text.split(",")[0] for text in steps[-1]["warnings"]], ["none of 3 JSON value(s) has the field c", "1 value(s) are not JSON"])
        page = self.browser
        page.open(self.node, "topics", "mixed")
        page.type(where='"<b>" == 1' + Keys.ENTER)
        page.see("No matching records", 'has the field "<b>"', "are not JSON")
        page.check("search-warnings")

    def test_a_search_names_the_keys_that_it_could_not_decode(self):
        """The second key is an integer, although it starts as the first one does."""
        write(self.node, "framed", ["x"] * 3, [framed(7, b"\x54"), (2**40).to_bytes(8, "big"), b"plain"])
        for query in [{"key": "42"}, {"contains": "42"}]:
            found = self.node.api("topic/consume", {"topic": "framed", "from": "earliest", **query})
            printed = self.node.paste(found["command"] + " 2>&1")
            for warnings in [found["data"]["warnings"], printed.splitlines()]:
                self.assertEqual(len(warnings), 1, warnings)
                self.assertIn("1 key(s) start with a schema id", warnings[0])

    def test_a_search_goes_on_by_itself_and_can_be_stopped(self):
        """The page's requests are held back after its first step, so that the search is running on any machine."""
        self.node.cli("topic", "produce", "haystack", "-z", "zstd", stdin="needle-17\n" + ("x" * 100_000 + "\n") * 1000)
        page = self.browser
        page.open(self.node, "topics", "haystack")
        page.see("50 records")
        page.run("""
            window.realFetch = fetch;
            const held = (request) => new Promise((_, reject) => request.signal.addEventListener("abort", reject));
            window.fetch = (url, request) => (request.body?.includes('"cursor"') ? held(request) : realFetch(url, request));""")
        page.press("regex", Keys.SPACE)
        page.type(contains=r"needle-\d+" + Keys.ENTER)
        until(lambda: "%" in page.text(".pager"), page.text)
        self.assertIn("Searching", page.text(".records"))
        page.check("search-running")
        page.press("Stop")
        page.see("The search is not finished", "offsets left · stopped")
        page.run("window.fetch = realFetch")
        page.press("Continue search")
        page.see("needle-17", "1 record,", "1,001 searched")

        page.type(contains="absent" + Keys.ENTER)
        page.see("No matching records", "1,001 searched")

    def test_integer_keys_are_shown_found_and_written(self):
        keys = [(42).to_bytes(4, "big"), (42).to_bytes(8, "big"), b"42", (-(2**63)).to_bytes(8, "big", signed=True), (2**40).to_bytes(8, "big"), b"four"]
        write(self.node, "counts", ["x"] * 6, keys)
        for key, offsets in {42: [0, 1, 2], -(2**63): [3], 2**40: [4], 4: []}.items():
            self.assert_finds("counts", {"key": key}, offsets)
        page = self.browser
        page.open(self.node, "topics", "counts")
        page.see("int3242", "int6442", f"int64{-(2**63)}", f"int64{2**40}", "four")
        page.check("integer-keys")
        page.press("Produce a record")
        page.choose("key_type", "int32")
        page.type(key=str(2**31), value="y", header="a=b")
        page.see("must be a whole number")
        page.type(key="-2")
        page.see("key_base64", "a=b", within="dialog .command")
        page.check("integer-produce")
        self.node.paste(page.text("dialog .command code"))
        page.confirm("Produce")
        written = [json.loads(line) for line in self.node.cli(*"topic consume counts -o6 -e --json".split()).splitlines()]
        self.assertEqual([(one["key_base64"], one["payload"], one["headers"]) for one in written], [("/////g==", "y", ["a", "b"])] * 2)

    def test_a_tombstone_follows_the_chosen_partitioner(self):
        self.node.cli("topic", "create", "placed", "-p7")
        producer = Producer({"bootstrap.servers": self.node.kafka})
        for key in "abcd":
            producer.produce("placed", "x", key)
            producer.flush()
            body = {"topic": "placed", "key": key, "tombstone": True}
            self.assertIn("one partition only", self.node.api("topic/produce", {**body, "dry_run": True})["notes"][0])
            self.node.paste(self.node.api("topic/produce", {**body, "partitioner": "crc32"})["command"])
            partitions = [one["partition"] for one in self.node.api("topic/consume", {"topic": "placed", "key": key})["data"]["records"]]
            self.assertEqual(partitions, partitions[:1] * 3)

    def test_a_deletion_takes_only_the_records_of_its_preview(self):
        page, node = self.browser, self.node

        def starts():
            return [one["log_start_offset"] for one in node.api("topic/describe", topic="old")["data"][0]["partitions"]]

        node.cli("topic", "create", "old", "-p2")
        for partition in ["-p0", "-p1"]:
            node.cli("topic", "produce", "old", partition, stdin="x\n" * 10)
        self.assertEqual(node.status("topic/trim", {"topic": "old", "to": "latest", "topic_id": "another"}), 409)
        planned = node.api("topic/trim", {"topic": "old:1", "to": 3, "dry_run": True})
        resolved = {"topic_id": node.api("topic/describe", topic="old")["data"][0]["id"], "time_ms": None}
        self.assertEqual([one | resolved for one in json.loads(node.paste(planned["command"] + " --format json"))], planned["data"])
        page.open(node, "topics", "old")
        page.press("Delete records")
        page.type(to="11")
        page.see("beyond the end", within="dialog")
        page.type(to="latest")
        page.see("up to 17 records", "thalweg topic trim old")
        page.check("trim")
        node.cli("topic", "produce", "old", "-p0", stdin="later\n")
        page.type(confirm="wrong" + Keys.ENTER)
        self.assertEqual(starts(), [0, 3])
        page.type(confirm="old")
        page.confirm("Delete")
        page.see("1 record,", "later")
        self.assertEqual(starts(), [10, 10])

    def test_dialogs_say_what_is_lost_and_a_protected_topic_refuses_it(self):
        page, node = self.browser, self.node
        node.cli("topic", "produce", "ledger", stdin="x\n" * 5)
        page.open(node, "topics", "ledger")
        page.press("Configuration")
        page.press("Edit retention.ms")
        page.type(value="1")
        page.see("will lose records older than 1 ms: up to 5 record(s) now", within="dialog")
        page.check("loss-of-records")
        page.type(value="1000h")
        page.see("retention.ms=1000h", within="dialog")
        self.assertNotIn("will lose", page.text("dialog"))
        page.confirm("Change")
        page.press("Delete topic")
        page.see("up to 5 record(s) in 1 partition(s)", within="dialog")
        page.check("loss-of-topic")
        page.keys(Keys.ESCAPE)

        page.press("Edit deletion.protection")
        page.type(value="true")
        page.see("deletion.protection=true", within="dialog")
        page.check("protect")
        page.confirm("Change")
        page.press("Delete topic")
        page.see("refuses its deletion", within="dialog")
        page.check("protected")
        for route, body in [
            ("topic/delete", {"topic": "ledger"}),
            ("topic/trim", {"topic": "ledger", "to": "latest"}),
            ("topic/alter", {"topic": "ledger", "unset": "retention.ms"}),
            ("cluster/config/set", {"set": "log.retention.bytes=1"}),
        ]:
            self.assertIn("has deletion.protection=true", node.request(f"/api/v1/{route}", body).text)
        self.assertEqual(node.cli("topic", "consume", "ledger", "-e"), "x\n" * 5)

    def test_a_compacted_topic_refuses_a_deletion_in_the_preview(self):
        self.node.cli("topic", "create", "table", "-c", "cleanup.policy=compact")
        self.assertIn("only compacted", self.node.request("/api/v1/topic/trim", {"topic": "table", "to": "latest", "dry_run": True}).text)
