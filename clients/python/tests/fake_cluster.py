"""Three gRPC nodes in this process. They grant and renew everything, unless a test scripts them."""

import threading
import time
from collections import defaultdict, deque
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

import grpc
from google.rpc import error_details_pb2, status_pb2

from fencepost.v1 import cluster_pb2, cluster_pb2_grpc, guard_pb2, guard_pb2_grpc, issuer_pb2_grpc
from fencepost.v1 import issuer_pb2 as pb

# The bound of every wait, in seconds.
PATIENCE = 60
# No float has this value.
TOKEN = 2**53 + 1
REVOKED_RENEWAL = {"outcomes": [{"ended": {"how": "ENDED_HOW_REVOKED"}}]}


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.005)


def granted(**fields):
    return {"granted": {"token": {"value": TOKEN}, "lease_ms": 30_000, **fields}}


def granted_from_queue() -> dict[str, Any]:
    return granted(after_wait=True, lease_ms=2_000)


def fail(code, reason="", **metadata):
    def step(context):
        status = status_pb2.Status()
        info = error_details_pb2.ErrorInfo(domain="fencepost", reason=reason, metadata=metadata)
        status.details.add().Pack(info)
        context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
        context.abort(grpc.StatusCode[code], "scripted failure")

    return step


def hang(context):
    ended = threading.Event()
    if context.add_callback(ended.set):
        ended.wait()


class Call(NamedTuple):
    node: FakeNode
    request: Any
    time: float


class FakeCluster:
    def __init__(self):
        self.denied = set()  # resources that no Renew may name
        self.listed: list[str] = []  # resources that List shows as held
        self.calls = defaultdict(list)
        self.steps = defaultdict(deque)
        self.leader = ""
        self.leader_id = 0
        self.members: dict[int, str] = {}  # the advertised addresses, by node id
        self.applied_index = 7
        self.floor = 1
        self.nodes = [FakeNode(self) for _ in range(3)]
        self.endpoints = [node.address for node in self.nodes]

    def script(self, method, *steps):
        """Sets the next responses: their fields, or functions that return them or None."""
        self.steps[method].extend(steps)

    def requests(self, method):
        return [call.request for call in self.calls[method]]

    def resources(self, method: str) -> list[str]:
        return [request.resource for request in self.requests(method)]

    def await_calls(self, method, count=1):
        eventually(lambda: len(self.calls[method]) >= count)


class FakeNode(
    issuer_pb2_grpc.IssuerServicer, cluster_pb2_grpc.ClusterServicer, guard_pb2_grpc.GuardServicer
):
    def __init__(self, cluster, host="127.0.0.1", port=0, tls=None):
        self.cluster = cluster
        self.cluster_id = "a" * 32
        self.frozen = False
        self.server = grpc.server(ThreadPoolExecutor(16), options=[("grpc.so_reuseport", 0)])
        issuer_pb2_grpc.add_IssuerServicer_to_server(self, self.server)
        cluster_pb2_grpc.add_ClusterServicer_to_server(self, self.server)
        guard_pb2_grpc.add_GuardServicer_to_server(self, self.server)
        issuer_pb2_grpc.add_TicketsServicer_to_server(self, self.server)
        self.host = host
        if tls:
            self.port = self.server.add_secure_port(f"{host}:{port}", tls)
        else:
            self.port = self.server.add_insecure_port(f"{host}:{port}")
        self.address = f"{host}:{self.port}"
        self.node_id = self.port
        self.server.start()

    def _answer(self, request, context, response_type, **default):
        cluster, method = self.cluster, response_type.__name__.removesuffix("Response")
        try:
            step = hang if self.frozen else cluster.steps[method].popleft()
        except IndexError:
            step = None
        cluster.calls[method].append(Call(self, request, time.monotonic()))
        fields = step(context) if callable(step) else step
        header = pb.ResponseHeader(
            cluster_id=self.cluster_id,
            issuer="test",
            applied_index=cluster.applied_index,
            leader={"address": cluster.leader, "node_id": cluster.leader_id},
            node_id=self.node_id,
        )
        return response_type(header=header, **(fields or default))

    def Status(self, request, context):
        cluster = self.cluster
        return self._answer(
            request,
            context,
            cluster_pb2.StatusResponse,
            floor=cluster.floor,
            in_touch=True,
            applied_index=cluster.applied_index,
            members=[{"node_id": n, "client_address": a} for n, a in cluster.members.items()],
        )

    def Resume(self, request: pb.ResumeRequest, context: grpc.ServicerContext) -> pb.ResumeResponse:
        return self._answer(request, context, pb.ResumeResponse, **granted(lease_ms=request.ttl_ms))

    def Acquire(self, request, context):
        return self._answer(
            request, context, pb.AcquireResponse, **granted(lease_ms=request.ttl_ms)
        )

    def Renew(self, request, context):
        if self.cluster.denied & {item.resource for item in request.items}:
            fail("PERMISSION_DENIED")(context)
        outcomes = [{"renewed": {"lease_ms": 30_000}}] * len(request.items)
        return self._answer(request, context, pb.RenewResponse, outcomes=outcomes)

    def Release(self, request, context):
        return self._answer(request, context, pb.ReleaseResponse, released={})

    def Withdraw(self, request, context):
        return self._answer(request, context, pb.WithdrawResponse, left={})

    def Inspect(self, request, context):
        return self._answer(request, context, pb.InspectResponse)

    def List(self, request: pb.ListRequest, context: grpc.ServicerContext) -> pb.ListResponse:
        grants = [{"resource": resource} for resource in self.cluster.listed]
        return self._answer(request, context, pb.ListResponse, grants=grants)

    def Admit(self, request, context):
        return self._answer(request, context, guard_pb2.AdmitResponse, admitted={})

    def Watch(self, request, context):
        yield self._answer(request, context, pb.WatchResponse)
