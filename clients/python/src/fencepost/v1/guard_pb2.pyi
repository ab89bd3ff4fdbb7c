from fencepost.v1 import issuer_pb2 as _issuer_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AdmitRequest(_message.Message):
    __slots__ = ("issuer", "resource", "token", "once")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ONCE_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    resource: str
    token: int
    once: bool
    def __init__(self, issuer: _Optional[str] = ..., resource: _Optional[str] = ..., token: _Optional[int] = ..., once: _Optional[bool] = ...) -> None: ...

class AdmitResponse(_message.Message):
    __slots__ = ("header", "admitted", "stale", "foreign", "ahead")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ADMITTED_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    FOREIGN_FIELD_NUMBER: _ClassVar[int]
    AHEAD_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    admitted: Admitted
    stale: StaleToken
    foreign: ForeignToken
    ahead: AheadToken
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., admitted: _Optional[_Union[Admitted, _Mapping]] = ..., stale: _Optional[_Union[StaleToken, _Mapping]] = ..., foreign: _Optional[_Union[ForeignToken, _Mapping]] = ..., ahead: _Optional[_Union[AheadToken, _Mapping]] = ...) -> None: ...

class Admitted(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StaleToken(_message.Message):
    __slots__ = ("presented", "required")
    PRESENTED_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    presented: int
    required: int
    def __init__(self, presented: _Optional[int] = ..., required: _Optional[int] = ...) -> None: ...

class ForeignToken(_message.Message):
    __slots__ = ("expected_issuer",)
    EXPECTED_ISSUER_FIELD_NUMBER: _ClassVar[int]
    expected_issuer: str
    def __init__(self, expected_issuer: _Optional[str] = ...) -> None: ...

class AheadToken(_message.Message):
    __slots__ = ("presented", "last_token", "advice")
    PRESENTED_FIELD_NUMBER: _ClassVar[int]
    LAST_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ADVICE_FIELD_NUMBER: _ClassVar[int]
    presented: int
    last_token: int
    advice: str
    def __init__(self, presented: _Optional[int] = ..., last_token: _Optional[int] = ..., advice: _Optional[str] = ...) -> None: ...

class HighWaterRequest(_message.Message):
    __slots__ = ("resource",)
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    resource: str
    def __init__(self, resource: _Optional[str] = ...) -> None: ...

class HighWaterResponse(_message.Message):
    __slots__ = ("header", "mark")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    mark: int
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., mark: _Optional[int] = ...) -> None: ...

class ReportRequest(_message.Message):
    __slots__ = ("issuer", "resource", "token")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    resource: str
    token: int
    def __init__(self, issuer: _Optional[str] = ..., resource: _Optional[str] = ..., token: _Optional[int] = ...) -> None: ...

class ReportResponse(_message.Message):
    __slots__ = ("header", "fine", "ahead", "foreign")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    FINE_FIELD_NUMBER: _ClassVar[int]
    AHEAD_FIELD_NUMBER: _ClassVar[int]
    FOREIGN_FIELD_NUMBER: _ClassVar[int]
    header: _issuer_pb2.ResponseHeader
    fine: FineToken
    ahead: AheadToken
    foreign: ForeignToken
    def __init__(self, header: _Optional[_Union[_issuer_pb2.ResponseHeader, _Mapping]] = ..., fine: _Optional[_Union[FineToken, _Mapping]] = ..., ahead: _Optional[_Union[AheadToken, _Mapping]] = ..., foreign: _Optional[_Union[ForeignToken, _Mapping]] = ...) -> None: ...

class FineToken(_message.Message):
    __slots__ = ("last_token",)
    LAST_TOKEN_FIELD_NUMBER: _ClassVar[int]
    last_token: int
    def __init__(self, last_token: _Optional[int] = ...) -> None: ...
