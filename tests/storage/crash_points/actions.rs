//! Runs actions on a real store, and records their steps and what they acknowledge.

use std::path::Path;
use std::rc::Rc;

use fencepost_server::store::{DiskStore, LogId, Store, renumber};

use super::contents::{Contents, data_dir, start};
use super::file_system::FileSystem;
use super::recorder::{Call, Recorder, Step};
use crate::fixture::*;

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Start,
    Stop,
    /// Gives a stopped, blank directory this node id.
    Renumber(u64),
    Bind,
    Retire,
    Vote,
    /// Appends this many entries in a new term.
    Append(u64),
    /// Removes up to this many entries, but none of the snapshot.
    Truncate(u64),
    /// Truncates like that and appends as many entries, without waiting in between.
    Overwrite(u64),
    /// Saves a snapshot with this many bytes, of all but the last few entries.
    Snapshot(usize),
    /// Saves a snapshot of a new term, which ends this many entries after the log.
    Receive(i64),
    /// Purges the log up to the snapshot.
    Purge,
}

/// The files of a node, and the contents that its next start may find.
#[derive(Clone)]
pub(super) struct Directory {
    pub(super) files: FileSystem,
    pub(super) allowed: Vec<Rc<Contents>>,
}

/// The time from the end of one action to the end of the next.
pub(super) struct Stage {
    pub(super) action: Action,
    pub(super) steps: Vec<Step>,
    /// The contents that a power cut may leave in this time.
    pub(super) allowed: Vec<Rc<Contents>>,
}

impl Stage {
    pub(super) fn apply_to(&self, files: &mut FileSystem) {
        self.steps.iter().for_each(|step| files.apply(step));
    }
}

impl Directory {
    /// Neither the data directory nor its parent exists.
    pub(super) fn missing() -> Self {
        Self {
            files: FileSystem::empty(),
            allowed: vec![Rc::new(Contents::blank())],
        }
    }

    /// An empty data directory that an operator has created.
    pub(super) fn empty() -> Self {
        let mut directory = Self::missing();
        let dir = data_dir(Path::new(""));
        let parent = dir.parent().unwrap();
        for (path, call) in [
            (parent, Call::CreateDir),
            (&dir, Call::CreateDir),
            (parent, Call::Sync),
            (Path::new(""), Call::Sync),
        ] {
            let path = path.to_owned();
            directory.files.apply(&Step { path, call, end: 0 });
        }
        directory
    }

    /// Returns one stage for each action, and one for a final stop.
    pub(super) fn record(&self, actions: &[Action]) -> Vec<Stage> {
        let recorder = Recorder::new(&self.files);
        let root = recorder.root();
        let mut store = None;
        let mut allowed = self.allowed.clone();
        let mut stages = Vec::new();
        for &action in actions.iter().chain(&[Action::Stop]) {
            match action {
                Action::Start => store = Some(start(&root).unwrap()),
                Action::Stop => store = None,
                Action::Renumber(id) => {
                    assert_eq!(renumber(&data_dir(&root), id).unwrap(), id);
                    let mut renumbered = Contents::clone(&allowed[0]);
                    renumbered.identity.node_id = id;
                    allowed.push(Rc::new(renumbered));
                }
                _ => write(store.as_ref().unwrap(), action, &mut allowed),
            }
            let end = recorder.position();
            let acknowledged = match &store {
                Some(store) => Rc::new(Contents::of(store)),
                None => Rc::clone(allowed.last().unwrap()),
            };
            if matches!(action, Action::Start) {
                assert!(acknowledged.is_in(&allowed), "{acknowledged:?}");
            } else {
                allowed.push(Rc::clone(&acknowledged));
            }
            let allowed = std::mem::replace(&mut allowed, vec![acknowledged]);
            stages.push((action, end, allowed));
        }
        let mut steps = recorder.finish().into_iter().peekable();
        let with_steps = |(action, end, allowed)| Stage {
            action,
            steps: std::iter::from_fn(|| steps.next_if(|step| step.end <= end)).collect(),
            allowed,
        };
        stages.into_iter().map(with_steps).collect()
    }

    /// Returns the directory after `actions`. Unless the last one is a stop, the process is killed.
    pub(super) fn after(&self, actions: &[Action]) -> Self {
        let mut stages = self.record(actions);
        let allowed = stages.pop().unwrap().allowed;
        let mut files = self.files.clone();
        stages.iter().for_each(|stage| stage.apply_to(&mut files));
        Self { files, allowed }
    }
}

/// Returns when the write is acknowledged. Adds contents that exist only in between to `allowed`.
fn write(store: &DiskStore, action: Action, allowed: &mut Vec<Rc<Contents>>) {
    let saved = store.snapshot().and_then(|manifest| manifest.last);
    let newest = store.log_state().last.max(saved);
    let term = newest.map_or(1, |newest| newest.term + 1);
    let append = |count| {
        let next = store.log_state().next_index();
        store.append_blocking(entries(term, next..next + count))
    };
    let written = match action {
        Action::Bind => return store.bind_to_cluster(ready()).unwrap(),
        Action::Retire => store.retire(),
        Action::Vote => {
            store.save_vote_blocking(vote(store.vote().map_or(1, |v| v.term + 1), true))
        }
        Action::Append(count) => append(count),
        Action::Truncate(count) => store.truncate_blocking(before_last(store, count)),
        Action::Overwrite(count) => {
            store.truncate_after(before_last(store, count), Box::new(drop));
            allowed.push(Rc::new(Contents::of(store)));
            append(count)
        }
        Action::Snapshot(bytes) => {
            store.save_snapshot_blocking(snapshot(before_last(store, 3).unwrap(), bytes))
        }
        Action::Receive(ahead) => {
            let last = store.log_state().last.map_or(0, |last| last.index);
            let last = log_id(term, last.checked_add_signed(ahead).unwrap());
            store.save_snapshot_blocking(snapshot(last, 150_000))
        }
        Action::Purge => saved.map_or(Ok(()), |upto| store.purge_blocking(upto)),
        Action::Start | Action::Stop | Action::Renumber(_) => panic!("{action:?} is no write"),
    };
    written.unwrap();
}

/// Returns the entry `count` places before the last one, or the end of the snapshot if that is in between.
fn before_last(store: &DiskStore, count: u64) -> Option<LogId> {
    let log = store.log_state();
    let saved = store.snapshot().and_then(|manifest| manifest.last);
    let from = log.next_index().saturating_sub(count + 1);
    let tail = store.read(from..u64::MAX, usize::MAX).unwrap();
    let mut ids = Vec::from_iter(log.purged.filter(|purged| purged.index >= from));
    ids.extend(tail.iter().map(|entry| entry.log_id()));
    saved.filter(|id| ids.contains(id)).or(ids.first().copied())
}
