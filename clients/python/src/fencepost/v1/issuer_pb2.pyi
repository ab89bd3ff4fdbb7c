from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LeftHow(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LEFT_HOW_UNSPECIFIED: _ClassVar[LeftHow]
    LEFT_HOW_WITHDRAWN: _ClassVar[LeftHow]
    LEFT_HOW_WAITED_OUT: _ClassVar[LeftHow]
    LEFT_HOW_SUPERSEDED: _ClassVar[LeftHow]
    LEFT_HOW_DETACHED: _ClassVar[LeftHow]

class EndedHow(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ENDED_HOW_UNSPECIFIED: _ClassVar[EndedHow]
    ENDED_HOW_RELEASED: _ClassVar[EndedHow]
    ENDED_HOW_EXPIRED: _ClassVar[EndedHow]
    ENDED_HOW_REVOKED: _ClassVar[EndedHow]
    ENDED_HOW_SUPERSEDED: _ClassVar[EndedHow]

class WatchEventKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WATCH_EVENT_KIND_UNSPECIFIED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_GRANTED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_RENEWED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_RELEASED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_EXPIRED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_REVOKED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_SUPERSEDED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_QUEUED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_WITHDRAWN: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_WAITED_OUT: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_PLACE_SUPERSEDED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_DETACHED: _ClassVar[WatchEventKind]
    WATCH_EVENT_KIND_REVOCATION_PENDING: _ClassVar[WatchEventKind]
LEFT_HOW_UNSPECIFIED: LeftHow
LEFT_HOW_WITHDRAWN: LeftHow
LEFT_HOW_WAITED_OUT: LeftHow
LEFT_HOW_SUPERSEDED: LeftHow
LEFT_HOW_DETACHED: LeftHow
ENDED_HOW_UNSPECIFIED: EndedHow
ENDED_HOW_RELEASED: EndedHow
ENDED_HOW_EXPIRED: EndedHow
ENDED_HOW_REVOKED: EndedHow
ENDED_HOW_SUPERSEDED: EndedHow
WATCH_EVENT_KIND_UNSPECIFIED: WatchEventKind
WATCH_EVENT_KIND_GRANTED: WatchEventKind
WATCH_EVENT_KIND_RENEWED: WatchEventKind
WATCH_EVENT_KIND_RELEASED: WatchEventKind
WATCH_EVENT_KIND_EXPIRED: WatchEventKind
WATCH_EVENT_KIND_REVOKED: WatchEventKind
WATCH_EVENT_KIND_SUPERSEDED: WatchEventKind
WATCH_EVENT_KIND_QUEUED: WatchEventKind
WATCH_EVENT_KIND_WITHDRAWN: WatchEventKind
WATCH_EVENT_KIND_WAITED_OUT: WatchEventKind
WATCH_EVENT_KIND_PLACE_SUPERSEDED: WatchEventKind
WATCH_EVENT_KIND_DETACHED: WatchEventKind
WATCH_EVENT_KIND_REVOCATION_PENDING: WatchEventKind

class ResponseHeader(_message.Message):
    __slots__ = ("cluster_id", "issuer", "applied_index", "leader", "node_id", "why_no_part", "congested")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    WHY_NO_PART_FIELD_NUMBER: _ClassVar[int]
    CONGESTED_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    issuer: str
    applied_index: int
    leader: Leader
    node_id: int
    why_no_part: str
    congested: bool
    def __init__(self, cluster_id: _Optional[str] = ..., issuer: _Optional[str] = ..., applied_index: _Optional[int] = ..., leader: _Optional[_Union[Leader, _Mapping]] = ..., node_id: _Optional[int] = ..., why_no_part: _Optional[str] = ..., congested: _Optional[bool] = ...) -> None: ...

class Leader(_message.Message):
    __slots__ = ("node_id", "address", "term")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    address: str
    term: int
    def __init__(self, node_id: _Optional[int] = ..., address: _Optional[str] = ..., term: _Optional[int] = ...) -> None: ...

class Token(_message.Message):
    __slots__ = ("value", "term", "index")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    value: int
    term: int
    index: int
    def __init__(self, value: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...

class AskedAt(_message.Message):
    __slots__ = ("cluster_id", "applied_index")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    applied_index: int
    def __init__(self, cluster_id: _Optional[str] = ..., applied_index: _Optional[int] = ...) -> None: ...

class AcquireRequest(_message.Message):
    __slots__ = ("resource", "holder", "ttl_ms", "request_id", "attempt", "asked_at", "wait_ms", "accepts_uncommitted")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ASKED_AT_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_UNCOMMITTED_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    ttl_ms: int
    request_id: bytes
    attempt: int
    asked_at: AskedAt
    wait_ms: int
    accepts_uncommitted: bool
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., request_id: _Optional[bytes] = ..., attempt: _Optional[int] = ..., asked_at: _Optional[_Union[AskedAt, _Mapping]] = ..., wait_ms: _Optional[int] = ..., accepts_uncommitted: _Optional[bool] = ...) -> None: ...

class AcquireResponse(_message.Message):
    __slots__ = ("header", "granted", "held", "ended", "left")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    granted: Granted
    held: Held
    ended: Ended
    left: Left
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., granted: _Optional[_Union[Granted, _Mapping]] = ..., held: _Optional[_Union[Held, _Mapping]] = ..., ended: _Optional[_Union[Ended, _Mapping]] = ..., left: _Optional[_Union[Left, _Mapping]] = ...) -> None: ...

class Left(_message.Message):
    __slots__ = ("how",)
    HOW_FIELD_NUMBER: _ClassVar[int]
    how: LeftHow
    def __init__(self, how: _Optional[_Union[LeftHow, str]] = ...) -> None: ...

class WithdrawRequest(_message.Message):
    __slots__ = ("resource", "holder", "request_id", "attempt", "asked_at")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ASKED_AT_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    request_id: bytes
    attempt: int
    asked_at: AskedAt
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., request_id: _Optional[bytes] = ..., attempt: _Optional[int] = ..., asked_at: _Optional[_Union[AskedAt, _Mapping]] = ...) -> None: ...

class WithdrawResponse(_message.Message):
    __slots__ = ("header", "left", "granted", "ended", "stale", "refused")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    left: Left
    granted: Granted
    ended: Ended
    stale: Stale
    refused: Refused
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., left: _Optional[_Union[Left, _Mapping]] = ..., granted: _Optional[_Union[Granted, _Mapping]] = ..., ended: _Optional[_Union[Ended, _Mapping]] = ..., stale: _Optional[_Union[Stale, _Mapping]] = ..., refused: _Optional[_Union[Refused, _Mapping]] = ...) -> None: ...

class Stale(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Refused(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Granted(_message.Message):
    __slots__ = ("token", "lease_ms", "after_wait", "replayed", "granted_at_unix_ms", "uncommitted")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    AFTER_WAIT_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    GRANTED_AT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    UNCOMMITTED_FIELD_NUMBER: _ClassVar[int]
    token: Token
    lease_ms: int
    after_wait: bool
    replayed: bool
    granted_at_unix_ms: int
    uncommitted: bool
    def __init__(self, token: _Optional[_Union[Token, _Mapping]] = ..., lease_ms: _Optional[int] = ..., after_wait: _Optional[bool] = ..., replayed: _Optional[bool] = ..., granted_at_unix_ms: _Optional[int] = ..., uncommitted: _Optional[bool] = ...) -> None: ...

class Held(_message.Message):
    __slots__ = ("holder", "token", "remaining_ms", "queue", "replayed")
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    holder: str
    token: Token
    remaining_ms: int
    queue: int
    replayed: bool
    def __init__(self, holder: _Optional[str] = ..., token: _Optional[_Union[Token, _Mapping]] = ..., remaining_ms: _Optional[int] = ..., queue: _Optional[int] = ..., replayed: _Optional[bool] = ...) -> None: ...

class Ended(_message.Message):
    __slots__ = ("token", "how")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    HOW_FIELD_NUMBER: _ClassVar[int]
    token: Token
    how: EndedHow
    def __init__(self, token: _Optional[_Union[Token, _Mapping]] = ..., how: _Optional[_Union[EndedHow, str]] = ...) -> None: ...

class Unknown(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RenewRequest(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[RenewItem]
    def __init__(self, items: _Optional[_Iterable[_Union[RenewItem, _Mapping]]] = ...) -> None: ...

class RenewItem(_message.Message):
    __slots__ = ("resource", "holder", "token", "ttl_ms", "finished")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    token: int
    ttl_ms: int
    finished: bool
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., token: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., finished: _Optional[bool] = ...) -> None: ...

class RenewResponse(_message.Message):
    __slots__ = ("header", "outcomes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    outcomes: _containers.RepeatedCompositeFieldContainer[RenewOutcome]
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., outcomes: _Optional[_Iterable[_Union[RenewOutcome, _Mapping]]] = ...) -> None: ...

class RenewOutcome(_message.Message):
    __slots__ = ("renewed", "ended", "unknown")
    RENEWED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    renewed: Renewed
    ended: Ended
    unknown: Unknown
    def __init__(self, renewed: _Optional[_Union[Renewed, _Mapping]] = ..., ended: _Optional[_Union[Ended, _Mapping]] = ..., unknown: _Optional[_Union[Unknown, _Mapping]] = ...) -> None: ...

class Renewed(_message.Message):
    __slots__ = ("lease_ms",)
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    def __init__(self, lease_ms: _Optional[int] = ...) -> None: ...

class ReleaseRequest(_message.Message):
    __slots__ = ("resource", "holder", "token")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    token: int
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., token: _Optional[int] = ...) -> None: ...

class ReleaseResponse(_message.Message):
    __slots__ = ("header", "released", "ended", "unknown")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    released: Released
    ended: Ended
    unknown: Unknown
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., released: _Optional[_Union[Released, _Mapping]] = ..., ended: _Optional[_Union[Ended, _Mapping]] = ..., unknown: _Optional[_Union[Unknown, _Mapping]] = ...) -> None: ...

class Released(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResumeRequest(_message.Message):
    __slots__ = ("resource", "holder", "token", "issuer", "ttl_ms", "request_id", "attempt")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    token: int
    issuer: str
    ttl_ms: int
    request_id: bytes
    attempt: int
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., token: _Optional[int] = ..., issuer: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., request_id: _Optional[bytes] = ..., attempt: _Optional[int] = ...) -> None: ...

class ResumeResponse(_message.Message):
    __slots__ = ("header", "granted", "refused", "left")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    granted: Granted
    refused: TicketRefused
    left: Left
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., granted: _Optional[_Union[Granted, _Mapping]] = ..., refused: _Optional[_Union[TicketRefused, _Mapping]] = ..., left: _Optional[_Union[Left, _Mapping]] = ...) -> None: ...

class TicketRefused(_message.Message):
    __slots__ = ("how",)
    HOW_FIELD_NUMBER: _ClassVar[int]
    how: EndedHow
    def __init__(self, how: _Optional[_Union[EndedHow, str]] = ...) -> None: ...

class InspectRequest(_message.Message):
    __slots__ = ("resource", "holder", "after_token")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    AFTER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    after_token: int
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., after_token: _Optional[int] = ...) -> None: ...

class InspectResponse(_message.Message):
    __slots__ = ("header", "grant", "queue", "position")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GRANT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    grant: Grant
    queue: int
    position: int
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., grant: _Optional[_Union[Grant, _Mapping]] = ..., queue: _Optional[int] = ..., position: _Optional[int] = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("resource", "holder", "token", "ttl_ms", "remaining_ms", "renewals", "granted_at_unix_ms", "expires_at_unix_ms", "revocation", "finished")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    RENEWALS_FIELD_NUMBER: _ClassVar[int]
    GRANTED_AT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    REVOCATION_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    resource: str
    holder: str
    token: Token
    ttl_ms: int
    remaining_ms: int
    renewals: int
    granted_at_unix_ms: int
    expires_at_unix_ms: int
    revocation: Revocation
    finished: bool
    def __init__(self, resource: _Optional[str] = ..., holder: _Optional[str] = ..., token: _Optional[_Union[Token, _Mapping]] = ..., ttl_ms: _Optional[int] = ..., remaining_ms: _Optional[int] = ..., renewals: _Optional[int] = ..., granted_at_unix_ms: _Optional[int] = ..., expires_at_unix_ms: _Optional[int] = ..., revocation: _Optional[_Union[Revocation, _Mapping]] = ..., finished: _Optional[bool] = ...) -> None: ...

class Revocation(_message.Message):
    __slots__ = ("reason", "operator")
    REASON_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    reason: str
    operator: str
    def __init__(self, reason: _Optional[str] = ..., operator: _Optional[str] = ...) -> None: ...

class ListRequest(_message.Message):
    __slots__ = ("prefix", "page_size", "page_token", "after_token")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    AFTER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    page_size: int
    page_token: str
    after_token: int
    def __init__(self, prefix: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., after_token: _Optional[int] = ...) -> None: ...

class ListResponse(_message.Message):
    __slots__ = ("header", "grants", "next_page_token")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    grants: _containers.RepeatedCompositeFieldContainer[Grant]
    next_page_token: str
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., grants: _Optional[_Iterable[_Union[Grant, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class PipelineRequest(_message.Message):
    __slots__ = ("id", "timeout_ms", "acquire", "renew", "release", "withdraw", "inspect", "list")
    ID_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    RENEW_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    WITHDRAW_FIELD_NUMBER: _ClassVar[int]
    INSPECT_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    id: int
    timeout_ms: int
    acquire: AcquireRequest
    renew: RenewRequest
    release: ReleaseRequest
    withdraw: WithdrawRequest
    inspect: InspectRequest
    list: ListRequest
    def __init__(self, id: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., acquire: _Optional[_Union[AcquireRequest, _Mapping]] = ..., renew: _Optional[_Union[RenewRequest, _Mapping]] = ..., release: _Optional[_Union[ReleaseRequest, _Mapping]] = ..., withdraw: _Optional[_Union[WithdrawRequest, _Mapping]] = ..., inspect: _Optional[_Union[InspectRequest, _Mapping]] = ..., list: _Optional[_Union[ListRequest, _Mapping]] = ...) -> None: ...

class PipelineResponse(_message.Message):
    __slots__ = ("id", "acquire", "renew", "release", "withdraw", "inspect", "list", "failure")
    ID_FIELD_NUMBER: _ClassVar[int]
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    RENEW_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    WITHDRAW_FIELD_NUMBER: _ClassVar[int]
    INSPECT_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    id: int
    acquire: AcquireResponse
    renew: RenewResponse
    release: ReleaseResponse
    withdraw: WithdrawResponse
    inspect: InspectResponse
    list: ListResponse
    failure: PipelineFailure
    def __init__(self, id: _Optional[int] = ..., acquire: _Optional[_Union[AcquireResponse, _Mapping]] = ..., renew: _Optional[_Union[RenewResponse, _Mapping]] = ..., release: _Optional[_Union[ReleaseResponse, _Mapping]] = ..., withdraw: _Optional[_Union[WithdrawResponse, _Mapping]] = ..., inspect: _Optional[_Union[InspectResponse, _Mapping]] = ..., list: _Optional[_Union[ListResponse, _Mapping]] = ..., failure: _Optional[_Union[PipelineFailure, _Mapping]] = ...) -> None: ...

class PipelineFailure(_message.Message):
    __slots__ = ("code", "message", "details")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    code: int
    message: str
    details: bytes
    def __init__(self, code: _Optional[int] = ..., message: _Optional[str] = ..., details: _Optional[bytes] = ...) -> None: ...

class Cursor(_message.Message):
    __slots__ = ("cluster_id", "index")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    index: int
    def __init__(self, cluster_id: _Optional[str] = ..., index: _Optional[int] = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ("resource", "prefix", "after", "renewals", "progress_ms", "pending_revocations")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    RENEWALS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_MS_FIELD_NUMBER: _ClassVar[int]
    PENDING_REVOCATIONS_FIELD_NUMBER: _ClassVar[int]
    resource: str
    prefix: str
    after: Cursor
    renewals: bool
    progress_ms: int
    pending_revocations: bool
    def __init__(self, resource: _Optional[str] = ..., prefix: _Optional[str] = ..., after: _Optional[_Union[Cursor, _Mapping]] = ..., renewals: _Optional[bool] = ..., progress_ms: _Optional[int] = ..., pending_revocations: _Optional[bool] = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ("header", "cursor", "events")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    header: ResponseHeader
    cursor: Cursor
    events: _containers.RepeatedCompositeFieldContainer[WatchEvent]
    def __init__(self, header: _Optional[_Union[ResponseHeader, _Mapping]] = ..., cursor: _Optional[_Union[Cursor, _Mapping]] = ..., events: _Optional[_Iterable[_Union[WatchEvent, _Mapping]]] = ...) -> None: ...

class WatchEvent(_message.Message):
    __slots__ = ("kind", "resource", "holder", "token", "lease_ms", "after_wait", "position", "reason", "at_unix_ms", "operator")
    KIND_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    AFTER_WAIT_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    AT_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    kind: WatchEventKind
    resource: str
    holder: str
    token: Token
    lease_ms: int
    after_wait: bool
    position: int
    reason: str
    at_unix_ms: int
    operator: str
    def __init__(self, kind: _Optional[_Union[WatchEventKind, str]] = ..., resource: _Optional[str] = ..., holder: _Optional[str] = ..., token: _Optional[_Union[Token, _Mapping]] = ..., lease_ms: _Optional[int] = ..., after_wait: _Optional[bool] = ..., position: _Optional[int] = ..., reason: _Optional[str] = ..., at_unix_ms: _Optional[int] = ..., operator: _Optional[str] = ...) -> None: ...
