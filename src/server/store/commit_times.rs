//! `COMMIT-TIMES`: preserves [`CommitTimes`] over a restart of the process.
//!
//! The times are readings of the monotonic clock, which continues when the process restarts and
//! starts again when the machine boots. The file therefore begins with a key that identifies the
//! clock: the boot id of the machine and the offsets of the time namespace. The file is useless
//! after a reboot, so it is never synced.
//!
//! The file is only a hint. If any byte is unexpected, it is ignored and leases get their full
//! length again: they may expire late, but never early.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut};
use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};
use fencepost_issuer::CommitTimes;

use super::identity::InstanceId;

const NAME: &str = "COMMIT-TIMES";
const MAGIC: &[u8] = b"FPCT\x01";
const CHECKSUM_BYTES: usize = 4;

/// The open file, and the clock that its times refer to.
pub(super) struct CommitTimesFile {
    file: File,
    clock: Vec<u8>,
}

impl CommitTimesFile {
    /// Opens or creates the file of `instance` and reads the times if they refer to the current
    /// clock.
    pub(super) fn open(
        dir: &Path,
        instance: InstanceId,
        now: impl FnOnce() -> Instant,
    ) -> io::Result<(Self, CommitTimes)> {
        let clock = clock_identity(instance)?;
        let path = dir.join(NAME);
        if path.exists() {
            input_file::require_regular(&path)?;
        }
        let content = input_file::read(&path, SMALL_FILE_BYTES_MAX).unwrap_or_default();
        let mut options = OpenOptions::new();
        let file = options
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        // Read the clock before `now`, so that rounding makes the times late rather than early.
        let clock_now = since_boot();
        let times = decode(&content, &clock, clock_now, now()).unwrap_or_default();
        Ok((Self { file, clock }, times))
    }

    /// Replaces the times. The caller read `now` before this call, so that rounding makes the times
    /// late rather than early.
    pub(super) fn write(&self, times: &CommitTimes, now: Instant) -> io::Result<()> {
        let content = encode(times, &self.clock, since_boot(), now);
        self.file.write_all_at(&content, 0)
    }
}

/// Identifies this monotonic clock and this data directory.
fn clock_identity(instance: InstanceId) -> io::Result<Vec<u8>> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let offsets = match std::fs::read_to_string("/proc/self/timens_offsets") {
        Err(e) if e.kind() == io::ErrorKind::NotFound => String::new(),
        offsets => offsets?,
    };
    Ok(format!("{instance}\n{boot}{offsets}").into_bytes())
}

/// Reads the clock behind [`Instant`], because an `Instant` cannot be serialized.
fn since_boot() -> Duration {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::try_from(now).unwrap_or(Duration::MAX)
}

/// Encodes checksum, clock, number of times, and for each time its index and nanoseconds since
/// boot.
pub(super) fn encode(
    times: &CommitTimes,
    clock: &[u8],
    clock_now: Duration,
    now: Instant,
) -> Vec<u8> {
    let mut content = vec![0; CHECKSUM_BYTES];
    content.put_slice(MAGIC);
    content.put_slice(clock);
    content.put_u64_le(times.iter().len() as u64);
    for (index, at) in times.iter() {
        let at = clock_now.saturating_sub(now.saturating_duration_since(at));
        content.put_u64_le(index);
        content.put_u64_le(u64::try_from(at.as_nanos()).unwrap_or(u64::MAX));
    }
    let checksum = crc32c::crc32c(&content[CHECKSUM_BYTES..]);
    content[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
    content
}

/// Returns `None` if any byte is invalid or any time is in the future. Bytes after the times are
/// leftovers of longer content.
pub(super) fn decode(
    content: &[u8],
    clock: &[u8],
    clock_now: Duration,
    now: Instant,
) -> Option<CommitTimes> {
    let (checksum, body) = content.split_first_chunk::<CHECKSUM_BYTES>()?;
    let mut rest = body.strip_prefix(MAGIC)?.strip_prefix(clock)?;
    let count = usize::try_from(rest.try_get_u64_le().ok()?).ok()?;
    let mut notes = rest.get(..count.checked_mul(16)?)?;
    let length = body.len() - rest.len() + notes.len();
    if crc32c::crc32c(&body[..length]) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let mut times = CommitTimes::default();
    while notes.has_remaining() {
        let (index, at) = (notes.get_u64_le(), notes.get_u64_le());
        let elapsed = clock_now.checked_sub(Duration::from_nanos(at))?;
        if !times.note(index, now.checked_sub(elapsed)?) {
            return None;
        }
    }
    Some(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOCK: &[u8] = b"instance boot offsets";
    const SECOND: Duration = Duration::from_secs(1);

    fn noted(start: Instant) -> CommitTimes {
        let mut times = CommitTimes::default();
        for number in 0..5 {
            assert!(times.note(10 * u64::from(number), start + SECOND * number));
        }
        times
    }

    #[test]
    fn times_are_restored_by_another_process_on_the_same_clock() {
        let start = super::super::writer::now();
        let written = noted(start);
        let content = encode(&written, CLOCK, 100 * SECOND, start + 5 * SECOND);
        // Seven seconds later, followed by leftovers of longer content.
        let content = [content, vec![7; 40]].concat();
        let read = decode(&content, CLOCK, 107 * SECOND, start + 12 * SECOND);
        assert_eq!(read, Some(written));
    }

    #[test]
    fn times_of_another_clock_or_with_a_changed_byte_are_ignored() {
        let start = super::super::writer::now();
        let now = start + 5 * SECOND;
        let content = encode(&noted(start), CLOCK, 100 * SECOND, now);
        let read = |content: &[u8], clock, clock_now| decode(content, clock, clock_now, now);
        assert!(read(&content, CLOCK, 100 * SECOND).is_some());
        assert_eq!(read(&content, b"instance booted again", 100 * SECOND), None);
        // The last time is 99 s after the boot.
        assert_eq!(read(&content, CLOCK, 98 * SECOND), None);
        for at in 0..content.len() {
            let mut changed = content.clone();
            changed[at] ^= 1;
            assert_eq!(read(&changed, CLOCK, 100 * SECOND), None, "byte {at}");
            assert_eq!(
                read(&content[..at], CLOCK, 100 * SECOND),
                None,
                "cut at {at}"
            );
        }
    }
}
