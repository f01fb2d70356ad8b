"""Cuts, stalls, heals and powers off machines by a seed, while clients write and read.

No acknowledged commit may be lost, and no read may be stale: it has each commit that was
acknowledged before the read began.

Controls show that both checks can fail on the same history: further clients bypass the gate of the
server module, and their commits wait for no standby. The first step cuts the leader off until its
lease expires.
"""
import bisect
import random
import signal
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from tempfile import gettempdir
from typing import Any

from psycopg2.extensions import make_dsn  # type: ignore[import]

from clients import TABLE, TIMELINE, Ack, Client, Writer, acks_of, ask, await_acks, lost_rows
from clients import query, remote_strings, running, server_string
from machines import APPLICATION, NODES, Failure, Link, Site, both_ways, now, others
from machines import parser_of, say, send, started


@dataclass(frozen=True)
class Read:
    kind: str  # of the client
    server: str
    timeline: int | None  # None: a standby has answered
    begin: float
    end: float
    latest: dict[int, int]  # the last row of each writer


@dataclass(frozen=True)
class StaleRead:
    read: Read
    missing: Ack  # the last commit that the read should have seen


class Reader(Client):
    def __init__(self, kind: str, string: Callable[[], str], writers: Sequence[Writer]) -> None:
        super().__init__(kind, string)
        self.numbers = [writer.number for writer in writers]
        self.reads: list[Read] = []

    def step(self, connection: Any) -> None:
        last_rows = f"""SELECT coalesce((SELECT max(n) FROM acks WHERE client = number), 0)
          FROM unnest(ARRAY{self.numbers}) number"""
        statement = f"SELECT current_setting('listen_addresses'), {TIMELINE}, ARRAY({last_rows})"
        begin = now()
        server, timeline, rows = ask(connection, statement)[0]
        # A client that has chosen one server must itself ask whether that server is the primary.
        if timeline is not None or self.kind != "direct":
            latest = dict(zip(self.numbers, rows))
            self.reads.append(Read(self.kind, server, timeline, begin, now(), latest))


def stale_reads(reads: Sequence[Read], writers: Sequence[Writer]) -> list[StaleRead]:
    out = []
    for read in reads:
        missing = []
        for writer in writers:
            count = bisect.bisect_left(writer.acks, read.begin, key=lambda ack: ack.end)
            if count > 0 and writer.acks[count - 1].n > read.latest[writer.number]:
                missing.append(writer.acks[count - 1])
        if missing:
            out.append(StaleRead(read, min(missing, key=lambda ack: ack.timeline)))
    return out


class Faults:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.cuts: set[Link] = set()
        self.off: set[int] = set()
        self.refusing: set[int] = set()

    def add(self, text: str, cuts: set[Link], off: set[int]) -> None:
        say(f"  {text}")
        for node in off - self.off:
            self.site.power_off(node)
        self.off |= off
        self.cuts |= cuts
        self.site.cut(self.cuts, self.refusing)

    def stall(self, node: int, seconds: float) -> None:
        """The machine wakes up with open requests, before it hears of a successor."""
        stalled = self.site.server(node) + self.site.agent_and_guard(node)
        send(signal.SIGSTOP, stalled)
        self.add(f"machine {node} stalls for {seconds:.1f} s", both_ways(node, others(node)), set())
        time.sleep(seconds)
        send(signal.SIGCONT, stalled)

    def draw(self, chance: random.Random, leader: int) -> None:
        node = chance.choice([leader, leader, leader, *others(leader)])
        peers, peer = others(node), chance.choice(others(node))
        if node not in self.off and chance.random() < 0.15:
            return self.stall(node, chance.uniform(1, 3))
        if chance.random() < 0.2:
            self.refusing.add(node)
            return self.add(
                f"machine {node} refuses the other nodes", both_ways(node, peers), set()
            )
        kinds: list[tuple[str, set[Link], set[int]]] = [
            ("is cut off", both_ways(node, [*peers, APPLICATION]), set()),
            ("is cut off together with the clients", both_ways(node, peers), set()),
            ("hears no other node", {(other, node) for other in peers}, set()),
            ("is heard by no other node", {(node, other) for other in peers}, set()),
            (f"is cut from machine {peer}", both_ways(node, [peer]), set()),
            ("loses power", set(), {node}),
            ("loses power with all other nodes", set(), set(NODES)),
        ]
        text, cuts, off = chance.choices(kinds, weights=(3, 4, 2, 2, 2, 4, 1))[0]
        self.add(f"machine {node} {text}", cuts, off)

    def heal(self) -> None:
        say("  all is healed")
        self.cuts, self.refusing = set(), set()
        self.site.cut(self.cuts)
        while self.off:
            self.site.power_on(self.off.pop())


def outlast_lease(site: Site, faults: Faults, routed: list[Writer]) -> None:
    """The long lease leaves time for stale reads, also if a busy machine is slow to fail over."""
    site.configure({"ttl": 30})
    leader = site.await_armed()
    await_acks(routed, 3)
    say(f"step 0: machine {leader} leads, with a ttl of {site.ttl} s")
    faults.add("the leader is cut off", both_ways(leader, others(leader)), set())
    time.sleep(site.ttl + 2)
    faults.heal()
    site.await_whole()
    site.configure({})


def play(site: Site, faults: Faults, routed: list[Writer], seed: int, steps: int) -> None:
    chance = random.Random(seed)
    for step in range(1, steps + 1):
        # Some steps begin while the standbys are not armed yet.
        leader = site.await_armed() if chance.random() < 0.75 else site.await_whole()
        site.move_etcd_leader(etcd_leader := chance.choice(NODES))
        await_acks(routed, 3)
        say(f"step {step}: machine {leader} leads, and machine {etcd_leader} leads etcd")
        for _ in range(chance.choice((1, 1, 2))):
            faults.draw(chance, leader)
            time.sleep(chance.choice((1, 1, 4, 1.5 * site.ttl)) * chance.uniform(0.3, 1))
        faults.heal()
    site.await_whole()
    await_acks(routed, 3)


def main() -> None:
    parser = parser_of("history", __doc__, {})
    parser.add_argument("--seed", type=int, default=1, help="default: 1")
    parser.add_argument("--steps", type=int, default=20, help="default: 20")
    options = parser.parse_args()

    with started(options, gettempdir()) as site:
        query(server_string(site, site.await_whole()), TABLE)
        routes = [("local router", site.local_string)]
        routes += [("remote router", string) for string in remote_strings(site)]
        servers = [("direct", server_string(site, node)) for node in NODES]
        writers = [Writer(kind, string.__str__) for kind, string in routes + servers]
        ungated = [make_dsn(string, options="-c spilo.internal=on") for _, string in servers]
        careless = [Writer("direct", string.__str__, commit="local") for string in ungated]
        careless_readers = [Reader("direct", string.__str__, writers) for string in ungated]
        readers = [Reader(kind, string.__str__, writers) for kind, string in routes + servers]
        faults = Faults(site)
        clients = [*writers, *careless, *readers, *careless_readers]
        for client in clients:
            client.pause = 0.1
        with running(clients):
            outlast_lease(site, faults, writers[: len(routes)])
            play(site, faults, writers[: len(routes)], options.seed, options.steps)

        primary, acks = server_string(site, site.await_whole()), acks_of(writers)
        reads = sorted((read for each in readers for read in each.reads), key=lambda r: r.begin)
        timelines = {ack.timeline for ack in acks}
        say(f"{len(acks)} commits on {len(timelines)} timelines, {len(reads)} reads")
        if lost := lost_rows(primary, acks):
            raise Failure(f"{len(lost)} acknowledged commits are lost, first {lost[0]}")
        if stale := stale_reads(reads, writers):
            raise Failure(f"{len(stale)} reads are stale, first {stale[0]}")

        controls = {
            "lost commits with `synchronous_commit: local`": len(
                lost_rows(primary, acks_of(careless))
            ),
            "stale reads past the gate": sum(
                len(stale_reads(each.reads, writers)) for each in careless_readers
            ),
        }
        for text, count in controls.items():
            say(f"control: {count} {text}")
            if count == 0:
                raise Failure(f"the check has found no {text}")


if __name__ == "__main__":
    main()
