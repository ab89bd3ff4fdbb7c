"""The steps of "Workflows" in docs/reference/from-other-locks.md, which an engine can repeat."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

import pytest
from conftest import eventually
from pages import DOCS, python_block

import fencepost


@pytest.fixture
def steps(endpoint: str) -> Iterator[SimpleNamespace]:
    with fencepost.Client(endpoint, timeout=60) as client:
        names = {"client": client}
        exec(python_block(DOCS / "reference/from-other-locks.md", "acquire_step"), names)
        yield SimpleNamespace(**names)


def test_attempts_at_a_busy_lock_leave_none_after_the_run(steps: SimpleNamespace) -> None:
    resource = "orders/1"
    with ThreadPoolExecutor() as workers, steps.client.hold(resource):
        attempts = [workers.submit(steps.acquire_step, resource, "run") for _ in range(2)]
        eventually(
            lambda: all(a.done() for a in attempts) or steps.client.inspect(resource).waiters
        )
        assert steps.client.inspect(resource).waiters == 0
    assert [type(attempt.exception()) for attempt in attempts] == [fencepost.NotAcquiredError] * 2
    steps.acquire_step(resource, "run")
    steps.release_step(resource, "run")
    assert steps.client.inspect(resource).token is None


def test_each_step_can_be_repeated(steps: SimpleNamespace) -> None:
    resource = "orders/2"
    ticket = steps.acquire_step(resource, "run")
    assert steps.acquire_step(resource, "run") == ticket
    steps.renew_step(ticket)
    steps.renew_step(ticket)
    steps.release_step(resource, "run")
    later = steps.acquire_step(resource, "later run")
    steps.release_step(resource, "run")
    steps.renew_step(later)
    with pytest.raises(fencepost.TicketRefusedError):
        steps.renew_step(ticket)


def test_next_attempt_continues_one_that_stopped_before_its_detach(steps: SimpleNamespace) -> None:
    resource = "orders/3"

    def repeat_step(keep: float) -> None:
        steps.renew_step(steps.acquire_step(resource, "run"))
        steps.release_step(resource, "run")
        assert steps.client.inspect(resource).token is None
        raise TimeoutError

    stopping = mock.patch.object(fencepost.Lease, "detach", side_effect=repeat_step)
    with stopping, pytest.raises(TimeoutError):
        steps.acquire_step(resource, "run")
