//! The clients under test, and how their drivers start.

use std::{env, process::Command, time::Duration};

use fencepost_testing::{
    binary::{clean_command, client_program, rerun_test},
    running::PATIENCE,
    waiting::eventually,
};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::{
    commands::{LONG, NO_WAIT, unique},
    driver::Driver,
};

pub(super) const RUST: Language = Language::new("rust");
pub(super) const GO: Language = Language::new("go");
pub(super) const JAVA: Language = Language::new("java");
pub(super) const PYTHON: Language = Language::new("python");
pub(super) const PYTHON_ASYNC: Language = Language {
    is_async: true,
    ..PYTHON
};
pub(super) const TYPESCRIPT: Language = Language::new("typescript");
pub(super) const ALL: [Language; 6] = [RUST, GO, PYTHON, JAVA, TYPESCRIPT, PYTHON_ASYNC];

/// The variable that turns the test binary into the Rust driver.
pub(super) const BE_DRIVER: &str = "FENCEPOST_TEST_BE_DRIVER";

/// If this variable is `1`, the clients use no streams, except in the case `streams`.
const SINGLE_CALLS: &str = "FENCEPOST_TEST_SINGLE_CALLS";

#[derive(Clone, Copy)]
pub(super) struct Language {
    pub(super) name: &'static str,
    is_async: bool,
    argument: Option<&'static str>,
    timeout: Option<Duration>,
    single_calls: Option<bool>,
}

impl Language {
    const fn new(name: &'static str) -> Self {
        Self {
            name,
            is_async: false,
            argument: None,
            timeout: None,
            single_calls: None,
        }
    }

    pub(super) const fn with_argument(mut self, argument: &'static str) -> Self {
        self.argument = Some(argument);
        self
    }

    /// Sets the timeout of the client's calls.
    pub(super) const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Turns the client's setting for single calls on or off, whatever [`SINGLE_CALLS`] says.
    pub(super) const fn with_single_calls(mut self, single_calls: bool) -> Self {
        self.single_calls = Some(single_calls);
        self
    }

    fn has_single_calls(self) -> bool {
        let from_env = || env::var_os(SINGLE_CALLS).is_some_and(|value| value == "1");
        self.single_calls.unwrap_or_else(from_env)
    }

    pub(super) fn uses_streams(self) -> bool {
        !self.has_single_calls()
    }

    /// How many releases a client has in progress at a node that is near.
    pub(super) fn releases_at_once(self) -> usize {
        match self.name {
            "rust" | "python" if self.has_single_calls() => 24,
            "rust" | "python" => 256,
            "typescript" => 64,
            _ => 128,
        }
    }

    /// Java and TypeScript report a loss only to its holder. Their unit tests cover the warnings of the cleanup.
    pub(super) fn logs_losses(self) -> bool {
        !matches!(self.name, "java" | "typescript")
    }

    /// Whether this command has a form in which the library cannot see the result of the work.
    pub(super) fn has_handle(self, op: &str) -> bool {
        self.name != GO.name || matches!(op, "hold" | "resume")
    }

    /// Makes the client stay behind a proxy. Only Rust needs an option for that.
    pub(super) fn detecting_proxies(self) -> Self {
        match self.name == RUST.name {
            true => self.with_argument("--detect-proxies"),
            false => self,
        }
    }

    /// Whether a client that has used its cluster works again as soon as one node of that cluster answers.
    pub(super) fn skips_other_clusters(self) -> bool {
        [GO.name, JAVA.name].contains(&self.name)
    }

    /// The command that starts the driver.
    pub(super) fn command(self, endpoints: &str) -> Command {
        let mut command = if self.name != RUST.name {
            client_program(self.name, "driver")
        } else if let Some(path) = env::var_os("FENCEPOST_TEST_DRIVER") {
            clean_command(path)
        } else {
            let mut command = rerun_test("languages::rust::basics");
            command.arg("--").env(BE_DRIVER, "1");
            command
        };
        command
            .args(self.is_async.then_some("--async"))
            .args(self.argument)
            .env("FENCEPOST_ENDPOINTS", endpoints);
        if let Some(timeout) = self.timeout {
            command.env("FENCEPOST_TIMEOUT", format!("{}s", timeout.as_secs()));
        }
        if self.has_single_calls() {
            command.env("FENCEPOST_SINGLE_CALLS", "true");
        }
        command
    }

    pub(super) async fn start(self, endpoints: &str) -> Driver {
        start_warm(&mut self.command(endpoints)).await
    }
}

/// Starts a driver and lets it take one lock, so that it has loaded its code and connected before a step begins.
pub(super) async fn start_warm(command: &mut Command) -> Driver {
    let _core = reserve_core().await;
    let driver = Driver::start(command).await;
    let held = eventually("the driver acquires a lock", PATIENCE, async || {
        let resource = unique("warm-up");
        driver.request(&resource, LONG, NO_WAIT);
        (driver.next(&resource).await["event"] == "held").then_some(resource)
    });
    driver.release(&held.await).await;
    driver
}

const CORE_COUNT: u32 = 2;
static CORES: Semaphore = Semaphore::const_new(CORE_COUNT as usize);

/// Limits work that keeps a core busy, such as the start of a JVM, so that it does not starve the other cases. Create
/// the cluster first: it also waits for a permit.
pub(crate) async fn reserve_core() -> SemaphorePermit<'static> {
    CORES.acquire().await.unwrap()
}

/// For programs that are busy for many seconds. With a reserved core, they would delay the start of all other cases.
pub(super) async fn take_turn() -> SemaphorePermit<'static> {
    static TURN: Semaphore = Semaphore::const_new(1);
    TURN.acquire().await.unwrap()
}

/// Keeps out all work that calls [`reserve_core`] or [`take_turn`].
pub(super) async fn reserve_all_cores() -> Vec<SemaphorePermit<'static>> {
    vec![
        CORES.acquire_many(CORE_COUNT).await.unwrap(),
        take_turn().await,
    ]
}
