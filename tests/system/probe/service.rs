//! Starts the Python service under test, with or without changes.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    path::Path,
    process::{Command, Stdio},
};

use fencepost_testing::{ports, process::Process, python, scratch, waiting::block_until};
use tempfile::TempDir;

const SERVICES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/probe/services");

/// A running service. It stops when this is dropped.
pub(crate) struct Service {
    process: Process,
    directory: TempDir,
    port: u16,
}

/// The source of the correct service.
pub(crate) fn correct_service() -> String {
    fs::read_to_string(Path::new(SERVICES).join("fenced_service.py")).unwrap()
}

/// The correct service with replacements. Each old text must occur exactly once, so that a later edit of the service cannot
/// silently disable a replacement.
pub(crate) fn modified_service(changes: &[(&str, &str)]) -> String {
    let mut text = correct_service();
    for (old, new) in changes {
        assert_eq!(
            text.matches(old).count(),
            1,
            "{old:?} in the correct service"
        );
        text = text.replace(old, new);
    }
    text
}

impl Service {
    /// Starts a service with this source and the issuer that it expects, if any.
    pub(crate) fn start(text: &str, issuer: Option<&str>) -> Self {
        let directory = scratch::in_memory();
        let script = directory.path().join("service.py");
        fs::write(&script, text).unwrap();
        let port = ports::free();
        let mut command = Command::new(python::system());
        command
            .arg(Path::new(SERVICES).join("restartable.py"))
            .arg(directory.path().join("started"))
            .arg(script)
            .arg(port.to_string())
            .arg(directory.path().join("notes.db"))
            .args(issuer)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .stdin(Stdio::null());
        let process = Process::spawn(&mut command);
        block_until("the service listens", || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        });
        Self {
            process,
            directory,
            port,
        }
    }

    /// The URL to read and write a resource.
    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/{{resource}}", self.port)
    }

    /// A command that restarts the service, and returns when the old process has exited.
    pub(crate) fn restart_command(&self) -> String {
        let started = self.directory.path().join("started");
        let started = started.display();
        let process = self.process.child.id();
        format!(
            "rm {started} && kill -HUP {process} && until [ -e {started} ]; do sleep 0.01; done"
        )
    }
}
