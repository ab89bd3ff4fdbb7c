"""The table, and the doubts about its figures."""

import statistics
import sys
from collections import defaultdict

import machine
from programs import ROOT

SHORT_TTL_MS = 2000
SHORT_TTL_COLUMN = "fencepost, TTL of 2 s"
COLUMNS = ("fencepost", SHORT_TTL_COLUMN, "etcd", "ZooKeeper")

PAGE = ROOT / "docs/benchmarks.md"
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

    def add(self, row: str, column: str, cell: str) -> None:
        print(f"  {row}; {column}: {cell}", file=sys.stderr)
        self._rows[row][column] = cell

    def markdown(self) -> str:
        lines = ["| case | " + " | ".join(COLUMNS) + " |", "|---" * (len(COLUMNS) + 1) + "|"]
        for row, cells in self._rows.items():
            lines.append(f"| {row} | " + " | ".join(cells.get(it, "") for it in COLUMNS) + " |")
        if self.disturbances:
            lines += ["", "**The machine was busy, so these figures are rough.**"]
        if self.failures:
            lines += ["", "**Some cases failed.**"]
        return "\n".join(lines) + "\n"

    def setup(self) -> str:
        """Names the machine and the builds. The page does so once, for all of its tables."""
        versions = ", ".join(f"{name} {version}" for name, version in self.versions.items())
        return (
            f"The machine has {machine.description()}. Versions: {versions}.\n"
            f"Other programs used at most {self.other_cores:.2f} cores during a case."
        )

    def write_docs(self) -> None:
        head, begin, rest = PAGE.read_text().partition(BEGIN)
        _, end, tail = rest.partition(END)
        if not end:
            sys.exit(f"{PAGE} has no lines `{BEGIN}` and `{END}`.")
        PAGE.write_text(f"{head}{begin}\n\n{self.markdown()}\n{end}{tail}")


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
