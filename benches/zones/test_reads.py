"""Tests the checks of reads, on answers with known results."""

import pytest

from processes import InvalidError
from reads import Read, checked_times

TOKEN, ROUND_TRIP_MS = 7, 30


def correct_reads(token: int = TOKEN) -> list[Read]:
    return [Read(100 * turn, 100 * turn + ROUND_TRIP_MS + turn, token) for turn in range(5)]


def test_a_read_lasts_from_its_request_to_its_answer() -> None:
    assert checked_times(TOKEN, correct_reads(), ROUND_TRIP_MS) == [30, 31, 32, 33, 34]


@pytest.mark.parametrize("seen", [0, TOKEN - 1, TOKEN + 1])
def test_one_wrong_token_fails_the_case(seen: int) -> None:
    with pytest.raises(InvalidError, match=f"WRONG READ: it returned token {seen} instead of 7"):
        checked_times(TOKEN, [*correct_reads(), Read(500, 540, seen)], ROUND_TRIP_MS)


def test_reads_of_a_free_lock_prove_nothing() -> None:
    with pytest.raises(InvalidError, match="has no token"):
        checked_times(0, correct_reads(token=0), ROUND_TRIP_MS)


def test_a_read_that_cannot_have_asked_a_majority_fails_the_case() -> None:
    with pytest.raises(InvalidError, match="does not wait for a majority"):
        checked_times(TOKEN, [*correct_reads(), Read(500, 529, TOKEN)], ROUND_TRIP_MS)


def test_too_few_reads_give_no_figure() -> None:
    with pytest.raises(InvalidError, match="4 reads"):
        checked_times(TOKEN, correct_reads()[:4], ROUND_TRIP_MS)
