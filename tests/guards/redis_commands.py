"""The script of `fencepost guard redis`, through the recipe of docs/guards/redis.md.

redis_page.rs runs this on Redis, and tests/integrations/recipes/run on Valkey and a cluster. They provide the recipe
and a private server.
"""

import asyncio
import itertools
import os
import re
import shutil
import subprocess
import sys
import threading
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis_fenced import SCRIPT, deposit, fenced, tag

Lease = namedtuple("Lease", "token resource issuer", defaults=["a", "prod"])
MARK, KEY, OTHER = (f"{{shop:a}}:{name}" for name in ["fencing", "account", "other"])
URL = os.environ["FENCEPOST_TEST_REDIS"]


@pytest.fixture(scope="module")
def client():
    single = redis.Redis.from_url(URL, socket_timeout=60)
    return redis.RedisCluster.from_url(URL, socket_timeout=60) if single.info()["cluster_enabled"] else single


@pytest.fixture(autouse=True)
def _empty(client):
    client.flushall()


def refused(pattern):
    return pytest.raises(redis.ResponseError, match=pattern)


def print_script(*options):
    return subprocess.check_output(["fencepost", "guard", "redis", *options], encoding="ascii")


@contextmanager
def setting(client, name, value, default):
    client.config_set(name, value)
    try:
        yield
    finally:
        client.config_set(name, default)


def test_commands_of_each_type_return_their_replies(client):
    keys = text, items, ranks, stream = [f"{KEY}{n}" for n in range(4)]
    commands, replies = zip(
        (["GET", text], None),
        (["set", text, b"\0\xff", "EX", 1000], b"OK"),
        (["MGET", items, text], [None, b"\0\xff"]),
        (["RPUSH", items, *range(6998)], 6998),
        (["ZADD", ranks, 1, MARK], 1),
        (["XADD", stream, "1-1", "a", ""], b"1-1"),
        (["PUBLISH", "news", "done"], 0),
        (["DEL", items, ranks], 2),
        strict=True,
    )
    assert fenced(client, Lease(5), keys, *commands) == list(replies)
    assert client.ttl(text) > 0


@pytest.mark.parametrize("token", [10, 2**53 + 1, 2**63 - 1])
def test_lower_and_foreign_tokens_are_refused(client, token):
    assert fenced(client, Lease(token), []) == []
    with refused(f"^FENCESTALE token {token - 1} is stale for a: {token} is required"):
        fenced(client, Lease(token - 1), [KEY], ["SET", KEY, 1])
    with refused("^FENCEFOREIGN .* prod, not by test"):
        fenced(client, Lease(token, issuer="test"), [KEY], ["SET", KEY, 1])
    client.expire(MARK, 1000)
    assert fenced(client, Lease(token), [KEY], ["EXISTS", KEY]) == [0]
    assert client.ttl(MARK) == -1


@pytest.mark.parametrize(
    ("lease", "reason"),
    [(Lease(token), "token") for token in [0, -1, "07", "7.0", "", 2**63]]
    + [(Lease(5, issuer=issuer), "issuer needs 1 to 80") for issuer in ["", " a", "a ", "a\0", "é" * 81]]
    + [(Lease(5, "a" * 161), "resource needs 1 to 160")],
)
def test_an_invalid_lease_leaves_no_mark(client, lease, reason):
    with refused(f"^FENCEARGS the {reason}"):
        fenced(client, lease, [])
    assert not client.exists(tag(lease.resource) + ":fencing")


@pytest.mark.parametrize(
    "words",
    [[count, "GET", KEY] for count in [0, 3, 1.5, "nan", "9" * 400]]
    + [
        [len(command), *command]
        for command in [
            ["DEL", MARK],
            ["RENAME", KEY, MARK],
            ["SORT", KEY, "STORE", MARK],
            ["GEORADIUS", KEY, 1, 1, 1, "km", "STORE", KEY, "STORE", MARK],
            ["SET", OTHER, 1],
            ["FLUSHALL"],
            ["SELECT", 1],
            ["MULTI"],
            ["eval", "return 1", 1, KEY],
            ["HSET", KEY],
            [b"\xff\r\n", KEY],
            ["RPUSH", KEY, *range(6999)],
        ]
    ],
)
def test_an_invalid_command_stops_those_before_it(client, words):
    with refused("^FENCEARGS command 2"):
        client.eval(SCRIPT, 2, MARK, KEY, "prod", "a", 5, 3, "SET", KEY, 1, *words)
    assert not client.exists(MARK, KEY)


def test_a_mark_cannot_be_declared_as_data(client):
    with refused("^FENCEARGS commands cannot use the mark"):
        fenced(client, Lease(5), [MARK], ["DEL", MARK])


@pytest.mark.parametrize("spelling", ["shop:a:(b)", "shop:a%3A(b)", "shop:a%3a%28b%29", "a%3A%28b%29", "shop:other"])
def test_a_resource_has_only_one_mark(client, spelling):
    with refused("^FENCEARGS .*{shop:a%3A%28b%29}:fencing"):
        client.eval(SCRIPT, 1, f"{{{spelling}}}:fencing", "prod", "a:(b)", 5)


@pytest.mark.parametrize("damage", [["SET", MARK, 1], ["HSET", MARK, "token", 1], ["HSET", MARK, "issuer", "prod"]])
def test_a_damaged_mark_admits_nothing(client, damage):
    client.execute_command(*damage)
    with refused("^FENCE(TYPE|MARK)"):
        deposit(client, Lease(5), 1)


def test_a_failed_command_says_what_has_run(client):
    with refused(r"^FENCECOMMAND command 2 \(LPOP\).*WRONGTYPE"):
        fenced(client, Lease(5), [KEY], ["INCR", KEY], ["LPOP", KEY], ["INCR", KEY])
    assert client.get(KEY) == b"1"


def test_the_options_stay_text(client):
    text = "'..error()..'\\1\"]]%sé1"
    script, mark = print_script("--prefix", text, "--issuer", text), f"{{{text}a}}:fencing"
    with refused("^FENCEFOREIGN"):
        client.eval(script, 1, mark, "prod", "a", 5)
    assert client.eval(script, 1, mark, text, "a", 5) == []


def test_an_evicted_mark_admits_no_stale_write(client):
    deposit(client, Lease(6), 1)
    with setting(client, "maxmemory-policy", "allkeys-lru", "noeviction"):
        client.delete(MARK)
        with refused("^FENCEEVICT .*allkeys-lru"):
            deposit(client, Lease(5), 1)
        assert client.eval(print_script("--prefix", "shop:", "--no-eviction-check"), 1, MARK, "prod", "a", 5) == []


def test_a_full_server_changes_nothing(client):
    deposit(client, Lease(5), 1)
    with setting(client, "maxmemory", 1, 0), refused("maxmemory"):
        fenced(client, Lease(5), [KEY], ["DEL", KEY], ["SET", KEY, 1])
    assert client.hget(KEY, "balance") == b"1"


def test_the_example_of_the_page_needs_a_bounded_number_of_marks(client):
    docs, tokens = Path(__file__).parents[2] / "docs", itertools.count(1)
    locks = SimpleNamespace(hold=lambda resource, wait: nullcontext(Lease(next(tokens), resource)))
    example = {"client": client, "locks": locks, "fenced": fenced, "tag": tag}
    for page, name in [("reference/marks.md", "lock_of"), ("guards/redis.md", "pay")]:
        exec(re.search(f"(?s)```python {name}\n(.*?)```", (docs / page).read_text())[1], example)
    for order in range(1500):
        example["pay"](str(order))
    assert client.get("{shop:order-locks%2F163}:order:1234") == b"paid"
    assert 512 < len(set(client.scan_iter("*:fencing", count=5000))) <= 1024


@pytest.fixture
def lose_reply(monkeypatch):
    """After a call of the result, the connection breaks when the next reply of the script has arrived."""
    read, pending = redis.connection.AbstractConnection.read_response, []

    def read_and_lose(connection, *arguments, **options):
        reply = read(connection, *arguments, **options)
        if pending and reply == pending[0]:
            pending.clear()
            connection.disconnect()
            raise redis.ConnectionError
        return reply

    monkeypatch.setattr(redis.connection.AbstractConnection, "read_response", read_and_lose)
    yield pending.append
    assert not pending


@pytest.mark.parametrize("wait", [None, ["WAIT", 0, 1]])
def test_a_call_that_the_client_repeats_runs_once(client, lose_reply, wait):
    if isinstance(client, redis.Redis):
        client = redis.Redis.from_url(URL, socket_timeout=60, retry=Retry(NoBackoff(), 1))
    lose_reply([10])
    if wait and isinstance(client, redis.RedisCluster):  # The connections to its nodes repeat nothing.
        with pytest.raises(redis.ConnectionError):
            fenced(client, Lease(5), [KEY], ["INCRBY", KEY, 10], wait=wait)
    else:
        assert fenced(client, Lease(5), [KEY], ["INCRBY", KEY, 10], wait=wait) == [10]
    assert fenced(client, Lease(5), [KEY], ["INCRBY", KEY, 10], wait=wait) == [20]


def once(client, number, *commands, sender="s", token=5):
    words = [word for command in commands for word in (len(command), *command)]
    return client.eval(SCRIPT, 3, MARK, KEY, OTHER, "prod", "a", token, "ONCE", sender, number, *words)


def test_each_copy_gets_the_first_replies(client):
    commands = ["GET", KEY], ["SET", KEY, b"\0\xff"], ["MGET", OTHER, KEY], ["LRANGE", OTHER, 0, 1], ["INCRBY", OTHER, 2**53]
    for other_sender in "ab":
        assert once(client, 1, *commands) == [None, b"OK", [None, b"\0\xff"], [], 2**53]
        once(client, 9, ["SET", KEY, 1], sender=other_sender)
    for _ in range(2):
        with refused("^FENCECOMMAND command 2"):
            once(client, 2, ["INCR", KEY], ["LPOP", KEY])
    assert client.get(KEY) == b"2"


def test_large_replies_are_not_kept_so_only_reads_run_again(client):
    client.rpush(KEY, bytes(1000), "next")
    for _ in range(2):
        assert once(client, 1, ["LINDEX", KEY, 0]) == [bytes(1000)]
    assert once(client, 2, ["LLEN", KEY], ["LPOP", KEY]) == [2, bytes(1000)]
    with refused("^FENCEREPEAT"):
        once(client, 2, ["LLEN", KEY], ["LPOP", KEY])
    assert client.llen(KEY) == 1


def after_large_read(client, setup, command):
    client.set(OTHER, bytes(1000))
    once(client, 1, setup)
    return ["GET", OTHER], command


STREAM, PLACE = ["XADD", KEY, "1-1", "a", "b"], ["GEOADD", KEY, 0, 0, "store-1"]


@pytest.mark.parametrize(
    ("setup", "command"),
    [
        (STREAM, ["TIME"]),
        (STREAM, ["xinfo", "stream", KEY]),
        (STREAM, ["OBJECT", "ENCODING", KEY]),
        (STREAM, ["MEMORY", "USAGE", KEY]),
        (PLACE, ["SORT", KEY, "ALPHA"]),
        (PLACE, ["GEORADIUS", KEY, 0, 0, 1, "km"]),
        (PLACE, ["GEORADIUSBYMEMBER", KEY, "store-1", 1, "km"]),
        (["SET", KEY, 1], ["GETEX", KEY]),
        (["SET", KEY, 1], ["BITFIELD", KEY, "GET", "u8", 0]),
    ],
)
def test_reads_without_the_flag_readonly_run_again(client, setup, command):
    commands = after_large_read(client, setup, command)
    for _ in range(2):
        large, reply = once(client, 2, *commands)
        assert large == bytes(1000)
        assert reply


@pytest.mark.parametrize(
    ("setup", "command"),
    [
        (STREAM, ["PUBLISH", "news", "done"]),
        (STREAM, ["XGROUP", "CREATE", KEY, "group", 0]),
        (PLACE, ["SORT", KEY, "ALPHA", "store", KEY]),
        (PLACE, ["GEORADIUS", KEY, 0, 0, 1, "km", "STOREDIST", KEY]),
        (PLACE, ["GEORADIUSBYMEMBER", KEY, "store-1", 1, "km", "STORE", KEY]),
        (["SET", KEY, 1], ["GETEX", KEY, "EX", 1000]),
        (["SET", KEY, 1], ["BITFIELD", KEY, "GET", "u8", 0, "incrby", "u8", 0, 1]),
    ],
)
def test_their_forms_with_an_effect_do_not_run_again(client, setup, command):
    commands = after_large_read(client, setup, command)
    once(client, 2, *commands)
    with refused("^FENCEREPEAT"):
        once(client, 2, *commands)


@pytest.mark.parametrize("number", [9, 10, 0, "x"])
def test_a_late_copy_or_a_used_number_changes_nothing(client, number):
    once(client, 9, ["SET", KEY, "old"])
    once(client, 10, ["SET", KEY, "new"])
    with refused("^FENCEARGS .* number"):
        once(client, number, ["SET", KEY, "old"])
    assert client.get(KEY) == b"new"


def test_the_records_of_calls_do_not_pile_up(client):
    for sender in "abc":
        once(client, 1, sender=sender)
    for _ in range(10):
        deposit(client, Lease(6), 1)
    assert client.hlen(MARK) == 3
    # The first call of a holder may lack ONCE, as with `wait` in a cluster.
    client.eval(SCRIPT, 1, MARK, "prod", "a", 7)
    assert client.hlen(MARK) == 2
    for token in range(8, 12):
        fenced(client, Lease(token), [], wait=["WAIT", 0, 1])
    assert client.hlen(MARK) == 3


def test_threads_pipelines_and_forks_can_share_a_lease(client):
    def increment(client):
        return fenced(client, Lease(5), [KEY], ["INCR", KEY])

    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(increment, [client] * 100)) == [[n + 1] for n in range(100)]
    if (child := os.fork()) == 0:
        try:
            increment(client)
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    assert increment(client) == [102]
    if isinstance(client, redis.Redis):
        pipeline = increment(increment(client.pipeline()))
        assert [increment(client), *pipeline.execute()] == [[103], [104], [105]]
        with pytest.raises(TypeError, match="instead of a pipeline"):
            fenced(pipeline, Lease(5), [], wait=["WAIT", 1, 1])


def test_an_async_client_cannot_wait():
    with pytest.raises(TypeError, match="without asyncio"):
        fenced(redis.asyncio.Redis.from_url(URL), Lease(5), [], wait=["WAIT", 1, 1])


def test_an_async_pipeline_keeps_its_senders(client):
    async def increment_three_times():
        async with redis.asyncio.Redis.from_url(url) as direct, direct.pipeline() as pipeline:
            for target in (pipeline, pipeline, direct):
                await fenced(target, Lease(5), [KEY], ["INCR", KEY])
            return await pipeline.execute()

    node = client.get_node_from_key(KEY) if isinstance(client, redis.RedisCluster) else None
    url = f"redis://{node.name}" if node else URL
    assert asyncio.run(increment_three_times()) == [[2], [3]]


def test_wait_uses_the_connection_of_the_write_and_reports_too_few_copies(client, monkeypatch):
    send, sent = redis.connection.AbstractConnection.send_packed_command, []

    def record(connection, command, *arguments, **options):
        sent.append(b"".join(command))
        send(connection, command, *arguments, **options)

    monkeypatch.setattr(redis.connection.AbstractConnection, "send_packed_command", record)
    # Before Redis 7.2, and without AOF, WAITAOF fails.
    for count, wait in enumerate([["WAIT", 1, 1], ["WAITAOF", 1, 0, 1]], 1):
        with pytest.raises(TimeoutError, match="have run, but may be lost"):
            fenced(client, Lease(5), [KEY], ["INCR", KEY], wait=wait)
        assert b"\nINCR\r" in sent[-1]
        assert f"\n{wait[0]}\r".encode() in sent[-1]
        assert int(client.get(KEY)) == count
    with refused("^FENCESTALE"):
        fenced(client, Lease(4), [], wait=["WAIT", 1, 1])


def test_the_recipe_refuses_a_script_that_would_repeat_a_call(tmp_path):
    released = Path(__file__).parent / "../compatibility/releases/ab78fd5/redis-commands.lua"
    shutil.copy(released, tmp_path / "fenced-commands.lua")
    shutil.copy(sys.modules["redis_fenced"].__file__, tmp_path)
    command = [sys.executable, "-Bc", "import redis_fenced"]
    run = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert run.returncode != 0
    assert "print it again with `fencepost guard redis`" in run.stderr


def unfenced(client, _lease, _keys, command):
    return [client.execute_command(*command)]


def is_acknowledged(action, *arguments):
    try:
        action(*arguments)
    except redis.ResponseError as error:
        if str(error).startswith("FENCESTALE"):
            return False
        raise
    return True


@pytest.mark.parametrize(("call", "lost"), [(fenced, 0), (unfenced, 3)])
def test_paused_holders_lose_updates_only_without_the_guard(client, monkeypatch, call, lost):
    all_have_read = threading.Barrier(4, timeout=60)

    def pause_after_reading(client, lease, keys, command):
        try:
            return call(client, lease, keys, command)
        finally:
            if command[0] == "HGET":
                all_have_read.wait()

    monkeypatch.setattr("redis_fenced.fenced", pause_after_reading)
    with ThreadPoolExecutor(4) as pool:
        acknowledged = sum(pool.map(lambda token: is_acknowledged(deposit, client, Lease(token), 1), range(1, 5)))
    assert acknowledged - int(client.hget(KEY, "balance")) == lost


def test_racing_holders_lose_no_update(client):
    tokens = itertools.count(1)
    with ThreadPoolExecutor(3) as pool:
        acknowledged = sum(pool.map(lambda _: is_acknowledged(deposit, client, Lease(next(tokens)), 1), range(500)))
    assert int(client.hget(KEY, "balance")) == acknowledged


@pytest.mark.parametrize("step", ["between calls", "in a request", "in MULTI", "before a large reply", "in WAIT"])
def test_a_frozen_holder_delays_no_other(client, step):
    node = client.get_redis_connection(client.get_node_from_key(MARK)) if hasattr(client, "get_node_from_key") else client
    fenced(client, Lease(5), [KEY], ["SET", KEY, bytes(8 << 20)])
    frozen = node.connection_pool.make_connection()
    call = b"".join(frozen.pack_command("EVAL", SCRIPT, 2, MARK, KEY, "prod", "a", 5, 2, "GET", KEY))
    sent = {
        "between calls": b"",
        "in a request": call[:-5],
        "in MULTI": b"MULTI\r\n" + call,
        "before a large reply": call,
        "in WAIT": call + b"WAIT 9 0\r\n",
    }
    try:
        frozen.send_packed_command([b"PING\r\n" + sent[step]])
        assert frozen.can_read(timeout=60)
        assert fenced(client, Lease(6), [KEY], ["SET", KEY, "next"]) == [b"OK"]
        with refused("^FENCESTALE"):
            fenced(client, Lease(5), [KEY], ["SET", KEY, "late"])
    finally:
        frozen.disconnect()
