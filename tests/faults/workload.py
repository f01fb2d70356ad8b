"""A client that does more than insert rows, so that faults meet other kinds of WAL records.

Every transaction moves amounts between accounts. So their sum is always 0.
"""
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from psycopg2.extensions import connection as Connection  # type: ignore[import]

from clients import Client
from hosts import wait_until

CREATE = """create table accounts (id int primary key, amount int default 0, note text);
  insert into accounts select generate_series(1, 500);
  create table scratch as table accounts"""
# The sum of the accounts, and a summary of all that this client changes.
SUMMARY = """select sum(amount), md5(string_agg(a::text, '' order by id)),
  (select md5(string_agg(s::text, '' order by id)) from scratch s) from accounts a"""
MOVE = """update accounts set amount = amount + 1 where id = {one};
  update accounts set amount = amount - 1 where id = {other}"""
PREPARE = ("begin", MOVE, "prepare transaction 'move'", "select pg_sleep(1)")
JOBS: tuple[tuple[str, ...], ...] = (
    (MOVE,),
    ("begin", MOVE, "select pg_sleep(2)", "commit"),
    ("begin", MOVE, "select pg_sleep(1)", "rollback"),
    # A snapshot in the WAL has room for 64 subtransactions of one session.
    ("begin", f"savepoint s; {MOVE};" * 70, "select pg_sleep(2)", "commit"),
    (*PREPARE, "commit prepared 'move'"),
    (*PREPARE, "rollback prepared 'move'"),
    ("select pg_logical_emit_message(true, 'many pages', repeat('x', 300000))",),
    ("update accounts set note = md5(random()::text)",),
    ("drop table if exists scratch; create table scratch as table accounts",),
    ("vacuum accounts",),
    ("vacuum full accounts",),
    ("checkpoint",),
)


class Workload(Client):
    def __init__(self, hosts: list[str], seed: int) -> None:
        super().__init__(0, hosts, {})
        self.chance = random.Random(seed)
        self.resting = threading.Event()
        self.jobs_done = 0

    def wait_for_job(self, seconds: float) -> None:
        """A client ignores errors, and the nodes are also equal if all jobs fail."""
        before = self.jobs_done
        wait_until(lambda: self.jobs_done > before, seconds, "the workload completes a job")

    @contextmanager
    def at_rest(self) -> Iterator[None]:
        """Begins no job meanwhile, so that the nodes can be compared."""
        self.resting.set()
        try:
            yield
        finally:
            self.resting.clear()

    def write(self, connection: Connection) -> None:
        if self.over.wait(0.3) or self.resting.is_set():
            return
        one, other = self.chance.sample(range(1, 501), 2)
        with self.cursor(connection) as cursor:
            # A fault can interrupt a job, and leave its transaction open or prepared.
            cursor.execute("rollback; set lock_timeout = '5s'; table pg_prepared_xacts")
            if cursor.rowcount:
                cursor.execute(self.chance.choice(("commit", "rollback")) + " prepared 'move'")
            for statement in self.chance.choice(JOBS):
                cursor.execute(statement.format(one=one, other=other))
        self.jobs_done += 1
