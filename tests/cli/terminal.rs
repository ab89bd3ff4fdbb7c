//! `fencepost hold` on a terminal: input, Ctrl-C and Ctrl-Z.
//!
//! The terminal comes from `script` of util-linux.

use fencepost_testing::{
    binary::{self, clean_command},
    fake::{Action, FakeNode},
    running::Running,
};

/// Runs a shell command on a new terminal with an input.
fn on_a_terminal(line: &str) -> Running {
    let mut command = clean_command("script");
    command
        .args([
            "--quiet",
            "--flush",
            "--return",
            "--command",
            line,
            "/dev/null",
        ])
        .env("SHELL", "/bin/sh")
        .env("TERM", "dumb");
    Running::start_typed(&mut command)
}

/// The start of the command line `fencepost hold jobs ... --`.
fn hold(node: &FakeNode) -> String {
    let program = binary::path();
    format!("{program} hold jobs --endpoints {} --", node.address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs script of util-linux"]
async fn the_command_reads_from_the_terminal_and_the_shell_does_afterwards() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let command = r#"sh -c 'read a; echo "the command got $a"'"#;
    let line = format!(
        r#"{} {command}; read b; echo "the script got $b""#,
        hold(&node)
    );
    let mut terminal = on_a_terminal(&line);
    terminal.type_in("one\n");
    terminal.wait_for("the command got one");
    terminal.type_in("two\n");
    terminal.wait_for("the script got two");
    assert!(terminal.end().success(), "{}", terminal.printed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs script of util-linux"]
async fn an_interrupt_reaches_only_the_command() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let command =
        r#"sh -c 'trap "echo interrupted; exit 4" INT; echo up; while :; do sleep 0.05; done'"#;
    let line = format!(r#"{} {command}; echo "its code is $?""#, hold(&node));
    let mut terminal = on_a_terminal(&line);
    terminal.wait_for("up");
    terminal.type_in("\u{3}");
    terminal.wait_for("interrupted");
    terminal.wait_for("its code is 4");
    assert!(terminal.end().success(), "{}", terminal.printed());
    assert_eq!(node.count("release"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs script of util-linux"]
async fn a_stopped_command_returns_to_the_shell_and_resumes_in_the_foreground() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let mut terminal = on_a_terminal("bash --norc --noprofile -i");
    // The text is built at run time, so that the echo of the command line does not match.
    let command = r#"sh -c 'printf "the command is %s\n" up; read a; echo "the command got $a"'"#;
    terminal.type_in(&format!("{} {command}\n", hold(&node)));
    terminal.wait_for("the command is up");
    terminal.type_in("\u{1a}");
    terminal.wait_for("the command is stopped, and its lease is not renewed");
    terminal.type_in("echo the shell is $((1 + 1))\n");
    terminal.wait_for("the shell is 2");
    terminal.type_in("fg\n");
    terminal.type_in("one\n");
    terminal.wait_for("the command got one");
    terminal.type_in("exit 7\n");
    assert_eq!(terminal.end().code(), Some(7), "{}", terminal.printed());
}
