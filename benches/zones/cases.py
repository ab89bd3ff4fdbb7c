"""The groups of rows. Each has a function that measures one system."""

import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from statistics import median
from typing import NamedTuple

import load
import machine
import reads
from clusters import Cluster, CommandLineCluster, Fencepost, ZooKeeper
from load import EXCLUSIVE, SHARED, History, Load
from network import FAR_ZONE, NEAR_ZONES, Network
from processes import InvalidError
from reads import ReadLoad
from report import SHORT_TTL_COLUMN, SHORT_TTL_MS, Report, number, with_quartiles, with_range

# The round trip between the zones of a region, and a sync of a disk in a cloud.
NEAR_MS, SYNC_MS = 2, 4
# The round trips to a far node. The default timeouts allow both.
FAR_MS, FARTHEST_MS = 30, 70
# How long the nodes get to measure their links, and to move the leadership if they want to.
SETTLE_SECONDS = 2
# Other programs may use this many cores during a case.
MOST_OTHER_CORES = 0.25
# How often a case may run while they use more. So one short burst does not spoil a whole run.
MOST_ATTEMPTS = 5


@dataclass
class Run:
    """What all cases share."""

    network: Network
    report: Report
    round_trip_ms: float
    rounds: int
    warm_up_seconds: int
    allow_busy: bool

    def lay_out(self, near_ms: float, far_ms: float | None) -> float:
        """Sets and checks the round trips. Returns the measured one between the near zones."""
        self.network.set_round_trips(near_ms, far_ms)
        start, end = NEAR_ZONES
        if far_ms is not None:
            self._check_round_trip(start, FAR_ZONE, far_ms)
        elif self.network.measure_round_trip(start, FAR_ZONE) is not None:
            raise InvalidError("the zone that is cut off still answers")
        return self._check_round_trip(start, end, near_ms)

    def _check_round_trip(self, start: int, end: int, expected: float) -> float:
        measured = self.network.measure_round_trip(start, end)
        if measured is None:
            raise InvalidError(f"zone {end} does not answer zone {start}")
        message = f"a round trip of {expected:g} ms took {measured:.2f} ms"
        if measured < expected:
            raise InvalidError(message)
        if measured > expected * 1.05 + 0.75:
            self.report.disturbances.append(message)
        return measured

    def undisturbed[T](self, what: str, measure: Callable[[], T]) -> T:
        """Measures a case, and repeats that while other programs use the machine.

        Only their CPU time decides which attempt counts, and never the result.
        """
        # After one disturbance the run is invalid, so further attempts would only waste time.
        attempts = 1 if self.allow_busy or self.report.disturbances else MOST_ATTEMPTS
        for _ in range(attempts):
            others = machine.OtherPrograms()
            result = measure()
            if (cores := others.cores()) <= MOST_OTHER_CORES:
                break
            print(f"  {what}: other programs used {cores:.2f} cores", file=sys.stderr)
        self.report.other_cores = max(self.report.other_cores, cores)
        if cores > MOST_OTHER_CORES:
            self.report.disturbances.append(
                f"{what}: other programs used {cores:.2f} cores; the limit is {MOST_OTHER_CORES}"
            )
        return result

    def warm_up(self, cluster: Cluster, zone: int, slots: int, sides: tuple[str, ...] = ()) -> None:
        """Lets the JVMs compile their code. Where the network dominates, a short time suffices."""
        if isinstance(cluster, ZooKeeper):
            duration_ms = self.warm_up_seconds * 1000
            busy = Load(duration_ms, 0, holders=16, resources=4, slots=slots, sides=sides)
            load.run(cluster, zone, busy)


@contextmanager
def steady_leader(cluster: Cluster) -> Iterator[int]:
    """Yields the zone of the leader, which must not change."""
    before = cluster.leader()
    yield before.zone
    if (after := cluster.leader()) != before:
        raise InvalidError(f"the leader changed during the case, from {before} to {after}")


def locks(run: Run, cluster: Cluster) -> None:
    run.warm_up(cluster, cluster.leader().zone, slots=0)
    unit = run.lay_out(run.round_trip_ms, run.round_trip_ms)
    free = Load(80 * unit, 5 * unit, pause_ms=unit, work_ms=unit / 4)
    hot = replace(free, duration_ms=110 * unit, lead_in_ms=30 * unit, holders=8)
    eight = replace(hot, holders=64, resources=8)
    # Each asks again when its release has returned, so the next release may precede that commit.
    two = replace(hot, holders=2, pause_ms=0)
    for row, case, times_of in (
        ("an uncontended lock", free, History.acquire_times),
        ("hand-over of one hot lock", hot, History.hand_over_times),
        ("hand-over with eight hot locks", eight, History.hand_over_times),
        ("hand-over between only two holders", two, History.hand_over_times),
    ):
        for column, history in _with_each_ttl(run, cluster, row, case):
            _add_round_trips(run, row, column, times_of(history), unit)


def several(run: Run, cluster: Cluster) -> None:
    run.warm_up(cluster, cluster.leader().zone, slots=0)
    unit = run.lay_out(run.round_trip_ms, run.round_trip_ms)
    row = "eight uncontended resources in one hold with a wait"
    # A peer needs 17 round trips for each hold and its release, so enough samples take longer.
    free = Load(300 * unit, 5 * unit, locks=8, pause_ms=unit, work_ms=unit / 4)
    for column, history in _with_each_ttl(run, cluster, row, free):
        _add_round_trips(run, row, column, history.acquire_times(), unit)


def reading(run: Run, cluster: Cluster) -> None:
    unit = run.lay_out(run.round_trip_ms, run.round_trip_ms)
    # Both systems confirm reads in rounds of heartbeats. A caller that never paused would always
    # arrive at the same point of a round. These pauses vary by two whole round trips, so a read
    # arrives at any point.
    one = ReadLoad(600 * unit, callers=1, pause_ms=2 * unit)
    eight = replace(one, duration_ms=200 * unit, callers=8)
    many = replace(eight, duration_ms=100 * unit, callers=64)
    for callers, case in {"one caller": one, "eight callers": eight, "64 callers": many}.items():
        row = f"a read of a lock's state with {callers}, in round trips"
        with steady_leader(cluster) as zone:
            measure = partial(reads.run, cluster, zone, case, run.round_trip_ms)
            times = run.undisturbed(f"{row}; {cluster.name}", measure)
        run.report.add(row, cluster.name, with_quartiles([each / unit for each in times]))


def slots(run: Run, cluster: Cluster) -> None:
    run.warm_up(cluster, cluster.leader().zone, slots=2)
    unit = run.lay_out(run.round_trip_ms, run.round_trip_ms)
    free = Load(80 * unit, 5 * unit, slots=2, pause_ms=unit, work_ms=unit / 4)
    # The work takes much longer than a hand-over, so that waiters find all slots taken.
    full = replace(free, duration_ms=800 * unit, holders=12, resources=3, work_ms=40 * unit)
    for row, case, times_of in (
        ("an uncontended slot of a semaphore", free, History.acquire_times),
        ("hand-over of a slot after a long job", full, History.hand_over_times),
    ):
        for column, history in _with_each_ttl(run, cluster, row, case):
            _add_round_trips(run, row, column, times_of(history), unit)
    # Here the queue limits the rate, and not the slots. So no grant follows one certain release.
    row = "time between two grants of a semaphore with short jobs, in round trips"
    short = replace(free, duration_ms=800 * unit, lead_in_ms=20 * unit, holders=12, slots=4)
    for column, history in _with_each_ttl(run, cluster, row, short):
        run.report.add(row, column, f"**{number(1000 / history.jobs_per_second() / unit)}**")


def shared(run: Run, cluster: Cluster) -> None:
    both = (SHARED, EXCLUSIVE)
    run.warm_up(cluster, cluster.leader().zone, slots=0, sides=both)
    unit = run.lay_out(run.round_trip_ms, run.round_trip_ms)
    free = Load(100 * unit, 5 * unit, pause_ms=unit, work_ms=unit / 4)
    for side in both:
        row = f"an uncontended {side} hold"
        for column, history in _with_each_ttl(run, cluster, row, replace(free, sides=(side,))):
            _add_round_trips(run, row, column, history.acquire_times(side), unit)

    # Each lock has one holder of each side. Even the shortest job lets the other begin its wait.
    pairs = replace(free, duration_ms=200 * unit, holders=8, resources=4, work_ms=16 * unit)
    for column, history in _with_each_ttl(run, cluster, "both sides", replace(pairs, sides=both)):
        for side, direction in (
            (SHARED, "an exclusive holder to a shared one"),
            (EXCLUSIVE, "a shared holder to an exclusive one"),
        ):
            row = f"hand-over from {direction}"
            _add_round_trips(run, row, column, history.hand_over_times(side), unit)

    short = replace(free, lead_in_ms=20 * unit, holders=4, sides=(EXCLUSIVE,))
    # After a long wait in the queue, a holder must claim its grant before it reads the other side.
    long = replace(short, duration_ms=300 * unit, holders=12, resources=4, work_ms=40 * unit)
    for length, case in {"short": short, "long": long}.items():
        row = f"hand-over between exclusive holders of a shared lock after a {length} job"
        for column, history in _with_each_ttl(run, cluster, row, case):
            _add_round_trips(run, row, column, history.hand_over_times(EXCLUSIVE), unit)
    _behind_busy_workers(run, cluster, unit)


def _behind_busy_workers(run: Run, cluster: Cluster, unit: float) -> None:
    """Counts from the last release, because the whole wait mostly shows the length of the jobs."""
    row = "hand-over from the last of 8 shared holders to an exclusive one"
    sides = (EXCLUSIVE, *[SHARED] * 8)
    # The workers start together after an exclusive job, and fall out of step during this pause.
    busy = Load(
        20_000, 0, holders=18, resources=2, work_ms=1000, sides=sides, exclusive_pause_ms=2000
    )
    for column, history in _with_each_ttl(run, cluster, row, busy):
        _add_round_trips(run, row, column, history.hand_over_times(EXCLUSIVE), unit)


def calls(run: Run, cluster: Cluster) -> None:
    assert isinstance(cluster, Fencepost | ZooKeeper)
    for kind, sides in (("ordinary", ()), (SHARED, (SHARED,)), (EXCLUSIVE, (EXCLUSIVE,))):
        with steady_leader(cluster) as zone:
            before = cluster.received_calls(zone)
            # Among hundreds of holds, the few calls with which a client starts do not show.
            holds = load.run(cluster, zone, Load(4000, 0, sides=sides)).hold_count()
            each = (cluster.received_calls(zone) - before) / holds
        row = f"calls for an uncontended {kind} hold, without the one that releases it"
        run.report.add(row, cluster.name, f"**{each - 1:.1f}**")


def _with_each_ttl(
    run: Run, cluster: Cluster, row: str, usual: Load
) -> Iterator[tuple[str, History]]:
    """Runs the load beside the leader, once for each column of the system."""
    columns = {cluster.name: usual}
    if isinstance(cluster, Fencepost):
        columns[SHORT_TTL_COLUMN] = replace(usual, ttl_ms=SHORT_TTL_MS)
    for column, case in columns.items():
        with steady_leader(cluster) as zone:
            history = run.undisturbed(f"{row}; {column}", partial(load.run, cluster, zone, case))
        yield column, history


def _add_round_trips(run: Run, row: str, column: str, times: list[float], unit: float) -> None:
    _check_commit(min(times), run.round_trip_ms)
    counts = [each / unit for each in times]
    run.report.add(f"{row}, in round trips", column, with_quartiles(counts))


def _check_commit(took_ms: float, least_ms: float) -> None:
    if took_ms < least_ms:
        raise InvalidError(
            f"a grant took {took_ms:.2f} ms, but a durable majority needs {least_ms:g} ms: "
            "the delays have no effect, or the system does not wait for a commit"
        )


def jobs(run: Run, cluster: Cluster) -> None:
    workers = Load(6000, 1500, holders=32, slots=32, work_ms=200)
    limit = workers.slots * 1000 / workers.work_ms
    with steady_leader(cluster) as leader:
        run.warm_up(cluster, leader, workers.slots)
        run.lay_out(NEAR_MS, NEAR_MS)
        cluster.delay_syncs(SYNC_MS)
        alone = load.run(cluster, leader, Load(1000, 0))
        _check_commit(min(alone.acquire_times()), NEAR_MS + SYNC_MS)
    follower = next(zone for zone in NEAR_ZONES if zone != leader)
    for place, zone in {"the leader": leader, "a follower": follower}.items():
        row = f"32 workers with 32 slots beside {place}, jobs a second (at most {limit:.0f})"
        with steady_leader(cluster):
            measure = partial(load.run, cluster, zone, workers)
            history = run.undisturbed(f"jobs, {cluster.name}", measure)
        cell = f"**{number(history.jobs_per_second())}**"
        run.report.add(row, cluster.name, cell, higher_is_better=True)


def restarts(run: Run, cluster: Cluster) -> None:
    assert isinstance(cluster, CommandLineCluster)
    run.lay_out(NEAR_MS, FAR_MS)
    before, cells = [], {}
    for name, how in {"`kill -9`": signal.SIGKILL, "SIGTERM": signal.SIGTERM}.items():
        measure = partial(_restart_round, cluster, how)
        rounds = [run.undisturbed(f"restarts, {cluster.name}", measure) for _ in range(run.rounds)]
        before += [it.before_ms for it in rounds]
        after = [it.after_ms for it in rounds]
        far_leaders = sum(it.far_node_leads for it in rounds)
        restart = f"after the leader's restart by {name}"
        cells[f"an acquire with one far node, {restart}, ms"] = with_range(after)
        cells[f"how often the far node led {restart}"] = f"{far_leaders} of {run.rounds}"
    run.report.add("an acquire with one far node, ms", cluster.name, with_range(before))
    for row, cell in cells.items():
        run.report.add(row, cluster.name, cell)


class _Restart(NamedTuple):
    before_ms: float
    after_ms: float
    far_node_leads: bool


def _restart_round(cluster: CommandLineCluster, how: signal.Signals) -> _Restart:
    # The winner depends on how the last leader was chosen, so all rounds start alike.
    cluster.make_leader(NEAR_ZONES[0])
    time.sleep(SETTLE_SECONDS)
    before_ms = _near_acquire_ms(cluster)
    _restart_leader(cluster, how)
    return _Restart(before_ms, _near_acquire_ms(cluster), cluster.leader().zone == FAR_ZONE)


def _restart_leader(cluster: Cluster, how: signal.Signals) -> None:
    zone = cluster.leader().zone
    cluster.stop(zone, how)
    # The node returns only after the election, as after a reboot.
    cluster.leader()
    cluster.start(zone)
    cluster.wait_until_ready()
    time.sleep(SETTLE_SECONDS)


def _near_acquire_ms(cluster: Cluster) -> float:
    """The median acquire in a near zone: that of the leader, if the leader is near."""
    with steady_leader(cluster) as leader:
        # Under a far leader, enough samples take longer.
        zone, duration_ms = (NEAR_ZONES[0], 1200) if leader == FAR_ZONE else (leader, 500)
        history = load.run(cluster, zone, Load(duration_ms, 0, pause_ms=10))
    return median(history.acquire_times())


def commands(run: Run, cluster: Cluster) -> None:
    assert isinstance(cluster, CommandLineCluster)
    cluster.make_leader(NEAR_ZONES[0])
    variants = {"": cluster.hold_command()}
    if isinstance(cluster, Fencepost):
        variants[", with a pinned cluster id"] = cluster.pinned_hold_command()
    layouts = {
        "all nodes are near": NEAR_MS,
        "one node is far": FARTHEST_MS,
        "one node is off": None,
    }
    for layout, far_ms in layouts.items():
        run.lay_out(NEAR_MS, far_ms)
        with steady_leader(cluster) as zone:
            measure = partial(_command_times, cluster, zone, variants, 2 * run.rounds + 1)
            for variant, times in run.undisturbed(f"commands, {cluster.name}", measure).items():
                row = f"a command while {layout}{variant}, ms"
                run.report.add(row, cluster.name, with_quartiles(times))


def _command_times(
    cluster: Cluster, zone: int, variants: dict[str, list[str]], count: int
) -> dict[str, list[float]]:
    return {
        variant: [_command_ms(cluster, zone, command) for _ in range(count)]
        for variant, command in variants.items()
    }


def _command_ms(cluster: Cluster, zone: int, command: list[str]) -> float:
    began = time.monotonic()
    cluster.run(zone, *command)
    return (time.monotonic() - began) * 1000
