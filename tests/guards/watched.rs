//! Watched guards: what they count, what passes, and what they report for the issuer.

use std::{convert::Infallible, fmt, io, sync::Arc};

use fencepost_guards::{
    Foreign, Guard, GuardError, Mark, Refusal, Rules, TokenProblem,
    fenced::FencedResource,
    memory::{MemoryGuard, MemoryStore},
    monitoring::{Counts, Mode, Monitor, Monitored, openmetrics},
    resource::ResourceName,
    sequencer::Sequencer,
};

use crate::fixtures::{
    ACCOUNT, Judged as _, Verdict, issuer, resource, rules, sequencer, sequencer_for, stale, token,
};

fn watch(mode: Mode) -> Arc<Monitor> {
    Arc::new(Monitor::new("accounts", mode))
}

async fn high<G: Guard>(guard: &G) -> u64 {
    let mark = guard.high_water(&resource(ACCOUNT)).await.unwrap();
    mark.unwrap().token.get()
}

#[tokio::test]
async fn an_enforcing_guard_refuses_and_counts() {
    let guard = Monitored::new(MemoryGuard::new(rules()), watch(Mode::Enforce));
    assert_eq!(guard.admit(&sequencer(5)).await, Ok(()));
    assert_eq!(guard.admit(&sequencer(4)).await.verdict(), stale(4, 5));
    let foreign = guard.admit(&sequencer_for("casino", ACCOUNT, 9)).await;
    assert!(matches!(foreign.verdict(), Err(Refusal::Foreign(_))));
    for why in unjudged() {
        assert!(!guard.allows_unfenced(&why), "{why:?}");
    }
    let counts = Counts {
        admitted: 1,
        stale: 1,
        foreign: 2,
        missing: 1,
        invalid: 1,
        ..Counts::default()
    };
    assert_eq!(guard.monitor().counts(), counts);
}

fn unjudged() -> [TokenProblem; 3] {
    let foreign = Foreign::Resource {
        presented: resource("account/2"),
        expected: resource(ACCOUNT),
    };
    [
        TokenProblem::Missing,
        TokenProblem::Invalid,
        TokenProblem::Foreign(foreign),
    ]
}

#[tokio::test]
async fn what_observes_refuses_nothing_and_never_lowers_the_mark() {
    let guard = Monitored::new(MemoryGuard::new(rules()), watch(Mode::Observe));
    let casino = sequencer_for("casino", ACCOUNT, 9);
    for presented in [
        sequencer(5),
        sequencer(4),
        casino,
        sequencer(3),
        sequencer(6),
    ] {
        assert_eq!(guard.admit(&presented).await, Ok(()));
    }
    assert_eq!(high(&guard).await, 6);
    for why in unjudged() {
        assert!(guard.allows_unfenced(&why), "{why:?}");
    }
    let counts = Counts {
        admitted: 2,
        stale: 2,
        foreign: 2,
        missing: 1,
        invalid: 1,
        overlooked: 6,
        ..Counts::default()
    };
    assert_eq!(guard.monitor().counts(), counts);
    // The mode can change between two calls.
    guard.monitor().set_mode(Mode::Enforce);
    assert_eq!(guard.admit(&sequencer(5)).await.verdict(), stale(5, 6));
    guard.monitor().set_mode(Mode::Observe);
    assert_eq!(guard.admit(&sequencer(5)).await, Ok(()));
    assert_eq!(high(&guard).await, 6);
}

/// A guard whose store is unavailable.
struct FailingGuard;

#[derive(Debug, thiserror::Error)]
#[error("the store is away")]
struct StoreUnavailable;

impl Guard for FailingGuard {
    type Error = StoreUnavailable;

    async fn admit(&self, _: &Sequencer) -> Result<(), GuardError<StoreUnavailable>> {
        Err(GuardError::Failed(StoreUnavailable))
    }

    async fn high_water(&self, _: &ResourceName) -> Result<Option<Mark>, StoreUnavailable> {
        Err(StoreUnavailable)
    }
}

#[tokio::test]
async fn a_failing_guard_refuses_nothing_while_it_observes() {
    let guard = Monitored::new(FailingGuard, watch(Mode::Observe));
    assert_eq!(guard.admit(&sequencer(5)).await.verdict(), Ok(()));
    guard.monitor().set_mode(Mode::Enforce);
    assert!(guard.admit(&sequencer(5)).await.is_err());
    let counts = guard.monitor().counts();
    assert_eq!(
        (counts.errors, counts.overlooked, counts.admitted),
        (2, 1, 0)
    );
}

type Values = Monitored<FencedResource<MemoryStore<&'static str>>>;

fn values(rules: Rules) -> Values {
    Monitored::new(
        FencedResource::new(MemoryStore::new(), rules),
        watch(Mode::Observe),
    )
}

async fn apply(values: &Values, value: &'static str, sequencer: &Sequencer) -> Verdict {
    let applied = values.apply(&resource(ACCOUNT), &value, sequencer).await;
    applied.verdict()
}

fn now(values: &Values) -> (Option<&'static str>, Mark) {
    values.inner().store().read(&resource(ACCOUNT)).unwrap()
}

#[tokio::test]
async fn a_stale_write_that_passes_leaves_the_mark_where_it_is() {
    let values = values(rules());
    assert_eq!(apply(&values, "five", &sequencer(5)).await, Ok(()));
    assert_eq!(apply(&values, "four", &sequencer(4)).await, Ok(()));
    let mark = Mark {
        issuer: issuer("bank"),
        token: token(5),
    };
    // It is written, as without a guard, but the mark stays.
    assert_eq!(now(&values), (Some("four"), mark));
    values.monitor().set_mode(Mode::Enforce);
    let refused = apply(&values, "late", &sequencer(4)).await;
    assert_eq!(refused, stale(4, 5));
    let counts = values.monitor().counts();
    assert_eq!(
        (counts.stale, counts.overlooked, counts.admitted),
        (2, 1, 1)
    );
}

#[tokio::test]
async fn a_foreign_write_that_passes_does_not_make_its_issuer_the_rightful_one() {
    let values = values(rules());
    let casino = sequencer_for("casino", ACCOUNT, 900);
    assert_eq!(apply(&values, "dice", &casino).await, Ok(()));
    assert_eq!(now(&values).0, Some("dice"));
    let other = sequencer_for("bank", "account/2", 900);
    assert_eq!(apply(&values, "two", &other).await, Ok(()));
    values.monitor().set_mode(Mode::Enforce);
    assert_eq!(apply(&values, "five", &sequencer(5)).await, Ok(()));
    assert_eq!(values.monitor().counts().foreign, 2);
}

#[tokio::test]
async fn the_highest_token_is_handed_on_whenever_it_rises() {
    let guard = Monitored::new(MemoryGuard::new(rules()), watch(Mode::Enforce));
    let mut feedback = guard.monitor().feedback();
    assert_eq!(*feedback.borrow_and_update(), None);
    for presented in [
        sequencer(5),
        sequencer_for("bank", "account/2", 9),
        sequencer(7),
    ] {
        assert_eq!(guard.admit(&presented).await, Ok(()));
    }
    // The channel keeps only the highest of the three.
    feedback.changed().await.unwrap();
    let highest = feedback.borrow_and_update().clone().unwrap();
    assert_eq!(highest, sequencer_for("bank", "account/2", 9));
    assert_eq!(guard.admit(&sequencer(8)).await, Ok(()));
    assert_eq!(guard.admit(&sequencer(6)).await.verdict(), stale(6, 8));
    assert!(!feedback.has_changed().unwrap(), "neither rose above 9");
    assert_eq!(guard.admit(&sequencer(10)).await, Ok(()));
    assert!(feedback.has_changed().unwrap());
    let highest = guard.monitor().highest();
    assert_eq!(
        highest.into_iter().collect::<Vec<_>>(),
        [(issuer("bank"), token(10))]
    );
}

/// Captures the log as text.
#[derive(Clone, Default)]
struct Log(Arc<std::sync::Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0.lock().unwrap()))
    }
}

#[tokio::test]
async fn a_token_that_was_never_issued_is_logged_as_an_error_with_the_remedy() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    // With a single subscriber, tracing disables a log statement that a thread without one reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let logged = tracing::subscriber::set_default(subscriber);
    let guard = Monitored::new(MemoryGuard::new(rules()), watch(Mode::Observe));
    assert_eq!(guard.admit(&sequencer(9)).await, Ok(()));
    assert_eq!(guard.admit(&sequencer(3)).await, Ok(()));
    guard.monitor().record_ahead(&sequencer(9), Some(token(4)));
    drop(logged);
    assert_eq!(guard.monitor().counts().ahead, 1);
    let text = log.to_string();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len(), 2, "each is logged once: {text}");
    for (line, words) in lines.iter().zip([
        [
            "WARN",
            "mode=observe",
            "resource=account/1",
            "token=3",
            "required=9",
        ],
        [
            "ERROR",
            "raise-floor",
            "issuer=bank",
            "token=9",
            "last_token=4",
        ],
    ]) {
        for word in words {
            assert!(line.contains(word), "{word}: {line}");
        }
    }
}

#[tokio::test]
async fn the_counts_are_text_that_prometheus_reads() -> Result<(), Infallible> {
    let watches = [
        watch(Mode::Enforce),
        Arc::new(Monitor::new("jobs", Mode::Observe)),
    ];
    let guard = Monitored::new(MemoryGuard::new(rules()), Arc::clone(&watches[0]));
    for value in [5, 4, 6] {
        let _ = guard.admit(&sequencer(value)).await.verdict();
    }
    watches[1].record_missing(Some(&resource("job/1")));
    let text = openmetrics(watches.iter().map(|watch| &**watch));
    for line in [
        "# TYPE fencepost_guard_stale counter",
        "fencepost_guard_admitted_total{guard=\"accounts\"} 2",
        "fencepost_guard_stale_total{guard=\"accounts\"} 1",
        "fencepost_guard_overlooked_total{guard=\"accounts\"} 0",
        "fencepost_guard_missing_total{guard=\"jobs\"} 1",
        "fencepost_guard_overlooked_total{guard=\"jobs\"} 1",
        "fencepost_guard_enforcing{guard=\"accounts\"} 1",
        "fencepost_guard_enforcing{guard=\"jobs\"} 0",
        "fencepost_guard_highest_token{guard=\"accounts\",issuer=\"bank\"} 6",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} in {text}");
    }
    // Each metric family is described once, followed by its samples.
    let mut family = "";
    let mut described = std::collections::BTreeSet::new();
    for line in text.lines() {
        let word = |at| line.split([' ', '{']).nth(at).unwrap();
        match line.strip_prefix("# ") {
            Some(_) if word(1) == "HELP" => {
                family = word(2);
                assert!(described.insert(family), "{family} twice");
            }
            Some(_) => assert_eq!(word(2), family),
            None => assert!(word(0).starts_with(family), "{line} under {family}"),
        }
    }
    Ok(())
}
