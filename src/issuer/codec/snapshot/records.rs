//! Encoding of the records of a snapshot.

use fencepost_core::grant::{Grant, GrantStage};
use fencepost_core::resource::ResourceName;
use fencepost_core::token::TokenValue;

use crate::codec::bytes::{Put, Reader};
use crate::codec::{DecodeError, fields};
use crate::grants::{GrantRecord, LEASED_AT_UNKNOWN, Request};
use crate::queues::QueuedWaiter;
use crate::requests::{FinalOutcome, Retained, SettledRequest, Tombstone};
use crate::revocations::{self, Revocations};
use crate::{InstanceId, Level, LimitScope, Machine, NodeId, RequestKey, Waiter};

use super::SnapshotError;

/// The snapshot formats, in order. All are read, and the level decides which is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Format {
    /// Grants and request ids.
    First,
    /// Adds the waiters and their limits.
    Queues,
    /// Adds the guard register with its limit and floor, and [`Machine`]'s `raised_above`.
    Register,
    /// Adds the memory limits, and for each grant the entry that started its lease.
    Bytes,
    /// Adds the level, and for each grant its stage and its pending revocation.
    Stages,
}

impl Format {
    /// At the initial level, nodes of 0.1.10 must be able to read the snapshot.
    pub(super) fn of_level(level: Level) -> Self {
        match level {
            Level::INITIAL => Self::Bytes,
            _ => Self::Stages,
        }
    }

    pub(super) const fn number(self) -> u8 {
        match self {
            Self::First => 1,
            Self::Queues => 2,
            Self::Register => 3,
            Self::Bytes => 4,
            Self::Stages => 5,
        }
    }

    pub(super) fn from_number(number: u8) -> Result<Self, DecodeError> {
        let all = [
            Self::First,
            Self::Queues,
            Self::Register,
            Self::Bytes,
            Self::Stages,
        ];
        let known = all.into_iter().find(|format| format.number() == number);
        known.ok_or(DecodeError::Format { found: number })
    }

    pub(super) fn has_queues(self) -> bool {
        self >= Self::Queues
    }

    pub(super) fn has_marks(self) -> bool {
        self >= Self::Register
    }

    pub(super) fn has_bytes(self) -> bool {
        self >= Self::Bytes
    }

    pub(super) fn has_stages(self) -> bool {
        self >= Self::Stages
    }
}

pub(super) const HEAD: u8 = 1;
const NODE_ID: u8 = 2;
const SETTLED: u8 = 3;
const GRANT: u8 = 4;
pub(super) const END: u8 = 5;
const TOMBSTONE: u8 = 6;
const REPLACED: u8 = 7;
const WAITER: u8 = 8;
const MARK: u8 = 9;

const FINAL_HELD: u8 = 1;
const FINAL_TOO_MANY_GRANTS: u8 = 2;
const FINAL_ENDED: u8 = 3;
const FINAL_LEFT: u8 = 4;
const FINAL_TOO_MANY_WAITERS: u8 = 5;
const FINAL_TOO_MANY_GRANTS_OF_HOLDER: u8 = 6;
const FINAL_TOO_MANY_BYTES: u8 = 7;

pub(super) fn put_node_id(bytes: &mut Vec<u8>, (id, instance): (NodeId, InstanceId)) {
    bytes.put_u8(NODE_ID);
    bytes.put_u64(id);
    bytes.put_u128(instance.get());
}

fn put_request(bytes: &mut Vec<u8>, request: &Request) {
    bytes.put(request.key.as_bytes());
    bytes.put_u64(request.first_index);
    fields::put_ttl(bytes, request.ttl);
    bytes.put_varint(u64::from(request.wait_ms));
    bytes.put_varint(u64::from(request.attempt));
}

fn read_request(reader: &mut Reader<'_>) -> Result<Request, DecodeError> {
    Ok(Request {
        key: RequestKey::from_bytes(reader.array()?),
        first_index: reader.u64()?,
        ttl: fields::ttl(reader)?,
        wait_ms: reader.varint_u32("wait")?,
        attempt: reader.varint_u32("attempt")?,
    })
}

pub(super) fn put_retained(bytes: &mut Vec<u8>, entry: &Retained) {
    match entry {
        Retained::Settled(SettledRequest { request, outcome }) => {
            bytes.put_u8(SETTLED);
            put_request(bytes, request);
            put_final_outcome(bytes, outcome);
        }
        Retained::Tombstone(tombstone) => {
            bytes.put_u8(TOMBSTONE);
            bytes.put(tombstone.key.as_bytes());
            bytes.put_u64(tombstone.first_index);
            bytes.put_varint(u64::from(tombstone.attempt));
        }
        Retained::Replaced => bytes.put_u8(REPLACED),
    }
}

fn put_final_outcome(bytes: &mut Vec<u8>, outcome: &FinalOutcome) {
    match outcome {
        FinalOutcome::Held => bytes.put_u8(FINAL_HELD),
        FinalOutcome::TooManyGrants => bytes.put_u8(FINAL_TOO_MANY_GRANTS),
        FinalOutcome::TooManyBytes => bytes.put_u8(FINAL_TOO_MANY_BYTES),
        FinalOutcome::Ended { token, how } => {
            bytes.put_u8(FINAL_ENDED);
            fields::put_token(bytes, token);
            fields::put_ended_how(bytes, *how);
        }
        FinalOutcome::Left(how) => {
            bytes.put_u8(FINAL_LEFT);
            fields::put_left_how(bytes, *how);
        }
        FinalOutcome::TooManyWaiters { scope } => {
            bytes.put(&[FINAL_TOO_MANY_WAITERS, limit_scope(*scope)]);
        }
        FinalOutcome::TooManyGrantsOfHolder => bytes.put_u8(FINAL_TOO_MANY_GRANTS_OF_HOLDER),
    }
}

fn limit_scope(scope: LimitScope) -> u8 {
    match scope {
        LimitScope::Cluster => 0,
        LimitScope::Resource => 1,
        LimitScope::Holder => 2,
    }
}

fn read_final_outcome(reader: &mut Reader<'_>) -> Result<FinalOutcome, DecodeError> {
    let what = "settled request";
    match reader.u8()? {
        FINAL_HELD => Ok(FinalOutcome::Held),
        FINAL_TOO_MANY_GRANTS => Ok(FinalOutcome::TooManyGrants),
        FINAL_TOO_MANY_BYTES => Ok(FinalOutcome::TooManyBytes),
        FINAL_ENDED => {
            let token = fields::token(reader)?;
            let how = fields::ended_how(reader)?;
            Ok(FinalOutcome::Ended { token, how })
        }
        FINAL_LEFT => fields::left_how(reader).map(FinalOutcome::Left),
        FINAL_TOO_MANY_WAITERS => {
            let scope = match reader.u8()? {
                0 => LimitScope::Cluster,
                1 => LimitScope::Resource,
                2 => LimitScope::Holder,
                found => {
                    let what = "waiter limit";
                    return Err(DecodeError::Tag { what, found });
                }
            };
            Ok(FinalOutcome::TooManyWaiters { scope })
        }
        FINAL_TOO_MANY_GRANTS_OF_HOLDER => Ok(FinalOutcome::TooManyGrantsOfHolder),
        found => Err(DecodeError::Tag { what, found }),
    }
}

pub(super) fn put_grant(
    bytes: &mut Vec<u8>,
    format: Format,
    live: &GrantRecord,
    revocations: &Revocations,
) {
    let GrantRecord {
        grant,
        request,
        leased_at,
    } = live;
    bytes.put_u8(GRANT);
    bytes.put_text(grant.resource.as_str());
    bytes.put_text(grant.holder.as_str());
    fields::put_token(bytes, &grant.token);
    fields::put_ttl(bytes, grant.ttl);
    bytes.put_varint(grant.renewals);
    bytes.put_u64(grant.granted_at_ms);
    bytes.put_u64(grant.expires_at_ms);
    put_request(bytes, request);
    bytes.put_u8(u8::from(grant.after_wait));
    bytes.put_u64(*leased_at);
    if format.has_stages() {
        fields::put_stage(bytes, grant.stage);
    }
    if grant.stage == GrantStage::RevocationPending {
        fields::put_revocation(bytes, revocations.get(grant.token.value()));
    }
}

pub(super) fn put_waiter(bytes: &mut Vec<u8>, queued: &QueuedWaiter) {
    bytes.put_u8(WAITER);
    bytes.put_text(queued.waiter.resource.as_str());
    bytes.put_text(queued.waiter.holder.as_str());
    bytes.put_u64(queued.waiter.queued_at_ms);
    put_request(bytes, &queued.request());
}

pub(super) fn put_mark(bytes: &mut Vec<u8>, resource: &ResourceName, token: &TokenValue) {
    bytes.put_u8(MARK);
    bytes.put_text(resource.as_str());
    bytes.put_u64(token.get());
}

/// A state that is being read from a snapshot.
pub(super) struct StateBuilder {
    machine: Machine,
    format: Format,
}

impl StateBuilder {
    pub(super) fn new(machine: Machine, format: Format) -> Self {
        Self { machine, format }
    }

    pub(super) fn node_id(&mut self, record: &[u8]) -> Result<(), SnapshotError> {
        let mut reader = expect_tag(record, NODE_ID)?;
        let (id, instance) = (reader.u64()?, InstanceId::new(reader.u128()?));
        reader.end()?;
        let node_ids = &mut self.machine.node_ids;
        if node_ids
            .last_key_value()
            .is_some_and(|(last, _)| *last >= id)
        {
            return Err(SnapshotError::Inconsistent {
                what: "node ids are not in ascending order",
            });
        }
        node_ids.insert(id, instance);
        Ok(())
    }

    pub(super) fn retained(&mut self, record: &[u8]) -> Result<(), SnapshotError> {
        let mut reader = Reader::new(record);
        let requests = &mut self.machine.requests;
        let new = match reader.u8()? {
            SETTLED => {
                let request = read_request(&mut reader)?;
                let outcome = read_final_outcome(&mut reader)?;
                // A later grant could get this token, and the next snapshot would be unreadable.
                if let FinalOutcome::Ended { token, .. } = outcome
                    && token.value().get() > self.machine.last_token
                {
                    return Err(SnapshotError::Inconsistent {
                        what: "the token of an ended grant was never issued",
                    });
                }
                requests.settle(SettledRequest { request, outcome })
            }
            TOMBSTONE => {
                let tombstone = Tombstone {
                    key: RequestKey::from_bytes(reader.array()?),
                    first_index: reader.u64()?,
                    attempt: reader.varint_u32("attempt")?,
                };
                requests.add_tombstone(tombstone)
            }
            REPLACED => {
                requests.retain_replaced();
                true
            }
            found => {
                let what = "snapshot record";
                return Err(DecodeError::Tag { what, found }.into());
            }
        };
        reader.end()?;
        if new {
            return Ok(());
        }
        Err(SnapshotError::Inconsistent {
            what: "a request or a token settled twice",
        })
    }

    pub(super) fn grant(&mut self, record: &[u8]) -> Result<(), SnapshotError> {
        let mut reader = expect_tag(record, GRANT)?;
        let mut grant = Grant {
            resource: fields::resource(&mut reader)?,
            holder: fields::holder(&mut reader)?,
            token: fields::token(&mut reader)?,
            ttl: fields::ttl(&mut reader)?,
            after_wait: false,
            stage: GrantStage::Working,
            renewals: reader.varint()?,
            granted_at_ms: reader.u64()?,
            expires_at_ms: reader.u64()?,
        };
        let request = read_request(&mut reader)?;
        grant.after_wait = self.format.has_queues() && fields::flag(&mut reader, "after_wait")?;
        let leased_at = match self.format.has_bytes() {
            true => reader.u64()?,
            false if grant.renewals == 0 => grant.token.index(),
            false => LEASED_AT_UNKNOWN,
        };
        if self.format.has_stages() {
            grant.stage = fields::stage(&mut reader)?;
        }
        let revocation = match grant.stage {
            GrantStage::RevocationPending => revocations::shared(&fields::revocation(&mut reader)?),
            GrantStage::Working | GrantStage::Finished => None,
        };
        reader.end()?;
        let machine = &mut self.machine;
        let token = grant.token.value();
        let ordered = machine.grants.last_token().is_none_or(|last| last < token);
        if !ordered || token.get() > machine.last_token || machine.how_ended(token).is_some() {
            return Err(SnapshotError::Inconsistent {
                what: "the token of a live grant is out of order or has ended",
            });
        }
        if let Some(revocation) = revocation {
            machine.revocations.insert(token, revocation);
        }
        grant.holder = machine.holders.add_grant(&grant.holder);
        let key = request.key;
        let live = GrantRecord {
            grant,
            request,
            leased_at,
        };
        if machine.requests.add_live(key, token) && machine.grants.insert(live) {
            return Ok(());
        }
        Err(SnapshotError::Inconsistent {
            what: "a resource or a request has two grants",
        })
    }

    pub(super) fn waiter(&mut self, record: &[u8]) -> Result<(), SnapshotError> {
        let mut reader = expect_tag(record, WAITER)?;
        let resource = fields::resource(&mut reader)?;
        let holder = fields::holder(&mut reader)?;
        let queued_at_ms = reader.u64()?;
        let request = read_request(&mut reader)?;
        reader.end()?;
        let what = "a waiter is out of order or contradicts a grant";
        if !self.fits(&resource) || !self.machine.requests.is_new(&request.key) {
            return Err(SnapshotError::Inconsistent { what });
        }
        let machine = &mut self.machine;
        let live = machine.grants.get_by_resource(&resource);
        let held = live.is_some();
        let holds = live.is_some_and(|live| live.grant.may_be_superseded_by(&holder));
        let waiter = Waiter {
            resource: resource.clone(),
            holder: machine.holders.add_waiter(&holder),
            request: request.key,
            attempt: request.attempt,
            ttl: request.ttl,
            wait_ms: request.wait_ms,
            queued_at_ms,
        };
        if holds || !machine.queues.join(waiter, request.first_index) {
            return Err(SnapshotError::Inconsistent { what });
        }
        if !held {
            machine.queues.set_free(&resource);
        }
        Ok(())
    }

    pub(super) fn mark(&mut self, record: &[u8]) -> Result<(), SnapshotError> {
        let mut reader = expect_tag(record, MARK)?;
        let resource = fields::resource(&mut reader)?;
        let token = fields::token_value(&mut reader)?;
        reader.end()?;
        let machine = &mut self.machine;
        let ordered = machine
            .marks
            .last_resource()
            .is_none_or(|last| *last < resource);
        // A register admits nothing that was not issued.
        if !ordered || token.get() > machine.last_token {
            return Err(SnapshotError::Inconsistent {
                what: "a mark is out of order or was never issued",
            });
        }
        machine.marks.raise(&resource, token);
        Ok(())
    }

    /// Whether the resource is in order and its queue below the limit.
    fn fits(&self, resource: &ResourceName) -> bool {
        let queues = &self.machine.queues;
        queues.last_resource().is_none_or(|last| last <= resource)
            && queues.len_of(resource) < self.machine.bounds.waiters_per_resource_max
    }

    /// Checks the limits that concern several records.
    pub(super) fn finish(self) -> Result<Machine, SnapshotError> {
        let machine = self.machine;
        let grants = machine.grants.len() + machine.queues.free().len();
        if grants as u64 > machine.bounds.live_grants_max {
            return Err(SnapshotError::Inconsistent {
                what: "the queues exceed the limit of live grants",
            });
        }
        Ok(machine)
    }
}

pub(super) fn expect_tag(record: &[u8], expected: u8) -> Result<Reader<'_>, DecodeError> {
    let mut reader = Reader::new(record);
    match reader.u8()? {
        tag if tag == expected => Ok(reader),
        found => Err(DecodeError::Tag {
            what: "snapshot record",
            found,
        }),
    }
}
