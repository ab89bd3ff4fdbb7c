//! Tells an event loop or a hub of gevent which of its calls have finished.
//!
//! Each loop has its own port, so a loop that is blocked delays no other.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::mem;
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;

use crate::failure::Failure;
use crate::locked;
use crate::process::Local;

/// The pipe has one byte while there are keys, so a write never blocks.
pub(crate) struct FinishedCalls {
    keys: Mutex<Vec<u64>>,
    reader: PipeReader,
    writer: PipeWriter,
}

impl FinishedCalls {
    pub(crate) fn add(&self, key: u64) {
        let mut keys = locked(&self.keys);
        keys.push(key);
        let is_first = keys.len() == 1;
        drop(keys);
        if is_first {
            // This value owns both ends, so the write fails only if the application has closed them.
            let _ = (&self.writer).write_all(&[0]);
        }
    }

    fn take(&self) -> io::Result<Vec<u64>> {
        (&self.reader).read_exact(&mut [0])?;
        Ok(mem::take(&mut locked(&self.keys)))
    }
}

/// Has only one reader.
#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Port(Local<Arc<FinishedCalls>>);

impl Port {
    /// Returns `None` in a forked child.
    pub(crate) fn finished_calls(&self) -> Option<&Arc<FinishedCalls>> {
        self.0.get()
    }
}

#[pymethods]
impl Port {
    #[new]
    fn new() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        Ok(Self(Local::new(Arc::new(FinishedCalls {
            keys: Mutex::default(),
            reader,
            writer,
        }))))
    }

    /// Returns a descriptor that is readable when calls have finished. Windows cannot poll a pipe, and gets `None`.
    fn fileno(&self) -> Option<i32> {
        cfg_select! {
            unix => self.0.get().map(|it| std::os::fd::AsRawFd::as_raw_fd(&it.reader)),
            _ => None,
        }
    }

    /// Returns the keys of the calls that have finished, without waiting.
    fn take(&self) -> io::Result<Vec<u64>> {
        match self.0.get() {
            Some(calls) if !locked(&calls.keys).is_empty() => calls.take(),
            _ => Ok(Vec::new()),
        }
    }

    /// The same, but waits without the GIL until there is a key.
    fn wait(&self, py: Python<'_>) -> PyResult<Vec<u64>> {
        let calls = self.0.get().ok_or_else(Failure::inherited)?;
        Ok(py.detach(|| calls.take())?)
    }
}
