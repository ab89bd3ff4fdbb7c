//! `JOURNAL`: makes appended entries durable before sled does.
//!
//! A flush of sled wakes seven threads, and its file grows. So appended entries go into sled's
//! memory and into this file, and only this file is synced. It is allocated once, and a write that
//! replaces existing blocks is the cheapest one to sync. sled is flushed once a second, and before
//! the journal is full. Then the journal begins again.
//!
//! A start adds the entries of the journal to sled. To know whether sled already has them, each
//! group of entries names an *epoch*, and sled contains the number of the current epoch. A flush
//! makes a new epoch durable together with all entries of the previous one. A truncation begins a new
//! epoch before it removes entries, so they never return. Adding the other ones twice changes
//! nothing.
//!
//! ```text
//! crc32c length:u32 epoch:u64 (key length:u8 value length:u16 key value)*    a group
//! ```
//!
//! Each group begins in a new block, so that a torn write never destroys an earlier group. The
//! checksum covers the data directory and the position, so that only groups of this file are found.
//!
//! # The end of the journal, or damage
//!
//! The journal ends at the first block that does not begin a valid group of the current epoch. What
//! follows is normally zeros, earlier epochs, or any sectors of one torn write. Two findings prove that
//! acknowledged entries are lost:
//!
//! - A valid group of the current epoch follows. A group is written only after the previous one is
//!   synced. An earlier crash cannot have left it, because each start begins a new epoch.
//! - The first group has a later epoch than sled. An epoch begins only after sled is flushed.
//!
//! Payloads of users could imitate a group, because the checksum has no secret. So entries go to sled
//! directly if an inner block of their group would begin like a group.
//!
//! Damage that includes the last group looks like a torn write. Only the watermark can detect it.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::{Buf, BufMut};

use super::error::{ScanError, says_nothing_about_data};
use super::files;
use super::identity::InstanceId;
use super::run::{self, Unpacker};
use super::scan::read_record;
use super::trees::{self, Trees};

pub(super) const NAME: &str = "JOURNAL";

/// Enough for a second of full load.
const BYTES: usize = 4 << 20;
const BLOCK: usize = 4096;
const CHECKSUM_BYTES: usize = 4;
const HEAD: usize = CHECKSUM_BYTES + 4 + 8;

/// The first record of a group begins a run, so its key is an index.
const FIRST_KEY_BYTES: u8 = 8;

struct GroupHead {
    checksum: u32,
    /// Length of the records.
    length: usize,
    epoch: u64,
}

impl GroupHead {
    /// Returns `None` if no group can begin with these bytes. It looks at one sector only, so a torn write
    /// cannot combine two blocks that it refuses into one that it accepts.
    fn parse(block: &[u8]) -> Option<Self> {
        let mut bytes = block.get(..=HEAD)?;
        let head = Self {
            checksum: bytes.get_u32_le(),
            length: usize::try_from(bytes.get_u32_le()).ok()?,
            epoch: bytes.get_u64_le(),
        };
        ((1..BYTES).contains(&head.length) && bytes.get_u8() == FIRST_KEY_BYTES).then_some(head)
    }
}

fn system_error(error: io::Error) -> ScanError {
    ScanError::Journal(error.into())
}

pub(super) struct Journal {
    file: File,
    instance: InstanceId,
    epoch: u64,
    /// Where the next group begins.
    end: usize,
    /// The next group. Its head is still empty.
    group: Vec<u8>,
    /// The loss that was found when the journal was opened.
    damage: Option<String>,
}

impl Journal {
    /// Opens the journal, and adds its entries to sled, which must be flushed afterwards. A database without an epoch
    /// has used no journal yet.
    pub(super) fn open(dir: &Path, instance: InstanceId, trees: &Trees) -> Result<Self, ScanError> {
        let epoch = read_record(trees, trees::JOURNAL)?;
        // An existing file may belong to a database that was replaced by mistake.
        if epoch.is_none() && !dir.join(NAME).try_exists().map_err(system_error)? {
            files::replace(dir, NAME, &vec![0; BYTES]).map_err(system_error)?;
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(dir.join(NAME));
        let file = file.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ScanError::Damage(format!("{NAME} is missing")),
            _ => system_error(error),
        })?;
        let mut journal = Self {
            file,
            instance,
            epoch: epoch.unwrap_or(0),
            end: 0,
            group: vec![0; HEAD],
            damage: None,
        };
        journal.replay(trees)?;
        // After a large read or write, Linux caches the file in large pages, and each write and sync then visits all blocks
        // of such a page. If this fails, they only take longer.
        let _ = files::drop_clean_pages(&journal.file);
        Ok(journal)
    }

    /// Fails if the journal proves that acknowledged entries are lost. This is a separate step, because the
    /// checks of the database explain a replaced database better.
    pub(super) fn check(&self) -> Result<(), String> {
        self.damage.clone().map_or(Ok(()), Err)
    }

    fn replay(&mut self, trees: &Trees) -> Result<(), ScanError> {
        let mut content = vec![0; BYTES];
        let read = self.file.read_exact_at(&mut content, 0);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                ScanError::Damage(format!("{NAME} cannot be read: {error}"))
            }
            _ if says_nothing_about_data(&error) => system_error(error),
            _ => ScanError::Unreadable(format!("{NAME} cannot be read: {error}")),
        })?;
        let mut at = 0;
        let mut next = 0;
        while let Some(mut records) = self.decode(&content, at, self.epoch) {
            at += (HEAD + records.len()).next_multiple_of(BLOCK);
            while records.has_remaining() {
                let (key, value) = take_record(&mut records).ok_or_else(|| {
                    ScanError::OtherVersion(format!("{NAME} has records of an unknown format"))
                })?;
                if run::parse_key(key).is_some_and(|(first, _)| first >= next) {
                    // sled may have more entries in this run. They are the same, so it is kept.
                    match trees.log.get(key)?.and_then(|kept| last_entry(key, &kept)) {
                        Some(last) => next = last + 1,
                        None => drop(trees.log.insert(key, value)?),
                    }
                }
            }
        }
        self.damage = self.find_damage(&content, at);
        Ok(())
    }

    /// Looks for groups that cannot exist if the journal really ends at `end`.
    fn find_damage(&self, content: &[u8], end: usize) -> Option<String> {
        if let Some(GroupHead { epoch, .. }) = GroupHead::parse(content)
            && epoch > self.epoch
            && self.decode(content, 0, epoch).is_some()
        {
            return Some(format!(
                "acknowledged entries are missing: {NAME} continues after flush {epoch} of the \
                 database, but the database ends at flush {}",
                self.epoch
            ));
        }
        let mut blocks = (end..BYTES).step_by(BLOCK);
        let valid = blocks.find(|at| self.decode(content, *at, self.epoch).is_some())?;
        Some(format!(
            "acknowledged entries were changed: {NAME} is invalid at byte {end}, but later entries \
             follow at byte {valid}"
        ))
    }

    /// Returns the records of the group at this position, if it is valid and belongs to `epoch`.
    fn decode<'a>(&self, content: &'a [u8], at: usize, epoch: u64) -> Option<&'a [u8]> {
        let head = GroupHead::parse(content.get(at..)?)?;
        let group = content[at..].get(..HEAD + head.length)?;
        (head.epoch == epoch && head.checksum == self.checksum(group, at)).then(|| &group[HEAD..])
    }

    fn checksum(&self, group: &[u8], at: usize) -> u32 {
        let place = crc32c::crc32c(&self.instance.to_bytes());
        let place = crc32c::crc32c_append(place, &(at as u64).to_le_bytes());
        crc32c::crc32c_append(place, &group[CHECKSUM_BYTES..])
    }

    /// Adds a record of the log to the next group, unless that is too large already.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.group.len() > BYTES {
            return;
        }
        let key_length = u8::try_from(key.len()).expect("a key has at most 10 bytes");
        let value_length = u16::try_from(value.len()).expect("a record has at most 4 KiB");
        self.group.put_u8(key_length);
        self.group.put_u16_le(value_length);
        self.group.put_slice(key);
        self.group.put_slice(value);
    }

    /// Whether the journal can take the next group. Otherwise, sled must be flushed.
    pub(super) fn has_room(&self) -> bool {
        self.epoch > 0 && self.end + self.group.len() <= BYTES && !self.imitates_group()
    }

    /// Whether a start could take an inner block of the next group for a group, now or in a later epoch.
    fn imitates_group(&self) -> bool {
        let inner = self.group.chunks(BLOCK).skip(1);
        inner
            .filter_map(GroupHead::parse)
            .any(|head| head.epoch >= self.epoch)
    }

    /// Makes the next group durable.
    pub(super) fn commit(&mut self) -> io::Result<()> {
        let length = u32::try_from(self.group.len() - HEAD).expect("`has_room` limits the group");
        let mut head = &mut self.group[CHECKSUM_BYTES..HEAD];
        head.put_u32_le(length);
        head.put_u64_le(self.epoch);
        let checksum = self.checksum(&self.group, self.end);
        self.group[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
        // Whole blocks need not be read before they are written.
        self.group
            .resize(self.group.len().next_multiple_of(BLOCK), 0);
        self.file.write_all_at(&self.group, self.end as u64)?;
        self.file.sync_data()?;
        self.end += self.group.len();
        self.group.truncate(HEAD);
        Ok(())
    }

    /// The epoch that sled must contain before [`Self::restart`].
    pub(super) fn next_epoch(&self) -> u64 {
        self.epoch + 1
    }

    /// Begins the next epoch, after sled was flushed.
    pub(super) fn restart(&mut self) {
        self.epoch += 1;
        self.end = 0;
        self.group.truncate(HEAD);
    }
}

/// Removes the first record, and returns its key and value. Returns `None` if its format is unknown.
fn take_record<'a>(records: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let key_length = usize::from(records.try_get_u8().ok()?);
    let value_length = usize::from(records.try_get_u16_le().ok()?);
    let (key, rest) = records.split_at_checked(key_length)?;
    let (value, rest) = rest.split_at_checked(value_length)?;
    *records = rest;
    run::unknown_format(key, value)
        .is_none()
        .then_some((key, value))
}

/// Returns the index of the last entry of an undamaged record.
fn last_entry(key: &[u8], value: &[u8]) -> Option<u64> {
    let run = Unpacker::default().push(key, value).ok().flatten();
    run.map(|(run, _)| run.last)
}
