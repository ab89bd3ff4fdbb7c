//! Opens and checks a data directory: first `IDENTITY`, then `WATERMARK`, then the database.
//!
//! This order makes a crash at any point safe. `IDENTITY` is written first, in state *forming*. A
//! forming node has not voted or acknowledged anything, so incomplete files are simply created
//! again. Once `IDENTITY` says *ready*, every file must exist, and a missing file is reported as
//! damage. An empty-looking directory is never taken for a new one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};

use super::contract::{NoopObserver, SnapshotManifest, StoreObserver};
use super::entry::{LogId, LogState, StoredVote};
use super::error::{Damage, OpenError, ScanError, says_nothing_about_data, system_error_in};
use super::identity::{self, ClusterId, Identity, IdentityState, InstanceId};
use super::journal::{self, Journal};
use super::run::RECORD_BYTES_MAX;
use super::scan::{self, DatabaseContents};
use super::shared::Database;
use super::trees::{self, MetaRecord, Owner, Trees};
use super::watermark::{self, DurableState, Watermark, WatermarkError};
use super::{engine_snapshots, files, panics};

/// Options for opening a data directory.
#[derive(Clone)]
pub struct Options {
    /// Raft node id. An existing directory must belong to this node.
    pub node_id: u64,
    /// The cluster that the directory must belong to. `None` accepts any cluster.
    pub cluster: Option<ClusterId>,
    /// Random instance id for a new directory. Ignored if the directory already has one.
    pub new_instance: InstanceId,
    /// Size of sled's page cache, in bytes. The newest entries are read from memory and older ones
    /// rarely, so a larger cache brought no measurable gain.
    pub cache_bytes: u64,
    /// Size of the newest entries that are kept in memory for readers, in bytes.
    pub entry_cache_bytes: usize,
    /// A leader refuses new grants when free disk space is below this number of bytes. It must be
    /// enough for a second snapshot and for the log between two snapshots.
    pub space_floor_bytes: u64,
    /// Whether to sync the watermark with each group commit. This costs a second fdatasync and
    /// detects damage to the last second before a power cut too.
    pub sync_watermark_always: bool,
    /// Maximum size of a record of packed entries, in bytes. 0 disables packing.
    pub record_bytes_max: usize,
    /// Receives notifications from the storage thread.
    pub observer: Arc<dyn StoreObserver>,
}

impl Options {
    /// The settings for production.
    #[must_use]
    pub fn new(node_id: u64, new_instance: InstanceId) -> Self {
        Self {
            node_id,
            cluster: None,
            new_instance,
            cache_bytes: 8 << 20,
            entry_cache_bytes: 2 << 20,
            space_floor_bytes: 256 << 20,
            sync_watermark_always: false,
            record_bytes_max: RECORD_BYTES_MAX,
            observer: Arc::new(NoopObserver),
        }
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("node_id", &self.node_id)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// The state that a store recovered when it was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredState {
    /// Identity of this node.
    pub identity: Identity,
    /// How many times this directory has been opened, this time included.
    pub boots: u64,
    /// The last durable vote.
    pub vote: Option<StoredVote>,
    /// First and last entry of the log.
    pub log: LogState,
    /// The newest log entry known to be committed.
    pub committed: Option<LogId>,
    /// The current snapshot.
    pub snapshot: Option<SnapshotManifest>,
    /// What was cleaned up, one sentence each. Repairs never remove acknowledged data.
    pub repairs: Vec<String>,
}

pub(super) struct OpenedDirectory {
    pub(super) dir: PathBuf,
    pub(super) database: Database,
    pub(super) identity: Identity,
    pub(super) watermark: Watermark,
    pub(super) journal: Journal,
    pub(super) found: DatabaseContents,
    pub(super) repairs: Vec<String>,
}

pub(super) fn open(dir: &Path, options: &Options) -> Result<OpenedDirectory, OpenError> {
    files::create_dir(dir)?;
    let lock = files::lock(dir)?;
    // A killed process may have renamed a file without a sync. A power cut must not undo what this start builds on.
    files::sync_dir(dir).map_err(|e| OpenError::io("sync", dir, e))?;
    let identity = read_or_create_identity(dir, options)?;
    let is_bound = identity.binding().is_some();
    let damage = |what: String| OpenError::from(Damage::new(dir, identity.node_id, what));
    let mut watermark = open_watermark(dir, &identity)?;
    let mut repairs = Vec::new();
    let opened = open_database(dir, options, &identity, watermark.durable(), &mut repairs);
    let (db, trees, journal, found) = match opened {
        Err(OpenError::Damaged(damage)) if !is_bound => {
            // A forming node has no data. Most likely the process was killed while it created the
            // database.
            repairs.push(format!(
                "recreated the database, because this node had not joined a cluster yet ({})",
                damage.what
            ));
            let database = dir.join(files::DATABASE);
            fs::remove_dir_all(&database).map_err(|e| OpenError::io("delete", &database, e))?;
            open_database(dir, options, &identity, watermark.durable(), &mut repairs)?
        }
        opened => opened?,
    };
    found
        .check(&identity, watermark.durable())
        .and_then(|()| journal.check())
        .map_err(damage)?;
    let database = Database::new(db, trees, lock);
    count_boot(dir, &mut watermark)?;
    self_test(&database, &identity, watermark.durable().boots)?;
    Ok(OpenedDirectory {
        dir: dir.to_owned(),
        database,
        identity,
        watermark,
        journal,
        found,
        repairs,
    })
}

fn read_or_create_identity(dir: &Path, options: &Options) -> Result<Identity, OpenError> {
    let path = dir.join(identity::NAME);
    let damage = |what: &str| OpenError::from(Damage::new(dir, options.node_id, what));
    files::drop_cached_pages(&path)?;
    let identity = match input_file::read(&path, SMALL_FILE_BYTES_MAX) {
        Ok(bytes) => {
            let text = String::from_utf8_lossy(&bytes);
            let identity = Identity::decode(&text);
            identity.ok_or_else(|| match Identity::unknown_format(&text) {
                Some(what) => OpenError::other_version(dir, &what),
                None => damage("IDENTITY does not match its checksum"),
            })?
        }
        Err(e) if e.kind() == io::ErrorKind::FileTooLarge => {
            return Err(damage(&format!("IDENTITY cannot be read: {e}")));
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let exists = |name| files::exists(&dir.join(name));
            if exists(watermark::NAME)? || exists(files::DATABASE)? {
                return Err(damage(
                    "IDENTITY is missing, but other files of a node exist",
                ));
            }
            files::sync_ancestors(dir).map_err(|e| OpenError::io("sync the path to", dir, e))?;
            let identity = Identity {
                node_id: options.node_id,
                instance: options.new_instance,
                state: IdentityState::Forming,
                retired: false,
            };
            files::replace(dir, identity::NAME, identity.encode().as_bytes())
                .map_err(|e| OpenError::io("write", path, e))?;
            identity
        }
        Err(e) => return Err(OpenError::io("read", path, e)),
    };
    check_expected(dir, options, &identity)?;
    Ok(identity)
}

fn check_expected(dir: &Path, options: &Options, identity: &Identity) -> Result<(), OpenError> {
    let dir = dir.to_owned();
    let (found, expected) = (identity.node_id, options.node_id);
    if found != expected {
        return Err(OpenError::OtherNode {
            dir,
            found,
            expected,
        });
    }
    match (
        identity.binding().map(|binding| binding.cluster),
        options.cluster,
    ) {
        (Some(found), Some(expected)) if found != expected => Err(OpenError::OtherCluster {
            dir,
            found,
            expected,
        }),
        _ => Ok(()),
    }
}

fn open_watermark(dir: &Path, identity: &Identity) -> Result<Watermark, OpenError> {
    let path = dir.join(watermark::NAME);
    let damage = |what: &str| OpenError::from(Damage::new(dir, identity.node_id, what));
    let is_bound = identity.binding().is_some();
    files::drop_cached_pages(&path)?;
    let watermark = match Watermark::open(dir, identity.instance) {
        Ok(Some(watermark)) => watermark,
        Ok(None) if is_bound => return Err(damage("WATERMARK is missing")),
        Ok(None) => Watermark::create(dir, identity.instance, DurableState::default())
            .map_err(|e| OpenError::io("write", path, e))?,
        Err(WatermarkError::Io(e)) => return Err(OpenError::io("read", path, e)),
        Err(other @ WatermarkError::OtherVersion(_)) => {
            return Err(OpenError::other_version(dir, &other.to_string()));
        }
        Err(unfit) => return Err(damage(&unfit.to_string())),
    };
    if watermark.has_damaged_slot() {
        // A write torn by a power cut cannot be distinguished from later damage.
        tracing::warn!(
            dir = %dir.display(),
            "one of the two slots of WATERMARK is damaged, and the other one is used: this is \
             normal after a power cut; otherwise the disk is damaging files"
        );
    }
    let durable = watermark.durable();
    if !is_bound && (durable.vote.is_some() || durable.tip.is_some()) {
        return Err(damage(
            "IDENTITY says that this node never joined a cluster, but WATERMARK says that it \
             voted or stored entries: IDENTITY was replaced by an older copy",
        ));
    }
    Ok(watermark)
}

/// Opens sled and reads all records. Errors and panics of sled on damaged files are returned as
/// damage, unless the system caused them.
fn open_database(
    dir: &Path,
    options: &Options,
    identity: &Identity,
    durable: &DurableState,
    repairs: &mut Vec<String>,
) -> Result<(sled::Db, Trees, Journal, DatabaseContents), OpenError> {
    let damage = |what: String| OpenError::from(Damage::new(dir, identity.node_id, what));
    let database = dir.join(files::DATABASE);
    let exists = files::exists(&database)? && files::exists(&files::database_file(&database))?;
    if identity.binding().is_some() && !exists {
        return Err(damage(format!(
            "the database file {}/db is missing",
            files::DATABASE
        )));
    }
    let blobs = files::blobs(&database)?;
    if !blobs.is_empty() {
        let names = blobs.join(", ");
        return Err(damage(format!(
            "the database has unexpected blob files: {names}"
        )));
    }
    files::drop_cached_pages(&dir.join(journal::NAME))?;
    check_database_files(dir, identity.node_id)?;
    files::wait_for_database(&database);
    repairs.extend(engine_snapshots::repair(&database)?);
    let config = sled::Config::new()
        .path(&database)
        .cache_capacity(options.cache_bytes)
        .flush_every_ms(None);
    let opened = panics::catch(|| {
        let db = config.open()?;
        files::sync_database(&database).map_err(sled::Error::Io)?;
        let trees = Trees::open(&db)?;
        let journal = Journal::open(dir, identity.instance, &trees)?;
        let found = scan::scan(&trees, durable, options.entry_cache_bytes)?;
        Ok((db, trees, journal, found))
    });
    match opened {
        Ok(Ok(opened)) => Ok(opened),
        Ok(Err(ScanError::Damage(what))) => Err(damage(what)),
        Ok(Err(ScanError::Unreadable(what))) => {
            Err(Damage::unreadable(dir, identity.node_id, what).into())
        }
        Ok(Err(ScanError::OtherVersion(what))) => Err(OpenError::other_version(dir, &what)),
        Ok(Err(ScanError::Sled(error))) => {
            Err(classify_open_error(dir, &database, identity, error))
        }
        Ok(Err(ScanError::Journal(error))) => {
            let path = dir.join(journal::NAME);
            Err(classify_open_error(dir, &path, identity, error))
        }
        Err(message) => Err(match system_error_in(&message) {
            Some(error) => OpenError::io("open", &database, error),
            None => damage(format!("the database cannot be read: {message}")),
        }),
    }
}

/// Checks that sled's files have a valid size and can be read from the disk.
///
/// sled takes a read error for the end of its data, and overwrites what follows. But the error may pass: after a
/// failed write, ext4 can refuse to read the new blocks until it is mounted again.
fn check_database_files(dir: &Path, node_id: u64) -> Result<(), OpenError> {
    let database = dir.join(files::DATABASE);
    for (name, bytes_max) in files::database_files(&database)? {
        let path = database.join(&name);
        let what = |e: io::Error| format!("{}/{name} cannot be read: {e}", files::DATABASE);
        files::drop_cached_pages(&path)?;
        let mut file = fs::File::open(&path).map_err(|e| OpenError::io("open", &path, e))?;
        let metadata = file
            .metadata()
            .map_err(|e| OpenError::io("read", &path, e))?;
        input_file::check_size(metadata.len(), bytes_max)
            .map_err(|e| Damage::new(dir, node_id, what(e)))?;
        match io::copy(&mut file, &mut io::sink()) {
            Ok(_) => {}
            Err(e) if says_nothing_about_data(&e) => return Err(OpenError::io("read", &path, e)),
            Err(e) => return Err(Damage::unreadable(dir, node_id, what(e)).into()),
        }
    }
    Ok(())
}

fn classify_open_error(
    dir: &Path,
    database: &Path,
    identity: &Identity,
    error: sled::Error,
) -> OpenError {
    let text = error.to_string();
    match system_error_in(&text) {
        Some(cause)
            if cause.kind() == io::ErrorKind::WouldBlock
                && text.contains("could not acquire lock") =>
        {
            return OpenError::Busy {
                dir: dir.to_owned(),
                pid: None,
            };
        }
        Some(cause) => return OpenError::io("open", database, cause),
        None => {}
    }
    match error {
        // Errors with an OS code come from the system. sled makes the others itself, for example at
        // an unexpected end of a file.
        sled::Error::Io(error)
            if error.raw_os_error().is_some() || error.kind() == io::ErrorKind::StorageFull =>
        {
            OpenError::io("open", database, error)
        }
        sled::Error::Unsupported(why)
            if (why.contains("pagecache version") || why.contains("across restarts"))
                && files::has_intact_settings(database) =>
        {
            tracing::warn!(error = why, "the database engine cannot open the database");
            let what =
                "log.sled/conf names another version or other settings of the database engine";
            OpenError::other_version(dir, what)
        }
        other => {
            // sled's own message helps only readers of its source code.
            tracing::warn!(error = %other, "the database engine cannot open the database");
            let what = "the database cannot be read because its data was changed or is incomplete";
            Damage::new(dir, identity.node_id, what).into()
        }
    }
}

/// Counts this start in the watermark, durably, before the database is written.
///
/// The entries from the journal are still only in sled's memory. The flush in the self-test makes
/// them durable; after that the storage thread records them in the watermark.
fn count_boot(dir: &Path, watermark: &mut Watermark) -> Result<(), OpenError> {
    let before = *watermark.durable();
    let updated = DurableState {
        boots: before.boots + 1,
        ..before
    };
    let written = watermark.write(updated).and_then(|()| watermark.sync());
    written.map_err(|e| OpenError::io("write", dir.join(watermark::NAME), e))
}

/// Writes the owner and the boot count to the database, and checks that a flush reaches the disk.
fn self_test(database: &Database, identity: &Identity, boots: u64) -> Result<(), OpenError> {
    let owner = Owner {
        node_id: identity.node_id,
        instance: identity.instance,
    };
    let flush = || {
        let meta = &database.trees().meta;
        meta.insert(trees::OWNER, owner.encode(trees::OWNER))?;
        meta.insert(trees::BOOTS, boots.encode(trees::BOOTS))?;
        database.flush()
    };
    #[cfg(target_os = "linux")]
    return check_flush_is_durable(super::sync_interpose::calls, flush);
    // Here sled calls `File::sync_all`, which is durable.
    #[cfg(not(target_os = "linux"))]
    first_flush(flush)
}

#[cfg(any(test, target_os = "linux"))]
fn check_flush_is_durable(
    calls: impl Fn() -> u64,
    flush: impl FnOnce() -> sled::Result<()>,
) -> Result<(), OpenError> {
    let before = calls();
    first_flush(flush)?;
    if calls() > before {
        return Ok(());
    }
    let detail = "the first flush did not call fdatasync".to_owned();
    Err(OpenError::FlushNotDurable { detail })
}

fn first_flush(flush: impl FnOnce() -> sled::Result<()>) -> Result<(), OpenError> {
    let failed = |detail: String| OpenError::FlushNotDurable { detail };
    match panics::catch(flush) {
        Ok(Ok(())) => Ok(()),
        Ok(Err(sled::Error::Io(error))) => {
            let error = system_error_in(&error.to_string()).unwrap_or(error);
            Err(OpenError::io("flush", files::DATABASE, error))
        }
        Ok(Err(error)) => Err(failed(format!("the first flush failed: {error}"))),
        Err(message) => Err(failed(format!("the first flush failed: {message}"))),
    }
}

pub(super) fn write_identity(dir: &Path, identity: &Identity) -> io::Result<()> {
    files::replace(dir, identity::NAME, identity.encode().as_bytes())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn classify(error: sled::Error) -> OpenError {
        let identity = Identity {
            node_id: 1,
            instance: InstanceId::new(1),
            state: IdentityState::Forming,
            retired: false,
        };
        classify_open_error(Path::new("d"), Path::new("d/log.sled"), &identity, error)
    }

    #[test]
    fn an_error_of_the_system_is_no_damage_even_if_sled_has_copied_it() {
        for (code, remedy) in [
            (libc::EACCES, "must own"),
            (libc::EROFS, "for writing"),
            (libc::EMFILE, "limit of open files"),
            (libc::ENOMEM, "memory"),
            (libc::ESTALE, "is mounted"),
            (libc::EIO, "fix the disk"),
            (libc::EDQUOT, "free some space"),
        ] {
            let error = sled::Error::Io(io::Error::from_raw_os_error(code));
            for error in [error.clone().clone(), error.clone(), error] {
                let text = classify(error).to_string();
                assert!(text.contains(remedy) && !text.contains("replace"), "{text}");
            }
        }
        let truncated = sled::Error::Io(io::ErrorKind::UnexpectedEof.into());
        assert!(matches!(classify(truncated), OpenError::Damaged(_)));
    }

    #[test]
    fn only_a_lock_that_is_held_means_another_process() {
        let locking = |code| {
            let cause = io::Error::from_raw_os_error(code);
            let text = format!("could not acquire lock on \"db\": {cause:?}");
            classify(sled::Error::Io(io::Error::other(text)))
        };
        assert!(matches!(locking(libc::EAGAIN), OpenError::Busy { .. }));
        assert!(matches!(locking(libc::ENOLCK), OpenError::Io { .. }));
    }

    #[test]
    fn a_flush_without_fdatasync_is_refused() {
        let calls = Cell::new(7);
        let ours = check_flush_is_durable(
            || calls.get(),
            || {
                calls.set(8);
                Ok(())
            },
        );
        assert!(ours.is_ok());
        let elsewhere = check_flush_is_durable(|| calls.get(), || Ok(()));
        assert!(matches!(elsewhere, Err(OpenError::FlushNotDurable { .. })));
        let panicking = check_flush_is_durable(|| calls.get(), || panic!("no disk"));
        assert!(matches!(panicking, Err(OpenError::FlushNotDurable { .. })));
    }
}
