"""What acknowledgements prove: pure functions over times, nodes and timelines."""
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import combinations

# A suspended machine may still answer clients for this many seconds after it wakes up (see
# libspilo/manual/limits.md).
AWAKE = 0.2


@dataclass(frozen=True, order=True)
class Ack:
    """A row that a node acknowledged: the client sent it at `begin` and had the answer at `end`."""

    begin: float
    end: float
    node: str
    timeline: int
    row: int


@dataclass(frozen=True)
class Overlap:
    """Two nodes acknowledged rows side by side."""

    first: str
    second: str
    begin: float
    end: float
    rows: int


@dataclass(frozen=True)
class Loss:
    """Acknowledged rows of one primary that the leader does not have in the end."""

    node: str
    timeline: int
    first: float
    last: float
    rows: int
    survivor: float | None  # a surviving row that was sent after a lost one was acknowledged
    successor: str  # the next primary that acknowledged a row; empty: none


@dataclass(frozen=True)
class Consent:
    """An operator's order that permits the loss of the rows from `begin` to `end`."""

    begin: float
    end: float
    successor: str = ""  # only if this node is the next primary; empty: any node

    def covers(self, loss: Loss) -> bool:
        return (
            self.begin <= loss.first
            and loss.last <= self.end
            and self.successor in ("", loss.successor)
        )


def terms(acks: Iterable[Ack]) -> dict[tuple[str, int], list[Ack]]:
    """By node and timeline: a node that leads again after another one has a new timeline."""
    out: dict[tuple[str, int], list[Ack]] = defaultdict(list)
    for ack in acks:
        out[ack.node, ack.timeline].append(ack)
    return out


def without_awakening(acks: Iterable[Ack], awakenings: Sequence[tuple[str, float]]) -> list[Ack]:
    """Leaves out what a suspended machine may answer right after it wakes up."""
    return [
        ack
        for ack in acks
        if not any(ack.node == node and at <= ack.begin <= at + AWAKE for node, at in awakenings)
    ]


def overlaps(acks: Iterable[Ack]) -> list[Overlap]:
    """Of two primaries, one must have stopped before the other one began. Each acknowledged at
    some moment between `begin` and `end`, so one that was sent after another node's answer had
    arrived is certainly younger than that answer."""
    out = []
    for (one, ones), (other, others) in combinations(sorted(terms(acks).items()), 2):
        begin = max(min(ack.end for ack in ones), min(ack.end for ack in others))
        end = min(max(ack.begin for ack in ones), max(ack.begin for ack in others))
        if one[0] != other[0] and begin < end:
            rows = sum(begin <= ack.begin <= end for ack in (*ones, *others))
            out.append(
                Overlap(
                    f"{one[0]} (timeline {one[1]})",
                    f"{other[0]} (timeline {other[1]})",
                    begin,
                    end,
                    rows,
                )
            )
    return out


def losses(acks: Iterable[Ack], present: set[int]) -> list[Loss]:
    """A primary's log survives up to some position, so the rows that it lost are its last ones."""
    out = []
    primaries = terms(acks)
    for (node, timeline), mine in sorted(primaries.items()):
        lost = [ack for ack in mine if ack.row not in present]
        if lost:
            first = min(ack.end for ack in lost)
            survivors = [ack.begin for ack in mine if ack.row in present and ack.begin > first]
            later = [(number, name) for name, number in primaries if number > timeline]
            out.append(
                Loss(
                    node,
                    timeline,
                    min(ack.begin for ack in lost),
                    max(ack.end for ack in lost),
                    len(lost),
                    min(survivors, default=None),
                    min(later, default=(0, ""))[1],
                )
            )
    return out


def outages(acks: Sequence[Ack], least: float) -> list[float]:
    """Times of at least so many seconds in which no node acknowledged anything."""
    ends = sorted(ack.end for ack in acks)
    return [after - before for before, after in zip(ends, ends[1:]) if after - before >= least]
