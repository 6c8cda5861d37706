"""Plants each kind of harm in a history of twelve records, one a second."""

import unittest
from collections.abc import Iterable

from tests.chaos.parts.disruptions.counting import HARMS, Event, History, Impact, count, write_p99_s

ALL = range(12)
UNHARMED = Impact(3, 3, lost=0, doubled=0, reordered=0, failed=0, reread=0)


def events(numbers: Iterable[int]) -> list[Event]:
    return [Event(number, number) for number in numbers]


def impact(stored: Iterable[int] = ALL, **changed: list[Event]) -> Impact:
    return count(ALL, History(**{"acknowledged": events(ALL), "consumed": events(ALL)} | changed), list(stored))


class Counting(unittest.TestCase):
    def test_the_order_across_partitions_does_not_matter(self) -> None:
        self.assertEqual(impact(sorted(ALL, key=lambda number: number % 3)), UNHARMED)

    def test_a_record_is_lost_if_the_log_or_the_consumer_lacks_it(self) -> None:
        self.assertEqual(impact(ALL[1:]), UNHARMED._replace(lost=1))
        self.assertEqual(impact(consumed=events(ALL[1:])), UNHARMED._replace(lost=1))

    def test_a_failed_send_is_counted_but_not_lost(self) -> None:
        self.assertEqual(impact(ALL[1:], acknowledged=events(ALL[1:]), failed=events([0])), UNHARMED._replace(failed=1))

    def test_further_copies_are_only_doubled(self) -> None:
        self.assertEqual(impact([*ALL, 4, 4], consumed=events([*ALL, 4, 4])), UNHARMED._replace(doubled=2))

    def test_one_copy_that_is_read_twice_is_reread(self) -> None:
        self.assertEqual(impact(consumed=events([*ALL, 4])), UNHARMED._replace(reread=1))

    def test_each_overtaken_record_is_reordered(self) -> None:
        self.assertEqual(impact([11, *ALL[:11]]), UNHARMED._replace(reordered=3))

    def test_neither_other_partitions_nor_repeats_hide_a_pause(self) -> None:
        late = [*events(ALL[:9]), Event(6, 9), *events([10, 11]), Event(9, 13)]
        self.assertEqual(impact(acknowledged=late)[:2], (7, 3))
        self.assertEqual(impact(consumed=late)[:2], (3, 7))

    def test_records_of_other_rows_do_not_count(self) -> None:
        history = History([Event(0, -60), *events(ALL[2:])], events([1]), events(ALL))
        self.assertEqual(count(range(3, 10), history, [2, 2, *range(3, 10)]), UNHARMED)

    def test_the_p99_leaves_out_the_slowest_hundredth_and_other_records(self) -> None:
        history = History(acknowledged=[Event(number, 2 * number) for number in range(300)], sent=events(range(300)))
        self.assertEqual(write_p99_s(range(1, 201), history), 198)

    def test_only_reordering_without_idempotence_is_tolerated(self) -> None:
        self.assertFalse(UNHARMED.is_harmful(is_idempotent=True))
        for kind in HARMS:
            harmed = UNHARMED._replace(**{kind: 1})
            self.assertTrue(harmed.is_harmful(is_idempotent=True))
            self.assertEqual(harmed.is_harmful(is_idempotent=False), kind != "reordered")


if __name__ == "__main__":
    unittest.main()
