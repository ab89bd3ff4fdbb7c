"""Tests which attempt at a case counts while other programs use the machine."""

import itertools
from unittest.mock import Mock

import pytest

import machine
from cases import MOST_ATTEMPTS, Run
from report import Report

IDLE, BUSY = 0.1, 0.9


def counted_attempt(run: Run, other_cores: list[float]) -> int:
    """Returns the number of the attempt that counts. `other_cores` has an item for each attempt."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(machine.OtherPrograms, "cores", Mock(side_effect=other_cores))
        return run.undisturbed("a case", itertools.count(1).__next__)


def new_run(*, allow_busy: bool = False) -> Run:
    return Run(Mock(), Report(), 30, rounds=1, warm_up_seconds=1, allow_busy=allow_busy)


def test_the_first_undisturbed_attempt_counts() -> None:
    run = new_run()
    assert counted_attempt(run, [BUSY, BUSY, IDLE, IDLE]) == 3
    assert (run.report.disturbances, run.report.other_cores) == ([], IDLE)


def test_a_machine_that_stays_busy_is_reported_and_ends_the_repetitions() -> None:
    run = new_run()
    assert counted_attempt(run, [BUSY] * MOST_ATTEMPTS) == MOST_ATTEMPTS
    assert counted_attempt(run, [BUSY, IDLE]) == 1
    assert len(run.report.disturbances) == 2


def test_a_run_that_allows_a_busy_machine_repeats_nothing() -> None:
    run = new_run(allow_busy=True)
    assert counted_attempt(run, [BUSY, IDLE]) == 1
    assert len(run.report.disturbances) == 1
