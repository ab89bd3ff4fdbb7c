"""A timeout detects a dead node, not a long queue."""

import pytest
from simulation import NEVER, OVERLOADED, UNAVAILABLE, Exchange, Script, Simulation

# The longest pause before the first retry.
PAUSE = 0.031


def hang_first(*methods: str) -> Script:
    return lambda each: NEVER if each.method in methods and each.number == 1 else 0


def balanced(script: Script) -> Script:
    """Lets two nodes take turns at the calls of `keep_completing`."""

    def balance(each: Exchange) -> float:
        if each.method == "List":
            each.response.header.node_id = 1 + each.number % 2
        return script(each)

    return balance


def slow_probes(delay: float) -> Script:
    """Delays the probes at the leader, where the first Acquire waits for 8 s."""

    def script(each: Exchange) -> float:
        if each.method == "Acquire" and each.number == 1:
            return 8
        return delay if each.method == "Status" and each.node == 0 and each.at > 0.1 else 0

    return script


@pytest.mark.parametrize(
    ("duration", "pause", "timeout"), [(0.1, 0, 1), (0.6, 0, 1.2), (0.9, 9, 1.8), (0.9, 11, 1)]
)
def test_timeout_of_new_work_follows_the_last_call(
    simulation: Simulation, duration: float, pause: float, timeout: float
) -> None:
    delays = {("Inspect", 1): duration, ("Inspect", 2): NEVER}
    simulation.script = lambda each: delays.get((each.method, each.number), 0)
    simulation.run(simulation.inspect())
    simulation.run(simulation.inspect(after=pause))
    assert timeout < simulation.retry_delay("Inspect") < timeout + PAUSE


def test_release_leaves_a_node_that_was_slow_and_is_dead(simulation: Simulation) -> None:
    simulation.script = lambda each: (
        0.9 if each.method == "Acquire" else hang_first("Release")(each)
    )
    simulation.run(simulation.hold())
    assert 1.8 <= simulation.retry_delay("Release") < 1.8 + PAUSE


def test_wait_does_not_make_a_node_seem_slow(simulation: Simulation) -> None:
    simulation.script = lambda each: 3 if each.method == "Acquire" else hang_first("Inspect")(each)
    simulation.run(simulation.hold(wait=60))
    simulation.run(simulation.inspect())
    assert simulation.retry_delay("Inspect") < 1 + PAUSE


def test_request_is_not_repeated_while_its_node_completes_calls(simulation: Simulation) -> None:
    simulation.script = lambda each: 4 if each.method == "Inspect" else 0
    simulation.run(simulation.inspect(), simulation.keep_completing(5))
    assert simulation.nodes("Inspect") == [0]


def test_response_that_a_stall_has_delayed_is_no_timeout(simulation: Simulation) -> None:
    simulation.script = lambda each: 2.55 if each.method == "Inspect" and each.number == 1 else 0
    simulation.run(simulation.inspect(), simulation.stall(after=0.5, seconds=2))
    assert simulation.nodes("Inspect") == [0]


def test_attempt_ends_one_timeout_after_the_last_completion(simulation: Simulation) -> None:
    simulation.script = hang_first("Inspect")
    simulation.run(simulation.inspect(), simulation.keep_completing(1.95))
    assert simulation.nodes("Inspect") == [0, 1]
    assert 2.9 < simulation.exchanges["Inspect"][1].at < 2.9 + PAUSE


@pytest.mark.parametrize(("is_balanced", "delay"), [(False, 5), (True, 1)])
def test_stuck_new_work_is_repeated_at_a_node_that_completes_other_calls(
    simulation: Simulation, is_balanced: bool, delay: float
) -> None:
    simulation.script = balanced(hang_first("Inspect")) if is_balanced else hang_first("Inspect")
    simulation.run(simulation.inspect(), simulation.keep_completing(6))
    assert simulation.nodes("Inspect") == [0, 0]
    assert delay < simulation.retry_delay("Inspect") < delay + PAUSE


def test_stuck_claim_and_release_move_on_despite_completed_calls(simulation: Simulation) -> None:
    def script(each: Exchange) -> float:
        if each.method == "Acquire":
            each.grant_from_queue()
        return hang_first("Renew", "Release")(each)

    simulation.script = script
    simulation.run(simulation.hold(wait=60), simulation.keep_completing(3))
    assert simulation.nodes("Renew") == [0, 1]
    assert simulation.retry_delay("Renew") < 0.5 + PAUSE
    assert simulation.retry_delay("Release") < 1 + PAUSE


@pytest.mark.parametrize(
    ("is_in_touch", "is_congested", "delay", "node"),
    [(False, True, 0, 1), (True, False, 0, 1), (True, True, 0, 0), (True, False, 0.6, 0)],
)
def test_calls_return_to_a_leader_that_is_only_slow(
    simulation: Simulation, is_in_touch: bool, is_congested: bool, delay: float, node: int
) -> None:
    def script(each: Exchange) -> float:
        if each.method == "Status" and each.at > 1:
            each.response.in_touch, each.response.header.congested = is_in_touch, is_congested
            return delay
        return hang_first("Inspect")(each)

    simulation.script = script
    for _ in range(4):
        simulation.run(simulation.inspect(after=0.5))
    assert simulation.nodes("Inspect")[-1] == node


def test_retry_avoids_a_node_that_has_failed_during_its_pause(simulation: Simulation) -> None:
    def script(each: Exchange) -> float:
        if each.method == "Acquire" and each.number == 1:
            each.error = OVERLOADED
        elif each.method == "Inspect" and each.number == 1:
            each.error = UNAVAILABLE
        return 0

    simulation.script = script
    simulation.run(simulation.hold(), simulation.inspect(after=0.01))
    assert simulation.nodes("Acquire") == [0, 1]


def test_late_probe_cancels_no_waiter_while_the_node_completes_calls(
    simulation: Simulation,
) -> None:
    simulation.script = slow_probes(2)
    simulation.run(simulation.hold(wait=60), simulation.keep_completing(9))
    assert simulation.nodes("Acquire") == [0]


@pytest.mark.parametrize(
    ("is_balanced", "until", "leaves_at"), [(False, 1.95, 2.4), (False, 9, 5.5), (True, 9, 1)]
)
def test_waiter_leaves_a_node_that_answers_no_probe(
    simulation: Simulation, is_balanced: bool, until: float, leaves_at: float
) -> None:
    simulation.script = balanced(slow_probes(NEVER)) if is_balanced else slow_probes(NEVER)
    simulation.run(simulation.hold(wait=60), simulation.keep_completing(until))
    assert simulation.nodes("Acquire") == [0, 1]
    assert leaves_at < simulation.exchanges["Acquire"][1].at < leaves_at + PAUSE


def test_waiter_stays_at_a_leader_that_answers_its_probes_late(simulation: Simulation) -> None:
    def script(each: Exchange) -> float:
        each.response.header.congested = True
        return slow_probes(min(each.at / 2, 1.5))(each)

    simulation.script = script
    simulation.run(simulation.hold(wait=60))
    assert simulation.nodes("Acquire") == [0]
