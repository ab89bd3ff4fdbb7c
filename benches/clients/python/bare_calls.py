"""Measures Acquire and Release in grpc.aio without client logic: no deadlines, retries or renewals.

They are single calls, or with `--pipeline` operations on one stream.
"""

import asyncio
import itertools
import os
import sys
import time
from collections.abc import AsyncIterator

import grpc
from cycles import Cycle, serve, server

from fencepost.v1 import issuer_pb2 as pb
from fencepost.v1.issuer_pb2_grpc import IssuerStub

TTL_MS = 30_000


class SingleCalls:
    def __init__(self, stub: IssuerStub) -> None:
        self.acquire = stub.Acquire
        self.release = stub.Release


class Pipeline:
    def __init__(self, stub: IssuerStub) -> None:
        self._ids = itertools.count(1)
        self._requests: asyncio.Queue[pb.PipelineRequest] = asyncio.Queue()
        self._pending: dict[int, asyncio.Future[pb.PipelineResponse]] = {}
        self._reader = asyncio.create_task(self._read(stub))

    async def acquire(self, request: pb.AcquireRequest) -> pb.AcquireResponse:
        return (await self._call(pb.PipelineRequest(id=next(self._ids), acquire=request))).acquire

    async def release(self, request: pb.ReleaseRequest) -> pb.ReleaseResponse:
        return (await self._call(pb.PipelineRequest(id=next(self._ids), release=request))).release

    def _call(self, request: pb.PipelineRequest) -> asyncio.Future[pb.PipelineResponse]:
        response = self._pending[request.id] = asyncio.get_running_loop().create_future()
        self._requests.put_nowait(request)
        return response

    async def _read(self, stub: IssuerStub) -> None:
        async def requests() -> AsyncIterator[pb.PipelineRequest]:
            while True:
                yield await self._requests.get()

        async for response in stub.Pipeline(requests()):
            self._pending.pop(response.id).set_result(response)


async def connect() -> SingleCalls | Pipeline:
    stub = IssuerStub(grpc.aio.insecure_channel(server(), [("grpc.enable_retries", 0)]))
    return Pipeline(stub) if "--pipeline" in sys.argv else SingleCalls(stub)


async def hold(issuer: SingleCalls | Pipeline, resource: str, cycle: Cycle) -> int:
    count = 0
    while time.monotonic() < cycle.end:
        acquire = pb.AcquireRequest(
            resource=resource,
            holder=resource,
            ttl_ms=TTL_MS,
            wait_ms=cycle.wait_ms,
            request_id=os.urandom(16),
        )
        acquired = await issuer.acquire(acquire)
        if not acquired.HasField("granted"):
            raise RuntimeError(f"{resource} was not granted: {acquired}")
        token = acquired.granted.token.value
        release = pb.ReleaseRequest(resource=resource, holder=resource, token=token)
        released = await issuer.release(release)
        if not released.HasField("released"):
            raise RuntimeError(f"{resource} was not released: {released}")
        count += 1
    return count


def main() -> None:
    loop = asyncio.new_event_loop()
    issuer = loop.run_until_complete(connect())

    async def run(cycle: Cycle) -> int:
        return sum(await asyncio.gather(*(hold(issuer, name, cycle) for name in cycle.resources)))

    serve(lambda cycle: loop.run_until_complete(run(cycle)))


if __name__ == "__main__":
    main()
