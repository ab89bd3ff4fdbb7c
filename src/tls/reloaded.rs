//! A value that is made from TLS files, and made again when they change.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use tokio::sync::watch;

use crate::{
    files::{Contents, Credentials, Pipes, TlsError, TlsFiles},
    reload::{Reload, Reloader},
};

pub(crate) struct Reloaded<T> {
    current: watch::Receiver<Version<T>>,
    has_failed: Arc<AtomicBool>,
    _reloader: Reloader,
}

struct Version<T> {
    number: u64,
    value: Arc<T>,
}

impl<T: Send + Sync + 'static> Reloaded<T> {
    /// Reads the files, and starts a thread that reads them again. `make` also gets the value in use, if there is one.
    /// `inspect` sees the value in use after each comparison.
    pub(crate) fn open(
        files: TlsFiles,
        make: impl Fn(Credentials, Option<&T>) -> Result<T, TlsError> + Send + 'static,
        inspect: impl FnMut(&T) + Send + 'static,
    ) -> Result<Self, TlsError> {
        let (contents, pipes) = files.read_first()?;
        let value = Arc::new(make(files.parse(&contents)?, None)?);
        let (sender, current) = watch::channel(Version { number: 0, value });
        let has_failed = Arc::new(AtomicBool::new(false));
        let interval = files.check_interval;
        let watcher = Watcher {
            files,
            pipes,
            make,
            inspect,
            sender,
            has_failed: Arc::clone(&has_failed),
        };
        let started = Reloader::start("fencepost-tls", interval, watcher, contents);
        let reloader =
            started.map_err(|error| TlsError::new(format!("cannot start a thread: {error}")))?;
        Ok(Self {
            current,
            has_failed,
            _reloader: reloader,
        })
    }

    pub(crate) fn get(&self) -> Arc<T> {
        Arc::clone(&self.current.borrow().value)
    }

    /// Increases with each replacement.
    pub(crate) fn version(&self) -> u64 {
        self.current.borrow().number
    }

    /// Waits until there is another version than `known`, and returns it.
    pub(crate) async fn replaced(&self, known: u64) -> u64 {
        let mut current = self.current.clone();
        let replaced = current.wait_for(|version| version.number != known).await;
        match replaced.map(|version| version.number) {
            Ok(version) => version,
            // The thread has ended, so nothing will be replaced.
            Err(_) => std::future::pending().await,
        }
    }

    /// Whether the files have changed and cannot be used.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

struct Watcher<T, M, I> {
    files: TlsFiles,
    pipes: Pipes,
    make: M,
    inspect: I,
    sender: watch::Sender<Version<T>>,
    has_failed: Arc<AtomicBool>,
}

impl<T, M, I> Reload for Watcher<T, M, I>
where
    T: Send + Sync + 'static,
    M: Fn(Credentials, Option<&T>) -> Result<T, TlsError> + Send + 'static,
    I: FnMut(&T) + Send + 'static,
{
    type Contents = Contents;
    type Error = TlsError;

    fn read(&mut self) -> Result<Contents, TlsError> {
        self.files.read_again(&self.pipes)
    }

    fn apply(&mut self, contents: &Contents) -> Result<(), TlsError> {
        let credentials = self.files.parse(contents)?;
        let value = (self.make)(credentials, Some(&self.sender.borrow().value))?;
        self.sender.send_modify(|version| {
            version.number += 1;
            version.value = Arc::new(value);
        });
        tracing::info!("the TLS files have changed, and are now in use");
        Ok(())
    }

    fn report(&mut self, result: Result<(), TlsError>, is_new: bool) {
        self.has_failed.store(result.is_err(), Ordering::Relaxed);
        if is_new && let Err(error) = result {
            tracing::error!(%error, "the TLS files have changed and cannot be used; the old ones stay in use");
        }
    }

    fn tick(&mut self) {
        (self.inspect)(&self.sender.borrow().value);
    }
}
