"""Child processes, and waiting for them."""

import json
import select
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

# The limit of every wait, in seconds. It only has to end a run that hangs.
PATIENCE = 90

# Starts a program that ends with this process, even if this one is killed.
TIED = ("setpriv", "--pdeathsig", "KILL")


class InvalidError(Exception):
    """A case has no valid result."""


def wait_for[T](what: str, attempt: Callable[[], T | None]) -> T:
    """Repeats `attempt` until its result is true, and returns that."""
    deadline = time.monotonic() + PATIENCE
    while not (result := attempt()):
        if time.monotonic() > deadline:
            raise InvalidError(f"waited {PATIENCE} s for {what}")
        time.sleep(0.1)
    return result


def output_of(*command: str | Path, directory: Path | None = None) -> str:
    """Runs a command that must succeed."""
    name = " ".join(map(str, command))
    try:
        done = subprocess.run(
            command, cwd=directory, capture_output=True, text=True, timeout=PATIENCE
        )
    except subprocess.TimeoutExpired:
        raise InvalidError(f"`{name}` took over {PATIENCE} s") from None
    if done.returncode != 0:
        raise InvalidError(f"`{name}` exited with {done.returncode}: {done.stderr.strip()}")
    return done.stdout


class Worker:
    """A program that answers each line of JSON with one line."""

    def __init__(self, name: str, *command: str | Path, inherits: tuple[int, ...] = ()) -> None:
        self.name = name
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(
            [*TIED, *command], stdin=pipe, stdout=pipe, text=True, pass_fds=inherits
        )

    def ask(self, request: Any, seconds: float = 0) -> str:
        """Returns the answer to a request that takes about `seconds`."""
        assert self.process.stdout
        print(json.dumps(request), file=self.process.stdin, flush=True)
        if not select.select([self.process.stdout], [], [], seconds + PATIENCE)[0]:
            raise InvalidError(f"{self.name} did not answer in {seconds + PATIENCE:.0f} s")
        answer: str = self.process.stdout.readline()
        if not answer:
            raise InvalidError(f"{self.name} failed; its message is above")
        return answer

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
