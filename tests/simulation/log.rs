//! What happens in a run: the log of all hosts, the counts of rare situations, and failures.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    env,
    fmt::{self, Write as _},
    time::Duration,
};

use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::{
    Layer,
    filter::Targets,
    layer::{Context, SubscriberExt as _},
};

use crate::{control::Host, observer};

/// Rare situations, and the text by which the log shows them.
const LOGGED_SITUATIONS: [(&str, &str); 11] = [
    ("logs truncated", "truncates the log"),
    ("quorums lost", "lost the quorum"),
    (
        "hand-overs because of the network",
        "because of this node's network",
    ),
    ("leaderships transferred", "transferred leadership"),
    (
        "elections after a refused connection",
        "the leader's process has exited",
    ),
    ("pauses that a node noticed", "this process was suspended"),
    ("stuck disks that a node noticed", "the disk is stuck"),
    ("leaders with a wrong clock", "clock differs from"),
    (
        "callers that were not confirmed",
        "cannot confirm that the caller",
    ),
    ("blank nodes that took a new id", "starting again with what"),
    ("steps of replacements", "replacing a node that lost"),
];

thread_local! {
    static PLACE: Cell<(Host, Duration)> = const { Cell::new((0, Duration::ZERO)) };
    static INFO_LINES: Cell<u64> = const { Cell::new(0) };
    static LINES: RefCell<Vec<String>> = RefCell::default();
    static EXPECTED_ERRORS: RefCell<BTreeSet<&'static str>> = RefCell::default();
    static FORBIDDEN_TEXTS: RefCell<Vec<&'static str>> = RefCell::default();
    static FINDINGS: RefCell<Findings> = RefCell::default();
}

#[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Findings {
    pub(crate) failures: Vec<String>,
    pub(crate) situations: BTreeMap<String, u64>,
}

/// Prints the log of the nodes at the level in `RUST_LOG`, and counts a panic of any task as a failure.
pub(crate) fn start() {
    let judged = Targets::new().with_target("fencepost", Level::INFO);
    let subscriber = tracing_subscriber::registry()
        .with(Printer.with_filter(printed_targets()))
        .with(LogJudge.with_filter(judged));
    tracing::subscriber::set_global_default(subscriber).unwrap();
    for (situation, _) in LOGGED_SITUATIONS {
        count(situation, 0);
    }
    // No simulated disk loses what it has synced.
    forbid("that it had acknowledged");
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        fail(panic.to_string());
    }));
}

/// Panics if `RUST_LOG` is not valid.
pub(crate) fn printed_targets() -> Targets {
    let text = env::var("RUST_LOG").unwrap_or_default();
    let parts: Vec<_> = text
        .split([',', ' '])
        .filter(|part| !part.is_empty())
        .collect();
    let all = [&["fencepost=info"], &parts[..]].concat().join(",");
    let targets = all.parse::<Targets>().unwrap_or_else(|_| {
        panic!("RUST_LOG must be like `fencepost=debug,openraft=info`, not {text:?}")
    });
    // A level without a target also applies to the nodes.
    match targets.default_level() {
        Some(level) if parts.len() == 1 => Targets::new().with_default(level),
        _ => targets,
    }
}

pub(crate) fn enter(host: Host, now: Duration) {
    PLACE.set((host, now));
}

pub(crate) fn note(text: impl fmt::Display) {
    let (host, now) = PLACE.get();
    println!("{:8.3} s  host {host:<3}  {text}", now.as_secs_f64());
}

pub(crate) fn count(situation: &str, times: u64) {
    FINDINGS.with_borrow_mut(|all| *all.situations.entry(situation.into()).or_default() += times);
}

/// From now on, a log line with this text is a failure.
pub(crate) fn forbid(text: &'static str) {
    FORBIDDEN_TEXTS.with_borrow_mut(|texts| texts.push(text));
}

/// From now on, a fault explains errors with this text. Any other error in the log is a failure.
pub(crate) fn expect_error(text: &'static str) {
    EXPECTED_ERRORS.with_borrow_mut(|texts| texts.insert(text));
}

pub(crate) fn fail(failure: String) {
    note(format_args!("FAILURE: {failure}"));
    FINDINGS.with_borrow_mut(|findings| findings.failures.push(failure));
}

/// How many lines all nodes have logged at the level INFO. Warnings repeat while nothing changes.
pub(crate) fn info_lines() -> u64 {
    INFO_LINES.get()
}

/// Whether any node has logged this text.
pub(crate) fn contains(text: &str) -> bool {
    LINES.with_borrow(|lines| lines.iter().any(|line| line.contains(text)))
}

pub(crate) fn has_failed() -> bool {
    FINDINGS.with_borrow(|findings| !findings.failures.is_empty())
}

pub(crate) fn finish() -> Findings {
    FINDINGS.take()
}

struct Printer;

impl<S: Subscriber> Layer<S> for Printer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = format_event(event);
        // The node compares its simulated clock with the real hardware.
        if !line.contains("than its hardware") {
            note(format_args!("{:5} {line}", event.metadata().level()));
        }
    }
}

struct LogJudge;

impl<S: Subscriber> Layer<S> for LogJudge {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = format_event(event);
        let is_info = *event.metadata().level() == Level::INFO;
        INFO_LINES.set(INFO_LINES.get() + u64::from(is_info));
        for (situation, text) in LOGGED_SITUATIONS {
            if line.contains(text) {
                count(situation, 1);
            }
        }
        if let Some(fields) = line.strip_prefix("a leader is known term=") {
            let term = fields.split(' ').next().unwrap().parse().unwrap();
            if observer::last_synced_term() < term {
                fail(format!("DURABLE: no vote of the term is synced: {line}"));
            }
        }
        let is_false_alarm = match *event.metadata().level() {
            Level::ERROR => {
                !EXPECTED_ERRORS.with_borrow(|all| all.iter().any(|it| line.contains(it)))
            }
            _ => FORBIDDEN_TEXTS.with_borrow(|all| all.iter().any(|it| line.contains(it))),
        };
        if is_false_alarm {
            fail(format!("FALSE-ALARM: {line}"));
        }
        LINES.with_borrow_mut(|lines| lines.push(line));
    }
}

fn format_event(event: &Event<'_>) -> String {
    let mut line = String::new();
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        match field.name() {
            "message" => write!(line, "{value:?}"),
            name => write!(line, " {name}={value:?}"),
        }
        .unwrap();
    });
    line
}
