//! A value that is made from files, and made again when they change.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
};

use tokio::sync::watch;

use crate::files::{Contents, Credentials, TlsError, TlsFiles};

pub(crate) struct Reloaded<T> {
    current: watch::Receiver<Version<T>>,
    has_failed: Arc<AtomicBool>,
    /// Dropping it ends the thread.
    _stop: mpsc::Sender<Infallible>,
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
        let contents = files.read()?;
        let value = Arc::new(make(files.parse(&contents)?, None)?);
        let (sender, current) = watch::channel(Version { number: 0, value });
        let has_failed = Arc::new(AtomicBool::new(false));
        let (stop, stopped) = mpsc::channel();
        let watcher = Watcher {
            files,
            make,
            inspect,
            sender,
            has_failed: Arc::clone(&has_failed),
        };
        let thread = thread::Builder::new().name("fencepost-tls".to_owned());
        let started = thread.spawn(move || watcher.run(contents, &stopped));
        started.map_err(|error| TlsError(format!("cannot start a thread: {error}")))?;
        Ok(Self {
            current,
            has_failed,
            _stop: stop,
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
    make: M,
    inspect: I,
    sender: watch::Sender<Version<T>>,
    has_failed: Arc<AtomicBool>,
}

impl<T, M, I> Watcher<T, M, I>
where
    M: Fn(Credentials, Option<&T>) -> Result<T, TlsError>,
    I: FnMut(&T),
{
    /// Compares the files until the sender of `stopped` is dropped.
    fn run(mut self, mut used: Contents, stopped: &mpsc::Receiver<Infallible>) {
        let mut last = Ok(used.clone());
        let mut is_new = false;
        loop {
            (self.inspect)(&self.sender.borrow().value);
            let waited = stopped.recv_timeout(self.files.check_interval);
            if waited != Err(mpsc::RecvTimeoutError::Timeout) {
                return;
            }
            let read = self.files.read_again();
            if read != last {
                last = read;
                is_new = true;
                continue;
            }
            // Files that could not be used may be valid later.
            let was_new = std::mem::take(&mut is_new);
            if was_new || self.has_failed.load(Ordering::Relaxed) {
                let result = read.and_then(|contents| self.replace(&mut used, contents));
                self.has_failed.store(result.is_err(), Ordering::Relaxed);
                if let Err(error) = result
                    && was_new
                {
                    tracing::error!(%error, "the TLS files have changed and cannot be used; the old ones stay in use");
                }
            }
        }
    }

    fn replace(&self, used: &mut Contents, contents: Contents) -> Result<(), TlsError> {
        if contents == *used {
            return Ok(());
        }
        let credentials = self.files.parse(&contents)?;
        let value = (self.make)(credentials, Some(&self.sender.borrow().value))?;
        self.sender.send_modify(|version| {
            version.number += 1;
            version.value = Arc::new(value);
        });
        *used = contents;
        tracing::info!("the TLS files have changed, and are now in use");
        Ok(())
    }
}
