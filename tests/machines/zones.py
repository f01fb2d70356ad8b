"""Five nodes in three zones under writers: each zone in turn loses power, and then is cut off.

No acknowledged row may be lost, and writes must resume without an operator.
"""
from collections.abc import Iterator
from contextlib import contextmanager

from clients import TABLE, Ack, Writer, acks_of, await_acks, lost_rows, query, running
from clients import server_string
from machines import APPLICATION, WORK, Failure, Site, both_ways, parser_of, say, started_as
from machines import wait_until

ZONES = {"a": (1, 2), "b": (3, 4), "c": (5,)}
ZONE_OF = {node: zone for zone, nodes in ZONES.items() for node in nodes}


class Zones(Site):
    nodes = tuple(ZONE_OF)

    def make_cluster(self) -> None:
        self.order("make_zones", self.disks, *ZONE_OF.values())

    def is_whole(self) -> bool:
        """All standbys stream, and those of the other zones are the voters."""
        leader = self.grant(1)[1]
        members = self.ask(leader, "/cluster")["members"]
        voters = {row["name"] for row in members if row["role"] == "quorum_standby"}
        streams = self.ask(leader, "/patroni")["replication"]
        return (
            voters == {f"n{node}" for node in self.nodes if ZONE_OF[node] != ZONE_OF[leader]}
            and voters == {r["application_name"] for r in streams if r["sync_state"] == "quorum"}
            and sum(row["state"] == "streaming" for row in members) == len(self.nodes) - 1
        )

    def lead_from(self, zone: str) -> None:
        if ZONE_OF[self.await_whole()] != zone:
            self.order("ctl switchover --force --candidate", f"n{ZONES[zone][0]}")
        wait_until(f"zone {zone} leads", lambda: ZONE_OF[self.await_whole()] == zone)

    def outlast_leases(self, zone: str) -> None:
        witness = next(node for node in self.nodes if ZONE_OF[node] != zone)
        names = {f"n{node}" for node in ZONES[zone]}

        def are_gone() -> bool:
            members = self.ask(witness, "/cluster")["members"]
            return not names & {row["name"] for row in members}

        wait_until(f"the leases of zone {zone} expire", are_gone)


@contextmanager
def power_loss(site: Zones, zone: str) -> Iterator[None]:
    # Pull all cables first, so that no machine of the zone outlives another one.
    site.order("unplug", *ZONES[zone])
    for node in ZONES[zone]:
        site.power_off(node)
    yield
    for node in ZONES[zone]:
        site.power_on(node)


@contextmanager
def cut_off(site: Zones, zone: str) -> Iterator[None]:
    outside = [node for node in site.nodes if ZONE_OF[node] != zone] + [APPLICATION]
    site.cut({link for node in ZONES[zone] for link in both_ways(node, outside)})
    yield
    site.cut(set())


FAULTS = {"loses power": power_loss, "is cut off": cut_off}


def play(site: Zones, zone: str, fault: str, acks: list[Ack]) -> str:
    """Adds the new rows to `acks`, and returns a line for the table."""
    leader = site.await_armed()
    leads = ZONE_OF[leader] == zone
    writers = [Writer("local router", lambda: site.local_string) for _ in range(4)]
    with running(writers):
        await_acks(writers, 10)
        timeline = writers[0].acks[-1].timeline
        with FAULTS[fault](site, zone):
            await_acks(writers, 3, timeline + leads)
            site.outlast_leases(zone)
            await_acks(writers, 10)
        successor = site.await_whole()
        await_acks(writers, 3)

    acks += acks_of(writers)
    if lost := lost_rows(server_string(site, successor), acks):
        raise Failure(f"zone {zone} {fault}: {len(lost)} acknowledged rows are lost")
    outage = max(writer.longest_wait() for writer in writers)
    line = f"| zone {zone} {fault} | n{leader} | n{successor} | {outage:.2f} s | {len(acks)} |"
    say(line)
    return line


def main() -> None:
    parser = parser_of("zones", __doc__, {})
    parser.add_argument(
        "--rounds",
        type=int,
        default=2,
        help="in the first round, and in every second one, the failing zone has the leader; "
        "default: 2",
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")

    lines = ["| fault | leader before | after | longest wait | rows, none lost |", "|---" * 5 + "|"]
    acks: list[Ack] = []
    with started_as(Zones, options, str(WORK)) as site:
        query(server_string(site, site.await_whole()), TABLE)
        site.order("passes_zone_checks")
        names = list(ZONES)
        for number in range(options.rounds):
            for fault in FAULTS:
                for index, zone in enumerate(names):
                    site.lead_from(names[index - number % 2])
                    lines.append(play(site, zone, fault, acks))
    print("\n" + "\n".join(lines))


if __name__ == "__main__":
    main()
