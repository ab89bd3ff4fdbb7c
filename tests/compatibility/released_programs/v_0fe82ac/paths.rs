//! Every public path of 0fe82ac for clients and guards, except `resource::Reason`.
#![allow(unused_imports, reason = "only compiled")]

mod client {
    use fencepost::client::{
        AcquireOutcome, Acquired, Address, AddressError, AdmitOutcome, Ahead, Ask, BootClock,
        BootInstant, Cause, Change, Client, Clock, Cursor, CursorError, Dial, Ended,
        EndpointsError, Error, ErrorKind, Held, HeldBy, Hold, HoldOutcome, Holders, Holding,
        Inspection, Leader, LiveGrant, Lost, LostHow, Member, Mismatch, Moment, NodeStatus,
        NotHeld, Options, Page, Register, RegisterError, ReleaseOutcome, RenewOutcome, Renewal,
        ReportOutcome, RequestKey, RequestKeyError, RevokeOutcome, Role, Sleep, Surroundings,
        Watch, WatchEvent, Watching, WithdrawOutcome,
    };
}

mod grant {
    use fencepost::grant::{
        AskedAt, ClusterId, ClusterIdError, EndedHow, Grant, LeftHow, RequestId, RequestIdError,
        Ttl, TtlError,
    };
}

mod id {
    use fencepost::id::{ClusterId, ClusterIdError, InstanceId, InstanceIdError};
}

mod limits {
    use fencepost::limits::{
        ATTACHED_BYTES, CHAR_BYTES_MAX, COMMAND_BYTES_MAX, COMMAND_HEAD_BYTES_MAX,
        EXPIRIES_PER_COMMAND_MAX, EXPIRY_BYTES, FLOOR_MAX, GRANTS_PER_HOLDER_MAX, HOLDER_CHARS_MAX,
        ISSUED_AT_CHARS_MAX, ISSUER_NAME_CHARS_MAX, LEASE_MARGIN_PER_MILLE, LIST_PAGE_DEFAULT,
        LIST_PAGE_MAX, LIVE_GRANTS_MAX, MARKS_MAX, NODE_IDS_MAX, REASON_CHARS_MAX,
        RENEWAL_BYTES_MAX, RENEWAL_BYTES_MIN, RENEWALS_PER_COMMAND_MAX, REQUEST_ID_BYTES_MAX,
        REQUEST_IDS_SETTLED_MAX, RESOURCE_NAME_CHARS_MAX, SCOPE_CHARS_MAX, TOKEN_JSON_NUMBER_MAX,
        TOKEN_TERM_SHIFT, TOKEN_VALUE_MAX, TTL_MS_DEFAULT, TTL_MS_MAX, TTL_MS_MIN,
        UNCLAIMED_LEASE_MS, WAIT_MS_MAX, WAITERS_MAX, WAITERS_PER_RESOURCE_MAX, WAITING_CALLS_MAX,
        WATCH_PROGRESS_MS_DEFAULT, WATCH_PROGRESS_MS_MAX, WATCH_PROGRESS_MS_MIN,
        WITHDRAWAL_BYTES_MAX, WITHDRAWAL_BYTES_MIN, WITHDRAWALS_PER_COMMAND_MAX,
    };
}

mod resource {
    use fencepost::resource::{Holder, IssuerName, NameError, ResourceName};
}

mod sequencer {
    use fencepost::sequencer::{
        Envelope, EnvelopeError, Fencing, IssuedAt, IssuerName, LineError, MissingIssuer, NoIssuer,
        OtherScope, Presented, Scope, Sequencer,
    };
}

mod headers {
    use fencepost::sequencer::headers::{
        FENCING_ISSUER, FENCING_TOKEN, HeaderError, REQUIRED_TOKEN, RESOURCE_ID,
    };
}

mod token {
    use fencepost::token::{Token, TokenError, TokenValue};
}

mod wire {
    use fencepost::wire::{V1_DESCRIPTORS, v1};
}

mod failure {
    use fencepost::wire::failure::{DOMAIN, Effect, Failure, Oldest, Reason};
}

mod words {
    use fencepost::wire::words::{Malformed, ended_how, left_how, token};
}

mod fence {
    use fencepost::fence::{EqualTokens, Foreign, Guard, Mark, Refusal, Rules, Unjudged, Verdict};
}

mod conformance {
    use fencepost::fence::conformance::{
        Answer, Case, CaseReport, Contents, Crashed, Fault, Finding, GuardHandle, GuardPlace,
        Guards, Handle, Outcome, Place, Profile, Report, Settings, Steps, Subject, Write,
        assert_conforms, check, check_only,
    };
}

mod context {
    use fencepost::fence::context::{Scoped, apart, carried, current, scope, sync_scope};
}

mod enforcement {
    use fencepost::fence::enforcement::{
        Deletes, Dialect, Enforcement, EnforcementError, GuardTableScript, IssuerTableScript,
        Refused, Script, Step, Unnamed,
    };
}

mod fenced {
    use fencepost::fence::fenced::{
        Applied, ApplyError, CompareAndSwap, ConditionalStore, FencedResource, FoundMark,
        MarkStore, Put, SWAP_ATTEMPTS_MAX, SwapError, Update, Versioned, VersionedStore,
    };
}

mod file {
    use fencepost::fence::file::{Damage, FileError, FileStore, PATIENCE, VALUE_BYTES_MAX};
}

mod http {
    use fencepost::fence::http::{
        FencingError, FencingFuture, FencingLayer, FencingService, GuardBody, GuardLayer,
        GuardService, OtherSequencer, StaleAnswer, TokenDemand,
    };
}

mod issuer_table {
    use fencepost::fence::issuer_table::{Acquired, IssuerTable, Kept, TableGrant};
}

mod memory {
    use fencepost::fence::memory::{MemoryGuard, MemoryStore, RESOURCES_MAX, TooManyResources};
}

mod object {
    use fencepost::fence::object::{Damage, GuardedObjects, ObjectError, VALUE_BYTES_MAX};
}

mod redis {
    use fencepost::fence::redis::{RedisError, RedisStore, VALUE_BYTES_MAX};
}

mod sql {
    use fencepost::fence::sql::{
        Dialect, GuardTable, GuardedTable, RowWrite, SqlError, SqlGuard, WriteOutcome,
        refused_by_trigger,
    };
}

mod sqlite {
    use fencepost::fence::sqlite::{Document, Documents};
}

mod unfenced {
    use fencepost::fence::unfenced::{
        ANSWER_BYTES_MAX, Answer, Backlog, Call, CallError, CallState, Calls, IdempotencyKey,
        KEY_BYTES_MAX, KeyError, KeyForm, KeyTooShort, OPERATION_CHARS_MAX, Operation,
        OperationError, OperationName, Outgoing, PAGE_MAX, PURGE_MAX, Progress, REQUEST_BYTES_MAX,
        Recorded, Terms,
    };
}

mod watched {
    use fencepost::fence::watched::{Counts, Mode, ModeError, Watch, Watched, openmetrics};
}
