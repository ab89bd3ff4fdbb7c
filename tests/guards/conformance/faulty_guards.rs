//! A correct store passes all cases, and each faulty one fails the case that describes its mistake.

use std::time::Duration;

use fencepost_conformance::{Case, Outcome, Report, Settings, check, check_cases};
use fencepost_guards::EqualTokens;

use super::test_store::{Flaw, TestStore};

async fn check_flaw(flaw: Flaw, case: Case) -> Report {
    let test_store = TestStore {
        flaw,
        equal: EqualTokens::MayWriteAgain,
    };
    let settings = match flaw {
        // The case waits for a part of this time until it reports the lock.
        Flaw::LockOutlivesProcess => Settings::default().case_timeout(Duration::from_secs(20)),
        _ => Settings::default(),
    };
    let report = check_cases(&test_store, &settings, &[case]).await;
    println!("{report}");
    report
}

/// Each mistake with the cases that describe it.
const CAUGHT: [(Flaw, Case); 26] = [
    (Flaw::NeverCompared, Case::StaleToken),
    (Flaw::Strict, Case::EqualToken),
    (Flaw::AsText, Case::LongerToken),
    (Flaw::CutTo32Bits, Case::WideTokens),
    (Flaw::AsFloat, Case::ExactTokens),
    (Flaw::BelowTheMaximum, Case::LargestToken),
    (Flaw::LoweredByUpsert, Case::ReorderedDelivery),
    (Flaw::OneMarkForAll, Case::ResourcesApart),
    (Flaw::TargetIgnored, Case::ForeignResource),
    (Flaw::IssuerIgnored, Case::ForeignIssuer),
    (Flaw::MissingIssuerAccepted, Case::MissingIssuer),
    (Flaw::NamesFolded, Case::ResourceNames),
    (Flaw::NamesCut, Case::ResourceNames),
    (Flaw::RaisedBeforeCheck, Case::RefusedChangesNothing),
    (Flaw::LoweredByUpsert, Case::RefusedChangesNothing),
    (Flaw::UpdateWithoutInsert, Case::FirstToken),
    (Flaw::CopyForEachHandle, Case::SharedMarks),
    (Flaw::CheckThenWrite, Case::InterleavedWrites),
    (Flaw::CheckThenWrite, Case::ConcurrentWriters),
    (Flaw::CheckThenWriteWithoutPause, Case::ConcurrentWriters),
    (Flaw::WriteThenRaise, Case::InterleavedWrites),
    (Flaw::RaiseThenWrite, Case::InterleavedWrites),
    (Flaw::RaiseThenWrite, Case::CrashBetweenCheckAndWrite),
    (Flaw::LockOutlivesProcess, Case::CrashBetweenCheckAndWrite),
    (Flaw::MarksInMemory, Case::Restart),
    (Flaw::MarksNotBackedUp, Case::RestoredBackup),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_mistake_fails_its_case() {
    for (flaw, case) in CAUGHT {
        let report = check_flaw(flaw, case).await;
        assert_eq!(
            report.broken(),
            [case],
            "{case} did not detect {flaw:?}:\n{report}"
        );
        assert!(!report.conforms());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistake_fails_no_earlier_case() {
    for (flaw, broken) in [
        (Flaw::AsFloat, Case::ExactTokens),
        (Flaw::NamesFolded, Case::ResourceNames),
        (Flaw::IssuerIgnored, Case::ForeignIssuer),
        (Flaw::MarksInMemory, Case::Restart),
    ] {
        for case in Case::ALL.into_iter().filter(|case| *case < broken) {
            let report = check_flaw(flaw, case).await;
            assert_eq!(report.outcome(case), Some(&Outcome::Held), "{report}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_correct_store_passes_all_cases() {
    for equal in [EqualTokens::MayWriteAgain, EqualTokens::Once] {
        let test_store = TestStore {
            flaw: Flaw::None,
            equal,
        };
        let report = check(&test_store, &Settings::default()).await;
        assert!(report.conforms(), "{report}");
        assert_eq!(report.not_tried(), [], "{report}");
        assert_eq!(report.cases.len(), Case::ALL.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_may_omit_the_required_token() {
    let test_store = TestStore {
        flaw: Flaw::RequiredNotReported,
        equal: EqualTokens::MayWriteAgain,
    };
    let report = check(&test_store, &Settings::default()).await;
    assert!(report.conforms(), "{report}");
}
