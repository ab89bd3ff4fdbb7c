//! Talks to a driver: a program that exposes one client of a library as JSON lines. `benches/clients` uses it too.
//!
//! "The driver" in clients/SPECIFICATION.md describes its commands and events.

use std::{
    io::{BufRead as _, BufReader, Read, Write as _},
    process::{Command, Stdio},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use fencepost_testing::{
    process::Process,
    running::PATIENCE,
    waiting::{eventually, wait_until},
};
use serde_json::{Value, json};

/// A running driver. If the test fails, its last commands and events are printed.
pub(super) struct Driver {
    pub(super) process: Process,
    output: Arc<Mutex<Output>>,
}

#[derive(Default)]
struct Output {
    unread: Vec<Value>,
    has_ended: bool,
    transcript: Vec<(Instant, String)>,
}

impl Output {
    fn record(&mut self, marker: char, line: &str) {
        self.transcript
            .push((Instant::now(), format!("{marker} {line}")));
    }
}

impl Driver {
    pub(super) async fn start(command: &mut Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(command.stderr(Stdio::piped()));
        let output = Arc::new(Mutex::new(Output::default()));
        let (stdout, shared) = (process.child.stdout.take().unwrap(), Arc::clone(&output));
        thread::spawn(move || {
            for line in lines(stdout) {
                let mut output = shared.lock().unwrap();
                output.record('<', &line);
                // The test harness around the Rust driver prints other lines.
                output.unread.extend(line.parse::<Value>());
            }
            shared.lock().unwrap().has_ended = true;
        });
        let (stderr, shared) = (process.child.stderr.take().unwrap(), Arc::clone(&output));
        thread::spawn(move || {
            lines(stderr).for_each(|line| shared.lock().unwrap().record('!', &line))
        });
        let driver = Self { process, output };
        driver
            .take("the driver is ready", |event| event["event"] == "ready")
            .await;
        driver
    }

    pub(super) fn send(&self, op: &str, id: &str) {
        self.send_with(op, id, json!({}));
    }

    pub(super) fn send_with(&self, op: &str, id: &str, mut fields: Value) {
        fields["op"] = op.into();
        fields["id"] = id.into();
        self.output.lock().unwrap().record('>', &fields.to_string());
        let mut stdin = self.process.child.stdin.as_ref().unwrap();
        let written = stdin.write_all(format!("{fields}\n").as_bytes());
        written.expect("the driver reads its input");
    }

    /// Waits for the next event of `id`. Leaves out notifications, which may come at any time: see [`Self::notifications`].
    pub(super) async fn next(&self, id: &str) -> Value {
        let what = format!("the driver prints an event for {id}");
        let is_notification = |name: &Value| name == "lost" || name == "running_out";
        let matches = |event: &Value| event["id"] == id && !is_notification(&event["event"]);
        self.take(&what, matches).await
    }

    /// Like [`Self::next`], and requires that the event has this name.
    pub(super) async fn expect(&self, id: &str, name: &str) -> Value {
        let event = self.next(id).await;
        assert!(event["event"] == name, "expected `{name}`, got {event}");
        event
    }

    async fn take(&self, what: &str, matches: impl Fn(&Value) -> bool) -> Value {
        let event = eventually(what, PATIENCE, async || {
            let mut output = self.output.lock().unwrap();
            let event = output.unread.extract_if(.., |event| matches(event)).next();
            (event.is_some() || output.has_ended).then_some(event)
        });
        event
            .await
            .unwrap_or_else(|| panic!("the driver has exited"))
    }

    /// The events `lost` or `running_out` of `id` so far.
    pub(super) fn notifications(&self, id: &str, name: &str) -> Vec<Value> {
        let matches = |event: &&Value| event["id"] == id && event["event"] == name;
        let unread = &self.output.lock().unwrap().unread;
        unread.iter().filter(matches).cloned().collect()
    }

    pub(super) fn losses(&self, id: &str) -> usize {
        self.notifications(id, "lost").len()
    }

    /// What the listener has heard so far.
    pub(super) fn heard(&self) -> Vec<Value> {
        let unread = &self.output.lock().unwrap().unread;
        unread
            .iter()
            .filter(|event| event["event"] == "heard")
            .cloned()
            .collect()
    }

    /// The number of lines on standard error that contain `text`.
    pub(super) fn warnings(&self, text: &str) -> usize {
        let transcript = &self.output.lock().unwrap().transcript;
        let lines = transcript.iter();
        lines
            .filter(|(_, line)| line.starts_with('!') && line.contains(text))
            .count()
    }

    pub(super) async fn wait_for_warning(&self, text: &str) {
        wait_until(&format!("a warning names {text}"), || {
            self.warnings(text) > 0
        })
        .await;
    }

    pub(super) async fn check(&self, id: &str) -> bool {
        self.send("check", id);
        self.expect(id, "checked").await["ok"].as_bool().unwrap()
    }

    /// Holds resources whose names begin with `id`.
    pub(super) async fn hold_many(&self, id: &str, count: u64, ttl: Duration) {
        let fields = json!({"prefix": id, "count": count, "ttl_ms": ttl.as_millis()});
        self.send_with("hold_many", id, fields);
        self.expect(id, "held_many").await;
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("--- driver {}, last lines:", self.process.child.id());
            let transcript = &self.output.lock().unwrap().transcript;
            for (at, line) in &transcript[transcript.len().saturating_sub(60)..] {
                println!("{:8.3} s {line}", -at.elapsed().as_secs_f64());
            }
        }
    }
}

fn lines(stream: impl Read) -> impl Iterator<Item = String> {
    BufReader::new(stream).lines().map_while(Result::ok)
}
