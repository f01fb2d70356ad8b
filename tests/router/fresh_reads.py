#!/usr/bin/python3
"""fresh_reads.py PART COUNT: checks that no read on port 6435 is stale. fresh.sh runs it."""
import itertools
import os
import random
import select
import sys
import threading
import time
from typing import Callable

from crashes import superuser
from protocol_client import SYNC, Client, Closed, execute, parse, query
from session_states import expect, outcome
from sessions import connect, do, prepared, soon

ids = itertools.count(time.time_ns())
PAUSE, RESUME = "on_replicas pg_wal_replay_pause", "on_replicas pg_wal_replay_resume"
ON_REPLICA = "SELECT pg_is_in_recovery()"
FURTHER_ROUTERS = "10.77.0.11", "10.77.0.12"


def add(writer: Client) -> int:
    expect(writer.ask(f"INSERT INTO facts VALUES ({(number := next(ids))})"), "")
    return number


def find(number: int) -> str:
    return f"SELECT count(*), pg_is_in_recovery() FROM facts WHERE id = {number}"


def on_replica(router: int = 1, /, **options: str) -> Client:
    reader = connect(router, 6435, **options)
    soon(lambda: reader.ask(ON_REPLICA), "t")
    return reader


def metric(pattern: str, router: int = 1) -> int:
    return int(float(do(f"sum_metric {router} {pattern}")))


def is_held(reader: Client) -> bool:
    return not select.select([reader.socket], [], [], 0)[0]


def rules(count: int) -> None:
    """The replay is paused. A session moves to the primary if it can, and waits otherwise."""
    writer, careless = connect(2), prepared(["SET synchronous_commit = off"], 2)
    do("set_router max_lag_time 600")
    do("dump_in_parallel")
    simple, extended, pipelined, begun, pinned, inside, leaving, snapshot, chained = readers = [
        on_replica() for _ in range(9)
    ]
    pinned.ask("SET spilo.move = off")
    for reader in inside, leaving:
        expect(reader.ask("BEGIN; SELECT 1"), "1")
    for reader in snapshot, chained:
        expect(reader.ask("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"), "1")
    control = on_replica(options="-c spilo.max_staleness=unlimited")
    within, beginning = on_replica(), on_replica()
    expect(within.ask("BEGIN; SELECT 1"), "1")
    beginning.ask("SET spilo.move = off")
    do(PAUSE)

    number = add(writer)
    expect(control.ask(find(number)), "0|t", "the control")
    expect(snapshot.ask(find(number)), "0|t", "a snapshot that was taken before")
    expect(leaving.ask("ROLLBACK"), "", "the end of a transaction")
    for reader in pinned, inside:
        reader.send(query(find(number)))
    chained.send(query(f"COMMIT; {find(number)}"))
    within.send(parse("", find(number)) + execute("") + SYNC)
    beginning.send(query(f"BEGIN; {find(number)}"))
    expect(simple.ask(find(number)), "1|f")
    expect(extended.ask(parse("", find(add(careless))) + execute("")), "1|f")
    pipelined.send((parse("", find(add(writer))) + execute("") + SYNC) * 2)
    expect([pipelined.results(), pipelined.results()], [["1|f"]] * 2)
    begun.ask("BEGIN")
    expect(begun.ask(f"{find(add(writer))}; COMMIT"), "1|f")
    soon(lambda: metric("read_late"), 2)
    expect([is_held(reader) for reader in (pinned, inside, chained)], [True] * 3)
    expect(control.ask(ON_REPLICA), "t", "a session that needs no fresh server stays")
    for reader in within, beginning:
        reader.cancel()
        expect(reader.results(), ["57014"])
        expect(outcome(lambda: reader.ask("SELECT 1"))[:5], "57P01", "after a cancel")

    do(RESUME)
    expect([reader.results() for reader in (pinned, inside, chained)], [["1|t"]] * 3)
    for reader in simple, extended, pipelined, begun:
        soon(lambda: reader.ask(ON_REPLICA), "t")

    # The position covers COMMIT PREPARED. A read that can't move fails at its limit.
    writer.ask(
        f"BEGIN; INSERT INTO facts VALUES ({(number := next(ids))}); PREPARE TRANSACTION 'f'"
    )
    expect(pinned.ask(find(number)), "0|t")
    do(PAUSE)
    writer.ask("COMMIT PREPARED 'f'")
    do("set_router max_lag_time 2")
    expect(outcome(lambda: pinned.ask(find(number)))[:5], "57P01")
    soon(lambda: metric("sessions_closed_total.*stale"), 1)
    do(RESUME)
    do("set_router max_lag_time")
    soon(lambda: metric("reads_total") - metric("read_wait_seconds_count"), 0)
    expect(metric("read_wait_seconds_bucket.*0.01") < metric("reads_total"), True, "long waits")
    for client in readers + [writer, careless, control]:
        client.close()


def staleness(count: int) -> None:
    """A router, a role and a session state a staleness. The last one of these decides."""
    writer = connect(2)
    do("as_superuser CREATE ROLE report LOGIN PASSWORD 'x' IN ROLE app")
    do("as_superuser ALTER ROLE report SET spilo.max_staleness = '1h'")
    do("set_router max_lag_time 600")
    do("set_router max_staleness 1h")
    soon(lambda: connect(2, 6435, user="report", password="x").close(), None)
    by_router, by_role = on_replica(), on_replica(2, user="report", password="x")
    strict, brief = on_replica(), on_replica()
    strict.ask("SET spilo.max_staleness = 0")
    brief.ask("SET spilo.max_staleness = '300ms'")
    for text in "-1", "soon", "2 years":
        expect(brief.ask(f"SET spilo.max_staleness = '{text}'"), "22023")
    do(PAUSE)

    number, acknowledged = add(writer), time.monotonic()
    expect([by_router.ask(find(number)), by_role.ask(find(number))], ["0|t"] * 2)
    expect(strict.ask(find(number)), "1|f")
    while (began := time.monotonic()) and (got := brief.ask(find(number))) != "1|f":
        expect((got, began < acknowledged + 0.3), ("0|t", True), "a commit older than 300 ms")
    expect(by_router.ask(find(number)), "0|t")
    do(RESUME)
    for reader in strict, brief:
        soon(lambda: reader.ask(find(number)), "1|t")
    do("set_router max_lag_time")
    do("set_router max_staleness")
    for client in writer, by_router, by_role, strict, brief:
        client.close()


def repetition(count: int) -> None:
    """A read that has lost its replica is sent again, but not to a server that lacks its commit."""
    writer, reader = connect(2), on_replica()
    host = reader.ask("SELECT inet_server_addr()")
    (other,) = set(do("replica_names").split()) - {node := f"n{host[-1]}"}
    do(f"set_replay {other} pause")
    stay = f"pg_sleep(600 * (host(inet_server_addr()) = '{host}')::int)"
    reader.send(query(f"SELECT count(*) FROM facts, {stay} WHERE id = {add(writer)}"))
    sleeping, observer = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'", superuser(
        host
    )
    soon(lambda: observer.ask(sleeping), "1")
    do(f"crash_for_good {node}")
    expect(reader.results(), ["1"])
    do(f"set_replay {other} resume")
    do(f"revive {node}")
    writer.close()
    reader.close()


def without_module(count: int) -> None:
    """No session can move, so each read waits. An open transaction leaves WAL without a flush."""
    writer, idle = prepared(["SET synchronous_commit = off"], 2), prepared(["BEGIN"], 2)
    reader = connect(1, 6435)
    for _ in range(100):
        number, _ = add(writer), add(idle)
        expect(reader.ask(find(number)), "1|t")
    do(PAUSE)
    reader.send(query(find(add(writer))))
    soon(lambda: metric("read_late") > 0, True)
    expect(is_held(reader), True)
    do(RESUME)
    expect(reader.results(), ["1|t"])
    for client in writer, idle, reader:
        client.close()


class Load:
    """Writers add rows, and readers look for the last acknowledged row of each writer."""

    def __init__(self) -> None:
        self.last: dict[int, int] = {}
        self.synchronous: set[int] = set()
        self.missed: dict[str, set[int]] = {"fresh": set(), "control": set()}
        self.errors: list[str] = []
        self.commits = self.reads = self.on_replicas = 0
        self.threads: list[threading.Thread] = []
        self.ends = threading.Event()

    def run(self, log_in: Callable[[], Client], step: Callable[[Client], None]) -> None:
        def work() -> None:
            while not self.ends.is_set():
                try:
                    client = log_in()
                    client.socket.settimeout(100 if client.address[1] == 6435 else 3)
                    while not self.ends.wait(0.01):
                        step(client)
                    client.close()
                # A server that is killed during a login fails the client's check for TLS.
                except (AssertionError, Closed, OSError) as error:
                    self.errors.append(repr(error))
                    self.ends.wait(0.2)

        self.threads.append(threading.Thread(target=work, daemon=True))
        self.threads[-1].start()

    def write(self, host: str, port: int, commit: str) -> None:
        writer, options = len(self.threads), f"-c synchronous_commit={commit}"

        def step(client: Client) -> None:
            if client.ask(f"INSERT INTO facts VALUES ({(number := next(ids))})") != "":
                raise Closed("refused")
            if commit == "on":
                self.synchronous.add(number)
            self.last[writer] = number
            self.commits += 1

        self.run(lambda: Client(host, port, options=options), step)

    def read(self, host: str, seed: int, kind: str = "fresh") -> None:
        choices = random.Random(seed)
        options = "-c spilo.max_staleness=unlimited" if kind == "control" else ""

        def step(client: Client) -> None:
            style = choices.choice(["simple", "extended", "block", "pipeline"])
            if style == "block":
                client.ask("BEGIN")
            if style == "pipeline":
                client.send(query("SELECT 1"))
            wanted = set(self.last.copy().values())
            sql = f"SELECT id FROM facts WHERE id IN ({','.join(map(str, wanted | {0}))})"
            sql = f"SELECT pg_is_in_recovery(), array_to_string(array({sql}), ' ')"
            client.send(parse("", sql) + execute("") + SYNC if style == "extended" else query(sql))
            if style == "pipeline":
                client.results()
            (answer,) = client.results()
            if style == "block":
                client.ask("ROLLBACK")
            if "|" not in answer:
                raise Closed(answer)
            self.missed[kind] |= wanted - set(map(int, answer[2:].split()))
            self.reads += kind == "fresh"
            self.on_replicas += kind == "fresh" and answer[0] == "t"

        self.run(lambda: Client(host, 6435, options=options), step)

    def advance(self, counter: str, by: int = 100) -> None:
        goal = getattr(self, counter) + by
        soon(lambda: getattr(self, counter) >= goal, True)

    def finish(self) -> set[int]:
        """Returns the rows that a fresh read has missed, unless a failover has lost them."""
        self.ends.set()
        for thread in self.threads:
            thread.join()
        missed, judge = self.missed["fresh"], connect()
        kept = judge.ask(f"SELECT id FROM facts WHERE id IN ({','.join(map(str, missed | {0}))})")
        judge.close()
        return set(map(int, filter(None, kept.split(",")))) | (missed & self.synchronous)


def histories(count: int) -> None:
    seed = int(os.environ.get("SEED", "1"))
    faults, load = random.Random(seed), Load()
    for commit in "on", "off":
        for host in "127.0.0.1", "127.0.0.2":
            load.write(host, 6434, commit)
        for node in range(1, 4):
            load.write(f"10.77.0.1{node}", 5432, commit)
    for number, host in enumerate(FURTHER_ROUTERS * 3):
        load.read(host, seed + number)
    load.read(FURTHER_ROUTERS[0], seed, "control")

    kinds = ["pause", "stall", "cut", "isolate_node", "kill_node", "switchover"]
    for number in range(count):
        if number % len(kinds) == 0:
            faults.shuffle(kinds)
        kind, replica = kinds[number % len(kinds)], faults.choice(do("replica_names").split())
        load.advance("on_replicas")
        begin, end = {
            "pause": (PAUSE, RESUME),
            "stall": (f"signal_wal_receiver {replica} STOP", f"signal_wal_receiver {replica} CONT"),
            "cut": (f"cut {replica} {do('leader_host')}", f"mend {replica}"),
            "switchover": ("switch_over 1", "true"),
        }.get(kind, (f"replace_leader {kind}", "revive_leader"))
        do(begin)
        load.advance("commits", 20)
        load.advance("reads", 5 if kind == "pause" else 50)
        do(end)
        do("soon is_healthy")

    load.advance("on_replicas")
    expect(load.finish(), set(), f"stale reads with the seed {seed}")
    expect(bool(load.missed["control"]) or count < len(kinds), True, "the control is stale")
    print(
        f"{load.reads} reads, {load.on_replicas} on replicas, after {load.commits} commits: none",
        f"stale. Rows that a failover has lost: {len(load.missed['fresh'])}.",
        f"Rows that the control has missed: {len(load.missed['control'])}",
    )


def bulk_update(count: int) -> None:
    """COUNT bulk updates, and then the loss of a replica, cause no error and few logins."""
    writer, load = connect(2), Load()
    writer.ask("INSERT INTO facts SELECT -generate_series(1, 50000), 0")
    load.write("127.0.0.2", 6434, "on")
    for seed in range(8):
        load.run(lambda: connect(1, 6435), lambda client: expect(client.ask("SELECT 1"), "1"))
    load.read("127.0.0.1", 0)
    load.advance("on_replicas")
    before = metric("sessions_moved_total.*read")
    for _ in range(count):
        expect(writer.ask("UPDATE facts SET n = n + 1 WHERE id < 0"), "")
    load.advance("on_replicas")
    moves = metric("sessions_moved_total.*read") - before
    print(f"{count} bulk updates: {moves} moves of 9 sessions in {load.reads} rounds")
    expect(load.errors, [])
    # A session goes to the other replica, to the primary, and back, with ever longer pauses.
    expect(moves <= 9 * 3 * (1 + count // 3), True, "no storm of logins")

    do(f"lose_machine {(lost := do('replica_names').split()[0])}")
    load.advance("on_replicas")
    do(f"revive {lost}")
    expect(load.finish(), set())
    # Only an open transaction on the lost replica fails.
    expect([error for error in load.errors if "40001" not in error], [])
    writer.ask("DELETE FROM facts WHERE id < 0")
    writer.close()


def late_replica(count: int) -> None:
    load, late = Load(), do("replica_names").split()[0]
    expect(do("late_replicas"), "")
    do(f"set_replay {late} pause")
    load.write("127.0.0.2", 6434, "on")
    for seed in range(2):
        load.read("127.0.0.1", seed)
    soon(lambda: do("late_replicas"), late)
    do(f"set_replay {late} resume")
    expect(load.finish(), set())


def without_leader(count: int) -> None:
    """For COUNT seconds no node leads. Only a voter whose replay is paused has the last commit."""
    writer, hosts = connect(2), ["127.0.0.1", "127.0.0.2", *FURTHER_ROUTERS]
    readers = [Client(host, 6435) for host in hosts * 2]
    for reader in readers:
        soon(lambda: reader.ask(ON_REPLICA), "t")
    first, second = do("replica_names").split()
    do(f"set_replay {first} pause")
    do(f"stop_wal {second}")
    number = add(writer)
    writer.close()
    do("depose_leader")
    do("soon has_no_leader")
    for reader in readers:
        reader.send(query(find(number)))
    soon(lambda: metric("read_late") > 0, True)
    expect([is_held(reader) for reader in readers], [True] * len(readers))
    do(f"set_replay {first} resume")
    expect([reader.results() for reader in readers], [["1|t"]] * len(readers))

    end, before = time.monotonic() + count, metric("sessions_moved_total.*read")
    while time.monotonic() < end:
        for reader in readers:
            expect(reader.ask(find(number)), "1|t")
    do("has_no_leader")
    moves = metric("sessions_moved_total.*read") - before
    expect(moves <= 6, True, f"{moves} moves of two sessions")
    do("allow_election")
    for reader in readers:
        soon(lambda: reader.ask(find(number)), "1|t")
        reader.close()


def behind_in_failover(count: int) -> None:
    """max_lag_time does not end a read that was already behind when the primary was lost."""
    do("set_router max_lag_time 600")
    writer, reader = connect(2), on_replica()
    node = "n" + reader.ask("BEGIN; SELECT inet_server_addr()")[-1]
    do(f"set_replay {node} pause")
    reader.send(query(find(add(writer))))
    writer.close()
    soon(lambda: metric("read_late") > 0, True)
    do("depose_leader")
    do("soon has_no_leader")
    # The lease has expired, so the read has waited for longer than this.
    do("set_router max_lag_time 2")
    expect(is_held(reader), True)
    do(f"set_replay {node} resume")
    expect(reader.results(), ["1|t"])
    reader.close()
    do("set_router max_lag_time")
    do("allow_election")


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))
    print("passed")
