"""Tests the check of mutual exclusion and the arithmetic, on histories with known results."""

import pytest

from load import EXCLUSIVE, SHARED, History, Hold, Load
from processes import InvalidError

BOTH_SIDES = Load(1000, 0, sides=(SHARED, EXCLUSIVE))


def chain(resource: str, first_grant: float, work: float, gap: float) -> list[Hold]:
    """Ten holders that all wait from the start, and follow each other."""
    grants = (first_grant + turn * (work + gap) for turn in range(10))
    return [Hold(resource, 0, granted, granted + work) for granted in grants]


def test_overlapping_holders_of_a_lock_are_refused() -> None:
    with pytest.raises(InvalidError, match="MUTUAL EXCLUSION"):
        History(Load(1000, 0), chain("a", 0, work=10, gap=-1))


def test_a_semaphore_allows_exactly_its_slots() -> None:
    two = chain("a", 0, work=40, gap=3) + chain("a", 20, work=40, gap=3)
    assert set(History(Load(1000, 0, slots=2), two).hand_over_times()) == {3}
    with pytest.raises(InvalidError, match="had 3 holders"):
        History(Load(1000, 0, slots=2), [*two, Hold("a", 0, 30, 31)])


def test_each_resource_has_its_own_hand_overs() -> None:
    holds = chain("a", 0, work=10, gap=3) + chain("b", 1, work=10, gap=5)
    times = History(Load(1000, 0), holds).hand_over_times()
    assert sorted(times) == [3] * 9 + [5] * 9


def test_a_grant_without_a_wait_is_no_hand_over() -> None:
    holds = [Hold("a", start, start + 1, start + 2) for start in range(0, 100, 10)]
    with pytest.raises(InvalidError, match="0 hand-overs"):
        History(Load(1000, 0), holds).hand_over_times()


def test_jobs_count_only_between_the_lead_in_and_the_end() -> None:
    history = History(Load(800, 300), chain("a", 0, work=50, gap=50))
    assert history.jobs_per_second() == 10


def alternating() -> list[Hold]:
    """A long shared job, a short one within it, and an exclusive one that waits for both."""
    turn = ((0, 10, 60, SHARED), (20, 22, 30, SHARED), (25, 63, 105, EXCLUSIVE))
    return [
        Hold("a", start + requested, start + granted, start + finished, side)
        for start in range(0, 1000, 100)
        for requested, granted, finished, side in turn
    ]


def test_a_hand_over_begins_with_the_last_end_on_the_other_side() -> None:
    history = History(BOTH_SIDES, alternating())
    assert history.hand_over_times(EXCLUSIVE) == [3] * 10
    assert history.hand_over_times(SHARED) == [5] * 9


@pytest.mark.parametrize(("granted", "side"), [(40, EXCLUSIVE), (70, EXCLUSIVE), (70, SHARED)])
def test_an_exclusive_holder_must_work_alone(granted: float, side: str) -> None:
    with pytest.raises(InvalidError, match="beside an exclusive one"):
        History(BOTH_SIDES, [*alternating(), Hold("a", 0, granted, granted + 1, side)])


def test_the_waits_of_one_side_are_measured() -> None:
    history = History(BOTH_SIDES, [*alternating(), Hold("b", 0, 0, 150, SHARED)])
    assert history.acquire_times(EXCLUSIVE) == [38] * 10


def test_each_resource_gets_holders_of_both_sides() -> None:
    load = Load(1000, 0, holders=4, resources=2, sides=(SHARED, EXCLUSIVE))
    assert [load.side_of(holder) for holder in range(4)] == [SHARED, SHARED, EXCLUSIVE, EXCLUSIVE]
