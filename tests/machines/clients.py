"""Clients on the application's machine, and what was acknowledged to them."""
import ctypes
import itertools
import random
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any

import psycopg2  # type: ignore[import]
from psycopg2.extensions import make_dsn, parse_dsn  # type: ignore[import]

from machines import APPLICATION, Failure, Site, address, now, wait_until

WRITERS = 12
TABLE = "CREATE TABLE acks (client int, n int, PRIMARY KEY (client, n))"
# The timeline of a primary, and null on a standby.
TIMELINE = """CASE WHEN NOT pg_is_in_recovery() THEN
  ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END"""
NUMBERS = itertools.count()


@dataclass(frozen=True)
class Ack:
    client: int
    n: int
    timeline: int
    begin: float  # of the first attempt after the client's previous acknowledgement
    end: float


def enter_application() -> None:
    """Moves the calling thread into the network of the application's machine."""
    with open(f"/run/netns/machine{APPLICATION}") as network:
        if ctypes.CDLL(None).setns(network.fileno(), 0) != 0:
            raise Failure("can't enter the network of the application's machine")


def connect(string: str) -> Any:
    connection = psycopg2.connect(string)
    connection.autocommit = True
    return connection


def ask(connection: Any, statement: str) -> list[Any]:
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []


def query(string: str, statement: str) -> list[Any]:
    with closing(connect(string)) as connection:
        return ask(connection, statement)


def server_string(site: Site, node: int) -> str:
    """Leads to the PostgreSQL of one machine, without a router."""
    patient = {"connect_timeout": 30, "tcp_user_timeout": 10_000}
    return str(make_dsn(site.remote_string, host=address(node), port=5432, **patient))


def remote_strings(site: Site) -> list[str]:
    """The printed string for clients without a local router, with each host first in turn."""
    hosts = parse_dsn(site.remote_string)["host"].split(",")
    return [
        make_dsn(site.remote_string, host=",".join(hosts[n:] + hosts[:n]))
        for n in range(len(hosts))
    ]


class Client(threading.Thread):
    """Repeats `step`, and connects again after each error."""

    def __init__(self, kind: str, string: Callable[[], str]) -> None:
        super().__init__(daemon=True)
        self.kind, self.string = kind, string
        self.pause = 0.05  # seconds between two steps
        self.errors: list[str] = []
        self.over = threading.Event()

    def step(self, connection: Any) -> None:
        raise NotImplementedError

    def run(self) -> None:
        enter_application()
        backoff = self.pause
        while not self.over.wait(backoff * random.random()):
            try:
                with closing(connect(self.string())) as connection:
                    self.step(connection)
                    backoff = self.pause / 2
                    while not self.over.wait(self.pause):
                        self.step(connection)
            except psycopg2.Error as error:
                self.errors.append(str(error).strip().splitlines()[0])
                backoff = min(2 * backoff, 4)  # a storm of logins would starve the machines


class Writer(Client):
    """Inserts rows with rising numbers. On a standby it waits for a promotion."""

    stops_at_error = False

    def __init__(self, kind: str, string: Callable[[], str], commit: str = "") -> None:
        super().__init__(kind, string)
        self.number = next(NUMBERS)
        self.prefix = f"SET LOCAL synchronous_commit = {commit}; " if commit else ""
        self.rows = itertools.count(1)
        self.acks: list[Ack] = []
        self.waits_since: float | None = None

    def step(self, connection: Any) -> None:
        if connection.info.parameter_status("in_hot_standby") == "on":
            ask(connection, "SELECT")
            return
        begin = self.waits_since = self.waits_since or now()
        n = next(self.rows)
        insert = f"INSERT INTO acks VALUES ({self.number}, {n}) RETURNING {TIMELINE}"
        timeline = ask(connection, self.prefix + insert)[0][0]
        self.acks.append(Ack(self.number, n, timeline, begin, now()))
        self.waits_since = None

    def longest_wait(self) -> float:
        return max(ack.end - ack.begin for ack in self.acks)


def writers_for(kind: str, strings: Sequence[str]) -> list[Writer]:
    return [Writer(kind, strings[n % len(strings)].__str__) for n in range(WRITERS)]


def await_acks(writers: Sequence[Writer], count: int, timeline: int = 0) -> None:
    """Waits until each writer has this many further rows, on this timeline or a later one."""
    marks = [len(writer.acks) for writer in writers]

    def is_done(writer: Writer, mark: int) -> bool:
        has_given_up = writer.stops_at_error and bool(writer.errors)
        return has_given_up or sum(ack.timeline >= timeline for ack in writer.acks[mark:]) >= count

    try:
        wait_until("each writer commits", lambda: all(map(is_done, writers, marks)), 0.05)
    except Failure as failure:
        errors = {writer.errors[-1] for writer in writers if writer.errors}
        raise Failure(f"{failure}; their last errors: {errors}") from None


@contextmanager
def running(clients: Sequence[Client]) -> Iterator[None]:
    for client in clients:
        client.start()
    try:
        yield
    finally:
        for client in clients:
            client.over.set()
    wait_until("no client hangs", lambda: not any(c.is_alive() for c in clients), 0.05)


def acks_of(writers: Iterable[Writer]) -> list[Ack]:
    return [ack for writer in writers for ack in writer.acks]


def lost_rows(string: str, acks: Sequence[Ack]) -> list[Ack]:
    present = set(query(string, "SELECT client, n FROM acks"))
    return [ack for ack in acks if (ack.client, ack.n) not in present]
