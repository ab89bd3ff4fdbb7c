//! The Rust client as the Python module `fencepost._core`. It has no rule of the protocol: it converts arguments, results
//! and errors, and lets Python wait for the client's thread.
//!
//! Three rules keep the interpreter from hanging or aborting:
//!
//! - **No thread of Rust calls Python, or owns a Python object.** Renewals therefore need no GIL, and the interpreter can
//!   exit at any time. Python waits for a [`call`], alone or through a [`port`], and pulls events and log records from an
//!   [`inbox`].
//! - **No mutex is held while Python code can run.** Finalizers and signal handlers may call this module at any point.
//! - **A forked child never uses or drops what its parent has created**, because the threads that own it are missing. See
//!   [`process`].

mod call;
mod client;
mod engine;
mod failure;
mod hold;
mod holders;
mod inbox;
mod log;
mod message;
mod port;
mod process;
mod settings;
mod terms;

use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::prelude::*;

/// Each change under a mutex of this crate is complete, so its value is valid even after a panic.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[pymodule]
mod _core {
    #[pymodule_export]
    use crate::{
        call::Call,
        client::{Core, resource_of_ticket, resources_of_shared_lock},
        hold::Held,
        holders::Following,
        inbox::Reader,
        log::log_reader,
        port::Port,
        settings::{Memory, Settings},
    };

    #[pymodule_init]
    fn init() {
        crate::log::install();
        crate::process::report_panics();
    }
}
