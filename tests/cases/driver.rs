//! The process of a driver. "The driver" in clients/SPECIFICATION.md describes its commands and events.

use std::{
    env, fmt,
    io::{BufRead as _, BufReader, Read, Write as _},
    process::{Command, Stdio},
    thread,
    time::Instant,
};

use fencepost_testing::{
    binary::{clean_command, client_program, rerun_test},
    process::Process,
    running::PATIENCE,
};
use serde_json::Value;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// The variable that turns the test binary into the Rust driver.
pub(crate) const BE_DRIVER: &str = "FENCEPOST_TEST_BE_DRIVER";

pub(crate) const LANGUAGES: [&str; 5] = ["go", "java", "python", "rust", "typescript"];

#[derive(Clone, Copy)]
pub(crate) struct Language {
    pub(crate) name: &'static str,
    uses_asyncio: bool,
}

impl Language {
    pub(crate) fn new(name: &'static str) -> Self {
        Self {
            name,
            uses_asyncio: false,
        }
    }

    pub(crate) fn with_asyncio(mut self) -> Self {
        self.uses_asyncio = true;
        self
    }

    fn command(self) -> Command {
        let mut command = match env::var_os("FENCEPOST_TEST_DRIVER") {
            Some(path) => clean_command(path),
            None if self.name == "rust" => rerun_test("languages::rust"),
            None => client_program(self.name, "driver"),
        };
        command.args(self.uses_asyncio.then_some("--async"));
        // The first client makes no call, because each case replaces it.
        let endpoint = fencepost_testing::fake::unused_address();
        command.env("FENCEPOST_ENDPOINTS", endpoint);
        command.env(BE_DRIVER, "1");
        command
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let style = if self.uses_asyncio { "_async" } else { "" };
        write!(f, "{}{style}", self.name)
    }
}

pub(crate) enum Output {
    Event(Value),
    /// A line of standard error.
    Log(String),
}

pub(crate) struct Driver {
    pub(crate) language: Language,
    /// Ends when the process has exited.
    pub(crate) output: UnboundedReceiver<(Instant, Output)>,
    /// The number of cases so far.
    pub(crate) cases: usize,
    process: Process,
}

impl Driver {
    /// Returns when the driver is ready.
    pub(crate) async fn start(language: Language) -> Self {
        let mut command = language.command();
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(command.stderr(Stdio::piped()));
        let (sender, mut output) = mpsc::unbounded_channel();
        // The test harness around the Rust driver prints lines that are no JSON.
        let event = |line: String| line.parse().ok().map(Output::Event);
        let child = &mut process.child;
        forward(child.stdout.take().expect("piped"), event, sender.clone());
        let log = |line| Some(Output::Log(line));
        forward(child.stderr.take().expect("piped"), log, sender);
        let ready = async {
            while let Some((_, Output::Log(line))) = output.recv().await {
                println!("{language}: {line}");
            }
        };
        // Several JVMs may start at once on a busy machine.
        let result = tokio::time::timeout(3 * PATIENCE, ready).await;
        result.expect("the driver prints `ready`");
        Self {
            language,
            output,
            cases: 0,
            process,
        }
    }

    /// Ignores a broken pipe: the end of [`Self::output`] reports the exit, after the driver's last words.
    pub(crate) fn send(&self, command: &Value) {
        let mut stdin = self.process.child.stdin.as_ref().expect("piped");
        let _ = stdin.write_all(format!("{command}\n").as_bytes());
    }
}

fn forward(
    stream: impl Read + Send + 'static,
    parse: fn(String) -> Option<Output>,
    sender: UnboundedSender<(Instant, Output)>,
) {
    thread::spawn(move || {
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let mut outputs = lines.filter_map(parse);
        outputs.try_for_each(|output| sender.send((Instant::now(), output)).ok())
    });
}
