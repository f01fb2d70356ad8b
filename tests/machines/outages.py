"""Measures how long twelve writers wait in each fault, and prints a table."""
import random
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ContextManager

import load
from alone import Alone, kill_server
from clients import WRITERS, Ack, Writer, acks_of, await_acks, lost_rows, query, remote_strings
from clients import running, server_string, writers_for
from machines import APPLICATION, NODES, WORK, Failure, Site, now, others, parser_of, say
from machines import send, started, wait_until
from table import Record, Round


@contextmanager
def power_loss(site: Site, node: int) -> Iterator[None]:
    site.power_off(node)
    yield
    site.power_on(node)


@contextmanager
def crash(site: Site, node: int) -> Iterator[None]:
    send(signal.SIGKILL, site.postmaster(node))
    yield


@contextmanager
def kill(site: Site, node: int) -> Iterator[None]:
    kill_server(site.agent_and_guard(node) + site.server(node), site.pids(node, "walsender"))
    yield


@contextmanager
def hang(site: Site, node: int) -> Iterator[None]:
    send(signal.SIGSTOP, site.server(node))
    yield


@contextmanager
def freeze(site: Site, node: int) -> Iterator[None]:
    pids = site.pids(node, "")
    send(signal.SIGSTOP, pids)
    yield
    send(signal.SIGCONT, pids)


@contextmanager
def disk_hang(site: Site, node: int) -> Iterator[None]:
    with site.hung_disks([node]):
        yield


@contextmanager
def switchover(site: Site, node: int) -> Iterator[None]:
    site.order(f"ctl switchover --force --candidate n{random.choice(others(node))}")
    yield


@contextmanager
def open_switchover(site: Site, node: int) -> Iterator[None]:
    site.order("ctl switchover --force")
    yield


@dataclass(frozen=True)
class Row:
    text: str
    fault: Callable[[Site, int], ContextManager[None]] = power_loss
    of_standby: bool = False
    with_etcd: bool = False  # etcd's leader is on the machine of the fault
    loaded: bool = False
    remote: bool = False  # the writers have no local router
    settings: dict[str, Any] = field(default_factory=dict)


STALLS = (hang, disk_hang, freeze)
NO_SILENCE: dict[str, Any] = {"silence_timeout": None}
TTL_3 = NO_SILENCE | {"ttl": 3, "loop_wait": 1, "retry_timeout": 1}
ROWS = {
    "leader": Row("the leader's machine is lost, idle"),
    "leader-remote": Row("the leader's machine is lost, idle, without a local router", remote=True),
    "leader-load": Row("the leader's machine is lost, under load", loaded=True),
    "etcd": Row("the leader's machine is lost with etcd's leader, idle", with_etcd=True),
    "etcd-load": Row(
        "the leader's machine is lost with etcd's leader, under load", with_etcd=True, loaded=True
    ),
    "switchover": Row("a switchover to a named candidate", switchover),
    "switchover-any": Row("a switchover without a candidate", open_switchover),
    "standby": Row("a standby's machine is lost", of_standby=True),
    "standby-remote": Row(
        "a standby's machine is lost, without a local router", of_standby=True, remote=True
    ),
    "ttl3-leader": Row(
        "`ttl: 3`, no `silence_timeout`: etcd's leader is lost with the primary",
        with_etcd=True,
        settings=TTL_3,
    ),
    "ttl3-standby": Row(
        "`ttl: 3`, no `silence_timeout`: etcd's leader is lost with a standby",
        of_standby=True,
        with_etcd=True,
        settings=TTL_3,
    ),
    "crash": Row("the primary crashes", crash),
    "hang": Row("the primary hangs", hang),
    "disk-hang": Row("the primary's disk hangs", disk_hang),
    "freeze": Row("all processes of the leader's machine freeze", freeze),
    "default-files": Row(
        "`silence_timeout: 1`, as with default files: the leader's machine is lost",
        settings={"silence_timeout": 1},
    ),
    "kill": Row("the leader's processes are killed under load", kill, loaded=True),
    "kill-on": Row(
        "`synchronous_mode: on`: the leader's processes are killed under load",
        kill,
        loaded=True,
        settings={"synchronous_mode": True},
    ),
}
FLOORS = {False: "PostgreSQL alone is killed, idle", True: "PostgreSQL alone is killed under load"}
IDLE = "CPU in an idle minute"
TEXTS = {name: row.text for name, row in ROWS.items()}
TEXTS |= {"alone": FLOORS[False], "alone-load": FLOORS[True], "idle": IDLE}
RETURN = ": until the old leader streams again"


class Benchmark:
    def __init__(self, site: Site, record: Record) -> None:
        self.site, self.record = site, record
        self.acks: list[Ack] = []
        load.fill(server_string(site, site.await_whole()))

    def note(self, result: Round, details: str = "") -> None:
        self.record.add(result)
        say(f"{result.row}: {result.figure:.2f} {result.unit}{details}")
        if result.lost:
            raise Failure(f"{result.lost} acknowledged rows are lost")

    def note_outage(self, result: Round, writers: list[Writer], details: str) -> None:
        waits = [writer.longest_wait() for writer in writers]
        errors = Counter(error for writer in writers for error in writer.errors)
        result.figure, result.errors = max(waits), sum(errors.values())
        lines = "".join(f"\n         {count:3} × {text}" for text, count in errors.most_common(3))
        self.note(result, f" (fastest writer {min(waits):.2f} s; {details}){lines}")

    @contextmanager
    def writing(self, writers: list[Writer], load_string: str) -> Iterator[str]:
        """Yields at a random phase of the heartbeats, with a description of the load."""
        with running(writers):
            await_acks(writers, random.randrange(3, 20))
            with load.transactions(load_string) if load_string else nullcontext("idle") as rate:
                yield rate

    def prepare(self, row: Row) -> tuple[int, int]:
        """Returns the leader, and the machine of the fault."""
        site = self.site
        site.configure(row.settings)
        if row.fault in STALLS:
            site.forget_stalls()
        leader = site.await_whole()
        victim = random.choice(others(leader)) if row.of_standby else leader
        site.move_etcd_leader(victim if row.with_etcd else random.choice(others(victim)))
        if row.loaded:
            load.dirty_pages(server_string(site, leader))
        if row.fault in (power_loss, *STALLS):
            site.await_armed()
        return leader, victim

    def primary_of(self, node: int) -> tuple[object, object]:
        status = self.site.ask(node, "/patroni")
        return status.get("postmaster_start_time"), status["spilo"].get("token")

    def play(self, row: Row) -> None:
        site = self.site
        leader, victim = self.prepare(row)
        if row.remote:
            writers = writers_for("remote router", remote_strings(site))
        else:
            writers = writers_for("local router", [site.local_string])

        stops = None
        with ExitStack() as fault, ExitStack() as turn:
            turn.enter_context(self.record.turn())
            primary = self.primary_of(leader)
            with self.writing(writers, site.local_string if row.loaded else "") as rate:
                timeline, began = writers[0].acks[-1].timeline, now()
                details = f"{rate}; machine {victim} at {time.strftime('%T')}"
                fault.enter_context(row.fault(site, victim))
                await_acks(writers, 3, timeline + (not row.of_standby))
                turn.close()
                if row.of_standby:
                    self.outlast_lease(leader, victim, writers)
                    stops = int(self.primary_of(leader) != primary)
        primary_string = server_string(site, site.await_whole())
        returned = now() - began

        self.acks += acks_of(writers)
        lost = len(lost_rows(primary_string, self.acks))
        fails_over = not row.of_standby and row.fault not in STALLS
        floor = FLOORS[row.loaded] if fails_over else ""
        self.note_outage(Round(row.text, floor, 0, lost=lost, stops=stops), writers, details)
        if row.fault is kill:
            self.note(Round(row.text + RETURN, FLOORS[True] + RETURN, returned))

    def outlast_lease(self, leader: int, lost: int, writers: list[Writer]) -> None:
        """The leader changes its synchronous standbys when the lost member's lease has expired."""

        def is_gone() -> bool:
            members = self.site.ask(leader, "/cluster")["members"]
            return all(member["name"] != f"n{lost}" for member in members)

        wait_until("the lost standby's lease expires", is_gone)
        await_acks(writers, 20)

    def play_alone(self, alone: Alone, loaded: bool) -> None:
        alone.await_whole()
        if loaded:
            load.dirty_pages(alone.string())
        writers = [Writer("direct", alone.string) for _ in range(WRITERS)]
        with self.record.turn(), self.writing(writers, alone.string() if loaded else "") as rate:
            old, began = alone.primary, now()
            alone.fail_over()
            await_acks(writers, 3)
        alone.rejoin(old)
        returned = now() - began

        lost = len(lost_rows(alone.string(), acks_of(writers)))
        self.note_outage(Round(FLOORS[loaded], "", 0, lost=lost), writers, rate)
        if loaded:
            self.note(Round(FLOORS[loaded] + RETURN, "", returned))

    def watch_idle(self, settings: dict[str, Any], seconds: float) -> None:
        site = self.site
        site.configure(settings)
        leader = site.await_armed()
        await_no_wal(server_string(site, leader))
        parts = {
            "the leader's agent and guard": [site.agent_and_guard(leader)],
            "a standby's agent and guard": [site.agent_and_guard(n) for n in others(leader)],
            "a database machine's router": [site.pids(n, "spilo-router") for n in NODES],
            "the application's router": [site.pids(APPLICATION, "spilo-router")],
            "a member of etcd": [site.pids(n, "--election-timeout") for n in NODES],
        }

        def used() -> list[float]:
            return [sum(map(cpu_ms, machines)) / len(machines) for machines in parts.values()]

        before = used()
        time.sleep(seconds)
        mode = "without" if settings else "with"
        for part, first, last in zip(parts, before, used()):
            text = f"{IDLE} {mode} `silence_timeout`: {part}"
            self.note(Round(text, "", (last - first) * 60 / seconds, "ms"))

    def measure(self, name: str, rounds: int) -> None:
        if name == "idle":
            self.watch_idle({}, 6 * rounds)
            self.watch_idle(NO_SILENCE, 6 * rounds)
        elif name in ROWS:
            for _ in range(rounds):
                self.play(ROWS[name])
        else:
            alone = Alone()
            for _ in range(rounds):
                self.play_alone(alone, name == "alone-load")
            alone.stop()


def cpu_ms(pids: list[int]) -> float:
    """schedstat is exact, while /proc/PID/stat counts in steps of 10 ms."""
    threads = [path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e6


def await_no_wal(string: str) -> None:
    """New WAL makes the nodes write to the store. The background writer adds some every 15 s."""
    ends: list[object] = [None]

    def is_quiet() -> bool:
        ends.append(query(string, "SELECT pg_current_wal_lsn()"))
        return ends[-1] == ends[-2]

    wait_until("the primary writes no WAL", is_quiet, 20)


def main() -> None:
    parser = parser_of("outages", __doc__, TEXTS)
    parser.add_argument("--rows", nargs="+", choices=TEXTS, default=list(TEXTS), metavar="ROW")
    parser.add_argument("--rounds", type=int, default=10, help="default: 10")
    parser.add_argument(
        "--record",
        type=Path,
        default=WORK / "record",
        help="add the rounds to this file, and print its whole table. Runs that share the file "
        "can run side by side: they take turns to measure",
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")

    record = Record(options.record)
    with started(options, str(WORK) if "disk-hang" in options.rows else "") as site:
        benchmark = Benchmark(site, record)
        for name in options.rows:
            benchmark.measure(name, options.rounds)
    print("\n" + record.table(list(TEXTS.values())))


if __name__ == "__main__":
    main()
