"""Draws faults from a seed. Nothing here touches a cluster, so a schedule can be repeated."""
import random
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Kind:
    weight: int
    says: str
    hows: tuple[str, ...] = ("",)
    loses_data: bool = False  # a copy of the data is gone: at most one at a time
    orderly: bool = False  # loses no acknowledged row, whatever the replication
    at_once: bool = False  # lasts only a moment, so nothing must be undone later
    of_replica: bool = False  # has no effect on the leader
    alone: bool = False  # breaks an assumption, so no promise holds beside a further fault


DIRECTIONS = ("both", "incoming", "outgoing")
SIDES = ("all", "store", "peers", "one peer")
KINDS: dict[str, Kind] = {
    "kill-agent": Kind(8, "kill -9 for spilod, which starts again later"),
    "kill-guard": Kind(4, "kill -9 for spilo-guard", at_once=True),
    "kill-both": Kind(4, "kill -9 for spilod and spilo-guard at once"),
    "kill-postgres": Kind(
        5, "kill -9 for PostgreSQL", ("the postmaster", "all processes"), at_once=True
    ),
    "freeze-agent": Kind(6, "SIGSTOP for spilod, later SIGCONT"),
    "freeze-guard": Kind(3, "SIGSTOP for spilo-guard, later SIGCONT"),
    "freeze-postgres": Kind(4, "SIGSTOP for PostgreSQL, later SIGCONT"),
    "suspend": Kind(6, "a machine is suspended with all its processes, and wakes up later"),
    "power-off": Kind(
        8,
        "a machine loses power and starts again later",
        ("all writes kept", "unflushed writes lost"),
    ),
    "power-off-all": Kind(
        2,
        "all machines lose power, and start again one after the other",
        ("all writes kept", "unflushed writes lost"),
    ),
    "lose-disk": Kind(
        3, "a machine loses power and comes back with an empty disk", loses_data=True
    ),
    "restart-agent": Kind(4, "spilod ends in order and starts again", orderly=True),
    "cut": Kind(
        14,
        "a machine is cut off, in one direction or both",
        tuple(f"{side}, {direction}" for side in SIDES for direction in DIRECTIONS),
    ),
    "stop-store": Kind(4, "the store dies and comes back with its data"),
    "freeze-store": Kind(3, "SIGSTOP for the store, later SIGCONT"),
    "restore-store": Kind(
        2, "the store is put back to a copy from the time of this fault", alone=True
    ),
    "lose-store": Kind(2, "the store dies and comes back empty", alone=True),
    "delete-leader-key": Kind(
        3, "an operator deletes the leader key by hand", at_once=True, alone=True
    ),
    "end-session": Kind(
        3, "an operator ends the leader's session by hand", at_once=True, alone=True
    ),
    "move-data": Kind(
        3,
        "a data directory is moved away while spilod restarts, and comes back",
        tuple(
            f"{end}, back {back}"
            for end in ("spilod killed", "spilod ended")
            for back in ("before its start", "after its start")
        ),
        loses_data=True,
    ),
    "lose-data": Kind(
        3,
        "a data directory is gone for good while spilod restarts",
        ("spilod killed", "spilod ended"),
        loses_data=True,
    ),
    "fill-disk": Kind(4, "a disk has no space left for a while"),
    "switchover": Kind(4, "spiloctl switchover", orderly=True, at_once=True),
    "switchover-to": Kind(
        4, "spiloctl switchover --candidate", orderly=True, at_once=True, of_replica=True
    ),
    "failover": Kind(3, "spiloctl failover --candidate", at_once=True, of_replica=True),
    "restart": Kind(3, "spiloctl restart of a member", orderly=True, at_once=True),
    "reinit": Kind(
        3,
        "spiloctl reinit of a replica",
        loses_data=True,
        orderly=True,
        at_once=True,
        of_replica=True,
    ),
    "pause": Kind(2, "spiloctl pause, later resume", orderly=True),
    "change-ttl": Kind(2, "spiloctl edit-config with another ttl, later the old one", orderly=True),
    "change-mode": Kind(
        2,
        "spiloctl edit-config with another synchronous_mode, later the old one",
        ("off", "on", "quorum"),
        orderly=True,
    ),
}


@dataclass(frozen=True)
class Event:
    at: float  # seconds since the round began
    lasts: float  # seconds until it is undone
    kind: str
    target: int  # 0: the node that leads then; 1 and more: one of the others, by name
    how: str

    def loses_data(self) -> bool:
        return KINDS[self.kind].loses_data

    def __str__(self) -> str:
        """Begin and duration in seconds, kind, target and how: what `read` reads."""
        return f"{self.at}+{self.lasts} {self.kind} {self.target} {self.how}".rstrip()


def read(text: str) -> list[Event]:
    """Faults that are written down, with a semicolon between them."""
    events = []
    for part in text.split(";"):
        times, kind, target, how = (part.split(maxsplit=3) + ["", "", ""])[:4]
        at, _, lasts = times.partition("+")
        if kind not in KINDS or how not in KINDS[kind].hows:
            raise ValueError(f"no such fault: {part.strip()}")
        events.append(Event(float(at), float(lasts or 0), kind, int(target or 0), how))
    return events


def draw(seed: int, number: int, kinds: Sequence[str], ttl: float, nodes: int = 3) -> list[Event]:
    """The faults of one round, in the order of their begin."""
    chance = random.Random(f"{seed}/{number}")
    count = chance.choices((1, 2, 3, 4), (4, 4, 2, 1))[0]
    weights = [KINDS[kind].weight for kind in kinds]
    drawn = chance.choices(kinds, weights, k=count)
    drawn = [kind for kind in drawn if KINDS[kind].alone][:1] or drawn
    # At most one fault of a round destroys a copy of the data. With two such faults, a row could be
    # lost that only these two copies had. The fault that destroys a copy comes first, while all
    # copies are still complete.
    losing = [kind for kind in drawn if KINDS[kind].loses_data][:1]
    events: list[Event] = []
    for name in losing + [kind for kind in drawn if not KINDS[kind].loses_data]:
        kind = KINDS[name]
        at = chance.uniform(0, 1.5 * ttl) if events else 0.0
        # Choose whether the fault lasts for less than a lease, for about a lease, or for much
        # longer.
        shortest, longest = chance.choice(((0.02, 0.3), (0.4, 1.5), (2, 3.5)))
        lasts = chance.uniform(shortest, longest) * ttl
        leader = chance.random() < 0.55 and not kind.of_replica
        events.append(
            Event(
                round(at, 1),
                0.0 if kind.at_once else round(lasts, 1),
                name,
                0 if leader else chance.randrange(1, nodes),
                chance.choice(kind.hows),
            )
        )
    return sorted(events, key=lambda event: event.at)
