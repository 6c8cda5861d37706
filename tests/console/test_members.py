"""A group's problem on the overview, its members' load, the removal of a member, and pauses."""

import json
import unittest

from confluent_kafka import Consumer

from tests.console.browser import shared_browser
from tests.console.nodes import commit, dev, until

MARKUP = "-<b>it's</b> `x`"


class Members(unittest.TestCase):
    def setUp(self):
        self.node, self.page = dev(self.addCleanup), shared_browser()
        self.node.cli("topic", "produce", "t", stdin="x" * 100_000 + "\n")

    def leave_static_member(self, instance):
        """A static member stays in its group when it closes."""
        config = {"bootstrap.servers": self.node.kafka, "group.id": "g", "group.instance.id": instance, "client.id": "app"}
        consumer = Consumer(config | {"session.timeout.ms": 600_000, "max.poll.interval.ms": 600_000, "log_level": 0})
        consumer.subscribe(["t"])
        until(lambda: consumer.poll(0.2) or consumer.assignment())
        consumer.close()

    def test_the_overview_shows_the_first_groups_with_a_problem(self):
        node, page = self.node, self.page
        commit(node, "healthy", "t", [1])
        for group in [MARKUP, *"abcdef"]:
            commit(node, group, "t", [50_000])
        until(lambda: node.api("group/problems")["data"]["total"] == 7, lambda: node.api("group/problems"))
        page.open(node)
        page.see(f"{MARKUP}: Beyond the end", "--dry-run", "2 more groups with a problem", within=".fault")
        page.check("overview-problems")
        page.press(MARKUP)
        page.see("Beyond the end", "Reset offsets")

    def test_a_member_shows_its_load_and_is_removed(self):
        node, page = self.node, self.page
        self.leave_static_member(MARKUP)

        def members():
            return json.loads(node.cli("group", "describe", "g", "--format=json"))[0]["members"]

        until(lambda: node.cli("topic", "produce", "t", stdin="x" * 100_000) is None or members()[0].get("load_bytes_per_second"), members)
        page.open(node, "groups", "g")
        page.see("Load", "B/s", within=".columns")
        page.check("members")
        page.press(f"Remove {MARKUP}")
        page.see("still running joins again", "thalweg group remove-member", within="dialog")
        page.check("remove-member")
        self.assertEqual(len(members()), 1)
        page.confirm("Remove")
        page.see("No members", "Removed by an operator: app as")

    def test_a_group_is_paused_and_resumed(self):
        node, page = self.node, self.page
        commit(node, "g", "t", [0])
        page.open(node, "groups", "g")
        page.press("Pause")
        page.see("thalweg group pause g", within="dialog")
        page.check("pause")
        page.confirm("Pause")
        page.see("Paused by User:ANONYMOUS since", "Assigned by")
        page.check("paused")
        page.press("Resume")
        page.see("thalweg group resume g", within="dialog")
        page.confirm("Resume")
        page.see("Resumed by User:ANONYMOUS")
        self.assertIsNone(node.api("group/describe", group="g")["data"][0]["pause"])

    def test_the_shown_command_removes_the_member_when_pasted(self):
        self.leave_static_member(MARKUP)
        self.assertEqual(self.node.status("group/remove-member", {"group": "g"}), 400)
        self.node.paste(self.node.api("group/remove-member", {"group": "g", "member": MARKUP, "dry_run": True})["command"])
        self.assertEqual(self.node.status("group/remove-member", {"group": "g", "member": MARKUP}), 404)
