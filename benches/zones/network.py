"""Three zones. Each is a network namespace, whose only way out is the delay line."""

import fcntl
import itertools
import os
import socket
import statistics
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from processes import InvalidError, Worker, output_of

ZONES = (1, 2, 3)
NEAR_ZONES = (1, 2)
FAR_ZONE = 3

# From <linux/if_tun.h>.
TUNSETIFF = 0x400454CA
IFF_TUN, IFF_NO_PI = 0x0001, 0x1000

CLOSED_PORT = 9


def address(zone: int) -> str:
    return f"10.77.0.{zone}"


class Network:
    """The namespaces have no names, so they end with their last process."""

    def __init__(self) -> None:
        self._home = _current_namespace()
        self._namespaces: dict[int, int] = {}
        devices = []
        for zone in ZONES:
            _enter_new_namespace()
            self._namespaces[zone] = _current_namespace()
            devices.append(_create_device(zone))
            os.setns(self._home, os.CLONE_NEWNET)
        program = Path(__file__).with_name("delay_line.py")
        # With its priority, busy nodes do not lengthen the round trips.
        command = ["nice", "-n", "-15", sys.executable, str(program), *map(str, devices)]
        self._line = Worker("the delay line", *command, inherits=tuple(devices))

    def close(self) -> None:
        self._line.close()

    @contextmanager
    def inside(self, zone: int) -> Iterator[None]:
        """Sockets and processes that this thread creates meanwhile belong to the zone."""
        os.setns(self._namespaces[zone], os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(self._home, os.CLONE_NEWNET)

    def set_round_trips(self, near_ms: float, far_ms: float | None) -> None:
        """Sets the round trip between the near zones, and to the far one. `None` cuts that off."""
        links = []
        for pair in itertools.permutations(ZONES, 2):
            round_trip = far_ms if FAR_ZONE in pair else near_ms
            if round_trip is not None:
                links.append((*pair, round_trip / 2 / 1000))
        self._line.ask(links)

    def measure_round_trip(self, start: int, end: int) -> float | None:
        """Returns the median time in ms until a connection is refused, or `None` for silence."""
        times = []
        for _ in range(7):
            with self.inside(start), socket.socket() as probe:
                probe.settimeout(0.9)  # TCP would repeat its request after 1 s
                began = time.monotonic()
                try:
                    with suppress(ConnectionRefusedError):
                        probe.connect((address(end), CLOSED_PORT))
                except TimeoutError:
                    return None
                times.append((time.monotonic() - began) * 1000)
        return statistics.median(times)


def _current_namespace() -> int:
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def _enter_new_namespace() -> None:
    try:
        os.unshare(os.CLONE_NEWNET)
    except OSError as error:
        message = f"unshare failed: {error.strerror}. Network namespaces need root."
        raise InvalidError(message) from None


def _create_device(zone: int) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"line", IFF_TUN | IFF_NO_PI))
    output_of("ip", "link", "set", "lo", "up")
    output_of("ip", "address", "add", f"{address(zone)}/24", "dev", "line")
    # The long queue loses no packet while the delay line waits for a core.
    output_of("ip", "link", "set", "line", "up", "txqueuelen", "20000")
    return device
