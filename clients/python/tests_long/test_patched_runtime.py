"""Libraries that replace threads and clocks."""

import pytest

FREEZERS = {
    "freezegun": "import freezegun; move = freezegun.freeze_time({!r}).start().tick",
    "time-machine": "import time_machine as t; move = t.travel({!r}, tick=False).start().shift",
}


@pytest.mark.parametrize("position", range(3), ids=["first", "after import", "after use"])
def test_eventlet_is_refused(run, position):
    steps = ["import fencepost; client = fencepost.Client()", "client.inspect('r')"][:position]
    run(f"""
        {"; ".join(steps)}
        import eventlet; eventlet.monkey_patch()
        import fencepost, pytest
        client = globals().get("client") or fencepost.Client()
        with pytest.raises(fencepost.FencepostError, match="eventlet"), client.hold("r"):
            pass
        client.close()
    """)


def test_gevent_without_green_threads_works(run):
    run("""
        import gevent.monkey; gevent.monkey.patch_all(thread=False)
        import logging, time, fencepost
        records = []
        logging.getLogger("fencepost").addFilter(records.append)
        with fencepost.Client() as client, client.hold("sockets only", ttl=3):
            time.sleep(3.5)
            # A slot beyond the limit causes a warning.
            with client.hold("sockets/slots/1"), client.hold_slot("sockets", 1):
                while not records:
                    time.sleep(0.05)
    """)


@pytest.mark.parametrize("library", FREEZERS)
@pytest.mark.parametrize(("date", "is_first"), [("2001-01-01", True), ("2101-01-01", False)])
def test_frozen_time_stops_neither_renewals_nor_timeouts(run, library, date, is_first):
    run(f"""
        {"" if is_first else "from fencepost import Client"}
        {FREEZERS[library].format(date)}
        import asyncio, socket, time, fencepost, pytest
        from fencepost.testing import MemoryCluster

        async def wait_in_vain(client):
            async with client.hold("frozen", wait=0.2):
                pass

        real, memory = fencepost.Client(), MemoryCluster.isolated().client()
        with real, memory, real.hold("frozen", ttl=3), memory.hold("frozen", ttl=3):
            move(86_400)
            time.sleep(3.5)
            for client in (real, memory):
                with pytest.raises(fencepost.NotAcquiredError):
                    asyncio.run(wait_in_vain(client))

        silent = socket.create_server(("127.0.0.1", 0))
        with fencepost.Client(f"127.0.0.1:{{silent.getsockname()[1]}}", timeout=0.3) as client:
            with pytest.raises(fencepost.CallFailedError):
                client.inspect("r")
    """)
