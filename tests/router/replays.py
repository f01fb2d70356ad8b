#!/usr/bin/python3
"""replays.py PART COUNT: checks the replay of open transactions. It is run as sessions.py is."""
import itertools
import os
import random
import sys
import threading
import time
from collections import Counter
from typing import Callable

from crashes import superuser
from faults import strike
from histories import Player, problems_of
from programs import Program
from protocol_client import query
from session_states import expect
from sessions import connect, do, prepared, soon

SEED = int(os.environ.get("SEED", "1"))
OUTCOMES = "same", "differs", "forbidden", "suspect", "too_large", "timeout", "interrupted"
START = "pg_postmaster_start_time()"
numbers = itertools.count(1)


def count_replays() -> Counter[str]:
    return Counter({name: int(do(f"count_replays {name}")) for name in OUTCOMES})


class Loop(threading.Thread):
    """Repeats a transaction while `busy` is set."""

    def __init__(self, play: Callable[[], bool]) -> None:
        super().__init__(daemon=True)
        self.play, self.successes = play, 0
        self.busy, self.turn = threading.Event(), threading.Lock()
        self.start()

    def run(self) -> None:
        while self.busy.wait():
            with self.turn:
                self.successes += self.busy.is_set() and self.play()


def crash_under(loops: list[Loop], chance: random.Random, only: str = "") -> str:
    def await_progress() -> None:
        marks = [(loop, loop.successes + 1) for loop in loops]
        soon(lambda: all(loop.successes > mark for loop, mark in marks), True)

    def begin_work(fault: str) -> None:
        for loop in loops:
            loop.busy.set()
        await_progress()

    def end_work() -> None:
        await_progress()
        for loop in loops:
            loop.busy.clear()
        for loop in loops:
            with loop.turn:
                pass

    return strike(chance, begin_work, end_work, only)


def histories(count: int, is_control: bool = False) -> None:
    do("create_replay_objects")
    chance, kinds, before = random.Random(SEED), Counter[str](), count_replays()
    players = [Player(1 + n % 2, f"{SEED} {n}", is_control) for n in range(12)]
    loops = [Loop(player.play) for player in players]
    problems: list[str] = []
    while kinds.total() < count and not problems:
        kinds[crash_under(loops, chance)] += 1
        history = [one for player in players for one in player.history]
        if is_control or kinds.total() % 10 == 0 or kinds.total() == count:
            problems = problems_of(history, observer := superuser())
            problems += [problem for player in players for problem in player.problems]
            observer.close()
            print(kinds.total(), "crashes:", dict(count_replays() - before), flush=True)

    print(f"seed {SEED}:", dict(kinds), dict(Counter(it.error or "success" for it in history)))
    if is_control:
        expect(any("the database has" in it for it in problems), True, "the control fails")
    else:
        expect(problems[:5], [])
        expect((count_replays() - before)["same"] > 0, True, "a replay has succeeded")


def control(count: int) -> None:
    """The check of the histories finds a replay that has skipped the comparison."""
    histories(count, is_control=True)


class Application:
    """Pages and transfers on rows of its own, and orders that return a new id."""

    def __init__(self, driver: str, place: int, share_of_orders: float) -> None:
        self.driver, self.program = driver, Program(driver, 1 + place % 2)
        self.chance, self.share_of_orders = random.Random(f"{SEED} {place}"), share_of_orders
        self.accounts = range(100 * place, 100 * place + 100)
        self.stored: list[int] = []
        self.errors: list[tuple[str, str]] = []
        expect(self.program.order("connect")[0], "ok", driver)

    def play(self) -> bool:
        first, second, n = *self.chance.sample(self.accounts, 2), next(numbers)
        read = "SELECT balance FROM shop.accounts WHERE id = ?"
        move = "UPDATE shop.accounts SET balance = balance {} 1 WHERE id = ?"
        orders = [("ask", read, first), ("ask", read, second)]
        kind = self.chance.choice(["page", "transfer"])
        if self.chance.random() < self.share_of_orders:
            kind = "order"
            orders.append(("ask", "INSERT INTO shop.orders (n) VALUES (?) RETURNING id", n))
        elif kind == "transfer":
            orders += [("run", move.format("-"), first), ("run", move.format("+"), second)]
            orders.append(("run", "INSERT INTO shop.transfers VALUES (?)", n))

        for order in [("begin",), *orders, ("commit",)]:
            code, text = self.program.order(*order)
            if code != "ok":
                self.errors.append((kind, f"{self.driver}: {order}: {code} {text}"))
                self.program.order("rollback")
                return False
            if order != orders[-1]:
                time.sleep(0.005)
        self.stored += [n] * (kind != "page")
        return True


def applications(count: int, share_of_orders: float = 0) -> None:
    """Half of the crashes lose the machine, and the others kill the node."""
    do("create_replay_objects")
    chance, before = random.Random(SEED), count_replays()
    drivers = [it for it in ("Django", "HikariCP", "pg", "psycopg 3") for _ in range(2)]
    clients = [Application(it, place, share_of_orders) for place, it in enumerate(drivers)]
    loops = [Loop(client.play) for client in clients]
    for number in range(count):
        crash_under(loops, chance, "kill_node" if number % 2 else "lose_machine")
    for client in clients:
        client.program.process.kill()

    errors, replays = [it for client in clients for it in client.errors], count_replays() - before
    print(f"{count} crashes, {len(clients)} busy clients, {len(errors)} errors:", dict(replays))
    # On a loaded machine, a request can run for long enough to be a suspect.
    unexplained = [it for it in errors if it[0] != "order" or " 40001 " not in it[1]]
    expect(len(unexplained) <= replays["suspect"], True, unexplained)
    expect(replays["same"] > 0, True, "a replay has succeeded")
    stored = sorted(n for client in clients for n in client.stored)
    rows = "SELECT n FROM shop.transfers UNION ALL SELECT n FROM shop.orders ORDER BY n"
    expect(superuser().ask(rows) == ",".join(map(str, stored)), True, "each success is stored once")


def orders(count: int) -> None:
    applications(count, 1 / 3)


def row_locks(count: int) -> None:
    """Workers keep their jobs, unless another client may have had them."""
    take = "SELECT id FROM shop.jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
    for has_rival in False, True:
        do("create_replay_objects")
        workers, before = [connect() for _ in range(2)][::-1], count_replays()
        first = workers[0].ask(f"SELECT {START}")
        awaits_rival = f"""DO $$BEGIN
            WHILE {has_rival} AND {START} <> '{first}' AND NOT EXISTS (TABLE shop.transfers) LOOP
              PERFORM pg_sleep(0.02);
            END LOOP; END$$"""
        expect([worker.ask(f"BEGIN; {awaits_rival}; {take}") for worker in workers], ["1", "2"])
        leader = "n" + do("leader_host")[-1]
        do(f"kill_node {leader}")
        do(f"await_successor {leader}")
        if has_rival:
            rival = superuser()
            expect(rival.ask(f"{take}; INSERT INTO shop.transfers VALUES (1)"), "1")
            rival.close()
        answers = [worker.ask("COMMIT") for worker in workers]
        replays = count_replays() - before
        expect((answers[0], replays["differs"]), ("40001" if has_rival else "", 0), replays)
        # On a loaded machine, the first worker's commit can overtake the second replay.
        expect(answers.count("40001"), replays["forbidden"], replays)
        for worker in workers:
            worker.close()
        do(f"revive {leader}")


def planned_stops(count: int) -> None:
    """The router repeats the work that a stop has ended, unless the operator has terminated it."""
    for stop, is_repeated in ("switch_over_at_once", True), ("restart_and_terminate", False):
        reader, writer = connect(application_name="sleeper"), prepared(["BEGIN", "SELECT 1"])
        first = reader.ask(f"SELECT {START}")
        reader.send(query(f"SELECT 1 FROM pg_sleep(600 * ({START} = '{first}')::int)"))
        do("soon has_session sleeper")
        do(stop)
        expect(reader.results(), ["1" if is_repeated else "40001"], stop)
        expect(writer.ask("COMMIT"), "" if is_repeated else "40001", stop)
        reader.close()
        writer.close()

    secret = prepared(["BEGIN", "SELECT 1", "SELECT random() FROM pg_am WHERE amname <> 'seKret'"])
    do("switch_over_at_once")
    expect(secret.ask("COMMIT"), "40001")
    said = "statement 3: SELECT random() FROM pg_am WHERE amname ...)"
    expect(do("last_lost_transaction").endswith(said), True, "the log names the statement")


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))
    print("passed")
