//! `fencepost demo`: all checks pass, and no process or file remains, however the demo ends.

use std::{fs, path::Path};

use fencepost_testing::{
    binary::fencepost,
    process::Process,
    running::{Running, processes_naming, wait_until_gone},
    scratch,
};
use rustix::process::Signal;

/// Starts the demo, with its temporary files below `directory`.
fn demo(directory: &Path) -> Running {
    Running::start(fencepost(&["demo"]).env("TMPDIR", directory))
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().next().is_none()
}

#[test]
fn the_demo_succeeds_and_cleans_up() {
    let directory = scratch::in_memory();
    let mut demo = demo(directory.path());
    let status = demo.end();
    let printed = demo.printed();
    assert!(status.success(), "{status}:\n{printed}");
    for text in [
        "B's token is greater",
        "the late write was refused",
        "the file: stale token",
        "the new leader's token is greater still",
        "B still holds the report",
        "and the next token is greater still",
    ] {
        assert!(printed.contains(text), "{text:?} is missing:\n{printed}");
    }
    let checks = printed.matches('✓').count();
    assert!(
        printed.contains(&format!("All {checks} checks passed")),
        "{printed}"
    );
    assert_eq!(checks, 11, "{printed}");
    assert!(
        !printed.contains('\u{1b}'),
        "colours without a terminal:\n{printed}"
    );
    assert!(is_empty(directory.path()), "files remain");
    assert_eq!(processes_naming(directory.path()), [""; 0]);
}

#[test]
fn an_interrupted_demo_cleans_up() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143), (Signal::HUP, 129)] {
        let directory = scratch::in_memory();
        let mut demo = demo(directory.path());
        demo.wait_for("A is stopped");
        assert!(
            processes_naming(directory.path()).len() >= 4,
            "nodes and holder run"
        );
        demo.signal(signal);
        assert_eq!(demo.end().code(), Some(code), "{}", demo.printed());
        assert!(is_empty(directory.path()), "files remain");
        assert_eq!(processes_naming(directory.path()), [""; 0]);
    }
}

#[test]
fn the_demo_cleans_up_when_its_output_is_closed() {
    let directory = scratch::in_memory();
    let mut command = fencepost(&["demo"]);
    command.env("TMPDIR", directory.path());
    let mut demo = Process::spawn(command.stdout(std::process::Stdio::piped()));
    drop(demo.child.stdout.take());
    assert_eq!(demo.block_until_exit().code(), Some(141));
    assert!(is_empty(directory.path()), "files remain");
    assert_eq!(processes_naming(directory.path()), [""; 0]);
}

#[test]
fn no_process_outlives_a_killed_demo() {
    let directory = scratch::in_memory();
    let mut demo = demo(directory.path());
    demo.wait_for("A is stopped");
    demo.signal(Signal::KILL);
    assert!(!demo.end().success());
    wait_until_gone(directory.path());
}
