//! Server processes. They end with this process, however it ends.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::common::machine::cpu_time;

/// A server with a separate data directory.
pub struct Server {
    command: Mutex<Command>,
    process: Mutex<Option<Child>>,
}

impl Server {
    /// Starts `program`, and appends its output to `log` in `directory`.
    pub fn start(
        directory: &Path,
        program: impl AsRef<OsStr>,
        arguments: &[impl AsRef<OsStr>],
    ) -> Result<Self> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(directory.join("log"))?;
        let mut command = command(directory, program)?;
        command
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let server = Self {
            command: Mutex::new(command),
            process: Mutex::new(None),
        };
        server.restart()?;
        Ok(server)
    }

    /// Starts the server again. Kills it first if it is still running or paused.
    pub fn restart(&self) -> Result<()> {
        self.stop();
        let mut command = self.command.lock().expect("no thread panics with the lock");
        let process = command
            .spawn()
            .with_context(|| format!("cannot start {command:?}"))?;
        *self.process() = Some(process);
        Ok(())
    }

    /// Sends SIGKILL, and does not wait for the end of the process.
    pub fn kill(&self) {
        if let Some(process) = &mut *self.process() {
            // This fails only if the process has already ended.
            let _ = process.kill();
        }
    }

    /// Sends SIGSTOP. The connections of the process stay open, but it answers nothing.
    pub fn pause(&self) -> Result<()> {
        let pid = self.process().as_ref().map(Child::id);
        let pid = pid.context("the server is not running")?.to_string();
        let status = Command::new("kill").args(["-STOP", &pid]).status()?;
        ensure!(status.success(), "cannot pause process {pid}");
        Ok(())
    }

    fn stop(&self) {
        self.kill();
        if let Some(mut process) = self.process().take() {
            let _ = process.wait();
        }
    }

    /// The CPU time that the server and its child processes have used.
    pub fn cpu_time(&self) -> Duration {
        let pid = self.process().as_ref().map(Child::id);
        pid.map_or(Duration::ZERO, |pid| {
            let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
            let children = children.unwrap_or_default();
            let children = children.split_whitespace().map(cpu_time);
            cpu_time(&pid.to_string()) + children.sum::<Duration>()
        })
    }

    fn process(&self) -> MutexGuard<'_, Option<Child>> {
        self.process.lock().expect("no thread panics with the lock")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs a program that prepares the directory of a server.
pub fn prepare(directory: &Path, program: &str, arguments: &[&str]) -> Result<()> {
    let output = command(directory, program)?.args(arguments).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {errors}");
    Ok(())
}

/// Creates the empty directory `name` for a server.
pub fn create_directory(parent: &Path, name: &str) -> Result<PathBuf> {
    let directory = parent.join(name);
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

/// Gives `directory` to `account` if this process is root. The programs that [`command`] runs there then use this
/// account.
pub fn give_to(directory: &Path, account: &str) -> Result<()> {
    if fs::metadata(directory)?.uid() != 0 {
        return Ok(());
    }
    let id = |which| -> Result<u32> {
        let output = Command::new("id").args([which, account]).output()?.stdout;
        let id = String::from_utf8_lossy(&output);
        id.trim()
            .parse()
            .with_context(|| format!("there is no account {account}"))
    };
    Ok(chown(directory, Some(id("-u")?), Some(id("-g")?))?)
}

/// Returns a command that runs `program` in `directory`, as the owner of this directory. The kernel kills it when
/// this process ends.
fn command(directory: &Path, program: impl AsRef<OsStr>) -> Result<Command> {
    let owner = fs::metadata(directory)?;
    let mut command = Command::new("setpriv");
    if owner.uid() != 0 {
        command
            .arg(format!("--reuid={}", owner.uid()))
            .arg(format!("--regid={}", owner.gid()))
            .arg("--clear-groups");
    }
    command.arg("--pdeathsig=KILL").arg(program);
    command.current_dir(directory);
    Ok(command)
}

/// Returns `N` different ports that are free on the loopback address.
pub fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let mut listeners = Vec::new();
    let mut ports = [0; N];
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}
