//! The `fencepost` binary under test, and other commands that tests start.

use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{LazyLock, Once},
    thread,
};

use tokio::signal::unix::{SignalKind, signal};

use crate::scratch;

/// The path of the binary. Cargo builds it only for the tests and benchmarks of the root package.
pub fn path() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        env::var("CARGO_BIN_EXE_fencepost").unwrap_or_else(|_| {
            let is_started_by_cargo = env::var_os("CARGO_MANIFEST_DIR").is_some();
            assert!(
                !is_started_by_cargo,
                "the binary may be old: use tests/system/run"
            );
            format!("{}/fencepost", scratch::profile_dir().display())
        })
    });
    &PATH
}

/// The binary as a [`clean_command`].
pub fn fencepost(arguments: &[&str]) -> Command {
    let mut command = clean_command(path());
    command.args(arguments);
    command
}

/// A program that `.ci/clients/LANGUAGE` has built. `FENCEPOST_TEST_CLIENTS` replaces `target/clients`.
pub fn client_program(language: &str, name: &str) -> Command {
    let default = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/clients");
    let dir = env::var_os("FENCEPOST_TEST_CLIENTS").map_or_else(default, PathBuf::from);
    let path = dir.join(language).join(name);
    assert!(
        path.is_file(),
        "{} is missing: build it with `.ci/clients/{language}`, or set FENCEPOST_TEST_CLIENTS",
        path.display()
    );
    clean_command(path)
}

/// A command without the `FENCEPOST_` variables of the test's own environment, and without its ignored signals.
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    static CATCH: Once = Once::new();
    // A runtime cannot be dropped inside another one.
    CATCH.call_once(|| thread::spawn(catch_ignored_signals).join().unwrap());
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("FENCEPOST_") {
            command.env_remove(name);
        }
    }
    command
}

/// `nohup cargo test &` ignores these signals, and children would inherit that. They do not inherit a handler.
fn catch_ignored_signals() {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = u128::from_str_radix(ignored.unwrap().trim(), 16).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()
        .unwrap();
    let _context = runtime.enter();
    for kind in [
        SignalKind::hangup(),
        SignalKind::interrupt(),
        SignalKind::quit(),
    ] {
        if (ignored >> (kind.as_raw_value() - 1)) & 1 == 1 {
            // The handler stays installed.
            drop(signal(kind).unwrap());
        }
    }
}

/// A shell as a [`clean_command`], with the binary first on its search path.
pub fn shell(program: &str) -> Command {
    let ours = Path::new(path()).parent().unwrap().display();
    let mut command = clean_command(program);
    command.env("PATH", format!("{ours}:{}", env::var("PATH").unwrap()));
    command
}

/// Runs one test of the current test binary in a new process. The caller sets a variable by which that test knows that
/// it is the child.
///
/// The harness prints only `running 1 test` before the test, and nothing during it. With more threads, it would report
/// on standard output that the test has run for 60 s.
pub fn rerun_test(name: &str) -> Command {
    let mut command = clean_command(env::current_exe().unwrap());
    command.args(["--exact", name, "--include-ignored", "--nocapture"]);
    command.args(["--quiet", "--test-threads", "1"]);
    command
}
