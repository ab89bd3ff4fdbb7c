//! All cases for the built-in guards without a server and without values, and helpers for the other guards.

use std::sync::Arc;

use fencepost_conformance::{Case, GuardSubject, Profile, Settings, Subject, check};
use fencepost_guards::{
    EqualTokens, Rules, fenced::FencedResource, file::FileStore, memory::MemoryGuard,
    resource::IssuerName,
};
use fencepost_testing::{scratch, size::short_or_full};

pub(super) fn issuer() -> IssuerName {
    "bank".parse().unwrap()
}

pub(super) fn rules(equal: EqualTokens) -> Rules {
    Rules::issued_by(issuer()).equal_tokens(equal)
}

pub(super) fn profile(name: &str, equal: EqualTokens) -> Profile {
    Profile::new(name).issued_by(issuer()).equal_tokens(equal)
}

pub(super) const EQUAL_TOKEN_RULES: [EqualTokens; 2] =
    [EqualTokens::MayWriteAgain, EqualTokens::Once];

/// Runs all cases. None may fail, and only `untried` may be skipped.
pub(super) async fn assert_conforms<S: Subject>(subject: &S, untried: &[Case]) {
    let short = Settings::default().rounds(6).resources(30);
    let settings = short_or_full(short, Settings::default());
    assert_conforms_with(subject, &settings, untried).await;
}

pub(super) async fn assert_conforms_with<S: Subject>(
    subject: &S,
    settings: &Settings,
    untried: &[Case],
) {
    let report = check(subject, settings).await;
    println!("{report}");
    assert!(report.conforms(), "a case was broken or failed");
    assert_eq!(report.not_tried(), untried);
}

/// The cases that do not apply to a guard in memory: it has no separate target, and its marks do not survive a restart.
const GUARD_IN_MEMORY: [Case; 6] = [
    Case::ForeignResource,
    Case::MissingIssuer,
    Case::Restart,
    Case::InterleavedWrites,
    Case::CrashBetweenCheckAndWrite,
    Case::RestoredBackup,
];

/// The cases that do not apply if check and write are one atomic step.
pub(super) const ONE_STEP: [Case; 3] = [
    Case::MissingIssuer,
    Case::InterleavedWrites,
    Case::CrashBetweenCheckAndWrite,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_guard_in_memory_conforms() {
    for equal in EQUAL_TOKEN_RULES {
        let make = || async move { Ok(Arc::new(MemoryGuard::new(rules(equal)))) };
        let open = |guard: Arc<MemoryGuard>| async move { Ok(guard) };
        let subject = GuardSubject::new(profile("MemoryGuard", equal), make, open);
        assert_conforms(&subject, &GUARD_IN_MEMORY).await;
    }
}

/// Without a configured issuer, each resource accepts only the issuer of its first token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guard_without_a_configured_issuer_conforms() {
    let make = || async { Ok(Arc::new(MemoryGuard::new(Rules::default()))) };
    let open = |guard: Arc<MemoryGuard>| async move { Ok(guard) };
    let subject = GuardSubject::new(
        Profile::new("MemoryGuard, no issuer configured"),
        make,
        open,
    );
    assert_conforms(&subject, &GUARD_IN_MEMORY).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn marks_in_files_conform() {
    for equal in EQUAL_TOKEN_RULES {
        let make = || async { Ok(Arc::new(scratch::in_memory())) };
        let open = move |directory: Arc<tempfile::TempDir>| async move {
            let store = FileStore::open(directory.path())?;
            Ok(FencedResource::new(store, rules(equal)))
        };
        let subject =
            GuardSubject::new(profile("FileStore as a guard", equal).durable(), make, open);
        let untried = GUARD_IN_MEMORY
            .into_iter()
            .filter(|case| *case != Case::Restart);
        assert_conforms(&subject, &untried.collect::<Vec<_>>()).await;
    }
}
