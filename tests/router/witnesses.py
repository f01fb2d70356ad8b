"""Clients of random_crashes.py that remember what they have seen, and never ask for an outcome."""
import itertools
import threading
from collections import Counter
from typing import Callable

from crashes import superuser
from protocol_client import Client, Closed
from sessions import connect, do, soon

TAKE = "SELECT nextval('made.tickets')"
payments = itertools.count(1)


class Witness(threading.Thread):
    """Repeats one step while `busy` is set, and logs in again when its session has ended."""

    def __init__(self, name: str, router: int, step: Callable[[Client], list[str]]) -> None:
        super().__init__(name=name, daemon=True)
        self.router, self.step = router, step
        self.busy, self.turn = threading.Event(), threading.Lock()
        self.seen: list[str] = []
        self.steps = 0
        self.start()

    def run(self) -> None:
        client = None
        while self.busy.wait():
            try:
                with self.turn:
                    client = client or connect(self.router, application_name=self.name)
                    self.seen += self.step(client)
                    self.steps += 1
            except (Closed, OSError):
                client = None


def values(client: Client, sql: str) -> list[str]:
    """The rows of a request that has succeeded. Each begins with a letter, unlike a SQLSTATE."""
    rows = client.ask(sql).split(",")
    if all(row.startswith("v") for row in rows):
        return rows
    client.ask("ROLLBACK")
    return []


def draw_and(end: str) -> Callable[[Client], list[str]]:
    return lambda client: values(client, f"BEGIN; SELECT 'v' || ({TAKE}), pg_sleep(0.002); {end}")


def pay(client: Client) -> list[str]:
    number = next(payments)
    if client.ask(f"INSERT INTO made.payments SELECT {number} FROM pg_sleep(0.01)"):
        raise Closed()  # the session would go on only with the same statement
    return []


def read(client: Client) -> list[str]:
    return values(client, "SELECT 'v' || (SELECT max(n) FROM made.payments) FROM pg_sleep(0.005)")


class Witnesses:
    def __init__(self) -> None:
        ends = "COMMIT", "COMMIT", "ROLLBACK"
        self.drawers = [Witness("drawer", 1 + n % 2, draw_and(end)) for n, end in enumerate(ends)]
        self.reader = Witness("reader", 2, read)
        self.all = [*self.drawers, self.reader, Witness("payer", 1, pay)]
        self.terminated = 0

    def resume(self) -> None:
        for witness in self.all:
            witness.busy.set()

    def terminate_waiting_commit(self) -> None:
        """Returns when the reader has had its chance to see that commit. The WAL stays stopped."""
        observer = superuser()
        waiting = (
            "FROM pg_stat_activity WHERE application_name = 'payer' AND wait_event = 'SyncRep'"
        )
        do("stop_wal")
        # Before the gate opens, the payer's next statement can't begin.
        soon(lambda: observer.ask("SHOW spilo.gate"), "open")
        soon(lambda: observer.ask(f"SELECT bool_or(pg_terminate_backend(pid)) {waiting}"), "t")
        steps = self.reader.steps
        soon(lambda: self.reader.steps > steps + 10, True)
        observer.close()
        self.terminated += 1

    def problems(self) -> list[str]:
        for witness in self.all:
            witness.busy.clear()
            with witness.turn:
                pass
        observer, read_rows = superuser(), set(self.reader.seen)
        stored = set(observer.ask("SELECT 'v' || n FROM made.payments").split(","))
        observer.close()
        drawn = Counter(value for drawer in self.drawers for value in drawer.seen)
        return [f"the sequence has given {it} twice" for it in drawn if drawn[it] > 1] + [
            f"the payment {it} was read, and is lost" for it in read_rows - stored
        ]

    def summary(self) -> str:
        drawn, read_rows = sum(len(it.seen) for it in self.drawers), len(set(self.reader.seen))
        assert drawn > 0 and read_rows > 0, "the witnesses have seen nothing"
        return (
            f"{drawn} sequence values, {read_rows} rows read, {self.terminated} commits terminated"
        )
