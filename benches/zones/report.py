"""The tables, and the doubts about their figures.

The manual has the main rows, and README.md beside this file has the others. A row that fencepost
loses always goes to the manual, so that a new loss cannot hide in the second table.
"""

import re
import statistics
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

import machine
from programs import ROOT

SHORT_TTL_MS = 2000
SHORT_TTL_COLUMN = "fencepost, TTL of 2 s"
OUR_COLUMNS, OTHER_COLUMNS = ("fencepost", SHORT_TTL_COLUMN), ("etcd", "ZooKeeper")
COLUMNS = OUR_COLUMNS + OTHER_COLUMNS

# The manual has these rows even if fencepost wins them.
MAIN_ROWS = {
    "an uncontended lock, in round trips",
    "hand-over of one hot lock, in round trips",
    "hand-over between only two holders, in round trips",
    "eight uncontended resources in one hold with a wait, in round trips",
    "a read of a lock's state with one caller, in round trips",
    "a read of a lock's state with eight callers, in round trips",
    "a command while all nodes are near, ms",
    "a command while all nodes are near, with a pinned cluster id, ms",
    "a command while one node is far, ms",
    "a command while one node is far, with a pinned cluster id, ms",
    "a command while one node is off, ms",
    "a command while one node is off, with a pinned cluster id, ms",
}

MANUAL, README = ROOT / "docs/benchmarks.md", ROOT / "benches/zones/README.md"
BEGIN, END = "<!-- benches/zones/run writes from here -->", "<!-- to here -->"


class Report:
    def __init__(self) -> None:
        self.versions: dict[str, str] = {}
        # Cases without a result.
        self.failures: list[str] = []
        # Signs of a busy machine.
        self.disturbances: list[str] = []
        # The most cores that other programs used during a case.
        self.other_cores = 0.0
        self._rows: dict[str, dict[str, str]] = defaultdict(dict)
        self._higher_is_better: set[str] = set()

    def add(self, row: str, column: str, cell: str, *, higher_is_better: bool = False) -> None:
        """The first number in the cell is its figure."""
        print(f"  {row}; {column}: {cell}", file=sys.stderr)
        self._rows[row][column] = cell
        if higher_is_better:
            self._higher_is_better.add(row)

    def lost_rows(self) -> list[str]:
        """Returns the rows in which another system beats either column of fencepost.

        It compares the figures as they are printed, so every loss that a reader can see counts.
        """
        lost = []
        for row, cells in self._rows.items():
            sign = -1 if row in self._higher_is_better else 1
            costs = {column: sign * _figure(cell) for column, cell in cells.items()}
            ours = [costs[column] for column in OUR_COLUMNS if column in costs]
            others = [costs[column] for column in OTHER_COLUMNS if column in costs]
            if ours and others and max(ours) > min(others):
                lost.append(row)
        return lost

    def markdown(self) -> str:
        """Returns one table with all rows."""
        return self._table(self._rows)

    def _table(self, rows: Iterable[str]) -> str:
        lines = ["| case | " + " | ".join(COLUMNS) + " |", "|---" * (len(COLUMNS) + 1) + "|"]
        for row in rows:
            cells = self._rows[row]
            lines.append(f"| {row} | " + " | ".join(cells.get(it, "") for it in COLUMNS) + " |")
        if self.disturbances:
            lines += ["", "**The machine was busy, so these figures are rough.**"]
        if self.failures:
            lines += ["", "**Some cases failed.**"]
        return "\n".join(lines) + "\n"

    def setup(self) -> str:
        """Names the machine and the builds. The manual does so at the top of its page."""
        versions = ", ".join(f"{name} {version}" for name, version in self.versions.items())
        return (
            f"The machine has {machine.description()}. Versions: {versions}.\n"
            f"Other programs used at most {self.other_cores:.2f} cores during a case."
        )

    def write_docs(self, manual: Path = MANUAL, readme: Path = README) -> None:
        """Writes each row to one of the two pages. If one lacks its markers, neither changes."""
        main = MAIN_ROWS.union(self.lost_rows())
        texts = {
            manual: _with_table(manual, self._table(row for row in self._rows if row in main)),
            readme: _with_table(readme, self._table(row for row in self._rows if row not in main)),
        }
        for page, text in texts.items():
            page.write_text(text)


def _with_table(page: Path, table: str) -> str:
    head, begin, rest = page.read_text().partition(BEGIN)
    _, end, tail = rest.partition(END)
    if not end:
        sys.exit(f"{page} has no lines `{BEGIN}` and `{END}`.")
    return f"{head}{begin}\n\n{table}\n{end}{tail}"


def _figure(cell: str) -> float:
    return float(re.findall(r"[\d,.]+", cell)[0].replace(",", ""))


def number(value: float) -> str:
    decimals = 2 if value < 2 else 1 if value < 10 else 0
    return f"{value:,.{decimals}f}"


def with_range(values: list[float]) -> str:
    """Formats the median, and the range."""
    return _median_with(values, min(values), max(values))


def with_quartiles(values: list[float]) -> str:
    """Formats the median, and the range of the middle half."""
    lower, _, upper = statistics.quantiles(values, method="inclusive")
    return _median_with(values, lower, upper)


def _median_with(values: list[float], low: float, high: float) -> str:
    return f"**{number(statistics.median(values))}** ({number(low)} to {number(high)})"
