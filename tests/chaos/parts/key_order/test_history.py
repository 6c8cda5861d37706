"""Each rule of history.py fails on a history that breaks it."""

import unittest

from tests.chaos.parts.key_order.history import NO_KEY, Event, Place, Record, judge

FIRST, SECOND = Place(0, 0), Place(0, 1)
LOG = {FIRST: Record("k", "a"), SECOND: Record("k", "b")}
IN_ORDER = [(100, "v", "got", FIRST), (110, "v", "accept", FIRST), (120, "v", "got", SECOND), (130, "v", "accept", SECOND)]


def verdict(steps, log=LOG, **more):
    return judge(log, [Event(*step, *log[step[3]]) for step in steps], **more)


def repeat_after_polls(*times):
    """Worker `w` gets records without a key at these times, and then the first record, when the second is finished."""
    others = {Place(0, 2 + number): at_us for number, at_us in enumerate(times)}
    steps = [(at_us, "w", kind, place) for place, at_us in others.items() for kind in ("got", "accept")]
    return [*IN_ORDER, *steps, (200, "w", "got", FIRST)], LOG | dict.fromkeys(others, Record(NO_KEY, "c"))


class Rules(unittest.TestCase):
    def test_records_in_order_pass(self):
        self.assertEqual(verdict(IN_ORDER).failures(), [])

    def test_a_record_needs_an_accept_or_a_letter(self):
        self.assertEqual(len(verdict(IN_ORDER[:3]).unfinished), 1)
        self.assertEqual(verdict(IN_ORDER[:3], letters=[(SECOND, 140)]).failures(), [])

    def test_a_delivery_must_equal_the_committed_record(self):
        self.assertEqual(len(judge(LOG, [Event(100, "v", "got", FIRST, "k", "b"), Event(100, "v", "got", Place(0, 7), "k", "b")]).altered), 2)

    def test_one_poll_must_not_return_two_records_of_a_key(self):
        steps = [(100, "v", "got", FIRST), (100, "v", "got", SECOND), (110, "v", "accept", FIRST), (130, "v", "accept", SECOND)]
        self.assertEqual(len(verdict(steps).early), 1)
        self.assertEqual(verdict(steps, dict.fromkeys(LOG, Record(NO_KEY, "a"))).failures(), [])

    def test_a_rejected_record_holds_its_key_until_the_letter(self):
        steps = [IN_ORDER[0], (110, "v", "reject", FIRST), *IN_ORDER[2:]]
        self.assertEqual(verdict(steps, letters=[(FIRST, 115)]).failures(), [])
        self.assertEqual(len(verdict(steps, letters=[(FIRST, 125)]).early), 1)

    def test_a_lost_lock_excuses_a_repeat(self):
        for cause in ({"lock_us": 50}, {"outages": [(80, 90)]}):
            found = verdict(*repeat_after_polls(40, 50), **cause)
            self.assertEqual((found.failures(), found.stale), ([], {FIRST}))

    def test_a_new_leader_must_not_repeat_a_record_whose_key_has_passed_on(self):
        self.assertEqual(len(verdict(*repeat_after_polls(40, 50), outages=[(115, 190)], lock_us=100).repeated), 1)

    def test_a_record_that_was_fetched_after_its_outcome_has_no_excuse(self):
        self.assertEqual(len(verdict(*repeat_after_polls(150, 160), outages=[(80, 190)], lock_us=1).repeated), 1)


if __name__ == "__main__":
    unittest.main()
