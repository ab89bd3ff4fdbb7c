"""Deliberate faults, which the conformance suite must detect. Each patches the library."""

import asyncio

import fencepost
from fencepost import _clock, _lease, _node


def lease_from_response():
    create, extend = _lease.Grant.__init__, _lease.Grant.extend

    def create_now(self, fence, holder, _sent, lease_ms):
        create(self, fence, holder, _clock.now(), lease_ms)

    def extend_now(self, _sent, lease_ms):
        extend(self, _clock.now(), lease_ms)

    _lease.Grant.__init__, _lease.Grant.extend = create_now, extend_now


def no_probe():
    _node.Connection.probe = lambda _connection, _timeout: asyncio.Future()


def float_token():
    exact = fencepost.Lease.token.fget
    fencepost.Lease.token = property(lambda lease: int(float(exact(lease))))


FAULTS = {
    "lease-from-response": lease_from_response,
    "no-probe": no_probe,
    "float-token": float_token,
}
