"""A client that was used before a fork."""

import socket
import textwrap
from concurrent.futures import ThreadPoolExecutor
from urllib.request import ProxyHandler, build_opener

from conftest import PATIENCE

import fencepost

APP = """
    import os, fencepost

    client = fencepost.Client()
    hold = client.hold("master", ttl=3)
    lease = hold.__enter__()

    def app(environ, respond):
        try:
            lease.check()
        except fencepost.LeaseLostError:
            with client.hold("request", wait=60) as own:
                respond("200 OK", [])
                return [f"{os.getpid()} {own.token}".encode()]
"""


def test_workers_of_gunicorn_use_the_preloaded_client(start, endpoint, tmp_path):
    (tmp_path / "app.py").write_text(textwrap.dedent(APP))
    listener = socket.create_server(("127.0.0.1", 0))
    url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
    # Each worker exits after a few requests, and the master forks the next one.
    options = ["--preload", "--workers=2", "--max-requests=4", f"--bind=fd://{fd}"]
    start("-m", "gunicorn", *options, "app:app", pass_fds=[fd], HOME=str(tmp_path))

    def get(_):
        with build_opener(ProxyHandler({})).open(url, timeout=PATIENCE) as response:
            return response.read().split()

    with listener, fencepost.Client(endpoint) as client, ThreadPoolExecutor(2) as pool:
        get(0)
        before = client.inspect("master").token
        pids, tokens = zip(*pool.map(get, range(40)), strict=True)
        assert len(set(pids)) >= 10
        assert len(set(tokens)) == 40
        # This takes longer than the TTL of the master.
        try:
            with client.hold("master", wait=4):
                raise AssertionError("the master has lost its lock")
        except fencepost.NotAcquiredError:
            assert client.inspect("master").token == before


def test_pool_of_processes_returns_leases_and_errors(run):
    run("""
        import multiprocessing, threading, fencepost, pytest

        client = fencepost.Client()

        def job(resource):
            with client.hold(resource) as lease:
                return lease

        def follow():
            for _ in holders:
                pass

        with client, client.hold("parent", ttl=3), client.holders("parent") as holders:
            threading.Thread(target=follow).start()
            with multiprocessing.get_context("fork").Pool(2, maxtasksperchild=1) as pool:
                leases = pool.map(job, [f"child/{n}" for n in range(20)], chunksize=1)
                assert len({lease.token for lease in leases}) == 20
                with pytest.raises(fencepost.NotAcquiredError, match="parent is held"):
                    pool.apply(job, ["parent"])
    """)
