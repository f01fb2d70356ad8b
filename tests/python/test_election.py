"""Election on SQLite, and the lifetime that it shares with Agent."""

import gc
import os
import queue
import threading
from unittest import mock

import spilo
from support import PATIENCE, Case, ctrl_c, run_python, until, waits_in


class ElectionTest(Case):
    def election(self, participant: str) -> spilo.Election:
        return self.enterContext(spilo.Election(self.sqlite, "jobs", participant, ttl=60))

    def test_the_lock_moves_with_a_higher_token(self) -> None:
        first, second = self.election("ä"), self.election("b")
        events: list[tuple[spilo.Event, int]] = []
        leaders: list[str | None] = []
        self.assertIsNone(first.leader())

        first.start(lambda event, token: events.append((event, token)))
        token = first.wait_for_lock(timeout=PATIENCE)
        second.on_leader(leaders.append)
        second.start()
        until(lambda: leaders == ["ä"])
        self.assertEqual((first.token(), second.token(), second.leader()), (token, None, "ä"))
        self.assertTrue(0 < first.time_left() <= 60 and second.time_left() == 0)
        self.assertRaises(spilo.ConflictError, first.start)

        first.resign(timeout=PATIENCE)
        self.assertGreater(second.wait_for_lock(timeout=PATIENCE), token)
        first.stop(timeout=PATIENCE)
        self.assertEqual(events, [(spilo.Event.ACQUIRED, token), (spilo.Event.LOST, token)])

    def test_a_hold_ends_with_the_lock(self) -> None:
        election = self.election("a")
        election.start()
        token, ended = election.hold(timeout=PATIENCE)
        self.assertEqual(election.hold(), (election.token(), ended))
        self.assertFalse(ended.is_set())

        election.resign(timeout=PATIENCE)
        self.assertTrue(ended.wait(PATIENCE))
        self.assertRaises(spilo.TimedOutError, election.hold, timeout=0.01)

    def test_ctrl_c_ends_the_wait_but_not_the_election(self) -> None:
        first, second = self.election("a"), self.election("b")
        first.start()
        first.wait_for_lock()
        second.start()

        self.when(lambda: waits_in("_call"), ctrl_c)
        self.assertRaises(KeyboardInterrupt, second.wait_for_lock)
        second.clone().close()
        first.stop(timeout=PATIENCE)
        self.assertGreater(second.wait_for_lock(timeout=PATIENCE), 0)

    def test_a_callback_can_stop_and_close_its_election(self) -> None:
        election, closed = self.election("a"), threading.Event()

        def leave(event: spilo.Event, token: int) -> None:
            election.stop(timeout=None)
            election.close()
            closed.set()

        election.start(leave)
        self.assertTrue(closed.wait(PATIENCE))
        self.assertIsNone(self.election("b").leader())

    def test_callbacks_go_on_after_an_exception(self) -> None:
        election = self.election("a")
        raised: queue.SimpleQueue[str] = queue.SimpleQueue()

        def fail(event: spilo.Event, token: int) -> None:
            raise RuntimeError(event.name)

        with mock.patch("sys.unraisablehook", lambda what: raised.put(str(what.exc_value))):
            election.start(fail)
            self.assertEqual(raised.get(timeout=PATIENCE), "ACQUIRED")
            election.stop(timeout=PATIENCE)
            self.assertEqual(raised.get(timeout=PATIENCE), "LOST")

    def test_closing_frees_threads_and_descriptors(self) -> None:
        def held() -> list[int]:
            return [len(os.listdir(f"/proc/self/{kind}")) for kind in ("fd", "task")]

        gc.collect()
        before = held()
        with spilo.Election(self.sqlite, "jobs", "a") as election:
            election.start()
            election.hold()
        until(lambda: all(now <= then for now, then in zip(held(), before)))

    def test_only_the_end_of_its_own_process_ends_a_forgotten_election(self) -> None:
        script = """if True:
            import atexit, gc, os, sys
            atexit.register(lambda: print("token at the end:", clone.token()))
            import spilo
            election = spilo.Election(sys.argv[1], "jobs", "a", ttl=600)
            clone = election.clone()
            election.start()
            election.wait_for_lock()
            if os.fork() == 0:
                try:
                    election.token()
                except spilo.InvalidArgumentError as error:
                    print(error)
                sys.exit()
            print("child:", os.wait()[1])
            del election
            gc.collect()
            print("leader:", spilo.Election(sys.argv[1], "jobs", "b").leader())"""
        ended = run_python(script, self.sqlite)
        self.assertEqual(ended.returncode, 0, ended.stderr)
        self.assertRegex(ended.stdout, r"make a new one after fork\(\)\nchild: 0\nleader: a\n")
        self.assertIn("token at the end: None\n", ended.stdout)
