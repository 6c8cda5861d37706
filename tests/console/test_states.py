"""A page says what is so, and offers only what it can do."""

import unittest

from confluent_kafka import Consumer

from tests.console.browser import Keys, shared_browser
from tests.console.nodes import commit, dev, until


class States(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node, cls.page = dev(cls.addClassCleanup, "--set", "group.initial.rebalance.delay.ms=0"), shared_browser()

    def follow(self, label):
        script = "const e = [...document.querySelectorAll('.remedy')].find(e => e.textContent === arguments[0]); e?.focus(); return e === document.activeElement"
        until(lambda: self.page.run(script, label), self.page.text)
        self.page.keys(Keys.ENTER)

    def test_a_search_keeps_all_its_matches_and_counts_each_record_once(self):
        page = self.page
        self.node.cli("topic", "create", "many", "-p3")
        for partition in range(3):
            lines = (f"{'match' if number % 10 >= 7 else 'other'}-{partition}-{number}.\n" for number in range(1_000))
            self.node.cli("topic", "produce", "many", f"-p{partition}", stdin="".join(lines))
        page.open(self.node, "topics", "many")
        page.type(contains="match" + Keys.ENTER)
        for count in range(50, 900, 50):
            page.see(f"{count} records", "searched")
            page.press("Continue search")
        page.see("900 records, newest first")
        if "Continue search" in page.text():
            page.press("Continue search")
        page.see("900 records, newest first · 3,000 searched")
        values = page.text("td.value").split()
        self.assertEqual((len(set(values)), values[0]), (900, "match-2-999."))

    def test_a_protected_topic_is_marked_and_its_refusal_leads_to_the_remedy(self):
        page = self.page
        self.node.cli("topic", "create", "-c", "deletion.protection=true", "vault")
        page.open(self.node, "topics")
        page.see("vault Protected")
        page.check("protected-list")
        page.press("vault")
        page.see("Protected", within=".glance")
        page.press("Delete topic")
        self.follow("Change the topic")
        page.see("--unset deletion.protection", within="dialog")
        page.confirm("Change")
        until(lambda: "Protected" not in page.text(".glance"), page.text)
        page.press("Delete topic")
        page.type(confirm="vault")
        page.confirm("Delete")
        self.assertNotIn("vault", self.node.cli("topic", "list"))

    def test_a_paused_group_says_so_and_keeps_its_type(self):
        page, node = self.page, self.node
        node.cli("topic", "produce", "jobs", stdin="x\n")
        commit(node, "held", "jobs", [0])
        consumer = Consumer({"bootstrap.servers": node.kafka, "group.id": "held", "log_level": 0})
        self.addCleanup(consumer.close)
        consumer.subscribe(["jobs"])
        until(lambda: consumer.poll(0.2))
        node.api("group/pause", {"group": "held"})
        until(lambda: consumer.poll(0.2) is None and node.api("group/list", topic="jobs")["data"][0]["type"] == "consumer")
        for path, text in {"groups": "held\tPaused\tClassic", "topics/jobs/consumers": "held\tPaused\tClassic", "groups/held": "Paused\nType\nClassic"}.items():
            page.open(node, *path.split("/"))
            page.see(text)
            page.check("paused-" + path.replace("/", "-"))
        self.follow("Resume")
        page.confirm("Resume")
        self.assertIsNone(node.api("group/describe", group="held")["data"][0]["pause"])

    def test_a_remedy_opens_its_dialog_whatever_the_group_is_named(self):
        page, node, group = self.page, self.node, """-it's "a" $b \\ --live"""
        node.cli("topic", "produce", "short", "-p0", stdin="x\n")
        commit(node, group, "short", [50_000])
        page.open(node)
        self.follow("Reset offsets")
        page.see(f"Reset the offsets of {group}?", "--topic short:0", "rereads 50,000", within="dialog")
        page.check("remedy")
        page.confirm("Reset")
        self.assertEqual(node.api("group/describe", group=group)["data"][0]["partitions"][0]["committed_offset"], 0)

    def test_a_remedy_changes_a_setting_of_the_cluster(self):
        page, key = self.page, "slow.broker.exclusion.enable"
        page.open(self.node, "brokers")
        page.see("Configuration")
        message = f"run `thalweg cluster config set {key} false -b {self.node.kafka}`"
        page.run("import('./assets/dom.js').then(({ notices }) => document.querySelector('main').append(...notices([arguments[0]])))", message)
        self.follow("Change the setting")
        page.confirm("Change")
        self.assertEqual(self.node.cli("cluster", "config", "get", key).strip(), "false")

    def test_a_backlog_without_a_known_trend_is_not_catching_up(self):
        self.page.open(self.node, "groups")
        found = {"summary": "catching up: 500 record(s) behind in t-0"}
        shown = self.page.run("return import('./assets/pages/groups.js').then(({ summaryOf }) => summaryOf(arguments[0]))", found)
        self.assertEqual(shown, "500 record(s) behind in t-0")

    def test_a_list_of_rebalances_says_where_it_ends(self):
        self.node.cli("topic", "produce", "often", stdin="x\n" * 30)
        for _ in range(21):
            self.node.cli(*"topic consume often -G restless -o beginning -c 1".split())
        self.page.open(self.node, "groups", "restless")
        self.page.see("These are the newest 20")
        self.page.check("many-rebalances")

    def test_the_page_of_something_missing_offers_no_action(self):
        page = self.page
        offered = "return [...document.querySelectorAll('main button, .tabs a')].filter(e => e.checkVisibility()).length"
        for section, name in [("groups", "absent"), ("topics", "no <b>name</b>"), ("topics", "absent")]:
            page.open(self.node, section, name)
            page.see(f"{section[:-1].title()} {name} does not exist")
            page.check(f"missing-{section}")
            self.assertEqual(page.run(offered), 0)
        self.node.cli("topic", "produce", "absent", stdin="appeared\n")
        page.see("Delete topic", "appeared")

    def test_no_name_breaks_in_a_table(self):
        name = "eu-central.payments-settlement-retries-v2"
        self.node.cli("topic", "create", name, "-c", "retention.bytes=1GiB", "-c", f"retention.groups={name}")
        self.node.cli("topic", "create", "long-" * 40)
        self.node.cli("topic", "produce", name, "-p0", stdin="x\n")
        commit(self.node, name, name, [50_000])
        for path, text in {"topics": "if unread", "groups": "Beyond the end", f"topics/{name}/retention": "active segment", f"groups/{name}": "Committed", "": "Free"}.items():
            self.page.open(self.node, *path.split("/"))
            self.page.see(text)
            self.page.check("names-" + path.split("/")[0])
            self.assertEqual(self.page.run("return [...document.querySelectorAll('.scroll')].filter(e => e.scrollWidth > e.clientWidth).map(e => e.innerText)"), [])
