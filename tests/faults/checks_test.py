"""Tests of the checks and the schedules: no servers."""
import random
import unittest

import checks
import schedule
from checks import Ack


def acks(node: str, timeline: int, begin: float, end: float, first_row: int) -> list[Ack]:
    """One row each 0.1 s, answered after 0.05 s."""
    count = round((end - begin) * 10)
    return [
        Ack(begin + n / 10, begin + n / 10 + 0.05, node, timeline, first_row + n)
        for n in range(count)
    ]


class Overlaps(unittest.TestCase):
    def test_primaries_one_after_the_other(self) -> None:
        rows = acks("n1", 1, 0, 5, 0) + acks("n2", 2, 5, 9, 100) + acks("n1", 3, 9, 12, 200)
        self.assertEqual(checks.overlaps(rows), [])

    def test_old_primary_goes_on(self) -> None:
        found = checks.overlaps(acks("n1", 1, 0, 6, 0) + acks("n2", 2, 5, 9, 100))
        self.assertEqual(len(found), 1)
        self.assertAlmostEqual(found[0].begin, 5.05)
        self.assertAlmostEqual(found[0].end, 5.9)

    def test_single_late_row(self) -> None:
        late = Ack(7.0, 7.1, "n1", 1, 99)
        rows = acks("n1", 1, 0, 5, 0) + [late] + acks("n2", 2, 5, 9, 100)
        self.assertEqual(len(checks.overlaps(rows)), 1)
        self.assertEqual(checks.overlaps(checks.without_awakening(rows, [("n1", 6.9)])), [])
        self.assertEqual(len(checks.overlaps(checks.without_awakening(rows, [("n1", 6.0)]))), 1)

    def test_answer_that_took_long_proves_nothing(self) -> None:
        slow = Ack(4.9, 8.0, "n1", 1, 99)
        rows = acks("n1", 1, 0, 5, 0) + [slow] + acks("n2", 2, 5, 9, 100)
        self.assertEqual(checks.overlaps(rows), [])


class Losses(unittest.TestCase):
    def test_last_rows(self) -> None:
        rows = acks("n1", 1, 0, 5, 0)
        found = checks.losses(rows, {ack.row for ack in rows[:-3]})
        self.assertEqual([(loss.rows, loss.survivor) for loss in found], [(3, None)])

    def test_row_in_the_middle(self) -> None:
        rows = acks("n1", 1, 0, 5, 0)
        found = checks.losses(rows, {ack.row for ack in rows if ack.row != 20})
        self.assertAlmostEqual(found[0].survivor or 0, 2.1)

    def test_none(self) -> None:
        rows = acks("n1", 1, 0, 5, 0)
        self.assertEqual(checks.losses(rows, {ack.row for ack in rows}), [])

    def test_failover_permits_a_loss_only_if_its_candidate_leads_next(self) -> None:
        rows = acks("n1", 1, 0, 5, 0) + acks("n3", 2, 6, 7, 100) + acks("n2", 3, 8, 9, 200)
        [loss] = checks.losses(rows, {ack.row for ack in rows if ack.row != 49})
        self.assertTrue(checks.Consent(0, 6, "n3").covers(loss))
        self.assertFalse(checks.Consent(0, 6, "n2").covers(loss))
        self.assertTrue(checks.Consent(0, 6).covers(loss))
        self.assertFalse(checks.Consent(0, 4).covers(loss))


class Outages(unittest.TestCase):
    def test_between_two_primaries(self) -> None:
        found = checks.outages(acks("n1", 1, 0, 5, 0) + acks("n2", 2, 8, 9, 100), 1)
        self.assertEqual([round(gap, 2) for gap in found], [3.1])


class Schedules(unittest.TestCase):
    def test_same_seed_same_schedule(self) -> None:
        kinds = list(schedule.KINDS)
        for number in range(50):
            one, other = (schedule.draw(7, number, kinds, 10) for _ in range(2))
            self.assertEqual(one, other)
        self.assertNotEqual(schedule.draw(7, 1, kinds, 10), schedule.draw(8, 1, kinds, 10))

    def test_can_be_written_down_and_read(self) -> None:
        for number in range(50):
            events = schedule.draw(7, number, list(schedule.KINDS), 10)
            self.assertEqual(schedule.read("; ".join(map(str, events))), events)
        with self.assertRaises(ValueError):
            schedule.read("0+5 cut 0 sideways")

    def test_data_is_lost_at_most_once_and_first(self) -> None:
        kinds = list(schedule.KINDS)
        for number in range(2000):
            events = schedule.draw(random.randrange(1000), number, kinds, 10)
            losing = [event for event in events if event.loses_data()]
            self.assertLessEqual(len(losing), 1)
            self.assertIn(losing, ([], events[:1]))

    def test_a_mistake_with_the_store_strikes_alone(self) -> None:
        rounds = [schedule.draw(7, number, list(schedule.KINDS), 10) for number in range(500)]
        sizes = {
            len(events)
            for events in rounds
            if any(schedule.KINDS[event.kind].alone for event in events)
        }
        self.assertEqual(sizes, {1})


if __name__ == "__main__":
    unittest.main()
