"""The rounds of the benchmark, in a file that several runs can share, and their table."""
import fcntl
import json
import os
import statistics
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

USUAL_WEIGHT = 4  # one share of the CPUs for each machine
HEADER = (
    "| | rounds | median | maximum | PostgreSQL alone (ratio) | errors | lost rows |",
    "|---|---|---|---|---|---|---|",
)


@dataclass
class Round:
    row: str
    floor: str  # the row of PostgreSQL alone to compare with
    figure: float  # the longest wait of any writer, unless the row says otherwise
    unit: str = "s"
    errors: int | None = None
    lost: int | None = None
    stops: int | None = None  # of a primary whose machine had no fault


def set_cpu_weight(factor: int) -> None:
    for name, usual in (("cpu.shares", 1024), ("cpu.weight", 100)):
        path = Path(os.environ["SITE_GROUP"], name)
        if path.exists():
            path.write_text(str(usual * factor))


class Record:
    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        path.touch()
        set_cpu_weight(USUAL_WEIGHT)

    @contextmanager
    def turn(self) -> Iterator[None]:
        """One run measures at a time. The other runs get only the CPU time that it leaves."""
        with open(self.path) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            set_cpu_weight(20 * USUAL_WEIGHT)
            yield
            set_cpu_weight(USUAL_WEIGHT)

    def add(self, result: Round) -> None:
        with open(self.path, "a") as file:
            file.write(json.dumps(asdict(result)) + "\n")

    def rows(self) -> dict[str, list[Round]]:
        out: dict[str, list[Round]] = {}
        for line in self.path.read_text().splitlines():
            result = Round(**json.loads(line))
            out.setdefault(result.row, []).append(result)
        return out

    def table(self, order: list[str]) -> str:
        """A row follows the text in `order` with which it begins."""
        rows = self.rows()
        lines = list(HEADER)
        for row in dict.fromkeys(row for text in order for row in rows if row.startswith(text)):
            lines.append(line_of(rows[row], rows.get(rows[row][0].floor)))
        return "\n".join(lines)


def median_of(rounds: list[Round]) -> float:
    return statistics.median(result.figure for result in rounds)


def total(counts: list[int | None]) -> str:
    return "" if None in counts else str(sum(filter(None, counts)))


def line_of(rounds: list[Round], floor: list[Round] | None) -> str:
    def shown(figure: float) -> str:
        unit = rounds[0].unit
        return f"{figure:.2f} s" if unit == "s" else f"{figure:.0f} {unit}"

    median, stops = median_of(rounds), total([result.stops for result in rounds])
    cells = [
        rounds[0].row + (f"; the primary stops in {stops}" if stops else ""),
        str(len(rounds)),
        shown(median),
        shown(max(result.figure for result in rounds)),
        f"{shown(median_of(floor))} ({median / median_of(floor):.1f})" if floor else "",
        total([result.errors for result in rounds]),
        total([result.lost for result in rounds]),
    ]
    return "| " + " | ".join(cells) + " |"
