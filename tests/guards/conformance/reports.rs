//! The kit's reports: text, JSON, cases that were not tried, and timeouts.

use std::time::Duration;

use fencepost_conformance::{
    Answer, BoxError, Case, Contents, Handle, Instance, Outcome, Profile, Report, Settings, Steps,
    Subject, Write, check, check_cases,
};
use fencepost_guards::{EqualTokens, resource::ResourceName};

use super::test_store::{Flaw, TestStore};

async fn check_float_tokens() -> Report {
    let test_store = TestStore {
        flaw: Flaw::AsFloat,
        equal: EqualTokens::MayWriteAgain,
    };
    let cases = [Case::FirstToken, Case::ExactTokens];
    check_cases(&test_store, &Settings::default().seed(7), &cases).await
}

#[tokio::test]
async fn reports_explain_each_mistake() {
    let text = check_float_tokens().await.to_string();
    for part in [
        "test store, AsFloat: does it fence?",
        "held       first-token",
        "BROKEN     exact-tokens",
        "the promise:   Neighbouring tokens above 2^53 stay different.",
        "should have been refused as stale, and was admitted",
        "usual cause:   Tokens pass through a floating-point number",
        "handle 1 writes 2 to \"exact/53\" with token 9007199254740992: admitted",
        "with token 9007199254740991: refused as stale, 9007199254740992 required",
        "1 held, 1 broken, 0 failed, 0 not tried (seed 7)",
    ] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[tokio::test]
async fn reports_round_trip_through_json() {
    let report = check_float_tokens().await;
    let json = serde_json::to_string(&report).unwrap();
    for part in [
        r#""seed":7"#,
        r#"{"case":"first-token","outcome":"held"}"#,
        r#"{"case":"exact-tokens","outcome":"broken","what":"#,
    ] {
        assert!(json.contains(part), "no {part} in {json}");
    }
    assert_eq!(serde_json::from_str::<Report>(&json).unwrap(), report);
}

#[test]
fn cases_have_one_name_in_text_and_json() {
    for case in Case::ALL {
        assert_eq!(serde_json::to_value(case).unwrap(), case.id());
        assert_eq!(Case::from_id(case.id()), Some(case));
        assert!(case.promise().ends_with('.'), "{case}");
        assert!(case.usual_cause().ends_with('.'), "{case}");
    }
    assert_eq!(Case::from_id("no-such-case"), None);
    assert!(Case::ALL.is_sorted(), "cases run in order");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_seed_makes_the_same_choices() {
    let test_store = TestStore {
        flaw: Flaw::NeverCompared,
        equal: EqualTokens::MayWriteAgain,
    };
    let cases = [Case::ReorderedDelivery, Case::ManyResources];
    let mut results = Vec::new();
    for seed in [11, 11, 12] {
        let settings = Settings::default().seed(seed);
        results.push(check_cases(&test_store, &settings, &cases).await.cases);
    }
    assert_eq!(results[0], results[1]);
    assert_ne!(results[0], results[2]);
}

/// A subject that stores nothing. It admits every write, or never answers.
#[derive(Clone)]
struct StatelessGuard {
    hangs: bool,
}

impl Subject for StatelessGuard {
    type Instance = Self;

    fn profile(&self) -> Profile {
        let profile = Profile::new("stateless").without_values().without_marks();
        profile.ignores_issuers()
    }

    async fn create_instance(&self) -> Result<Self, BoxError> {
        Ok(self.clone())
    }
}

impl Instance for StatelessGuard {
    type Handle = Self;

    async fn open(&self) -> Result<Self, BoxError> {
        Ok(self.clone())
    }
}

impl Handle for StatelessGuard {
    async fn write(&mut self, _: &Write, _: &mut Steps) -> Result<Answer, BoxError> {
        if self.hangs {
            std::future::pending::<()>().await;
        }
        Ok(Answer::Admitted)
    }

    async fn read(&mut self, _: &ResourceName) -> Result<Contents, BoxError> {
        Ok(Contents::default())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guard_that_admits_everything_is_caught_without_reads() {
    let report = check(&StatelessGuard { hangs: false }, &Settings::default()).await;
    for case in [
        Case::StaleToken,
        Case::ReorderedDelivery,
        Case::WideTokens,
        Case::SharedMarks,
        Case::ManyResources,
    ] {
        assert!(report.broken().contains(&case), "{report}");
    }
    assert_eq!(
        report.not_tried(),
        [
            Case::ForeignResource,
            Case::ForeignIssuer,
            Case::MissingIssuer,
            Case::Restart,
            Case::InterleavedWrites,
            Case::CrashBetweenCheckAndWrite,
            Case::RestoredBackup
        ]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guard_that_never_answers_fails_at_the_timeout() {
    let settings = Settings::default().case_timeout(Duration::from_millis(50));
    let report = check(&StatelessGuard { hangs: true }, &settings).await;
    assert!(!report.conforms());
    for case in [Case::FirstToken, Case::ConcurrentWriters] {
        let outcome = report.outcome(case).unwrap();
        let Outcome::Failed { error, .. } = outcome else {
            panic!("{outcome:?}");
        };
        assert!(
            error.contains("the time limit of 50ms was exceeded"),
            "{error}"
        );
        let cause = "a transaction that was left open after a refusal";
        assert!(error.contains(cause), "{error}");
    }
    let text = report.to_string();
    let last = "with token 1 (still waiting when the time ran out)\n";
    assert!(text.contains(last), "{text}");
}

#[tokio::test]
async fn a_report_without_tried_cases_does_not_conform() {
    let cases = [Case::Restart, Case::RestoredBackup];
    let report = check_cases(
        &StatelessGuard { hangs: false },
        &Settings::default(),
        &cases,
    )
    .await;
    assert_eq!(report.not_tried(), cases);
    assert!(!report.conforms());
}
