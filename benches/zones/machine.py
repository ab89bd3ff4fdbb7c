"""Reads `/proc`."""

import os
import re
import time
from pathlib import Path


def description() -> str:
    name = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{os.cpu_count()} cores" + (f" ({name[1]})" if name else "")


class OtherPrograms:
    """Measures the CPU time that this process and its children did not use."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._ticks = _ticks_of_others()

    def cores(self) -> float:
        """Returns how many cores they kept busy on average, since this object was created."""
        seconds = (_ticks_of_others() - self._ticks) / os.sysconf("SC_CLK_TCK")
        return max(0, seconds / (time.monotonic() - self._began))


def _ticks_of_others() -> int:
    # Interrupts are left out, because most of them carry our packets.
    user, nice, system, *_, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
    ours = 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            # The name of the program, in parentheses, may contain spaces.
            fields = stat.read_text(errors="replace").rpartition(")")[2].split()
        except OSError:
            continue  # the process has ended
        if os.getpid() in (int(stat.parent.name), int(fields[1])):
            # Its time in both modes, and that of its children that have ended.
            ours += sum(map(int, fields[11:15]))
    return user + nice + system + steal - ours
