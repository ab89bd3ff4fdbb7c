"""Counts the instructions that an import adds to some work. Needs valgrind, on Linux.

Unlike times, these counts hardly depend on the machine or its load.
"""

import gc
import importlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

# Prepares a case, and returns the work to be counted.
type Case = Callable[[], Callable[[], object]]

_IS_COUNTED = "FENCEPOST_BENCH_IS_COUNTED"
# Python specializes its bytecode, and libraries fill their caches.
_WARM_UP_RUNS = 3


def compare(module: str, cases: Mapping[str, Case]) -> None:
    """Prints the instructions of each case, before and after the import of `module`.

    This runs the calling script again, under callgrind.
    """
    if _IS_COUNTED in os.environ:
        _run(cases)
        importlib.import_module(module)
        _run(cases)
        return
    counts = _count(2 * len(cases))
    print("| work | without the import | with it | more |\n|---|---|---|---|")
    for name, before, after in zip(cases, counts[: len(cases)], counts[len(cases) :], strict=True):
        print(f"| {name} | {before:,} | {after:,} | {100 * (after / before - 1):.1f} % |")


def _run(cases: Mapping[str, Case]) -> None:
    for prepare in cases.values():
        for _ in range(_WARM_UP_RUNS):
            prepare()()
        work = prepare()
        # The collector still runs, but skips the objects that the work has not made.
        gc.freeze()
        gc.collect()
        os.getppid()  # Each call makes callgrind write its count, and start a new one.
        work()
        os.getppid()


def _count(runs: int) -> list[int]:
    with tempfile.TemporaryDirectory() as directory:
        output = Path(directory, "count")
        options = ["--quiet", "--dump-before=getppid", f"--callgrind-out-file={output}"]
        subprocess.run(
            ["valgrind", "--tool=callgrind", *options, sys.executable, *sys.argv],
            env=os.environ | {_IS_COUNTED: "1", "PYTHONHASHSEED": "0"},
            check=True,
        )
        if len([*output.parent.glob("count.*")]) != 2 * runs:
            raise RuntimeError("the work has called getppid, which separates the counts")
        texts = (output.with_suffix(f".{2 * run + 2}").read_text() for run in range(runs))
        return [int(re.findall(r"(?m)^totals: (\d+)", text)[0]) for text in texts]
