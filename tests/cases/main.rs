//! Runs the cases that all clients share, against scripted nodes. `README.md` describes the scripts.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod driver;
mod load;
mod names;
mod nodes;
mod protobuf;
mod rules;
#[path = "../system/cluster/languages/rust_driver.rs"]
mod rust_driver;
mod script;
mod term;
mod trial;

use std::{
    cell::RefCell,
    env,
    io::{self, Write as _},
    time::Duration,
};

use futures_util::future::join_all;

use self::{
    driver::{Driver, Language},
    script::Case,
    trial::{Failure, Trial},
};

/// Cases spend most of their time waiting, so several drivers share them.
const DRIVERS: usize = 4;

/// How often a case may run, if the machine was too slow for the protocol in each earlier trial.
const TRIALS_MAX: usize = 4;

/// The bound of each step. No case expects a wait of more than 5 s.
const PATIENCE: Duration = Duration::from_secs(20);

/// Lets a new driver load its code, which can take longer than an attempt may.
const WARM_UP: &str = "case A driver starts
    always *
    connect timeout_ms=60000
    > hold_slot resource=s slots=1 ttl_ms=600000
    < held|error
    > list prefix=s id=list
    < listed|error id=list";

async fn run_cases(language: Language) {
    let filter = env::var("FENCEPOST_CASES").unwrap_or_default();
    let mut cases = script::read_all();
    cases.retain(|case| case.is_for(language.name) && case.name().contains(&filter));
    assert!(!cases.is_empty(), "no case has {filter:?} in its name");
    let count = cases.len();
    let queue = RefCell::new(cases.iter());
    let workers = (0..DRIVERS).map(|_| async {
        let (mut driver, mut failures) = (None, 0);
        let next = || queue.borrow_mut().next();
        while let Some(case) = next() {
            if let Err(failure) = run_case(language, &mut driver, case).await {
                println!("FAILED in {language}: {}\n{failure}", case.name());
                failures += 1;
            }
        }
        failures
    });
    let failures: usize = join_all(workers).await.into_iter().sum();
    assert!(
        failures == 0,
        "{language}: {failures} of {count} cases have failed"
    );
    let _ = writeln!(io::stderr(), "{language}: all {count} cases have passed");
}

/// Uses the `idle` driver or a new one, and puts it back if the case passes.
async fn run_case(
    language: Language,
    idle: &mut Option<Driver>,
    case: &Case,
) -> Result<(), Failure> {
    let mut trials = 1;
    loop {
        let mut driver = match idle.take() {
            Some(driver) => driver,
            None => start_driver(language).await,
        };
        match Trial::run(&mut driver, case, PATIENCE).await {
            Ok(()) => {
                *idle = Some(driver);
                return Ok(());
            }
            Err(failure) if failure.was_machine_busy && trials < TRIALS_MAX => {
                // Unlike `eprintln!`, this also appears if the test passes.
                let _ = writeln!(io::stderr(), "repeated in {language}: {}", failure.summary);
                trials += 1;
            }
            Err(failure) => return Err(failure),
        }
    }
}

/// Panics if the driver does not work at all, because each case would fail in the same way.
async fn start_driver(language: Language) -> Driver {
    let mut driver = Driver::start(language).await;
    let warm_up = &script::parse("main.rs", WARM_UP)[0];
    if let Err(failure) = Trial::run(&mut driver, warm_up, 6 * PATIENCE).await {
        panic!("the driver of {language} does not work: {failure}");
    }
    driver
}

mod languages {
    use super::{
        driver::{BE_DRIVER, Language},
        run_cases, rust_driver,
    };

    /// Also the entry point of the Rust driver: the test binary starts itself.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn rust() {
        if std::env::var_os(BE_DRIVER).is_none() {
            return run_cases(Language::new("rust")).await;
        }
        let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
        log.with_writer(std::io::stderr).init();
        rust_driver::run().await;
    }

    #[tokio::test]
    #[ignore = "needs `.ci/clients/go build`"]
    async fn go() {
        run_cases(Language::new("go")).await;
    }

    #[tokio::test]
    #[ignore = "needs `.ci/clients/java build`"]
    async fn java() {
        run_cases(Language::new("java")).await;
    }

    #[tokio::test]
    #[ignore = "needs `.ci/clients/python build`"]
    async fn python() {
        run_cases(Language::new("python")).await;
    }

    #[tokio::test]
    #[ignore = "needs `.ci/clients/python build`"]
    async fn python_async() {
        run_cases(Language::new("python").with_asyncio()).await;
    }

    #[tokio::test]
    #[ignore = "needs `.ci/clients/typescript build`"]
    async fn typescript() {
        run_cases(Language::new("typescript")).await;
    }
}
