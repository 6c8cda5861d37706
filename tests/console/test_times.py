"""Every field and message has the times of the browser's zone, also when the clocks change."""

import json
import unittest
from datetime import datetime
from zoneinfo import ZoneInfo

from tests.console.browser import ZONE, Keys, shared_browser
from tests.console.nodes import commit, dev

# Berlin's clocks show 02:00 at this time, and again an hour later.
FIRST_MS = int(datetime.fromisoformat("2025-10-26T00:00Z").timestamp() * 1000)


class Times(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.node, cls.page = dev(cls.addClassCleanup), shared_browser()

    def open_night(self, topic: str) -> None:
        """A record every ten minutes, from the first 02:00 until 03:50."""
        self.node.cli("topic", "create", topic, "-p1", "-c", "retention.ms=-1")
        lines = (json.dumps({"payload": f"n{number}.", "ts": FIRST_MS + number * 600_000}) + "\n" for number in range(18))
        self.node.cli("topic", "produce", topic, "--json", stdin="".join(lines))
        self.page.open(self.node, "topics", topic)
        self.page.see("18 records")

    def shown(self, offset: int) -> str:
        return self.page.text(f"[aria-label='Partition 0, offset {offset}']")

    def test_a_time_of_the_repeated_hour_can_be_copied_from_the_list(self) -> None:
        page = self.page
        self.open_night("twice")
        first, second, later = map(self.shown, [3, 9, 12])
        self.assertEqual([first, second, later], ["2025-10-26 02:30:00.000+02:00", "2025-10-26 02:30:00.000+01:00", "2025-10-26 03:00:00.000"])
        page.press("Delete records")
        for text, count in {first: 3, second: 9}.items():
            page.type(to=text)
            page.see(f"{text} in {ZONE}", f"up to {count} records", within="dialog")
        page.check("repeated-hour")
        page.type(confirm="twice")
        page.confirm("Delete")
        page.see("9 records")

    def test_a_search_reads_its_times_as_the_dialogs_do(self) -> None:
        page = self.page
        self.open_night("searched")
        start, end = self.shown(9), self.shown(14)
        page.choose("start", "Time")
        for text, refusal in {"2025-10-26 02:30": "occurs twice", "2025-03-30 02:30": "skip", "noon": "not a local time"}.items():
            for fields in [{"until": "", "time": text}, {"time": "2025-01-01", "until": text}]:
                page.type(**fields)
                page.press("Search")
                page.see(refusal, within="[role=alert]")
                self.assertEqual(page.text("tbody"), "")
        page.check("search-refused")
        page.type(time=str(FIRST_MS + 600_000), until=end + Keys.ENTER)
        page.see("13 records, oldest first")
        page.type(time=start + Keys.ENTER)
        page.see("5 records, oldest first")
        self.assertEqual(page.text("td.value").split(), [f"n{number}." for number in range(9, 14)])
        page.check("search-times")
        page.press("Download")
        self.assertEqual([json.loads(line)["offset"] for line in page.download("Download", "searched.jsonl").splitlines()], [*range(9, 14)])

        # The address of the search selects the same records for a reader in another zone.
        self.addCleanup(page.driver.execute_cdp_cmd, "Emulation.setTimezoneOverride", {"timezoneId": ZONE})
        page.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Kathmandu"})
        page.driver.refresh()
        page.see("5 records, oldest first", "2025-10-26 07:15:00.000")

    def test_a_message_has_local_times(self) -> None:
        page, node = self.page, self.node
        node.cli("topic", "produce", "gone", stdin="x\n")
        commit(node, "waiting", "gone", [0])
        node.cli("group", "pause", "waiting")
        for path in [["groups"], ["groups", "waiting"]]:
            page.open(node, *path)
            page.see("since 2")
            self.assertNotRegex(page.text(), r"\dZ")

        page.press("Reset offsets")
        page.type(to="2999-01-01 12:00")
        page.see("in the future is beyond the end", within="dialog")

        node.cli("topic", "delete", "gone")
        deleted_at = datetime.fromtimestamp(node.api("topic/deleted")["data"][0]["deleted_at_ms"] // 1000, ZoneInfo(ZONE))
        page.open(node, "topics")
        page.press("Restore")
        page.see(f"deleted at {deleted_at:%F %T}", within="dialog")
