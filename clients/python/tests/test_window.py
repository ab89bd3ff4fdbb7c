"""The congestion window keeps a backlog in the client, and harms no cluster that is only slow."""

import asyncio
from contextlib import suppress

import pytest
from simulation import ENDPOINTS, NEVER, OVERLOADED, UNAVAILABLE, Exchange, Script, Simulation

from fencepost import CallFailedError, _clock
from fencepost._attempt_error import AttemptError
from fencepost._budget import Budget
from fencepost._holding import Terms
from fencepost._limits import Limits
from fencepost._outage import OutageWatch
from fencepost._slots import _SlotSearch
from fencepost._window import FAR_LIMIT, NEAR_LIMIT, Lane
from fencepost.v1 import issuer_pb2 as pb


def slow_disks(sync: float) -> Script:
    """Completes the calls that need the leader at the end of the next sync."""
    return lambda each: 0 if each.method == "Status" else 2 * sync - each.at % sync


@pytest.mark.parametrize("wait", [0, 60])
def test_burst_at_a_slow_node_repeats_no_call_and_keeps_its_queue_short(
    simulation: Simulation, wait: float
) -> None:
    idle_at = 0.0
    delays: list[float] = []

    def serve_in_order(each: Exchange) -> float:
        nonlocal idle_at
        each.response.header.congested = True
        idle_at = max(idle_at, each.at) + 0.03
        if each.at > 10:
            delays.append(idle_at - each.at)
        return idle_at - each.at

    simulation.run(simulation.inspect())
    simulation.script = serve_in_order
    simulation.run(*(simulation.hold(wait) for _ in range(400)))
    assert simulation.nodes("Acquire") == simulation.nodes("Release") == [0] * 400
    assert max(delays) < 1
    assert simulation.now < 400 * 0.06 * 1.1


@pytest.mark.parametrize(("wait", "patience"), [(0, 60), (60, 60), (0, 0.1)])
def test_frozen_cluster_gets_few_calls(
    simulation: Simulation, wait: float, patience: float
) -> None:
    async def hold(after: float) -> None:
        await _clock.sleep(after)
        with suppress(TimeoutError):
            await asyncio.wait_for(simulation.hold(wait), patience)

    simulation.run(simulation.inspect())
    simulation.script = lambda each: max(0, 8 - each.at)
    simulation.run(*(hold(n / 40) for n in range(320)))
    frozen = [each for each in simulation.exchanges["Acquire"] if each.at < 8]
    # A cancelled call counts for 2 s, so the window fills four times.
    rounds = 2 if patience > 1 else 5
    assert len({each.request.request_id for each in frozen}) <= rounds * NEAR_LIMIT


@pytest.mark.parametrize("is_collapsed", [False, True])
def test_window_stays_large_on_slow_disks(simulation: Simulation, is_collapsed: bool) -> None:
    simulation.run(simulation.inspect())
    simulation.script = slow_disks(0.4)
    if is_collapsed:
        simulation.run(simulation.collapse_window())
    simulation.run(*(simulation.hold() for _ in range(20 * NEAR_LIMIT)))
    assert len(simulation.exchanges["Acquire"]) == 20 * NEAR_LIMIT
    # At best, each round takes 0.8 s. The batch outlasts the client's timeout of 10 s.
    assert 20 * 0.8 < simulation.now < 29 * 0.8


def test_batch_completes_if_each_call_outlasts_its_first_timeout(simulation: Simulation) -> None:
    simulation.script = slow_disks(0.7)
    simulation.run(*(simulation.inspect() for _ in range(1000)))
    assert len(simulation.exchanges["Inspect"]) <= 1000 + 2 * NEAR_LIMIT


def test_healthy_burst_needs_no_slow_start(simulation: Simulation) -> None:
    simulation.script = lambda each: 0.1 if each.method == "Inspect" else 0
    simulation.run(simulation.inspect(), simulation.inspect(after=1))
    began = simulation.now
    simulation.run(*(simulation.inspect() for _ in range(NEAR_LIMIT)))
    assert simulation.now < began + 0.11


def test_collapsed_window_and_slow_disks_cost_no_waiter_its_position_or_grant(
    simulation: Simulation,
) -> None:
    waiters, frozen_at, granted_at = 1000, 10, 15

    def script(each: Exchange) -> float:
        if each.node == 0 and (each.at >= frozen_at or each.method == "Acquire"):
            return NEVER
        if each.method == "Acquire":
            each.grant_from_queue()
            return granted_at - each.at
        return slow_disks(0.2)(each)

    simulation.script = script
    holds = [simulation.hold(wait=60) for _ in range(waiters)]
    simulation.run(*map(simulation.collapse_window, (frozen_at, granted_at - 0.001)), *holds)
    assert simulation.nodes("Acquire") == [0] * waiters + [1] * waiters
    assert simulation.exchanges["Acquire"][-1].at < frozen_at + 1.5
    assert sum(len(each.request.items) for each in simulation.exchanges["Renew"]) == waiters
    assert simulation.exchanges["Renew"][-1].at < granted_at + 0.01


def test_attempts_at_a_dead_node_do_not_delay_the_failover(simulation: Simulation) -> None:
    simulation.run(simulation.inspect())
    began = simulation.now
    simulation.script = lambda each: NEVER if each.node == 0 else 0
    simulation.run(*(simulation.inspect(after=n / 10) for n in range(12)))
    new_calls = [each for each in simulation.exchanges["Inspect"] if each.node != 0]
    assert sum(each.at < began + 1.15 for each in new_calls) >= 2


def test_long_attempts_block_new_work_for_a_second_and_no_release(simulation: Simulation) -> None:
    simulation.run(simulation.inspect())
    simulation.run(simulation.collapse_window())
    began = simulation.now
    for _ in range(NEAR_LIMIT):
        simulation.take_permit()
    simulation.run(simulation.hold())
    assert simulation.exchanges["Acquire"][0].at == pytest.approx(began + 1, abs=0.01)
    assert simulation.now == pytest.approx(began + 1, abs=0.01)


def test_lanes_are_admitted_in_order(simulation: Simulation) -> None:
    async def enter(lane: Lane) -> None:
        permit = await window.enter(lane, Budget(10))
        assert permit
        order.append(lane)
        permit.free()

    async def make_room() -> None:
        permits[0].free()

    window, order = simulation.calls.window, list[Lane]()
    simulation.run(simulation.collapse_window())
    permits = [simulation.take_permit(Lane.CLEANUP) for _ in range(4)]
    simulation.run(*map(enter, Lane), make_room())
    assert order == sorted(Lane, reverse=True)


def test_outage_ends_queued_calls_in_time(simulation: Simulation) -> None:
    async def fail() -> None:
        with pytest.raises(CallFailedError, match="no response"):
            await simulation.inspect()

    simulation.run(simulation.inspect())
    simulation.script = lambda _: NEVER
    simulation.run(*(fail() for _ in range(500)))
    assert 9 < simulation.now < 10.5


def test_queued_candidates_report_an_outage(simulation: Simulation) -> None:
    async def campaign(number: int) -> None:
        budget = Budget(NEVER)
        budget.outage = OutageWatch(10, lambda *_: reported.add(number))
        with suppress(TimeoutError):
            await asyncio.wait_for(simulation.calls.call(pb.AcquireRequest, budget, wait=60), 15)

    reported: set[int] = set()
    simulation.run(simulation.inspect())
    simulation.script = lambda _: NEVER
    simulation.run(simulation.collapse_window())
    simulation.run(*map(campaign, range(50)))
    assert len(reported) == 50


def test_quiet_client_forgets_a_collapse(simulation: Simulation) -> None:
    simulation.script = lambda each: 0.3 if each.method == "Inspect" else 0
    simulation.run(simulation.collapse_window())
    simulation.run(*(simulation.inspect(after=10) for _ in range(NEAR_LIMIT)))
    assert simulation.now < 10.4


def test_holds_of_a_congested_client_try_different_slots_before_new_work(
    simulation: Simulation,
) -> None:
    async def take_slot() -> None:
        search = _SlotSearch("s", 64, Terms("holder", 600, 60, Limits(), 0, 0))
        await search._try_on_arrival(simulation.services)

    simulation.script = lambda _: 0.01
    simulation.run(simulation.inspect())
    simulation.run(simulation.collapse_window())
    simulation.run(*(take_slot() for _ in range(100)))
    lists, acquires = simulation.exchanges["List"], simulation.exchanges["Acquire"]
    assert len({each.request.resource for each in acquires}) > 5
    assert acquires[0].at < lists[20].at
    assert lists[0].request.page_size == 100


@pytest.mark.parametrize(("latency", "rounds"), [(0.005, 64), (0.045, 16), (0.5, 2)])
def test_limit_grows_with_the_latency(simulation: Simulation, latency: float, rounds: int) -> None:
    simulation.script = lambda each: latency if each.method == "Inspect" else 0
    simulation.run(simulation.inspect())
    simulation.run(*(simulation.inspect() for _ in range(2 * FAR_LIMIT)))
    assert simulation.now == pytest.approx((1 + rounds) * latency, rel=0.01)


def test_one_stall_does_not_slow_the_next_burst_of_a_distant_client(simulation: Simulation) -> None:
    simulation.script = lambda each: 0.2 + (6.5 - each.at if 5 < each.at < 6.5 else 0)
    simulation.run(simulation.hold(), simulation.hold(after=5.01))
    began = simulation.now + 5
    simulation.run(*(simulation.hold(after=5) for _ in range(100)))
    assert simulation.now < began + 0.41


@pytest.mark.parametrize("round_trip", [0.002, 0.2])
def test_waiters_do_not_delay_a_free_lock(simulation: Simulation, round_trip: float) -> None:
    async def take_free_lock() -> None:
        began = simulation.now
        await simulation.hold(wait=60, after=0.001, resource="free")
        assert simulation.now < began + 0.7

    def script(each: Exchange) -> float:
        return 3 if each.method == "Acquire" and each.request.resource == "r" else round_trip

    simulation.script = script
    simulation.run(simulation.hold(resource="free"))
    simulation.run(*(simulation.hold(wait=60) for _ in range(1000)), take_free_lock())


def with_backlog(each: Exchange) -> float:
    if each.method != "Status":
        return NEVER
    each.response.backlog, each.response.header.congested = 100, True
    return 0


def test_waiters_keep_their_permits_at_a_node_with_a_backlog(simulation: Simulation) -> None:
    async def wait() -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(simulation.hold(wait=60), 0.49)

    simulation.script = with_backlog
    simulation.run(*(wait() for _ in range(200)))
    assert len(simulation.exchanges["Acquire"]) == NEAR_LIMIT
    assert 4 <= len(simulation.exchanges["Status"]) <= 7


def test_callers_that_give_up_cannot_flood_a_node_with_a_backlog(simulation: Simulation) -> None:
    async def inspect(after: float) -> None:
        await _clock.sleep(after)
        with suppress(TimeoutError):
            await asyncio.wait_for(simulation.inspect(), 0.05)

    simulation.script = with_backlog
    simulation.run(*(inspect(n / 200) for n in range(1000)))
    assert NEAR_LIMIT <= len(simulation.exchanges["Inspect"]) <= 5 * NEAR_LIMIT


def test_waiter_postpones_no_timeout_in_an_outage(simulation: Simulation) -> None:
    def script(each: Exchange) -> float:
        if each.method == "Status":
            each.response.in_touch = False
            return 0
        each.error = UNAVAILABLE
        return 0.9

    async def wait() -> None:
        with pytest.raises(CallFailedError):
            await simulation.hold(wait=20)

    async def fail() -> None:
        with pytest.raises(CallFailedError):
            await simulation.calls.call(pb.InspectRequest, Budget(3))
        assert simulation.now < 3.1

    simulation.script = script
    simulation.run(wait(), *(fail() for _ in range(500)))


def test_batch_keeps_its_window_if_the_disks_turn_slower_than_the_timeout(
    simulation: Simulation,
) -> None:
    simulation.run(simulation.hold())
    simulation.script = slow_disks(1.2)
    simulation.run(*(simulation.hold() for _ in range(500)))
    assert sum(each.at < 30 for each in simulation.exchanges["Release"]) >= 250


def test_steady_load_keeps_up_when_commits_outlast_the_timeout(simulation: Simulation) -> None:
    simulation.script = lambda each: 1.1 if each.at > 2 and each.method != "Status" else 0
    simulation.run(*(simulation.hold(after=n / 20) for n in range(600)))
    assert simulation.now < 35


@pytest.mark.parametrize("error", [OVERLOADED, UNAVAILABLE])
def test_failures_are_retried_at_the_pace_of_the_window(
    simulation: Simulation, error: AttemptError
) -> None:
    def script(each: Exchange) -> float:
        each.error = error if each.method == "Inspect" else None
        return 0

    async def fail() -> None:
        with pytest.raises(CallFailedError, match=str(error)):
            await simulation.inspect()

    simulation.script = script
    simulation.run(*(fail() for _ in range(500)))
    assert 400 <= len(simulation.exchanges["Inspect"]) <= 600
    assert simulation.now == pytest.approx(10, abs=0.1)


def test_retry_that_waits_for_the_window_uses_the_node_that_others_have_found(
    simulation: Simulation,
) -> None:
    def script(each: Exchange) -> float:
        if each.method == "Inspect" and each.number == 1:
            each.error = OVERLOADED
        elif each.method == "List":
            each.response.header.leader.address = ENDPOINTS[2]
        return 0

    async def find_leader() -> None:
        await _clock.sleep(0.001)
        for _ in range(3):
            simulation.take_permit()
        await _clock.sleep(0.09)
        await simulation.calls.call_in_lane(None, pb.ListRequest, Budget(1))

    simulation.script = script
    simulation.run(simulation.inspect(), find_leader())
    assert simulation.nodes("Inspect") == [0, 2]


def test_scheduled_job_passes_a_batch(simulation: Simulation) -> None:
    async def job() -> None:
        await _clock.sleep(1)
        await simulation.take_for_job(at_least=60)
        assert simulation.now < 2.1

    simulation.run(simulation.inspect())
    simulation.script = lambda _: 0.5
    simulation.run(*(simulation.inspect() for _ in range(1000)), job())


@pytest.mark.parametrize(("minimum", "latest"), [(1, 10), (15, 15)])
def test_scheduled_job_is_not_sent_after_its_minimum(
    simulation: Simulation, minimum: float, latest: float
) -> None:
    async def job() -> None:
        try:
            await simulation.take_for_job(at_least=minimum)
        except CallFailedError as error:
            errors.append(error)

    errors: list[CallFailedError] = []
    simulation.run(simulation.inspect())
    simulation.script = lambda _: 0.9
    simulation.run(*(job() for _ in range(700)))
    assert latest - 1 < simulation.exchanges["Acquire"][-1].at < latest
    assert len(errors) == 700 - len(simulation.exchanges["Acquire"])
    assert all(e.is_temporary and str(e).endswith("start fewer holds at once") for e in errors)


def test_only_the_first_request_of_a_scheduled_job_has_a_latest_time(
    simulation: Simulation,
) -> None:
    simulation.script = lambda each: 0.9 if each.method == "Acquire" else 0
    simulation.run(simulation.take_for_job(at_least=1, locks=20))
    assert simulation.exchanges["Acquire"][-1].at > 17


def test_hold_with_a_minimum_and_a_wait_outlasts_a_batch(simulation: Simulation) -> None:
    simulation.run(simulation.inspect())
    simulation.script = lambda _: 0.9
    simulation.run(*(simulation.take_for_job(at_least=1, wait=1) for _ in range(500)))
    assert simulation.exchanges["Acquire"][-1].at > 11
