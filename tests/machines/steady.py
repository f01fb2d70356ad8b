"""Checks that bad conditions cause no failover, while twelve clients write.

The last step is a control: a cut of the leader must cause one, long before its lease expires.
"""
import itertools
import os
import signal
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import gettempdir, mkdtemp

import psycopg2  # type: ignore[import]

import load
from clients import TABLE, acks_of, await_acks, lost_rows, query, running, server_string
from clients import writers_for
from machines import APPLICATION, NODES, Failure, Site, both_ways, now, others, parser_of, say
from machines import WORK, send, started, wait_until
from relay import MACHINES, relayed

# A condition gets the site, the leader, and the numbers of its periods. These end when the time is
# over, and the term is checked after each period.
Condition = Callable[[Site, int, Iterator[int]], None]


def endure(periods: Iterator[int]) -> None:
    for _ in periods:
        time.sleep(1)


def saturation(site: Site, leader: int, periods: Iterator[int]) -> None:
    """The hogs are services of the machines, so they compete with the agents."""
    hogs = ["sha1sum /dev/zero"] * 2 * len(os.sched_getaffinity(0))
    hogs.append("shred --force --size=256M --iterations=1000000 /var/lib/hog")
    for node in NODES:
        site.order("on", node, "touch /var/lib/hog")
        for hog in hogs:
            site.order("on", node, "systemd-run --quiet --slice=hogs", hog)
    endure(periods)
    for node in NODES:
        if len(site.pids(node, *hogs)) < len(hogs):
            raise Failure(f"a hog has ended on machine {node}")
        site.order("on", node, "systemctl stop hogs.slice")


def loss(share: float, site: Site, leader: int, periods: Iterator[int]) -> None:
    for machine in MACHINES:
        site.filter(machine, [f"-m statistic --mode random --probability {share}"])
    endure(periods)
    site.cut(set())


def delay(site: Site, leader: int, periods: Iterator[int]) -> None:
    with relayed(delay=0.02, jitter=0.01):
        endure(periods)


def short_stalls(of_all: bool, site: Site, leader: int, periods: Iterator[int]) -> None:
    with relayed() as relay:
        for period in periods:
            relay.stall(MACHINES if of_all else [leader], 0.2, drops=period % 2 == 0)
            time.sleep(4.8)


def general_stalls(site: Site, leader: int, periods: Iterator[int]) -> None:
    """Such a stall disarms the standbys, so the next one waits until they are armed again."""
    with relayed() as relay:
        for period in periods:
            relay.stall(MACHINES, 2, drops=period % 2 == 0)
            time.sleep(3)
            site.await_armed()


def cut_link(site: Site, leader: int, periods: Iterator[int]) -> None:
    """Each cut begins with armed standbys, and outlasts the ttl."""
    cuts = [
        links
        for standby in others(leader)
        for links in (both_ways(leader, [standby]), {(leader, standby)}, {(standby, leader)})
    ]
    for period in periods:
        site.move_etcd_leader(NODES[period // 2 % len(NODES)])
        site.cut(cuts[period % len(cuts)])
        time.sleep(1.5 * site.ttl)
        site.cut(set())
        site.await_armed()


def disk_stalls(site: Site, leader: int, periods: Iterator[int]) -> None:
    """The leader's disk wakes up last."""
    for _ in periods:
        with site.hung_disks([*others(leader), leader]):
            time.sleep(5)
        time.sleep(3)
        site.await_armed()


@contextmanager
def in_own_group(controller: str, pids: list[int]) -> Iterator[Path]:
    top = Path("/sys/fs/cgroup") / controller
    if not (top / "tasks").exists():
        print(f"skipped: the machine lacks the controller {controller} of cgroup v1")
        sys.exit(77)
    group = Path(mkdtemp(prefix="spilo-", dir=top))
    try:
        move_to(group, pids)
        yield group
    finally:
        while left := (group / "cgroup.procs").read_text().split():
            move_to(top, map(int, left))
        group.rmdir()


@contextmanager
def throttled(site: Site, node: int, bytes_a_second: int) -> Iterator[None]:
    """Limits what PostgreSQL flushes to its disk, in one queue for WAL and checkpoints."""
    device = (WORK / f"disk{node}").stat().st_dev
    with in_own_group("blkio", site.server(node)) as group:
        limit = f"{os.major(device)}:{os.minor(device)} {bytes_a_second}"
        (group / "blkio.throttle.write_bps_device").write_text(limit)
        yield


def move_to(group: Path, pids: Iterable[int]) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(pid))


def checkpoint_storm(site: Site, leader: int, periods: Iterator[int]) -> None:
    string = server_string(site, leader)
    load.add_accounts(string)
    with throttled(site, leader, 10 << 20):
        for _ in periods:
            load.dirty_pages(string)
            site.order("as_postgres", leader, "psql -c CHECKPOINT")


def exhaustion(site: Site, leader: int, periods: Iterator[int]) -> None:
    """Each free connection computes without end, and writes no WAL.

    The machines share their CPUs. Without its own cgroup, the service would starve them all.
    """
    string = server_string(site, leader)
    service = site.agent_and_guard(leader) + site.server(leader)

    def cancel() -> None:
        send(signal.SIGINT, site.pids(leader, ") DO"))

    with in_own_group("cpu", service), load.busy_sessions(string, cancel):
        for _ in periods:
            with suppress(psycopg2.OperationalError):
                query(string, "SELECT")


def vacuum_full(site: Site, leader: int, periods: Iterator[int]) -> None:
    string = server_string(site, leader)
    load.add_accounts(string)
    for _ in periods:
        query(string, "VACUUM FULL")


CONDITIONS: dict[str, tuple[str, Condition]] = {
    "saturation": ("saturated CPUs and disks", saturation),
    "loss-1": ("each machine loses 1 % of its packets", partial(loss, 0.01)),
    "loss-5": ("each machine loses 5 % of its packets", partial(loss, 0.05)),
    "delay": ("each packet takes 20 ms ± 10 ms", delay),
    "leader-stalls": ("the leader stalls for 200 ms every 5 s", partial(short_stalls, False)),
    "link-stalls": ("all links stall for 200 ms every 5 s", partial(short_stalls, True)),
    "general-stalls": ("all links stall for 2 s", general_stalls),
    "cut-link": ("the link between the leader and one standby is cut, also one-way", cut_link),
    "checkpoints": ("a storm of checkpoints on a disk with 10 MB/s", checkpoint_storm),
    "disk-stalls": ("all disks stall for 5 s", disk_stalls),
    "exhaustion": ("the primary's CPUs and connections are exhausted", exhaustion),
    "vacuum-full": ("VACUUM FULL of the whole database, again and again", vacuum_full),
}
WITH_DISKS = {"saturation", "checkpoints", "disk-stalls"}


def play(site: Site, name: str, seconds: float) -> None:
    leader = site.await_armed()
    grant = site.grant(leader)
    armed: list[bool] = []

    def check() -> None:
        if (found := site.grant(leader)) != grant:
            raise Failure(f"{name}: a false failover: `term` and its holder {grant} became {found}")

    def sample() -> bool:
        armed.append(site.is_armed())
        return True

    def periods() -> Iterator[int]:
        end = now() + seconds
        for period in itertools.takewhile(lambda _: now() < end, itertools.count()):
            wait_until("the standbys answer", sample)
            yield period
            check()

    writers = writers_for("local router", [site.local_string])
    with running(writers):
        await_acks(writers, 1)
        say(f"{name}: begins, machine {leader} leads")
        CONDITIONS[name][1](site, leader, periods())
        await_acks(writers, 20)
    check()

    acks, errors = acks_of(writers), [error for writer in writers for error in writer.errors]
    if lost := lost_rows(server_string(site, leader), acks):
        raise Failure(f"{name}: {len(lost)} acknowledged rows are lost")
    say(
        f"{name}: no failover; armed before {sum(armed)} of {len(armed)} periods; "
        f"{len(acks)} commits, longest wait {max(w.longest_wait() for w in writers):.2f} s; "
        f"{len(errors)} errors {set(errors) or ''}"
    )


def control(site: Site) -> None:
    leader = site.await_armed()
    witness = others(leader)[0]
    site.move_etcd_leader(witness)
    grant, began = site.grant(witness), now()
    site.cut(both_ways(leader, [*others(leader), APPLICATION]))
    wait_until("a failover", lambda: site.grant(witness) != grant, 0.05)
    taken = now() - began
    if taken > site.ttl / 2:
        raise Failure(f"control: the failover has waited for the lease: {taken:.2f} s")
    say(f"control: a cut of the leader has changed `term` after {taken:.2f} s")


def main() -> None:
    parser = parser_of("steady", __doc__, {name: text for name, (text, _) in CONDITIONS.items()})
    parser.add_argument(
        "--conditions", nargs="+", choices=CONDITIONS, default=list(CONDITIONS), metavar="NAME"
    )
    parser.add_argument("--seconds", type=float, default=600, help="for each; default: 600")
    options = parser.parse_args()

    with started(options, gettempdir() if WITH_DISKS & set(options.conditions) else "") as site:
        query(server_string(site, site.await_whole()), TABLE)
        for name in options.conditions:
            play(site, name, options.seconds)
        control(site)


if __name__ == "__main__":
    main()
