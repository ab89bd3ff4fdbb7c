//! `fencepost hold` in an interactive shell, compared with `flock`: each case runs with both.
//!
//! The terminal comes from `script` of util-linux.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use Step::{
    Code, Gone, Hangup, HoldOnly, Key, Ready, Revoke, See, Stopped, Touch, Type, WaitForFile,
};
use fencepost_proto::v1::EndedHow;
use fencepost_testing::{
    binary,
    fake::{Action, FakeNode},
    running::{Running, processes_naming},
    waiting::block_until,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// The programs of the cases. They talk on the terminal, wherever their output leads.
const PROGRAMS: [(&str, &str); 10] = [
    // Asks as ssh and sudo do, without an echo.
    (
        "ask",
        "exec 3<>/dev/tty; stty -echo <&3; echo asking >&3; read -r a <&3; stty echo <&3; echo \"got $a\" >&3",
    ),
    (
        "input",
        "cat ready >/dev/tty; read -r a; echo \"got $a\" >/dev/tty",
    ),
    ("ready", "ready\n"),
    // A shell may miss a signal just before it executes a program, so the program itself says that it is ready.
    ("idle", "exec tail -f ready >/dev/tty"),
    ("drain", "exec cat ready - >/dev/tty"),
    // Idles after it has used the terminal.
    ("busy", "stty echo </dev/tty; exec sh idle"),
    // Reads keys after its first line of input.
    ("pager", "read -r _; sh ask; cat"),
    // Prints a line, and runs until the file `go` exists.
    (
        "produce",
        "echo line; : >up; until test -e go; do sleep 0.05; done; : >done",
    ),
    (
        "tidy",
        "trap 'echo tidied; exit 4' INT; echo trapping; while :; do sleep 0.05; done",
    ),
    (
        "resize",
        "trap 'echo resized >/dev/tty; exit' WINCH; : >up; while :; do sleep 0.05; done",
    ),
];

const CTRL_C: Step = Key("\u{3}");
const CTRL_Z: Step = Key("\u{1a}");
const CTRL_BACKSLASH: Step = Key("\u{1c}");

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Types a line.
    Type(&'static str),
    Key(&'static str),
    /// Waits for a line with this text.
    See(&'static str),
    /// Waits until all programs of the job have said that they are ready.
    Ready,
    /// Waits for the prompt, after a command with this exit code.
    Code(u8),
    Touch(&'static str),
    WaitForFile(&'static str),
    /// Closes the terminal.
    Hangup,
    /// Waits until the whole job has stopped. The prompt may come earlier, and the job would read the next key.
    Stopped,
    /// Waits until no process of the job is left.
    Gone,
    /// From now on, renewals find the grant revoked.
    Revoke,
    HoldOnly(&'static Step),
}

/// An interactive bash, in which `$LOCK` runs a command while it holds a lock.
struct Session {
    terminal: Running,
    files: TempDir,
    is_revoked: Arc<AtomicBool>,
    is_hold: bool,
    /// The command line of the job.
    job: &'static str,
    node: FakeNode,
}

impl Session {
    async fn start(lock: &str, job: &'static str) -> Self {
        let is_revoked = Arc::new(AtomicBool::new(false));
        let revoked = Arc::clone(&is_revoked);
        let node = FakeNode::start_with("renew", move || match revoked.load(Ordering::Relaxed) {
            true => Action::Ended(EndedHow::Revoked),
            false => Action::Answer,
        })
        .await;
        node.configure(|node| node.lease_ms = 3_000);
        let files = tempfile::tempdir().unwrap();
        for (name, text) in PROGRAMS {
            fs::write(files.path().join(name), text).unwrap();
        }
        let mut command = binary::shell("env");
        let bash = "ulimit -c 0; exec bash --norc --noprofile --noediting +o history -i";
        command
            .args(["--default-signal", "script", "-qfc", bash, "/dev/null"])
            .current_dir(&files)
            .env("SHELL", "/bin/sh")
            .env("TERM", "dumb")
            .env("LC_ALL", "C")
            .env("PROMPT_COMMAND", "echo \"prompt after code $?.\"")
            .env("FENCEPOST_ENDPOINTS", &node.address)
            .env("SESSION", files.path())
            .env("LOCK", lock);
        let mut session = Self {
            terminal: Running::start_typed(&mut command),
            files,
            is_revoked,
            is_hold: lock.starts_with("fencepost"),
            job,
            node,
        };
        // Only the children of the shell have this variable.
        session.run(&[Code(0), Type("export JOB=$SESSION/job"), Code(0)]);
        session
    }

    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            let path = |name| self.files.path().join(name);
            match *step {
                Type(line) => self.terminal.type_in(&format!("{line}\n")),
                Key(key) => self.terminal.type_in(key),
                See(text) => drop(self.terminal.wait_for(text)),
                Ready => {
                    let programs = ["sh input", "sh idle", "sh drain", "sh busy"];
                    for _ in programs.iter().flat_map(|name| self.job.matches(name)) {
                        self.terminal.wait_for("ready");
                    }
                }
                Code(code) => {
                    let line = self.terminal.wait_for("prompt after code");
                    assert!(line.contains(&format!("code {code}.")), "{step:?}: {line}");
                }
                Touch(name) => fs::write(path(name), "").unwrap(),
                WaitForFile(name) => block_until(name, || path(name).exists()),
                Hangup => self.terminal.signal(Signal::KILL),
                Stopped => block_until("the job stops", || {
                    !processes_naming(&path("job")).iter().any(|pid| runs(pid))
                }),
                Gone => block_until("the job ends", || processes_naming(&path("job")).is_empty()),
                Revoke => self.is_revoked.store(true, Ordering::Relaxed),
                HoldOnly(step) if self.is_hold => self.run(&[*step]),
                HoldOnly(_) => {}
            }
        }
    }
}

/// Whether a process is neither stopped nor a helper of `hold`, which never stops.
fn runs(pid: &str) -> bool {
    let read = |name| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
    !read("stat").contains(") T ") && !read("cmdline").contains("hold-helper")
}

impl Drop for Session {
    fn drop(&mut self) {
        for pid in processes_naming(self.files.path()) {
            let _ = kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL);
        }
    }
}

const FLOCK: &str = "flock lock";
const HOLD: &str = "fencepost hold jobs --ttl 5m --";
const SHORT_HOLD: &str = "fencepost hold jobs --ttl 3s --";

/// Types `line`, follows `steps`, and waits for the end of the job. Returns the numbers of acquires and releases.
async fn play(lock: &str, line: &'static str, steps: &[Step]) -> (usize, usize) {
    println!("{line}, with {lock}");
    let mut session = Session::start(lock, line).await;
    session.run(&[&[Type(line)], steps, &[Gone]].concat());
    (session.node.count("acquire"), session.node.count("release"))
}

/// Each line has the same effect with both programs, and `hold` releases its lock.
async fn compare(lines: &[&'static str], steps: &[Step]) {
    for line in lines {
        play(FLOCK, line, steps).await;
        let (acquires, releases) = play(HOLD, line, steps).await;
        assert!(acquires > 0 && releases == acquires, "{line}");
    }
}

const ANSWER: [Step; 3] = [See("asking"), Type("yes"), See("got yes")];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_can_ask_wherever_it_stands() {
    let lines = [
        "$LOCK sh ask",
        "$LOCK sh ask </dev/null",
        "$LOCK sh ask >out 2>&1",
        "$LOCK sh ask <idle >out 2>&1",
        "echo x | $LOCK sh ask",
        "$LOCK sh ask | cat",
        "echo x | $LOCK sh ask 2>&1 | cat",
        "x=$($LOCK sh ask)",
        "$LOCK sh ask 2> >(cat)",
        "echo x | xargs $LOCK sh ask",
        "sh -c '$LOCK sh ask; true'",
        "sh -c 'echo x | $LOCK sh ask | cat'",
        "sh -c 'x=$($LOCK sh ask)'",
        "sh -c '$LOCK sh ask & wait'",
        // The first process of the command does not stop with its child.
        "echo x | $LOCK timeout --foreground 600 sh ask",
        "echo x | $LOCK ${LOCK/flock lock/flock inner} sh ask",
    ];
    compare(&lines, &[&ANSWER[..], &[Code(0)]].concat()).await;
    let lines = ["$LOCK sh input", "$LOCK sh input | sh drain"];
    compare(&lines, &[Ready, Type("x"), See("got x"), Code(0)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_terminal_works_while_hold_waits_for_remaining_processes() {
    let waits = See("while its remaining processes run");
    let asks = [&ANSWER[..], &[Code(0)]].concat();
    let line = "$LOCK sh -c '(while kill -0 $$ 2>/dev/null; do sleep 0.05; done; sh ask) &'";
    assert_eq!(play(HOLD, line, &asks).await, (1, 1));
    let interrupts = [waits, CTRL_C, Code(130)];
    assert_eq!(
        play(HOLD, "$LOCK sh -c 'sleep 600 &'", &interrupts).await,
        (1, 1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rest_of_the_job_can_use_the_terminal() {
    let meanwhile = [
        "$LOCK sh produce | sh pager",
        "$LOCK sh produce 2>&1 >out | { until test -e up; do sleep 0.05; done; sh ask; }",
        "{ until test -e up; do sleep 0.05; done; sh ask; } | $LOCK sh produce",
        "sh -c '$LOCK sh produce | sh pager'",
        "sh -c '$LOCK sh produce & until test -e up; do sleep 0.05; done; sh ask; wait'",
    ];
    compare(&meanwhile, &[&ANSWER[..], &[Touch("go"), Code(0)]].concat()).await;
    let after_the_command = [
        "$LOCK sh -c 'sh ask; sh produce' | sh pager",
        "$LOCK sh -c 'sh ask; echo line' | sh pager",
        "sh -c '$LOCK sh ask; sh ask'",
        "sh -c 'echo x | $LOCK sh ask; sh ask'",
    ];
    let steps = [&ANSWER[..], &ANSWER, &[Touch("go"), Code(0)]].concat();
    compare(&after_the_command, &steps).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_and_hangups_end_the_whole_job() {
    let lines = [
        "$LOCK sh idle",
        "$LOCK sh idle | sh idle",
        "sh idle | $LOCK sh idle",
        "sh idle | $LOCK sh busy | sh idle",
        "sh -c '$LOCK sh idle; sleep 600'",
    ];
    compare(&lines, &[Ready, CTRL_C, Code(130)]).await;
    compare(&lines, &[Ready, CTRL_BACKSLASH, Code(131)]).await;
    compare(&lines, &[Ready, Hangup]).await;
    let loops = [
        "while :; do $LOCK sh idle; done",
        "bash -c 'while :; do $LOCK sh idle; done'",
        "bash -c 'while :; do echo x | $LOCK sh idle; done'",
        "bash -c 'while :; do $LOCK ${LOCK/flock lock/flock inner} sh idle; done'",
    ];
    compare(&loops, &[Ready, CTRL_C, Code(130)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signals_within_the_command_do_not_reach_the_caller() {
    // `timeout` signals its whole process group.
    let lines = [
        "sh -c '$LOCK timeout -s INT 0.1 sleep 600; exit 7'",
        "sh -c '$LOCK timeout -s HUP 0.1 sleep 600; exit 7'",
        "sh -c '$LOCK timeout -s QUIT 0.1 sleep 600; exit 7'",
    ];
    compare(&lines, &[Code(7)]).await;
    // The shell would end the line if `hold` ended by SIGINT.
    let line = "$LOCK sh -c 'kill -INT 0'; echo \"went on after $?\"";
    play(HOLD, line, &[See("went on after 130"), Code(0)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_stops_although_its_messages_cannot_be_written() {
    // The command fills the pipe, and no process reads it.
    let lines = [
        "$LOCK sh -c 'dd if=/dev/zero of=/dev/stdout oflag=nonblock 2>out; exec sh idle' 2>&1 | sh idle",
    ];
    compare(&lines, &[Ready, CTRL_Z, Code(148), Type("kill %1")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_job_continues_in_the_foreground_or_the_background() {
    let notice = HoldOnly(&See("its lease is not renewed"));
    let stop = [Ready, CTRL_Z, Code(148), Stopped];
    let resume = [Type("fg"), Type("x"), See("got x"), Code(0)];
    let lines = [
        "$LOCK sh input",
        "$LOCK sh input | sh drain",
        "sh -c '$LOCK sh input; true'",
        "sh -c '$LOCK sh input | sh drain'",
    ];
    compare(&lines, &[&stop[..], &resume].concat()).await;
    let stop_in_background = [Type("bg; wait %1"), notice, Code(149)];
    compare(
        &lines[..1],
        &[&stop[..], &stop_in_background, &resume].concat(),
    )
    .await;

    let lines = [
        "$LOCK sh idle",
        "sh idle | $LOCK sh idle",
        "sh idle | $LOCK sh busy",
    ];
    let stop = [Ready, CTRL_Z, notice, Code(148)];
    compare(
        &lines,
        &[&stop[..], &[Type("bg"), Code(0), Type("kill %1")]].concat(),
    )
    .await;
    compare(&lines, &[&stop[..], &[Type("kill %1")]].concat()).await;
    compare(&lines, &[&stop[..], &[Hangup]].concat()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_background_job_leaves_the_terminal_to_the_shell() {
    let lines = [
        "$LOCK sh ask & wait %1; echo",
        "echo x | $LOCK sh ask & wait %1; echo",
        "sh -c '$LOCK sh ask; true' & wait %1; echo",
        "$LOCK sh produce | sh pager & wait %1; echo",
    ];
    let end = [Touch("go"), Code(0)];
    compare(
        &lines,
        &[&[See("Stopped"), Code(0), Type("fg")], &ANSWER[..], &end].concat(),
    )
    .await;
    let shell_reads = [Code(0), WaitForFile("up"), Type("sh ask")];
    let steps = [&shell_reads[..], &ANSWER, &[Touch("go")]].concat();
    compare(&["$LOCK sh produce &"], &steps).await;
    let lines = ["nohup $LOCK sh produce &", "nohup $LOCK sh produce"];
    let steps = [WaitForFile("up"), Hangup, Touch("go"), WaitForFile("done")];
    compare(&lines, &steps).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_size_of_the_window_reaches_the_whole_job() {
    let lines = [
        "$LOCK sh resize | { until test -e up; do sleep 0.05; done; stty cols 77 </dev/tty; }",
        "$LOCK sh -c 'until test -e up; do sleep 0.05; done; stty cols 77' | sh resize",
    ];
    compare(&lines, &[See("resized"), Code(0)]).await;
}

/// The differences that `docs/command-line.md` lists.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn some_differences_remain() {
    let twice = [&ANSWER[..], &ANSWER, &[Touch("go"), Code(0)]].concat();
    let cases: [(&str, &[Step], &[Step]); 4] = [
        (
            "$LOCK sh tidy",
            &[See("trapping"), CTRL_C, Code(130)],
            &[See("trapping"), CTRL_C, See("tidied"), Code(4)],
        ),
        (
            "sh -c '$LOCK sh -c \"sh ask; sh produce\" | sh pager'",
            &twice,
            &[&ANSWER[..], &[Code(150), Type("fg")], &twice[3..]].concat(),
        ),
        (
            "x=$($LOCK sh produce | { read -r _; sh input </dev/tty; : >go; })",
            &[Ready, Type("x"), See("got x"), Code(0)],
            &[Ready, See("got "), Code(0)],
        ),
        (
            "( (until test -e go; do sleep 0.05; done; exec $LOCK sh input </dev/tty) & )",
            &[Code(0), Touch("go"), See("got ")],
            &[
                Code(0),
                Touch("go"),
                See("no shell can bring it to the foreground"),
            ],
        ),
    ];
    for (line, with_flock, with_hold) in cases {
        play(FLOCK, line, with_flock).await;
        assert_eq!(play(HOLD, line, with_hold).await, (1, 1), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_ends_when_its_lock_is_lost() {
    for line in [
        "$LOCK sh ask",
        "echo x | $LOCK sh ask",
        "sh -c 'echo x | $LOCK sh ask; code=$?; stty echo && exit $code'",
    ] {
        play(SHORT_HOLD, line, &[See("asking"), Revoke, Code(124)]).await;
    }
    // The shell restores the echo only if a signal has ended `hold` itself.
    let line = "$LOCK sh ask; stty -a | grep -ow -e -echo -e echo | sed 's/^/the mode is /'";
    let steps = [See("asking"), Revoke, See("the mode is echo"), Code(0)];
    play(SHORT_HOLD, line, &steps).await;
    // The watchdog kills the command of a stopped `hold`.
    let line = "set -o pipefail; $LOCK sh -c 'echo $$ >pid; exec sh idle' | sh drain";
    let wait = Type("while grep -qs '^State:.[^Z]' /proc/$(<pid)/status; do sleep 0.05; done");
    let steps = [
        Ready,
        CTRL_Z,
        Code(148),
        wait,
        Code(0),
        Type("fg"),
        Code(124),
    ];
    play(SHORT_HOLD, line, &steps).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_stops_without_the_terminal_causes_a_warning() {
    let warning = See("is stopped, but fencepost keeps renewing jobs");
    for (line, end) in [
        ("$LOCK sh -c 'kill -STOP $$' &", Type("kill %1")),
        ("$LOCK sh -c 'kill -STOP $$' </dev/null | cat", CTRL_C),
    ] {
        assert_eq!(play(HOLD, line, &[warning, end]).await, (1, 1), "{line}");
    }
}
