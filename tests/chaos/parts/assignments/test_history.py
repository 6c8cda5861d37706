"""Shows that the judgements fail on planted faults."""

import unittest

from tests.chaos.parts.assignments.history import STRIDE, Delivery, double_owners, longest_pause_s, skipped


def reads(member: str, rounds: range, partition: int = 0, delay_s: float = 0) -> list[Delivery]:
    return [Delivery(member, one * STRIDE + partition, one / 5 + delay_s) for one in rounds]


class HistoryTest(unittest.TestCase):
    def test_two_members_that_read_at_once_are_found(self) -> None:
        found = list(double_owners(reads("a", range(20)) + reads("b", range(17, 40))))
        self.assertEqual(found, ["a and b both read partition 0 for 0.4 s"])

    def test_a_handover_a_return_and_a_late_handler_are_no_second_owner(self) -> None:
        late = [Delivery("a", number * STRIDE, 9 + number / 1000) for number in (20, 21, 22)]
        history = reads("a", range(20)) + reads("b", range(10, 60), delay_s=2) + late + reads("a", range(60, 80), delay_s=2)
        self.assertEqual(list(double_owners(history + reads("c", range(80), partition=1))), [])

    def test_a_record_that_no_member_delivers_is_skipped(self) -> None:
        self.assertEqual(skipped([0, 100, 200], reads("a", range(1)) + reads("b", range(2, 4))), [100])

    def test_a_repeated_record_does_not_end_a_pause(self) -> None:
        self.assertEqual(longest_pause_s(reads("a", range(1)) + reads("a", range(1), delay_s=1) + reads("a", range(10, 12))), 2)


if __name__ == "__main__":
    unittest.main()
