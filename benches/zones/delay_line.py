"""Carries the packets between the zones, and delays them. Unlike netem, it needs no kernel module.

The arguments are the open TUN devices of zones 1, 2 and so on. The last byte of a packet's
destination is its zone. Each line of the input is a JSON list of links, `[from, to, seconds]`,
which replaces all links. An empty line confirms it. A packet without a link is dropped.
"""

import heapq
import itertools
import json
import os
import select
import sys
import time

LARGEST_PACKET = 65536
LAST_BYTE_OF_DESTINATION = 19


def main() -> None:
    devices = dict(enumerate(map(int, sys.argv[1:]), start=1))
    zones = {device: zone for zone, device in devices.items()}
    delays: dict[tuple[int, int], float] = {}
    # When a packet is due, its number, its destination and its bytes.
    in_flight: list[tuple[float, int, int, bytes]] = []
    numbers = itertools.count()
    control = sys.stdin.fileno()
    while True:
        timeout = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
        # The timeouts of poll and epoll are whole milliseconds, which is too coarse.
        for source in select.select([control, *zones], [], [], timeout)[0]:
            if source == control:
                if not (line := sys.stdin.readline()):
                    return
                delays = {(start, end): seconds for start, end, seconds in json.loads(line)}
                print(flush=True)
                continue
            packet = os.read(source, LARGEST_PACKET)
            is_ipv4 = packet[0] >> 4 == 4
            destination = packet[LAST_BYTE_OF_DESTINATION]
            delay = delays.get((zones[source], destination))
            if is_ipv4 and delay is not None:
                due = time.monotonic() + delay
                heapq.heappush(in_flight, (due, next(numbers), destination, packet))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, _, destination, packet = heapq.heappop(in_flight)
            os.write(devices[destination], packet)


if __name__ == "__main__":
    main()
