"""Random transactions on contended rows, and the check of their history. See replay_objects.sql."""
import graphlib
import itertools
import random
import time
from collections import defaultdict
from dataclasses import dataclass, field

from protocol_client import SYNC, Client, Closed, execute, message, parse, query, texts
from sessions import connect

LEVELS = "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"
CELLS = 30  # for the first two levels; the serializable transactions have as many of their own
READ = "SELECT shop.note({}, {}, version) FROM shop.cells WHERE id = {}"
WRITE = "UPDATE shop.cells SET version = version + 1 WHERE id = {2} "
WRITE += "RETURNING shop.note({0}, {1}, version)"
TAKE_JOB = """DELETE FROM shop.jobs WHERE id =
  (SELECT id FROM shop.jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
  RETURNING shop.note({}, {}, id); INSERT INTO shop.jobs DEFAULT VALUES"""
numbers = itertools.count(1)


@dataclass
class Transaction:
    number: int
    level: str
    batches: list[list[bytes]] = field(default_factory=list)  # the requests of each round trip
    reads: dict[int, int] = field(default_factory=dict)  # the cell of each step
    writes: dict[int, int] = field(default_factory=dict)
    undone: set[int] = field(default_factory=set)  # steps that a savepoint takes back
    sets_tenant: bool = False
    seen: dict[int, int] = field(default_factory=dict)  # the value of each step
    error: str = ""


def draw(chance: random.Random) -> Transaction:
    one = Transaction(n := next(numbers), chance.choice(LEVELS))
    first = CELLS if one.level == "SERIALIZABLE" else 0
    requests = [query(f"BEGIN ISOLATION LEVEL {one.level}")]
    # The order of the cells avoids deadlocks.
    for step, cell in enumerate(sorted(chance.sample(range(first, first + CELLS), 4))):
        kind = chance.choice("read write prepared cursor savepoint setting job".split())
        read, write = READ.format(n, step, cell), WRITE.format(n, step, cell)
        if kind == "setting":
            one.sets_tenant = True
            value = "current_setting('app.tenant')::int"
            sqls = [f"SET app.tenant = {n}", f"SELECT shop.note({n}, {step}, {value})"]
        elif kind == "job" and one.level == "READ COMMITTED":
            sqls = [TAKE_JOB.format(n, step)]
        elif kind == "savepoint":
            one.undone.add(step)
            sqls = [f"SAVEPOINT s{step}", write, f"ROLLBACK TO s{step}"]
        elif kind == "cursor":
            one.reads[step] = cell
            sqls = [f"DECLARE c{step} CURSOR FOR {read}", f"FETCH c{step}"]
        elif kind == "prepared":
            one.writes[step], sqls = cell, []
            requests.append(message("C", b"S" + texts("s")) + parse("s", write) + SYNC)
            requests.append(execute("s") + SYNC)
        else:
            (one.writes if kind == "write" else one.reads)[step] = cell
            sqls = [write if kind == "write" else read]
        requests += map(query, sqls)

    for request in [*requests, query("COMMIT")]:
        if not one.batches or chance.random() < 0.7:
            one.batches.append([])
        one.batches[-1].append(request)
    return one


class Player:
    """One session. The control plays a router that replays without a comparison."""

    def __init__(self, router: int, seed: str, is_control: bool) -> None:
        self.router, self.chance, self.is_control = router, random.Random(seed), is_control
        self.history: list[Transaction] = []
        self.problems: list[str] = []
        self.log_in()

    def log_in(self) -> None:
        self.client, self.tenant = connect(self.router, options="-c app.tenant=0"), 0

    def run(self, one: Transaction) -> None:
        for batch in one.batches:
            time.sleep(self.chance.uniform(0, 0.02))
            self.client.send(b"".join(batch))
            for answer in [it for _ in batch for it in self.client.results()]:
                if answer.startswith("v"):
                    step, value = map(int, answer[1:].split(":"))
                    one.seen.setdefault(step, value)
                elif not one.error:
                    one.error = answer
            # After ROLLBACK TO, a pipeline can have committed in spite of an error.
            if one.error:
                one.error = "unknown" if batch is one.batches[-1] and one.undone else one.error
                return

    def play(self) -> bool:
        """Returns whether the transaction has succeeded."""
        self.history.append(one := draw(self.chance))
        try:
            self.run(one)
            if self.is_control and one.error == "40001" and one.level == "READ COMMITTED":
                one.error = self.client.ask("ROLLBACK")
                self.run(one)
            if one.error in ("08007", "unknown"):
                raise Closed("08007")
            if one.error:
                self.client.ask("ROLLBACK")
            self.tenant = one.number if one.sets_tenant and not one.error else self.tenant
            if (tenant := self.client.ask("SHOW app.tenant")) != str(self.tenant):
                if tenant == "40001":
                    raise Closed(tenant)  # the session would go on only with the same statement
                self.problems.append(f"the tenant is {tenant} after {one}")
        except Closed as closed:
            if closed.args[0] != "40001":
                one.error = one.error if one.error == "40001" else "08007"
            self.client.close()
            self.log_in()
        return not one.error


def has_cycle(committed: list[Transaction]) -> bool:
    writers = {(cell, it.seen[step]): it for it in committed for step, cell in it.writes.items()}
    order: graphlib.TopologicalSorter[int] = graphlib.TopologicalSorter()
    for one in committed:
        for step, cell in (one.reads | one.writes).items():
            version = one.seen[step] - (step in one.writes)
            if (before := writers.get((cell, version))) is not None:
                order.add(one.number, before.number)
            if (after := writers.get((cell, version + 1), one)) is not one:
                order.add(after.number, one.number)
    try:
        order.prepare()
    except graphlib.CycleError:
        return True
    return False


def problems_of(history: list[Transaction], observer: Client) -> list[str]:
    stored: dict[int, list[tuple[int, int]]] = defaultdict(list)
    for line in filter(None, observer.ask("TABLE shop.seen ORDER BY 1, 2").split(",")):
        number, step, value = map(int, line.split("|"))
        stored[number].append((step, value))

    problems, committed = [], []
    for one in history:
        seen = sorted(it for it in one.seen.items() if it[0] not in one.undone)
        if one.error == "08007" and (
            not stored[one.number] or set(seen) <= set(stored[one.number])
        ):
            one.seen |= stored[one.number]
        elif one.error not in ("", "40001", "40P01") or stored[one.number] != seen * (
            not one.error
        ):
            problems.append(f"the database has {stored[one.number]} for {one}")
        if stored[one.number] and set(one.reads | one.writes) <= set(one.seen):
            committed.append(one)

    versions: dict[int, list[int]] = defaultdict(list)
    for one in committed:
        for step, cell in one.writes.items():
            versions[cell].append(one.seen[step])
    for line in observer.ask("TABLE shop.cells").split(","):
        cell, last = map(int, line.split("|"))
        if sorted(versions[cell]) != list(range(1, last + 1)):
            problems.append(f"the clients have not seen each version of cell {cell} once")
    if has_cycle([it for it in committed if it.level == "SERIALIZABLE"]):
        problems.append("the serializable transactions have a cycle")
    return problems
