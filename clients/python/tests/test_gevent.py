"""The client in greenlets. tests/integrations/recipes has gunicorn and Celery."""

import pytest
from helpers import run_program

PATCH = "import gevent, gevent.event, gevent.monkey; gevent.monkey.patch_all()"


@pytest.mark.parametrize("is_patched_first", [True, False])
def test_greenlets_wait_without_blocking_each_other(is_patched_first):
    code = f"""
        heard = []
        client = memory.client(timeout=PATIENCE, listener=heard.append)
        client.inspect("r")
        {"" if is_patched_first else PATCH}
        counter = [0]

        def increment():
            with client.hold("r", wait=PATIENCE):
                value = counter[0]
                gevent.sleep(0.001)
                counter[0] = value + 1

        gevent.joinall([gevent.spawn(increment) for _ in range(200)], raise_error=True)
        assert counter == [200]
        client.close()
        assert len(heard) == 400
    """
    run_program(code, first=PATCH if is_patched_first else "")


def test_timeout_and_kill_withdraw_and_release():
    code = """
        memory.occupy("busy")
        with gevent.Timeout(0.2, False), client.hold("busy", wait=PATIENCE):
            raise AssertionError
        eventually(lambda: client.inspect("busy").waiters == 0)

        def job():
            with client.hold("r", at_least=600):
                started.set()
                gevent.sleep(PATIENCE)

        started = gevent.event.Event()
        worker = gevent.spawn(job)
        started.wait()
        worker.kill()
        assert not is_held(client)
    """
    run_program(code, first=PATCH)


def test_blocked_hub_keeps_its_lease_and_hears_of_a_loss():
    code = """
        lost = gevent.event.AsyncResult()
        lease = client.hold("r", ttl=2).acquire()
        gevent.monkey.get_original("time", "sleep")(3)
        # A callback can use the client.
        lease.on_lost(lambda loss: lost.set((loss.cause, is_held(client, "other"))))
        lease.move_at_most(0.2)
        assert lost.get() == ("maximum_hold", False)
    """
    run_program(code, first=PATCH)


def test_idle_client_lets_the_hub_end():
    code = """
        with client.hold("r") as lease:
            lease.on_lost(print)
        assert gevent.wait(timeout=PATIENCE)
    """
    run_program(code, first=PATCH)


def test_thread_of_the_pool_and_forked_child_use_the_client():
    code = """
        def hold(resource):
            with client.hold(resource, wait=PATIENCE) as lease:
                return lease.token

        assert gevent.get_hub().threadpool.apply(hold, ["r"])
        memory.occupy("busy")
        waiter = gevent.spawn(hold, "busy")
        eventually(lambda: client.inspect("busy").waiters == 1)
        if (child := os.fork()) == 0:
            os._exit(not hold("r"))
        assert os.waitpid(child, 0)[1] == 0
        memory.revoke("busy")
        assert waiter.get(timeout=PATIENCE)
    """
    run_program(code, first=PATCH)


def test_listener_works_if_a_thread_of_the_pool_makes_the_first_call():
    code = """
        heard = []
        client = memory.client(listener=heard.append)
        gevent.get_hub().threadpool.apply(client.inspect, ["r"])
        with client.hold("r"):
            eventually(lambda: heard)
    """
    run_program(code, first=PATCH)


def test_callback_needs_no_hub_if_the_threads_are_real():
    code = """
        losses = []
        client.hold("r").acquire().on_lost(losses.append)
        memory.revoke("r")
        while not losses:
            pass
    """
    run_program(code, first=PATCH.replace("patch_all()", "patch_all(thread=False)"))
