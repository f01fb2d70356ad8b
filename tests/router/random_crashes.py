#!/usr/bin/python3
"""random_crashes.py all COUNT: crashes the primary under six drivers. Run it as sessions.py."""
import itertools
import os
import random
import sys
import threading
import time
from collections import Counter
from dataclasses import dataclass, field

from crashes import superuser
from faults import strike
from programs import Program
from protocol_client import Client
from session_states import expect
from sessions import do, soon
from witnesses import Witnesses

DRIVERS = "psycopg 3", "asyncpg", "pgjdbc", "pg", "PDO", "lib/pq"
ADD = "INSERT INTO marks VALUES (?)"
MOVE = """UPDATE accounts SET balance = balance + side WHERE side = ? AND owner = '{}'"""
STATE = "SELECT concat(current_setting('app.owner', true), current_setting('app.tenant', true))"
STATE += " WHERE 0 < ?::bigint"
# What drivers say if the session has ended before the request.
CLOSED = {"57P01", "08006", "08003", "none", "HY000", "ECONNRESET", "EPIPE"}
COLUMNS = "success", "40001", "08007", "closed sessions"
numbers = itertools.count(10, 10)  # an operation owns ten numbers

Order = tuple[object, ...]
Effects = list[str]


@dataclass
class Operation:
    """Orders, each with what the database has after it. A row is `NUMBER:TENANT`."""

    number: int
    steps: list[tuple[Order, Effects]]
    partly: list[Effects] = field(default_factory=list)  # also possible after 08007
    changes_tenant: bool = False
    transfers: bool = False
    allowed: list[Effects] = field(default_factory=list)
    answer: str = ""


def draw(chance: random.Random, driver: str, owner: str, tenant: int) -> Operation:
    n, move = next(numbers), MOVE.format(owner)
    one, changed = [f"{n}:{tenant}"], [f"{n}:{n}"]
    two = one + [f"{n + 1}:{tenant}"]

    def single(effects: Effects, *order: object) -> Operation:
        return Operation(n, [(order, effects)])

    def transaction(effects: Effects, *orders: Order) -> Operation:
        steps: list[tuple[Order, Effects]] = [(it, []) for it in [("begin",), *orders]]
        return Operation(n, [*steps, (("commit",), effects)])

    kinds = {
        "insert": single(one, "run", ADD, n),
        "returning": single(one, "ask", ADD + " RETURNING n", n),
        "slow": single(one, "run", "INSERT INTO marks SELECT ?::bigint FROM pg_sleep(0.03)", n),
        "script": single(two, "script", "; ".join(ADD.replace("?", str(it)) for it in (n, n + 1))),
        "ddl": single(["made"], "script", f"CREATE SEQUENCE made.n{n}"),
        "call": single(two, "script", f"CALL mark_twice({n})"),
        "copy": single(two, "copy", n, n + 1),
        "change": single(changed, "run", "INSERT INTO marks VALUES (change(?))", n),
        "set": transaction(changed, ("script", f"SET app.tenant = {n}"), ("run", ADD, n)),
        "transfer": transaction(one, ("run", move, -1), ("run", move, 1), ("run", ADD, n)),
        "two-phase": Operation(
            n,
            [
                (("script", "BEGIN"), []),
                (("run", ADD, n), []),
                (("script", f"PREPARE TRANSACTION 'n{n}'"), ["prepared"]),
                (("script", f"COMMIT PREPARED 'n{n}'"), one),
            ],
        ),
    }
    if driver == "lib/pq":
        kinds["copy"] = transaction(two, ("copy", n, n + 1))
        del kinds["two-phase"]  # its pool does not know a transaction that a script begins
    if driver in ("psycopg 3", "asyncpg", "pgjdbc"):
        kinds["pipeline"] = single(two, "batch", ADD, n, n + 1)
    kinds["call"].partly = [one]
    kinds["change"].changes_tenant = kinds["set"].changes_tenant = True
    kinds["transfer"].transfers = True
    return chance.choice(list(kinds.values()))


class Worker(threading.Thread):
    """One session of one driver. It works while `busy` is set."""

    def __init__(self, driver: str, router: int, seed: int) -> None:
        super().__init__(daemon=True)
        self.driver, self.owner = driver, f"{driver} at {router}:"
        self.chance = random.Random(f"{seed} {self.owner}")
        self.program = Program(driver, router)
        self.order = self.program.order
        self.busy, self.turn = threading.Event(), threading.Lock()
        self.operations: list[Operation] = []
        self.counts: Counter[str] = Counter()
        self.problems: list[str] = []
        self.tenant = 0
        self.start()

    def log_in(self) -> None:
        setting = f"SET app.owner = '{self.owner}'; SET app.tenant = {self.tenant}"
        soon(lambda: (self.order("connect")[0], self.order("script", setting)[0]), ("ok", "ok"))

    def check_state(self, *tenants: int) -> bool:
        """Returns whether the session goes on."""
        for _ in range(5):  # another crash can interrupt the question
            self.order("rollback")
            code, state = self.order("ask", STATE, 1)
            if code != "40001":
                break
        # The pool of lib/pq replaces a closed session in silence.
        if code in CLOSED | {"08007"} or (code, state, self.driver) == ("ok", "", "lib/pq"):
            self.counts["closed sessions"] += 1
            self.log_in()
            return False
        known = {f"{self.owner}{tenant}": tenant for tenant in tenants}
        if code == "ok" and state in known:
            self.tenant = known[state]
        else:
            self.problems.append(f"the state is '{code} {state}', but not one of {list(known)}")
            self.log_in()
        return True

    def play(self, operation: Operation) -> None:
        done: Effects = []
        for order, effects in operation.steps:
            code, text = self.order(*order)
            if code != "ok":
                break
            if order[0] == "ask" and text != str(operation.number):
                self.problems.append(f"{order} returns {text}")
            done = effects
        operation.answer, operation.allowed = f"{order}: {code} {text}", [done]
        self.operations.append(operation)
        self.counts["success" if code == "ok" else code] += 1
        tenant = operation.number if operation.changes_tenant else self.tenant

        if code == "ok":
            self.tenant = tenant
        elif code == "08007":
            operation.allowed += [effects, *operation.partly]
            if self.check_state(self.tenant, tenant) and operation.changes_tenant:
                operation.allowed = [effects if self.tenant == tenant else done]
        elif self.check_state(self.tenant) and code != "40001":
            self.problems.append(operation.answer)

    def run(self) -> None:
        while self.busy.wait():
            with self.turn:
                if self.busy.is_set():
                    self.play(draw(self.chance, self.driver, self.owner, self.tenant))


def await_progress(workers: list[Worker]) -> None:
    marks = [(worker, worker.counts["success"] + 2) for worker in workers]
    soon(lambda: [(it.owner, it.program.last) for it, n in marks if it.counts["success"] < n], [])


def effects_since(observer: Client, first: int) -> dict[int, Effects]:
    found: dict[int, Effects] = {}
    lines = observer.ask(
        f"""SELECT n / 10 * 10, concat(n, ':', tenant) FROM marks WHERE n >= {first}
        UNION ALL SELECT substr(owner, 2)::bigint, effect FROM made.effects
          WHERE owner ~ '^n[0-9]+$' ORDER BY 2"""
    )
    for line in filter(None, lines.split(",")):
        number, effect = line.split("|")
        found.setdefault(int(number), []).append(effect)
    return found


def verify(workers: list[Worker], first: int) -> None:
    """Compares the database with the answers to the operations from `first` on."""
    observer = superuser()
    found = effects_since(observer, first)
    for worker in workers:
        for operation in (it for it in worker.operations if it.number >= first):
            effects = found.get(operation.number, [])
            # A new session of lib/pq's pool has no tenant. check_state() counts it.
            if worker.driver == "lib/pq" and effects and effects[0].endswith(":"):
                effects = [it + operation.steps[-1][1][0].split(":")[1] for it in effects]
            if effects not in operation.allowed:
                worker.problems.append(f"{operation.answer}, but the database has {effects}")
            if effects == ["prepared"]:
                observer.ask(f"ROLLBACK PREPARED 'n{operation.number}'")
                effects = []
            operation.allowed = [effects]
        moved = sum(it.transfers and it.allowed != [[]] for it in worker.operations)
        ask = f"SELECT balance * side FROM accounts WHERE owner = '{worker.owner}'"
        if (balances := observer.ask(ask)) != f"{moved},{moved}":
            worker.problems.append(f"{moved} transfers have moved {balances}")
    observer.close()


# ---- crashes ------------------------------------------------------------------------------------


def crash(workers: list[Worker], witnesses: Witnesses, chance: random.Random) -> str:
    terminated = witnesses.terminated

    def begin_work(fault: str) -> None:
        for worker in workers:
            worker.busy.set()
        witnesses.resume()
        await_progress(workers)
        if fault in ("lose_machine", "kill_node") and chance.random() < 0.25:
            witnesses.terminate_waiting_commit()

    def end_work() -> None:
        await_progress(workers)
        for worker in workers:
            worker.busy.clear()

    kind = strike(chance, begin_work, end_work)
    for worker in workers:
        with worker.turn:
            worker.check_state(worker.tenant)
    return kind + " after a stall" * (witnesses.terminated > terminated)


def print_table(workers: list[Worker]) -> None:
    print("| driver |", " | ".join(COLUMNS), "|")
    print("|---" * (1 + len(COLUMNS)) + "|")
    for driver in DRIVERS:
        counts = sum((it.counts for it in workers if it.driver == driver), Counter[str]())
        print(f"| {driver} |", " | ".join(str(counts[name]) for name in COLUMNS), "|")


def main() -> None:
    seed, count = int(os.environ.get("SEED", "1")), int(sys.argv[2])
    chance, kinds, began = random.Random(seed), Counter[str](), time.time()
    do("create_crash_objects")
    workers = [Worker(driver, router, seed) for driver in DRIVERS for router in (1, 2)]
    for worker in workers:
        worker.log_in()
    observer = superuser()
    for worker in workers:
        observer.ask(f"INSERT INTO accounts SELECT '{worker.owner}', unnest(ARRAY[-1, 1]), 0")
    observer.close()

    witnesses = Witnesses()
    problems: list[str] = []
    while kinds.total() < count and not problems:
        first = next(numbers)
        kinds[kind := crash(workers, witnesses, chance)] += 1
        print(f"crash {kinds.total()}: {kind}", flush=True)
        verify(workers, first if kinds.total() < count else 0)
        problems = [f"{it.owner} {problem}" for it in workers for problem in it.problems]
        problems += witnesses.problems()
    for worker in workers:
        worker.program.process.kill()

    print(f"seed {seed}, {time.time() - began:.0f} s:", dict(kinds))
    print_table(workers)
    print(witnesses.summary())
    names = "repeated", "rolled_back", "committed", "unknown"
    print("interrupted requests:", {name: do(f"count_interrupted {name}") for name in names})
    if problems:
        print(*problems[:20], sep="\n")
        sys.exit(1)
    closed = sum(worker.counts["closed sessions"] for worker in workers)
    expect(closed <= count * len(workers) / 5, True, "at most a fifth of the sessions are closed")
    print("passed")


if __name__ == "__main__":
    main()
