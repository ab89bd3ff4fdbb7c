//! Starts the Python service under test, with or without changes.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use fencepost_testing::{ports, running::PATIENCE};
use tempfile::TempDir;

const SERVICES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/probe/services");

/// A running service. It stops when this is dropped.
pub(crate) struct Service {
    child: Child,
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
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("service.py");
        fs::write(&script, text).unwrap();
        let port = ports::free();
        let mut command = Command::new("python3");
        command
            .arg(Path::new(SERVICES).join("restartable.py"))
            .arg(directory.path().join("started"))
            .arg(script)
            .arg(port.to_string())
            .arg(directory.path().join("notes.db"))
            .args(issuer)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .stdin(Stdio::null());
        let child = command.spawn().expect("python3 must be installed");
        let service = Self {
            child,
            directory,
            port,
        };
        service.wait_until_listening();
        service
    }

    fn wait_until_listening(&self) {
        let deadline = Instant::now() + PATIENCE;
        while TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).is_err() {
            assert!(Instant::now() < deadline, "the service does not listen");
            thread::sleep(Duration::from_millis(10));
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
        let process = self.child.id();
        format!(
            "rm {started} && kill -HUP {process} && until [ -e {started} ]; do sleep 0.01; done"
        )
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
