"""The list of deleted topics, and the form that restores one."""

import unittest

from tests.console.browser import shared_browser
from tests.console.nodes import dev


class Deleted(unittest.TestCase):
    def test_a_topic_is_restored_in_place_of_its_successor(self) -> None:
        node, page = dev(self.addCleanup), shared_browser()
        node.cli("topic", "produce", "t", stdin="first\n")
        node.cli("topic", "delete", "t")
        node.cli("topic", "produce", "t", stdin="second\n")

        page.open(node, "topics")
        page.see("Deleted topics", "Restorable until")
        page.check("deleted-topics")
        page.press("Restore")
        page.see("t exists; add", within="dialog")
        page.press("replace", " ")
        page.see("This deletes topic t", "This restores topic t", "thalweg topic undelete t", within="dialog")
        page.check("restore-topic")
        page.confirm("Restore")
        page.see("topic t: up to 1 record(s)", "first")
        self.assertEqual(node.cli("topic", "consume", "t", "-e").strip(), "first")

    def test_the_page_of_a_deleted_topic_leads_to_the_list(self) -> None:
        node, page = dev(self.addCleanup), shared_browser()
        node.cli("topic", "produce", "t", stdin="first\n")
        node.cli("topic", "delete", "t")
        page.open(node, "topics", "t")
        page.see("Topic t does not exist", "It was deleted at")
        page.check("deleted-topic")
        page.press("deleted topics")
        page.see("Restorable until")
