"""The measured times, and their table."""
from dataclasses import dataclass

TOLERANCE = 1.2


@dataclass
class Row:
    feature: str
    interface: str
    size: int
    unit: str
    seconds: float
    baseline: str
    baseline_seconds: float | None

    @property
    def ratio(self) -> float:
        return self.seconds / self.baseline_seconds if self.baseline_seconds else 0


def growth(row: Row, rows: list[Row]) -> str:
    """Empty unless the time has grown faster than the input since the next smaller size."""
    same = [one for one in rows if (one.feature, one.interface) == (row.feature, row.interface)]
    before = max((one for one in same if one.size < row.size), key=lambda r: r.size, default=None)
    if not before or row.seconds / before.seconds <= TOLERANCE * row.size / before.size:
        return ""
    text = f"time x{row.seconds / before.seconds:.1f}, input x{row.size / before.size:.1f}"
    if row.baseline_seconds and before.baseline_seconds:
        text += f", baseline x{row.baseline_seconds / before.baseline_seconds:.1f}"
    return text


def print_table(rows: list[Row]) -> None:
    print("| ratio | feature | interface | input | ms | baseline, ms | grows too fast |")
    print("|---|---|---|---|---|---|---|")
    for row in sorted(rows, key=lambda row: -row.ratio):
        ratio, baseline = "", ""
        if row.baseline_seconds:
            ratio = f"{row.ratio:.2f}"
            baseline = f"{row.baseline} {row.baseline_seconds * 1000:.1f}"
        what = f"{row.feature} | {row.interface} | {row.size:,} {row.unit}"
        print(f"| {ratio} | {what} | {row.seconds * 1000:.1f} | {baseline} | {growth(row, rows)} |")
