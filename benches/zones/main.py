"""Compares fencepost with etcd and ZooKeeper across three zones, and prints a Markdown table.

Each zone is a network namespace with one node, and a delay line joins them. Most rows count
round trips, which depend little on the machine. docs/benchmarks.md and
benches/zones/README.md describe the method. A whole run takes about 12 minutes after the builds;
other programs should not run meanwhile.

groups of rows:
  locks     an uncontended lock, and hand-overs with one hot lock, eight, or two holders,
            in round trips
  several   eight uncontended resources in one hold with a wait, in round trips
  reads     a linearizable read of a lock's state, with 1, 8 and 64 callers, in round trips
  slots     an uncontended slot of a semaphore, and the hand-over of one, in round trips
  shared    uncontended holds and hand-overs of a shared lock, in round trips
  calls     the calls that the leader receives for an uncontended ordinary, shared or exclusive hold
  jobs      32 workers with 32 slots and jobs of 200 ms, with round trips of 2 ms and syncs of 4 ms
  restarts  an acquire before and after the leader's restart, with one node 30 ms away
  commands  `fencepost hold` and `etcdctl lock` with TLS, while one node is near, far or off
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

import cases
import programs
from clusters import Cluster, Etcd, Fencepost, ZooKeeper
from network import Network
from processes import InvalidError
from report import Report

EPILOG = """\
It needs root, iproute2, a C compiler and Go. ZooKeeper needs JDK 25 and Maven.
benches/servers/install builds or downloads etcd and ZooKeeper.
FENCEPOST_BINARY names an optimized `fencepost`, which saves its build. The client libraries are
always those of this checkout.

The run exits with 1 if a resource had too many holders, a read was wrong, a leader changed during
a case, a round trip was not as configured, or other programs used the machine during five
attempts at a case. It still prints the other figures.

examples:
  benches/zones/run --write-docs
  benches/zones/run locks jobs --systems fencepost
  FENCEPOST_BINARY=old/fencepost benches/zones/run restarts --systems fencepost --rounds 10
  benches/zones/run locks --round-trip 60 --allow-busy     # beside a build
"""


class Group(NamedTuple):
    measure: Callable[[cases.Run, Cluster], None]
    systems: tuple[type[Cluster], ...]
    tls: bool = False


SYSTEMS: dict[str, type[Cluster]] = {"fencepost": Fencepost, "etcd": Etcd, "zookeeper": ZooKeeper}

# etcd has no semaphore, and only an experimental shared lock.
# ZooKeeper can neither move its leadership nor run a command under a lock, and its reads are not
# linearizable.
GROUPS = {
    "locks": Group(cases.locks, (Fencepost, Etcd, ZooKeeper)),
    "several": Group(cases.several, (Fencepost, Etcd, ZooKeeper)),
    "reads": Group(cases.reading, (Fencepost, Etcd)),
    "slots": Group(cases.slots, (Fencepost, ZooKeeper)),
    "shared": Group(cases.shared, (Fencepost, ZooKeeper)),
    "calls": Group(cases.calls, (Fencepost, ZooKeeper)),
    "jobs": Group(cases.jobs, (Fencepost, ZooKeeper)),
    "restarts": Group(cases.restarts, (Fencepost, Etcd)),
    "commands": Group(cases.commands, (Fencepost, Etcd), tls=True),
}


def whole_number(least: int, most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not (text.isdecimal() and least <= int(text) <= most):
            raise argparse.ArgumentTypeError(f"{text} is not a number from {least} to {most}")
        return int(text)

    return parse


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="benches/zones/run",
        description=__doc__,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("groups", nargs="*", metavar="GROUP", help="the groups of rows to measure (default: all)")
    add(
        "--systems",
        default=",".join(SYSTEMS),
        metavar="LIST",
        help="the systems to measure (default: %(default)s)",
    )
    add(
        "--round-trip",
        type=whole_number(5, 100),
        default=30,
        metavar="MS",
        help="the round trip in `locks`, `several`, `reads`, `slots` and `shared` (default: "
        "%(default)s). A longer one hides more CPU time, but waits then exceed a third of the TTL "
        "of 2 s, and need a claim",
    )
    add(
        "--rounds",
        type=whole_number(1, 1000),
        default=4,
        metavar="N",
        help="restarts by each signal (default: %(default)s)",
    )
    add(
        "--warm-up",
        type=whole_number(1, 600),
        default=4,
        metavar="SECONDS",
        help="warm-up of ZooKeeper before each group (default: %(default)s)",
    )
    add("--allow-busy", action="store_true", help="on a busy machine, only mark the table as rough")
    add(
        "--write-docs",
        action="store_true",
        help="write the main rows, and all that fencepost loses, to docs/benchmarks.md, and the "
        "others to benches/zones/README.md",
    )
    arguments = parser.parse_args()
    arguments.systems = arguments.systems.split(",")
    all_groups = list(GROUPS)
    for chosen, known in ((arguments.groups, all_groups), (arguments.systems, list(SYSTEMS))):
        for name in set(chosen) - set(known):
            parser.error(f"{name!r} is not one of {', '.join(known)}")
    if arguments.write_docs and (arguments.groups or set(arguments.systems) != set(SYSTEMS)):
        parser.error("--write-docs replaces both tables: leave out the groups and --systems")
    arguments.groups = arguments.groups or all_groups
    return arguments


@contextmanager
def recording_failure(report: Report, what: str) -> Iterator[None]:
    """Lets the run continue after a case has failed."""
    print(what, file=sys.stderr)
    began = time.monotonic()
    try:
        yield
    except InvalidError as error:
        print(f"  FAILED: {error}", file=sys.stderr)
        report.failures.append(f"{what}: {error}")
    print(f"  took {time.monotonic() - began:.0f} s", file=sys.stderr)


def measure(arguments: argparse.Namespace) -> Report:
    chosen = {SYSTEMS[name] for name in arguments.systems}
    plan = [
        (name, group, system)
        for name, group in GROUPS.items()
        for system in group.systems
        if name in arguments.groups and system in chosen
    ]
    if not plan:
        sys.exit("These groups have no rows for these systems: see --help.")
    if os.geteuid() != 0:
        sys.exit("Network namespaces need root.")
    programs.installed("ip", "iproute2")
    for _, group, system in plan:
        system.prepare()
        if group.tls:
            programs.fencepost()  # it creates the certificates
    report = Report()
    with closing(Network()) as network:
        run = cases.Run(
            network,
            report,
            arguments.round_trip,
            arguments.rounds,
            arguments.warm_up,
            arguments.allow_busy,
        )
        for name, group, system in plan:
            what = f"{name}, {system.name}"
            with recording_failure(report, what), system(network, tls=group.tls) as cluster:
                report.versions[cluster.name] = cluster.version()
                group.measure(run, cluster)
    return report


def main() -> None:
    arguments = parse_arguments()
    programs.clean_environment()
    # Like Ctrl-C, this stops the nodes and removes their data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        report = measure(arguments)
    except InvalidError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("Interrupted.")
    print(report.markdown(), report.setup(), sep="\n", flush=True)
    problems = report.failures
    if report.disturbances and not arguments.allow_busy:
        problems = [*problems, *report.disturbances, "Use an idle machine, or pass --allow-busy."]
    if problems:
        sys.exit("\n  ".join(["INVALID RUN:", *problems]))
    if arguments.write_docs:
        report.write_docs()
        advice = "fencepost loses these rows. Check that docs/benchmarks.md#across-zones says so:"
        print(advice, *report.lost_rows(), sep="\n  ")


if __name__ == "__main__":
    main()
