"""The figures of a run: as a table for a terminal, and as a column of a page that is kept."""
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from schedule import KINDS

BEGIN = '<!-- random faults: written by tests/faults/run.py --report -->'
END = '<!-- end of random faults -->'
INTRODUCTION = """## Random faults

`tests/faults/run.py` plays faults that are drawn from a seed on clusters whose nodes are hosts of
their own, several at a time, and checks what clients were told. Each column is the last long run
that passed with that store and mode. A write outage is a time of at least 1 s in which no node
acknowledged a row; the time to heal begins when the last fault is over. In a synchronous mode a run
may lose rows only by an operator's order: `failover --candidate` has promoted a member, or the mode
was switched off. Several runs share one machine, so their times are no measure of speed."""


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
    last: str = ''  # the faults of the last round, as --play takes them


def rows(figures: Figures, seed: int, minutes: float) -> dict[str, str]:
    out = {
        'seed': str(seed), 'minutes': f'{minutes:.0f}', 'rounds': str(figures.rounds),
        'rows acknowledged': str(figures.acknowledged), 'rows lost': str(figures.lost),
        "of these, by an operator's order in a synchronous mode": str(figures.given_up),
        'two primaries side by side': f'{figures.overlaps} times',
        'other failures': str(len(figures.failures) - figures.overlaps),
        'healed by an operator, as the nodes asked': f'{figures.operator} times',
        'time to heal, longest': f'{max(figures.healing, default=0):.1f} s',
        'write outages': str(len(figures.outages)),
        'write outage, median': f'{median(figures.outages or [0]):.1f} s',
        'write outage, longest': f'{max(figures.outages, default=0):.1f} s',
        'faults': str(figures.faults.total()),
    }
    return out | {f'`{kind}`': str(figures.faults[kind]) for kind in KINDS if figures.faults[kind]}


def table(figures: Figures, seed: int, minutes: float) -> str:
    found = rows(figures, seed, minutes)
    width = max(map(len, found))
    return '\n'.join(f'{name.strip("`"):{width}}  {value}' for name, value in found.items())


def write_page(page: Path, run: str, found: dict[str, str]) -> None:
    """Puts a run's figures into the page, in place of those of an earlier run of that name."""
    text = page.read_text() if page.exists() else ''
    before, _, rest = text.partition(BEGIN)
    old, _, after = rest.partition(END)
    runs = read_table(old)
    runs[run] = found
    order = ['seed', *rows(Figures(), 0, 0), *(f'`{kind}`' for kind in KINDS)]
    names = [name for name in dict.fromkeys(order) if any(name in one for one in runs.values())]
    lines = ['| | ' + ' | '.join(sorted(runs)) + ' |', '|---' * (len(runs) + 1) + '|']
    lines += [f'| {name} | ' + ' | '.join(runs[one].get(name, '0') for one in sorted(runs)) + ' |'
              for name in names]
    section = '\n'.join([BEGIN, '', INTRODUCTION, '', *lines, '', END])
    page.write_text(f'{before.rstrip()}\n\n{section}\n{after.lstrip()}'.lstrip())


def read_table(section: str) -> dict[str, dict[str, str]]:
    """By run and figure."""
    lines = [line for line in section.splitlines() if line.startswith('| ')]
    if not lines:
        return {}
    header, *rows = ([cell.strip() for cell in line.strip('|').split('|')] for line in lines)
    return {name: {row[0]: row[column] for row in rows}
            for column, name in enumerate(header) if name}
