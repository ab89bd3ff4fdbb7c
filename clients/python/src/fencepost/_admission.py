"""Presents a token to the guard register of the cluster."""

from collections.abc import Iterator
from contextlib import contextmanager

from ._attempt_error import Code
from ._budget import Budget
from ._errors import CallFailedError, FencepostError, InvalidArgumentError
from ._operation import Operation, Services
from ._promise import Promise
from ._runtime import Runtime
from .guard._errors import ForeignTokenError, MissingIssuerError
from .guard._fence import StaleTokenError
from .guard._marks import Token, to_fence
from .v1.guard_pb2 import AdmitRequest


@contextmanager
def admitting(runtime: Runtime, token: Token, once: bool) -> Iterator[Promise[None]]:
    """Starts a call, for whose result the block waits. The end of the block raises a refusal."""
    admission = _Admission(token, once, runtime.timeout)
    try:
        runtime.start(admission)
        yield admission.result
    except BaseException:
        runtime.stop(admission, FencepostError("the call was cancelled"), 0)
        raise
    admission.result.get()


class _Admission(Operation[None]):
    def __init__(self, token: Token, once: bool, timeout: float) -> None:
        super().__init__()
        fence = to_fence(token, "token")
        if fence.issuer is None:
            raise MissingIssuerError("issuer", "the token has none, and the register needs it")
        if not isinstance(once, bool):
            raise InvalidArgumentError("once", f"must be a bool, not {type(once).__name__}")
        self._request = AdmitRequest(
            issuer=fence.issuer, resource=fence.resource, token=fence.token, once=once
        )
        self._budget = Budget(timeout)

    def can_have_had_effect(self) -> bool:
        return self._budget.can_have_had_effect

    async def work(self, services: Services) -> None:
        request = self._request
        response, _ = await services.calls.call(lambda: request, self._budget, once=request.once)
        match response.WhichOneof("outcome"):
            case "admitted":
                self.result.set(None)
            case "stale":
                raise StaleTokenError(request.token, response.stale.required)
            case "foreign":
                raise ForeignTokenError(request.issuer, response.foreign.expected_issuer)
            case "ahead":
                self._budget.can_have_had_effect = False
                advice, code = response.ahead.advice, Code.FAILED_PRECONDITION.value[0]
                raise CallFailedError(f"token {request.token} was never issued: {advice}", code)
            case _:
                raise CallFailedError("the register's response is unknown; upgrade fencepost")
