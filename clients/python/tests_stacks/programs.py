"""Seeded short programs, which run once with `fenced` and once with the stack's own transaction."""

import os
from collections.abc import Sequence
from random import Random
from typing import NamedTuple

SEEDS = range(int(os.environ.get("FENCEPOST_PROGRAMS", "100")))


class ApplicationError(Exception):
    """The step "fail" raises this."""


class Step(NamedTuple):
    """An action, or a scope with a body. The scope "block" differs between the two runs."""

    name: str
    number: int
    # Whether the program catches the errors of the application and of constraints in this step.
    is_caught: bool
    body: list[Step]

    @property
    def key(self) -> int:
        return self.number % 2 + 1

    def __repr__(self) -> str:
        return f"{'try ' * self.is_caught}{self.name} {self.number} {self.body or ''}".strip()


def program(random: Random, actions: Sequence[str], depth: int = 0) -> list[Step]:
    steps = []
    for _ in range(random.randint(2, 4)):
        if random.random() < (0.7, 0.25, 0.15, 0)[depth]:
            name = random.choice(["block", "block", "block", "transaction"])
            body, is_caught = program(random, actions, depth + 1), random.random() < 0.8
        else:
            name, body, is_caught = random.choice(actions), [], random.random() < 0.3
        steps.append(Step(name, random.randrange(3, 10**6), is_caught, body))
    return steps
