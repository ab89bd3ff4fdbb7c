//! What happens in a run: the log of all hosts, the counts of rare situations, and failures.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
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

use crate::control::Host;

/// Rare situations, and the text by which the log shows them.
const LOGGED_SITUATIONS: [(&str, &str); 10] = [
    ("logs truncated", "truncates the log"),
    ("quorums lost", "lost the quorum"),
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

/// The errors for which faults are a reason. Any other error in the log is a failure.
const EXPECTED_ERRORS: [&str; 2] = ["lost the quorum", "clock differs from"];

/// No simulated disk loses what it has synced.
const FALSE_WARNING: &str = "that it had acknowledged";

thread_local! {
    static PLACE: Cell<(Host, Duration)> = const { Cell::new((0, Duration::ZERO)) };
    static FINDINGS: RefCell<Findings> = RefCell::default();
}

#[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Findings {
    pub(crate) failures: Vec<String>,
    pub(crate) situations: BTreeMap<String, u64>,
}

/// Prints the log of the nodes at the level in `RUST_LOG`, and counts a panic of any task as a failure.
pub(crate) fn start() {
    let filter = env::var("RUST_LOG").unwrap_or_else(|_| "fencepost=info".into());
    let filter: Targets = filter
        .parse()
        .expect("RUST_LOG is like `fencepost=debug,openraft=info`");
    let subscriber = tracing_subscriber::registry().with(filter).with(NodeLog);
    tracing::subscriber::set_global_default(subscriber).unwrap();
    for (situation, _) in LOGGED_SITUATIONS {
        count(situation, 0);
    }
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        fail(panic.to_string());
    }));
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

pub(crate) fn fail(failure: String) {
    note(format_args!("FAILURE: {failure}"));
    FINDINGS.with_borrow_mut(|findings| findings.failures.push(failure));
}

pub(crate) fn has_failed() -> bool {
    FINDINGS.with_borrow(|findings| !findings.failures.is_empty())
}

pub(crate) fn finish() -> Findings {
    FINDINGS.take()
}

struct NodeLog;

impl<S: Subscriber> Layer<S> for NodeLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            match field.name() {
                "message" => write!(line, "{value:?}"),
                name => write!(line, " {name}={value:?}"),
            }
            .unwrap();
        });
        // The node compares its clock with the real hardware.
        if line.contains("than its hardware") {
            return;
        }
        for (situation, text) in LOGGED_SITUATIONS {
            if line.contains(text) {
                count(situation, 1);
            }
        }
        let (level, is_ours) = (
            event.metadata().level(),
            event.metadata().target().starts_with("fencepost"),
        );
        note(format_args!("{level:5} {line}"));
        let is_expected = || EXPECTED_ERRORS.iter().any(|text| line.contains(text));
        if is_ours
            && (*level == Level::ERROR && !is_expected()
                || *level == Level::WARN && line.contains(FALSE_WARNING))
        {
            fail(format!("FALSE-ALARM: {line}"));
        }
    }
}
