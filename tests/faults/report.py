"""The figures of a run, as a table for a terminal."""
from collections import Counter
from dataclasses import dataclass, field
from statistics import median

from schedule import KINDS


@dataclass
class Figures:
    """What a run has seen."""

    rounds: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    left_out: int = 0
    acknowledged: int = 0
    lost: int = 0
    given_up: int = 0  # the part of `lost` that an operator's order has cost in a synchronous mode
    operator: int = 0  # how often the cluster needed an operator
    overlaps: int = 0
    healing: list[float] = field(default_factory=list)
    outages: list[float] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    last: str = ""  # the faults of the last round, as --play takes them


def rows(figures: Figures, seed: int, minutes: float) -> dict[str, str]:
    out = {
        "seed": str(seed),
        "minutes": f"{minutes:.0f}",
        "rounds": str(figures.rounds),
        "rows acknowledged": str(figures.acknowledged),
        "rows lost": str(figures.lost),
        "of these, by an operator's order in a synchronous mode": str(figures.given_up),
        "two primaries side by side": f"{figures.overlaps} times",
        "other failures": str(len(figures.failures) - figures.overlaps),
        "healed by an operator, as the nodes asked": f"{figures.operator} times",
        "time to heal, longest": f"{max(figures.healing, default=0):.1f} s",
        "write outages": str(len(figures.outages)),
        "write outage, median": f"{median(figures.outages or [0]):.1f} s",
        "write outage, longest": f"{max(figures.outages, default=0):.1f} s",
        "faults": str(figures.faults.total()),
    }
    return out | {kind: str(figures.faults[kind]) for kind in KINDS if figures.faults[kind]}


def table(figures: Figures, seed: int, minutes: float) -> str:
    found = rows(figures, seed, minutes)
    width = max(map(len, found))
    return "\n".join(f"{name:{width}}  {value}" for name, value in found.items())
