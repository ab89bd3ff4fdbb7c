//! The head of a snapshot: format, limits, counters, and the number of records that follow.

use fencepost_core::grant::ClusterId;
use fencepost_core::limits::{FLOOR_MAX, NODE_IDS_MAX, TOKEN_VALUE_MAX};
use fencepost_core::resource::IssuerName;

use crate::codec::bytes::{Put, Reader};
use crate::codec::{DecodeError, fields};
use crate::machine::Bounds;
use crate::{Level, LogId, Machine};

use super::SnapshotError;
use super::records::{Format, HEAD, StateBuilder, expect_tag};

const MAGIC: [u8; 4] = *b"FPST";

/// The number of records of each type after the head.
pub(super) struct Counts {
    pub(super) node_ids: u64,
    pub(super) settled: u64,
    pub(super) grants: u64,
    pub(super) waiters: u64,
    pub(super) marks: u64,
}

pub(super) fn put_head(bytes: &mut Vec<u8>, machine: &Machine) {
    bytes.put_u8(HEAD);
    bytes.put(&MAGIC);
    let format = Format::of_level(machine.level);
    bytes.put_u8(format.number());
    if format.has_stages() {
        fields::put_level(bytes, machine.level);
    }
    bytes.put_u128(machine.cluster.get());
    bytes.put_text(machine.issuer.as_str());
    bytes.put_u64(u64::from(machine.bounds.settled_ids_max));
    bytes.put_u64(machine.bounds.live_grants_max);
    bytes.put_u64(u64::from(machine.bounds.grants_per_holder_max));
    bytes.put_u64(u64::from(machine.bounds.waiters_max));
    bytes.put_u64(u64::from(machine.bounds.waiters_per_resource_max));
    bytes.put_u64(machine.bounds.marks_max);
    bytes.put_u64(machine.bounds.grants_bytes_max);
    bytes.put_u64(machine.bounds.marks_bytes_max);
    bytes.put_u64(machine.applied.term);
    bytes.put_u64(machine.applied.index);
    bytes.put_u64(machine.last_token);
    bytes.put_u64(machine.floor);
    bytes.put_u64(machine.raised_above);
    bytes.put_u64(machine.marks.floor());
    bytes.put(&machine.chain);
    bytes.put_u64(machine.requests.forgotten_up_to());
    bytes.put_u64(machine.node_ids.len() as u64);
    bytes.put_u64(machine.requests.retained().len() as u64);
    bytes.put_u64(machine.grants.len() as u64);
    bytes.put_u64(machine.queues.len() as u64);
    bytes.put_u64(machine.marks.len() as u64);
}

pub(super) fn read_head(record: &[u8]) -> Result<(StateBuilder, Counts), SnapshotError> {
    let mut reader = expect_tag(record, HEAD)?;
    if reader.array::<4>()? != MAGIC {
        return Err(DecodeError::Field { field: "magic" }.into());
    }
    let format = Format::from_number(reader.u8()?)?;
    let level = match format.has_stages() {
        true => fields::level(&mut reader)?,
        false => Level::INITIAL,
    };
    let cluster = ClusterId::new(reader.u128()?);
    let issuer = IssuerName::new(reader.text("issuer")?)
        .map_err(|_| DecodeError::Field { field: "issuer" })?;
    let bounds = read_bounds(&mut reader, format)?;
    let mut machine = Machine::with_bounds(issuer, cluster, bounds);
    machine.level = level;
    machine.applied = LogId::new(reader.u64()?, reader.u64()?);
    machine.last_token = reader.u64()?;
    machine.floor = reader.u64()?;
    if format.has_marks() {
        machine.raised_above = reader.u64()?;
        machine.marks.raise_floor(reader.u64()?);
    }
    machine.chain = reader.array()?;
    machine.requests.set_forgotten_up_to(reader.u64()?);
    let counts = read_counts(&mut reader, format)?;
    reader.end()?;
    if machine.bounds == bounds && fits(&machine, &counts) {
        return Ok((StateBuilder::new(machine, format), counts));
    }
    Err(SnapshotError::Inconsistent {
        what: "the head is out of its bounds",
    })
}

/// Older formats lack some limits; the current defaults apply to them.
fn read_bounds(reader: &mut Reader<'_>, format: Format) -> Result<Bounds, DecodeError> {
    let narrow = |wide: u64, field| u32::try_from(wide).map_err(|_| DecodeError::Field { field });
    let mut bounds = Bounds {
        settled_ids_max: narrow(reader.u64()?, "settled_ids_max")?,
        live_grants_max: reader.u64()?,
        ..Bounds::default()
    };
    if format.has_queues() {
        bounds.grants_per_holder_max = narrow(reader.u64()?, "grants_per_holder_max")?;
        bounds.waiters_max = narrow(reader.u64()?, "waiters_max")?;
        bounds.waiters_per_resource_max = narrow(reader.u64()?, "waiters_per_resource_max")?;
    }
    if format.has_marks() {
        bounds.marks_max = reader.u64()?;
    }
    if format.has_bytes() {
        bounds.grants_bytes_max = reader.u64()?;
        bounds.marks_bytes_max = reader.u64()?;
    }
    Ok(bounds)
}

fn read_counts(reader: &mut Reader<'_>, format: Format) -> Result<Counts, DecodeError> {
    let mut counts = Counts {
        node_ids: reader.u64()?,
        settled: reader.u64()?,
        grants: reader.u64()?,
        waiters: 0,
        marks: 0,
    };
    if format.has_queues() {
        counts.waiters = reader.u64()?;
    }
    if format.has_marks() {
        counts.marks = reader.u64()?;
    }
    Ok(counts)
}

fn fits(machine: &Machine, counts: &Counts) -> bool {
    let bounds = machine.bounds;
    let floors = [machine.floor, machine.raised_above, machine.marks.floor()];
    machine.last_token <= TOKEN_VALUE_MAX
        && floors.iter().all(|floor| *floor <= FLOOR_MAX)
        // With a higher floor the register would refuse all future tokens.
        && machine.marks.floor() <= machine.token_lower_bound()
        && machine.raised_above <= machine.token_lower_bound()
        && counts.node_ids <= NODE_IDS_MAX as u64
        && counts.settled <= u64::from(bounds.settled_ids_max)
        && counts.grants <= bounds.live_grants_max
        && counts.waiters <= u64::from(bounds.waiters_max)
        && counts.marks <= bounds.marks_max
}
