from fencepost.v1 import issuer_pb2 as _issuer_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLE_UNSPECIFIED: _ClassVar[Role]
    ROLE_LEADER: _ClassVar[Role]
    ROLE_FOLLOWER: _ClassVar[Role]
    ROLE_CANDIDATE: _ClassVar[Role]
    ROLE_LEARNER: _ClassVar[Role]
    ROLE_FORMING: _ClassVar[Role]
ROLE_UNSPECIFIED: Role
ROLE_LEADER: Role
ROLE_FOLLOWER: Role
ROLE_CANDIDATE: Role
ROLE_LEARNER: Role
ROLE_FORMING: Role

class StatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("header", "role", "term", "last_log_index", "committed_index", "applied_index", "snapshot_index", "purged_index", "live_leases", "floor", "last_token", "state_hash", "members", "version", "uptime_ms", "in_touch", "waiters", "waiters_max", "waiting_calls", "live_leases_max", "watchers", "watchers_max", "history_oldest_index", "history_bytes", "connections", "connections_max", "calls", "calls_max", "leases_bytes", "leases_bytes_max", "tls_expires_at", "access_file_hash", "avoids_leading", "is_promoted_automatically", "warnings", "faults", "why_no_grants", "backlog", "level", "level_max")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LAST_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_INDEX_FIELD_NUMBER: _ClassVar[int]
    PURGED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LIVE_LEASES_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    LAST_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STATE_HASH_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    IN_TOUCH_FIELD_NUMBER: _ClassVar[int]
    WAITERS_FIELD_NUMBER: _ClassVar[int]
    WAITERS_MAX_FIELD_NUMBER: _ClassVar[int]
    WAITING_CALLS_FIELD_NUMBER: _ClassVar[int]
    LIVE_LEASES_MAX_FIELD_NUMBER: _ClassVar[int]
    WATCHERS_FIELD_NUMBER: _ClassVar[int]
    WATCHERS_MAX_FIELD_NUMBER: _ClassVar[int]
    HISTORY_OLDEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    HISTORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_MAX_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    CALLS_MAX_FIELD_NUMBER: _ClassVar[int]
    LEASES_BYTES_FIELD_NUMBER: _ClassVar[int]
    LEASES_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    TLS_EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FILE_HASH_FIELD_NUMBER: _ClassVar[int]
    AVOIDS_LEADING_FIELD_NUMBER: _ClassVar[int]
    IS_PROMOTED_AUTOMATICALLY_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    FAULTS_FIELD_NUMBER: _ClassVar[int]
    WHY_NO_GRANTS_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    LEVEL_MAX_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    role: Role
    term: int
    last_log_index: int
    committed_index: int
    applied_index: int
    snapshot_index: int
    purged_index: int
    live_leases: int
    floor: int
    last_token: int
    state_hash: str
    members: _containers.RepeatedCompositeFieldContainer[Member]
    version: str
    uptime_ms: int
    in_touch: bool
    waiters: int
    waiters_max: int
    waiting_calls: int
    live_leases_max: int
    watchers: int
    watchers_max: int
    history_oldest_index: int
    history_bytes: int
    connections: int
    connections_max: int
    calls: int
    calls_max: int
    leases_bytes: int
    leases_bytes_max: int
    tls_expires_at: int
    access_file_hash: int
    avoids_leading: bool
    is_promoted_automatically: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    faults: _containers.RepeatedScalarFieldContainer[str]
    why_no_grants: str
    backlog: int
    level: int
    level_max: int
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., role: _Optional[_Union[Role, str]] = ..., term: _Optional[int] = ..., last_log_index: _Optional[int] = ..., committed_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., snapshot_index: _Optional[int] = ..., purged_index: _Optional[int] = ..., live_leases: _Optional[int] = ..., floor: _Optional[int] = ..., last_token: _Optional[int] = ..., state_hash: _Optional[str] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., version: _Optional[str] = ..., uptime_ms: _Optional[int] = ..., in_touch: _Optional[bool] = ..., waiters: _Optional[int] = ..., waiters_max: _Optional[int] = ..., waiting_calls: _Optional[int] = ..., live_leases_max: _Optional[int] = ..., watchers: _Optional[int] = ..., watchers_max: _Optional[int] = ..., history_oldest_index: _Optional[int] = ..., history_bytes: _Optional[int] = ..., connections: _Optional[int] = ..., connections_max: _Optional[int] = ..., calls: _Optional[int] = ..., calls_max: _Optional[int] = ..., leases_bytes: _Optional[int] = ..., leases_bytes_max: _Optional[int] = ..., tls_expires_at: _Optional[int] = ..., access_file_hash: _Optional[int] = ..., avoids_leading: _Optional[bool] = ..., is_promoted_automatically: _Optional[bool] = ..., warnings: _Optional[_Iterable[str]] = ..., faults: _Optional[_Iterable[str]] = ..., why_no_grants: _Optional[str] = ..., backlog: _Optional[int] = ..., level: _Optional[int] = ..., level_max: _Optional[int] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("node_id", "instance_id", "peer_address", "client_address", "voter", "matched_index", "last_contact_ms")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    VOTER_FIELD_NUMBER: _ClassVar[int]
    MATCHED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    instance_id: str
    peer_address: str
    client_address: str
    voter: bool
    matched_index: int
    last_contact_ms: int
    def __init__(self, node_id: _Optional[int] = ..., instance_id: _Optional[str] = ..., peer_address: _Optional[str] = ..., client_address: _Optional[str] = ..., voter: _Optional[bool] = ..., matched_index: _Optional[int] = ..., last_contact_ms: _Optional[int] = ...) -> None: ...

class WhoAmIRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WhoAmIResponse(_message.Message):
    __slots__ = ("header", "caller", "read", "hold", "admit", "operate")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    HOLD_FIELD_NUMBER: _ClassVar[int]
    ADMIT_FIELD_NUMBER: _ClassVar[int]
    OPERATE_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    caller: str
    read: _containers.RepeatedScalarFieldContainer[str]
    hold: _containers.RepeatedScalarFieldContainer[str]
    admit: _containers.RepeatedScalarFieldContainer[str]
    operate: bool
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., caller: _Optional[str] = ..., read: _Optional[_Iterable[str]] = ..., hold: _Optional[_Iterable[str]] = ..., admit: _Optional[_Iterable[str]] = ..., operate: _Optional[bool] = ...) -> None: ...

class RevokeRequest(_message.Message):
    __slots__ = ("resource", "token", "reason")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    resource: str
    token: int
    reason: str
    def __init__(self, resource: _Optional[str] = ..., token: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class RevokeResponse(_message.Message):
    __slots__ = ("header", "revoked", "ended", "unknown")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    revoked: Revoked
    ended: _issuer_pb2.Ended
    unknown: _issuer_pb2.Unknown
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., revoked: _Optional[_Union[Revoked, _Mapping]] = ..., ended: _Optional[_Union[_issuer_pb2.Ended, _Mapping]] = ..., unknown: _Optional[_Union[_issuer_pb2.Unknown, _Mapping]] = ...) -> None: ...

class Revoked(_message.Message):
    __slots__ = ("already",)
    ALREADY_FIELD_NUMBER: _ClassVar[int]
    already: bool
    def __init__(self, already: _Optional[bool] = ...) -> None: ...

class BeginRevocationRequest(_message.Message):
    __slots__ = ("resource", "token", "reason")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    resource: str
    token: int
    reason: str
    def __init__(self, resource: _Optional[str] = ..., token: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class BeginRevocationResponse(_message.Message):
    __slots__ = ("header", "pending", "revoked", "ended", "unknown")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    pending: RevocationPending
    revoked: Revoked
    ended: _issuer_pb2.Ended
    unknown: _issuer_pb2.Unknown
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., pending: _Optional[_Union[RevocationPending, _Mapping]] = ..., revoked: _Optional[_Union[Revoked, _Mapping]] = ..., ended: _Optional[_Union[_issuer_pb2.Ended, _Mapping]] = ..., unknown: _Optional[_Union[_issuer_pb2.Unknown, _Mapping]] = ...) -> None: ...

class RevocationPending(_message.Message):
    __slots__ = ("holder", "remaining_ms", "already")
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    ALREADY_FIELD_NUMBER: _ClassVar[int]
    holder: str
    remaining_ms: int
    already: bool
    def __init__(self, holder: _Optional[str] = ..., remaining_ms: _Optional[int] = ..., already: _Optional[bool] = ...) -> None: ...

class FinalizeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FinalizeResponse(_message.Message):
    __slots__ = ("header", "level", "already")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    ALREADY_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    level: int
    already: bool
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., level: _Optional[int] = ..., already: _Optional[bool] = ...) -> None: ...

class RaiseFloorRequest(_message.Message):
    __slots__ = ("above", "beyond_clock")
    ABOVE_FIELD_NUMBER: _ClassVar[int]
    BEYOND_CLOCK_FIELD_NUMBER: _ClassVar[int]
    above: int
    beyond_clock: bool
    def __init__(self, above: _Optional[int] = ..., beyond_clock: _Optional[bool] = ...) -> None: ...

class RaiseFloorResponse(_message.Message):
    __slots__ = ("header", "floor")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    floor: int
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., floor: _Optional[int] = ...) -> None: ...

class AddNodeRequest(_message.Message):
    __slots__ = ("node_id", "peer_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    peer_address: str
    def __init__(self, node_id: _Optional[int] = ..., peer_address: _Optional[str] = ...) -> None: ...

class AddNodeResponse(_message.Message):
    __slots__ = ("header", "member")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    member: Member
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., member: _Optional[_Union[Member, _Mapping]] = ...) -> None: ...

class PromoteRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class PromoteResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class RemoveNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class RemoveNodeResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class TransferLeaderRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class TransferLeaderResponse(_message.Message):
    __slots__ = ("header", "leader")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    leader: _issuer_pb2.Leader
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., leader: _Optional[_Union[_issuer_pb2.Leader, _Mapping]] = ...) -> None: ...

class FormClusterRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FormClusterResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class UpdateNodeRequest(_message.Message):
    __slots__ = ("node_id", "peer_address", "old_process_gone")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    OLD_PROCESS_GONE_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    peer_address: str
    old_process_gone: bool
    def __init__(self, node_id: _Optional[int] = ..., peer_address: _Optional[str] = ..., old_process_gone: _Optional[bool] = ...) -> None: ...

class UpdateNodeResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class ReplaceNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class ReplaceNodeResponse(_message.Message):
    __slots__ = ("header", "new_node_id", "waiting_for")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NEW_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    new_node_id: int
    waiting_for: str
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., new_node_id: _Optional[int] = ..., waiting_for: _Optional[str] = ...) -> None: ...
