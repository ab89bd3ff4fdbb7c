//! A result for which a thread, an event loop or a greenlet can wait.

use std::mem;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use tokio::sync::SetOnce;

use crate::failure::Failure;
use crate::locked;
use crate::port::{FinishedCalls, Port};
use crate::process::Local;

/// Python runs signal handlers only in the main thread, and a signal does not end a wait in Rust.
const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A result that becomes a Python object only in the thread that takes it.
type Conversion = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

/// What a call can return.
pub(crate) trait Value: for<'py> IntoPyObject<'py> + Send + 'static {}

impl<T: for<'py> IntoPyObject<'py> + Send + 'static> Value for T {}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    finished: Condvar,
    /// True once Python has taken the result, and false once it has cancelled the call.
    is_wanted: SetOnce<bool>,
}

#[derive(Default)]
struct State {
    is_finished: bool,
    result: Option<Conversion>,
    ports: Vec<(Arc<FinishedCalls>, u64)>,
}

/// Python's end of a call.
#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Call {
    shared: Local<Arc<Shared>>,
    is_cancelled_by_drop: bool,
}

impl Call {
    pub(crate) fn new() -> (Self, Completer) {
        let shared = Arc::default();
        let completer = Completer {
            shared: Arc::clone(&shared),
            is_finished: false,
        };
        let call = Self {
            shared: Local::new(shared),
            is_cancelled_by_drop: false,
        };
        (call, completer)
    }

    /// Otherwise, a call continues if Python drops it.
    pub(crate) fn cancelled_by_drop(mut self) -> Self {
        self.is_cancelled_by_drop = true;
        self
    }

    pub(crate) fn finished(value: impl Value) -> Self {
        let (call, mut completer) = Self::new();
        completer.finish(Ok(value));
        call
    }
}

#[pymethods]
impl Call {
    /// Waits without the GIL.
    fn wait(&self, py: Python<'_>, is_main_thread: bool) -> PyResult<()> {
        let limit = match is_main_thread {
            true => SIGNAL_CHECK_INTERVAL,
            false => Duration::MAX,
        };
        // A signal handler may fork.
        while let Some(shared) = self.shared.get()
            && !py.detach(|| shared.finishes_within(limit))
        {
            py.check_signals()?;
        }
        Ok(())
    }

    /// Reports `key` to `port` when the call has finished.
    fn notify(&self, port: &Port, key: u64) {
        let Some(port) = port.finished_calls() else {
            return;
        };
        if let Some(shared) = self.shared.get() {
            let mut state = locked(&shared.state);
            if !state.is_finished {
                return state.ports.push((Arc::clone(port), key));
            }
        }
        port.add(key);
    }

    /// Returns the value of a finished call, or raises its error. Only the first caller gets either.
    fn result(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let shared = self.shared.get().ok_or_else(Failure::inherited)?;
        let _ = shared.is_wanted.set(true);
        let result = locked(&shared.state).result.take();
        result.map_or_else(|| Ok(py.None()), |convert| convert(py))
    }

    fn cancel(&self) {
        if let Some(shared) = self.shared.get() {
            let _ = shared.is_wanted.set(false);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.is_cancelled_by_drop {
            self.cancel();
        }
    }
}

impl Shared {
    fn finishes_within(&self, limit: Duration) -> bool {
        let (state, _) = self
            .finished
            .wait_timeout_while(locked(&self.state), limit, |state| !state.is_finished)
            .unwrap_or_else(PoisonError::into_inner);
        state.is_finished
    }
}

/// Rust's end of a call. Dropping it fails the call, so that Python never waits for a task that has ended.
pub(crate) struct Completer {
    shared: Arc<Shared>,
    is_finished: bool,
}

impl Completer {
    pub(crate) fn finish(&mut self, result: Result<impl Value, Failure>) {
        self.is_finished = true;
        let mut state = locked(&self.shared.state);
        state.is_finished = true;
        state.result = Some(Box::new(move |py| result?.into_py_any(py)));
        let ports = mem::take(&mut state.ports);
        drop(state);
        self.shared.finished.notify_all();
        for (port, key) in ports {
            port.add(key);
        }
    }

    /// Whether an event loop or a greenlet waits for the call, instead of a thread.
    pub(crate) fn has_port(&self) -> bool {
        !locked(&self.shared.state).ports.is_empty()
    }

    /// Waits until Python takes the result or cancels the call, and returns true in the first case.
    pub(crate) async fn is_wanted(&self) -> bool {
        *self.shared.is_wanted.wait().await
    }

    /// Awaits `work`, but drops it if Python cancels the call.
    pub(crate) async fn unless_cancelled<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            false = self.is_wanted() => Err(Failure::cancelled("the call".to_owned(), true)),
            result = work => result,
        }
    }
}

impl Drop for Completer {
    fn drop(&mut self) {
        if !self.is_finished {
            self.finish(Err::<(), _>(Failure::stopped()));
        }
    }
}
