"""Fenced commands with `Redis` or `RedisCluster` of redis-py. docs/guards/redis.md has the script and the rules."""

import inspect
import itertools
import os
import uuid
import weakref
from collections import defaultdict
from pathlib import Path
from urllib.parse import quote

SCRIPT = Path("fenced-commands.lua").read_text()
if "ONCE" not in SCRIPT:
    raise RuntimeError("fenced-commands.lua would run a repeated call twice: print it again with `fencepost guard redis`")

# The senders that have no open call, by process id: a forked process must not use those of its parent.
IDLE_SENDERS = defaultdict(list)
CALL_NUMBERS = itertools.count(1)


def tag(resource):
    return "{shop:" + quote(resource, safe="") + "}"


def fenced(client, lease, keys, *commands, wait=None):
    """Returns the replies. A refusal raises redis.ResponseError. The commands run once, even if the client repeats the call.

    `wait` is ["WAIT", replicas, ms] or ["WAITAOF", local, replicas, ms]. With too few copies, this raises TimeoutError.
    """
    idle, result = IDLE_SENDERS[os.getpid()], []
    try:
        sender = idle.pop()
    except IndexError:
        sender = uuid.uuid4().hex
    try:
        once = ["ONCE", sender, next(CALL_NUMBERS)]
        words = [word for command in commands for word in (len(command), *command)]
        keys, arguments = (
            [tag(lease.resource) + ":fencing", *keys],
            [lease.issuer, lease.resource, str(lease.token), *once, *words],
        )
        result = run_and_wait(client, keys, arguments, wait) if wait else client.register_script(SCRIPT)(keys, arguments)
        return result
    finally:
        if isinstance(result, list):
            idle.append(sender)
        else:  # A pipeline or a coroutine sends the call later.
            weakref.finalize(client if is_pipeline(client) else result, idle.append, sender)


def is_pipeline(client):
    return hasattr(client, "execute")


def run_and_wait(client, keys, arguments, wait):
    """WAIT counts only the writes of its own connection, so both commands share a pipeline."""
    if is_pipeline(client):
        raise TypeError("with `wait`, pass the client instead of a pipeline")
    if inspect.iscoroutinefunction(client.execute_command):
        raise TypeError("`wait` needs a client without asyncio")
    if hasattr(client, "get_node_from_key"):
        client.register_script(SCRIPT)(keys[:1], arguments[:3])  # This follows a slot that has moved.
        client = client.get_redis_connection(client.get_node_from_key(keys[0]))
    pipeline = client.pipeline(transaction=False).eval(SCRIPT, len(keys), *keys, *arguments).execute_command(*wait)
    replies, copies = pipeline.execute(raise_on_error=False)
    if isinstance(replies, Exception):
        raise replies
    counts = copies if isinstance(copies, list) else [copies]
    if isinstance(copies, Exception) or any(count < int(needed) for count, needed in zip(counts, wait[1:-1], strict=True)):
        raise TimeoutError(f"the commands have run, but may be lost: {wait} returned {copies}")
    return replies


def deposit(client, lease, amount):
    key = tag(lease.resource) + ":account"
    [balance] = fenced(client, lease, [key], ["HGET", key, "balance"])
    fenced(client, lease, [key], ["HSET", key, "balance", int(balance or 0) + amount])
