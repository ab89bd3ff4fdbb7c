//! Snapshots of the state machine: written, stored and read in pieces.

use std::{
    io::{self, Read},
    time::Instant,
};

use bytes::Bytes;
use fencepost_issuer::{Machine, Replica, Snapshot, SnapshotError};
use openraft::{RaftSnapshotBuilder, alias::SnapshotOf};

use super::{
    encoding::{DecodeError, SnapshotHeader},
    log::to_io_error,
    types::TypeConfig,
};
use crate::store::{NewSnapshot, SharedStore, SnapshotReader, completion};

/// The content of a snapshot, in the store or in memory.
pub struct SnapshotContent {
    pub(in crate::raft) header: SnapshotHeader,
    body: SnapshotBody,
    /// The state, if it was read already.
    machine: Option<Machine>,
}

enum SnapshotBody {
    /// The current snapshot of this node's store.
    Stored(SnapshotReader),
    /// A snapshot that was just received, with its size in bytes.
    Pieces(Vec<Bytes>, u64),
}

impl SnapshotContent {
    pub(super) fn from_store(reader: SnapshotReader) -> io::Result<Self> {
        let header = SnapshotHeader::decode(reader.manifest.meta.clone())?;
        Ok(Self {
            header,
            body: SnapshotBody::Stored(reader),
            machine: None,
        })
    }

    /// Reads the state that another node sent, before Raft sees the snapshot. `belongs_here` says whether it belongs
    /// to this cluster.
    pub(in crate::raft) async fn received(
        header: SnapshotHeader,
        pieces: Vec<Bytes>,
        bytes: u64,
        belongs_here: impl FnOnce(&Machine) -> bool,
    ) -> Result<Self, DecodeError> {
        const WHAT: &str = "a snapshot";
        let copy = pieces.clone();
        let read = crate::blocking::spawn(move || read_machine(Box::new(copy.into_iter().map(Ok))));
        let machine = unwrap_join(read.await);
        let machine = machine.map_err(|error| {
            error
                .downcast()
                .unwrap_or_else(|error| DecodeError::new(WHAT, error.to_string()))
        })?;
        // Only the initial membership, at index 0, comes before the first state.
        let applied = machine.as_ref().map(Machine::applied).unwrap_or_default();
        let last = header.last.unwrap_or_default();
        if applied != last {
            let why = format!("its state is that of entry {applied}, and its header names {last}");
            return Err(DecodeError::new(WHAT, why));
        }
        if !machine.as_ref().is_none_or(belongs_here) {
            return Err(DecodeError::new(WHAT, "it belongs to another cluster"));
        }
        let body = SnapshotBody::Pieces(pieces, bytes);
        Ok(Self {
            header,
            body,
            machine,
        })
    }

    /// The size in bytes, without the header.
    pub(in crate::raft) fn bytes(&self) -> u64 {
        match &self.body {
            SnapshotBody::Stored(reader) => reader.manifest.bytes,
            SnapshotBody::Pieces(_, bytes) => *bytes,
        }
    }

    pub(in crate::raft) fn into_pieces(self) -> Pieces {
        match self.body {
            SnapshotBody::Stored(reader) => {
                Box::new(reader.map(|piece| piece.map_err(to_io_error)))
            }
            SnapshotBody::Pieces(pieces, _) => Box::new(pieces.into_iter().map(Ok)),
        }
    }

    /// Reads the state and saves the snapshot unless it is this store's current one. Returns the state, if
    /// the snapshot has one. A lease whose start is unknown counts from `now`.
    pub(super) async fn install(
        mut self,
        store: &SharedStore,
        now: Instant,
    ) -> io::Result<Option<Replica>> {
        let received = self.machine.take();
        let header = self.header.clone();
        let is_current = match &self.body {
            SnapshotBody::Stored(reader) => store.snapshot().as_ref() == Some(&reader.manifest),
            SnapshotBody::Pieces(..) => false,
        };
        let times = store.commit_times();
        let resume = move |machine| Replica::resumed(machine, times, now);
        let read = crate::blocking::spawn(move || {
            if is_current {
                let machine = read_machine(self.into_pieces())?;
                return Ok((machine.map(resume), None));
            }
            let pieces = self.into_pieces().collect::<io::Result<Vec<Bytes>>>()?;
            let machine = match received {
                Some(machine) => Some(machine),
                None => read_machine(Box::new(pieces.clone().into_iter().map(Ok)))?,
            };
            Ok((machine.map(resume), Some(pieces)))
        });
        let (replica, to_save) = unwrap_join(read.await)?;
        if let Some(pieces) = to_save {
            let snapshot = NewSnapshot {
                last: header.last,
                meta: header.encode(),
                pieces: Box::new(pieces.into_iter()),
            };
            save(store, snapshot).await?;
        }
        Ok(replica)
    }
}

type Pieces = Box<dyn Iterator<Item = io::Result<Bytes>> + Send>;

/// Saves the state as a snapshot, while the state machine continues.
pub struct SnapshotBuilder {
    header: SnapshotHeader,
    /// `None` if no entry has been applied.
    state: Option<Snapshot>,
    store: SharedStore,
}

impl SnapshotBuilder {
    pub(super) fn new(header: SnapshotHeader, state: Option<Snapshot>, store: SharedStore) -> Self {
        Self {
            header,
            state,
            store,
        }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotContent;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotContent>> {
        let pieces = self.state.take().into_iter().flatten().map(Bytes::from);
        let snapshot = NewSnapshot {
            last: self.header.last,
            meta: self.header.encode(),
            pieces: Box::new(pieces),
        };
        save(&self.store, snapshot).await?;
        // If the node has received a newer snapshot meanwhile, that one is now in the store.
        let saved = self.store.read_snapshot().map_err(to_io_error)?;
        let saved = saved.ok_or_else(|| io::Error::other("the saved snapshot is missing"))?;
        Ok(openraft::Snapshot {
            meta: self.header.meta(),
            snapshot: SnapshotContent::from_store(saved)?,
        })
    }
}

async fn save(store: &SharedStore, snapshot: NewSnapshot) -> io::Result<()> {
    let (done, completed) = completion();
    store.save_snapshot(snapshot, done);
    completed.wait_async().await.map_err(to_io_error)
}

fn read_machine(pieces: Pieces) -> io::Result<Option<Machine>> {
    let mut pieces = pieces.peekable();
    if pieces.peek().is_none() {
        return Ok(None);
    }
    let reader = PieceReader {
        pieces,
        current: Bytes::new(),
    };
    Machine::read_snapshot(reader)
        .map(Some)
        .map_err(|error| match error {
            SnapshotError::Decode(error) => {
                DecodeError::from_codec("the state in a snapshot", error).into()
            }
            error => io::Error::other(error),
        })
}

fn unwrap_join<T>(result: Result<io::Result<T>, tokio::task::JoinError>) -> io::Result<T> {
    result.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(cancelled) => Err(io::Error::other(cancelled)),
    })
}

struct PieceReader {
    pieces: std::iter::Peekable<Pieces>,
    current: Bytes,
}

impl Read for PieceReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.pieces.next() {
                None => return Ok(0),
                Some(piece) => self.current = piece?,
            }
        }
        let copied = self.current.split_to(into.len().min(self.current.len()));
        into[..copied.len()].copy_from_slice(&copied);
        Ok(copied.len())
    }
}
