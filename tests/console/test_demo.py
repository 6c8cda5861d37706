"""`thalweg dev --demo`, and the console as a new user first sees it."""

import json
import re
import subprocess
import unittest
from pathlib import Path

from tests.console.browser import Keys, shared_browser
from tests.console.nodes import BINARY, dev, free_address, until


def demo(cleanup, *flags):
    return dev(cleanup, "--demo", "--schema-registry", free_address(), *flags)


def record_count(node, topic):
    return sum(one["log_end_offset"] for one in node.api("topic/describe", topic=topic)["data"][0]["partitions"])


def restart(node):
    node.stop().start(*node.flags, verb="dev").wait()


class Shop(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node, cls.browser = demo(cls.addClassCleanup), shared_browser()

    def test_the_commands_of_the_banner_show_the_shop(self):
        orders, group, letters = re.findall(r"^  (thalweg .*)", self.node.output(), re.MULTILINE)
        self.assertIn('{"order":25,"to":null}', self.node.paste(letters))
        self.assertIn("Ana Müller", self.node.paste(orders + " -e"))
        self.assertGreaterEqual(json.loads(self.node.paste(group + " --format json"))[0]["total_lag"], 300)
        until(lambda: sum(one["committed_offset"] or 0 for one in self.node.api("group/describe", group="billing")["data"][0]["partitions"]) > 600)

    def test_the_stopped_group_has_the_same_time_lag_in_the_list_and_on_its_page(self):
        def difference_s():
            listed = self.node.api("group/lags")["data"]["analytics"]["seconds"]
            return abs(self.node.api("group/describe", group="analytics")["data"][0]["time_lag_ms"] / 1_000 - listed)

        until(lambda: difference_s() < 10, difference_s)
        self.assertRegex(self.node.cli("group", "list"), r"analytics +Empty +\d+ +no members\n")

    def test_every_topic_shows_its_size_and_a_bound(self):
        page, bound = self.browser, "1 d or 16 MiB per partition"
        page.open(self.node)
        page.see("The cluster is healthy", "4 topics")
        page.check("demo-overview")
        page.keys("gt")
        page.see("KiB\tcompacted")
        self.assertEqual(page.text().count(bound), 3)
        page.check("demo-topics")
        page.press("orders")
        page.see("3 partitions", "KiB on disk", f"Retention: {bound}", within=".glance")
        page.check("demo-orders")

    def test_a_phone_shows_a_value_without_scrolling(self):
        page = self.browser
        with page.window(360, 640):
            page.open(self.node, "topics", "orders", "records")
            page.see("50 records", "Retention: ")
            self.assertTrue(page.shows_whole("td.value"))
            page.keys("j", Keys.ENTER)
            self.assertTrue(page.shows_whole("dialog section:nth-of-type(2) pre"))
            page.keys(Keys.ESCAPE)
            page.press("Filters")
            page.type(where="id == 17" + Keys.ENTER)
            page.see("1 record,")


class OtherData(unittest.TestCase):
    def test_the_directory_of_another_cluster_is_left_alone(self):
        node = dev(self.addCleanup).stop()
        data = Path(node.directory.name, "data")

        def files():
            return {path: path.stat().st_mtime_ns for path in data.rglob("*")}

        before = files()
        addresses = ["--listen", node.kafka, "--http", free_address(), "--schema-registry", free_address()]
        ended = subprocess.run([BINARY, "dev", "--demo", "--data-dir", data, *addresses], capture_output=True, text=True, timeout=300)
        self.assertIn("holds data that is not the demo's", ended.stderr)
        self.assertEqual(files(), before)

    def test_a_cluster_at_the_advertised_address_is_left_alone(self):
        other = dev(self.addCleanup)
        node = demo(self.addCleanup, "--advertised", other.kafka)
        self.assertEqual([other.api(route)["data"] for route in ["topic/list", "group/list"]], [[], []])
        self.assertGreater(record_count(node, "dlq.mail"), 0)

    def test_a_restart_continues_the_shop_but_not_in_a_topic_of_the_user(self):
        node = demo(self.addCleanup)
        restart(node)
        count = record_count(node, "orders")
        until(lambda: record_count(node, "orders") > count)
        orders = node.paste(re.search(r"thalweg topic consume orders.*", node.output())[0] + " -e").splitlines()
        self.assertEqual(len({json.loads(order)["id"] for order in orders}), len(orders))
        node.cli("topic", "delete", "orders")
        until(lambda: "its topic orders was deleted" in node.output(), node.output)
        node.cli("topic", "create", "orders")
        restart(node)
        until(lambda: "did not create topic orders" in node.output(), node.output)
        self.assertEqual(record_count(node, "orders"), 0)
