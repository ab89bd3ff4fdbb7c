//! Tests for guards of fenced resources: does the guard really refuse late writers?
//!
//! ```toml
//! [dev-dependencies]
//! fencepost-conformance = { path = "../fencepost/src/conformance" }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! A guard makes one promise: *once it has admitted token t for a resource, no write with a lower token takes
//! effect there.* Guards that break it often look correct. They compare and write in separate steps, store tokens
//! as floating-point numbers, share one mark between all resources, or lose marks in a restart. The kit has one
//! [`Case`] for each such mistake, and reports every step that led to it.
//!
//! To test a guard, implement [`Subject`] (creates an empty instance), [`Instance`] (opens it as another process
//! would) and [`Handle`] (reads and writes), and declare the rules of the guard in a [`Profile`]. For a
//! [`Guard`](fencepost_core::guard::Guard) without its resource, use [`GuardSubject`].
//!
//! This example tests a map with a value and a mark for each resource:
//!
//! ```
//! use std::{collections::HashMap, sync::{Arc, Mutex}};
//! use fencepost_conformance::*;
//! use fencepost_core::{guard::{Mark, Rules}, resource::ResourceName};
//!
//! struct MyStore;
//!
//! /// All handles share the map.
//! #[derive(Clone, Default)]
//! struct MyMap(Arc<Mutex<HashMap<ResourceName, (u32, Mark)>>>);
//!
//! impl Subject for MyStore {
//!     type Instance = MyMap;
//!
//!     fn profile(&self) -> Profile {
//!         Profile::new("my map").issued_by("prod".parse().unwrap())
//!     }
//!
//!     async fn create_instance(&self) -> Result<MyMap, BoxError> {
//!         Ok(MyMap::default())
//!     }
//! }
//!
//! impl Instance for MyMap {
//!     type Handle = MyMap;
//!
//!     async fn open(&self) -> Result<MyMap, BoxError> {
//!         Ok(self.clone())
//!     }
//! }
//!
//! impl Handle for MyMap {
//!     async fn write(&mut self, write: &Write, _: &mut Steps) -> Result<Answer, BoxError> {
//!         let Some(sequencer) = write.sequencer() else { return Ok(Answer::Invalid) };
//!         // Compare and write under one lock.
//!         let mut map = self.0.lock().unwrap();
//!         let mark = map.get(&write.resource).map(|(_, mark)| mark);
//!         if let Err(refusal) = Rules::issued_by("prod".parse()?).judge(&sequencer, mark) {
//!             return Ok(refusal.into());
//!         }
//!         let mark = Mark { issuer: sequencer.issuer, token: sequencer.token };
//!         map.insert(write.resource.clone(), (write.value, mark));
//!         Ok(Answer::Admitted)
//!     }
//!
//!     async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
//!         let map = self.0.lock().unwrap();
//!         let found = map.get(resource);
//!         Ok(Contents {
//!             value: found.map(|(value, _)| *value),
//!             mark: found.map(|(_, mark)| mark.token),
//!         })
//!     }
//! }
//!
//! // In your tests, use #[tokio::test(flavor = "multi_thread")], so that writers race.
//! # #[tokio::main(worker_threads = 2)]
//! # async fn main() {
//! assert_conforms(&MyStore).await;
//! # }
//! ```
//!
//! The kit cannot prove that a guard is correct: a race that it did not hit may still be there. Cases that need an
//! undeclared capability are reported as not tried.

mod case;
mod cases;
mod context;
mod guarded;
mod profile;
mod report;
mod settings;
mod steps;
mod subject;

pub use case::Case;
pub use guarded::{GuardHandle, GuardInstance, GuardSubject};
pub use profile::Profile;
pub use report::{CaseReport, Finding, Outcome, Report};
pub use settings::Settings;
pub use steps::{SimulatedCrash, Steps};
pub use subject::{Answer, BoxError, Contents, Handle, Instance, Subject, Write};

use context::{CaseContext, CaseError};

const TIMEOUT_HINT: &str = "a usual cause is a lock that an earlier step still holds, such as a \
    transaction that was left open after a refusal: roll back at once";

/// Runs all cases in the order of [`Case::ALL`], each on a new instance.
///
/// Call it on a tokio runtime with several threads, so that writers race. [`Settings::case_timeout`] ends a case
/// that awaits forever, but not one that blocks its thread.
pub async fn check<S: Subject>(subject: &S, settings: &Settings) -> Report {
    check_cases(subject, settings, &Case::ALL).await
}

/// Runs only these cases.
pub async fn check_cases<S: Subject>(subject: &S, settings: &Settings, cases: &[Case]) -> Report {
    let mut report = Report {
        subject: subject.profile().name,
        seed: settings.seed,
        cases: Vec::new(),
    };
    for case in cases {
        report
            .cases
            .push(check_case(subject, settings, *case).await);
    }
    report
}

/// Runs all cases with the default settings, for use in a test. To see which cases were not tried, print the report
/// of [`check`] instead.
///
/// # Panics
///
/// Panics with the report if a case was broken or failed.
pub async fn assert_conforms<S: Subject>(subject: &S) {
    let report = check(subject, &Settings::default()).await;
    assert!(report.conforms(), "\n{report}");
}

async fn check_case<S: Subject>(subject: &S, settings: &Settings, case: Case) -> CaseReport {
    let timeout = settings.case_timeout;
    let timed_out = || format!("the time limit of {timeout:?} was exceeded");
    let failed = |error| CaseReport {
        case,
        outcome: Outcome::Failed {
            error,
            steps: Vec::new(),
        },
        notes: Vec::new(),
    };
    let instance = match tokio::time::timeout(timeout, subject.create_instance()).await {
        Ok(Ok(instance)) => instance,
        Ok(Err(error)) => return failed(format!("creating an instance failed: {error}")),
        Err(_) => return failed(format!("creating an instance failed: {}", timed_out())),
    };
    let mut context = CaseContext::new(subject.profile(), settings.clone(), instance);
    let result = tokio::time::timeout(timeout, cases::run(case, &mut context)).await;
    let outcome = match result {
        Ok(Ok(())) => Outcome::Held,
        Ok(Err(CaseError::Broken(finding))) => Outcome::Broken(finding),
        Ok(Err(CaseError::NotTried(reason))) => Outcome::NotTried { reason },
        Ok(Err(CaseError::Failed(error))) => Outcome::Failed {
            error,
            steps: context.steps(),
        },
        Err(_) => Outcome::Failed {
            error: format!("{}; {TIMEOUT_HINT}", timed_out()),
            steps: context.steps_at_timeout(),
        },
    };
    CaseReport {
        case,
        outcome,
        notes: context.notes,
    }
}
