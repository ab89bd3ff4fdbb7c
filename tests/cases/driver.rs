//! The process of a driver. "The driver" in clients/SPECIFICATION.md describes its commands and events.

use std::{
    env, fmt,
    fs::File,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    process::{ChildStdout, Command, Stdio},
    thread,
    time::Instant,
};

use fencepost_testing::{
    binary::{clean_command, client_program, rerun_test},
    process::Process,
    running::PATIENCE,
};
use serde_json::Value;
use tempfile::NamedTempFile;
use tokio::sync::mpsc::{self, UnboundedReceiver};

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

pub(crate) struct Driver {
    pub(crate) language: Language,
    /// Ends when the process has exited.
    pub(crate) events: UnboundedReceiver<(Instant, Value)>,
    /// The number of cases so far.
    pub(crate) cases: usize,
    process: Process,
    /// Standard error is a file, so that a line can be read as soon as any event or call that follows it.
    log: File,
    /// The bytes of the log after its last complete line.
    partial_line: Vec<u8>,
}

impl Driver {
    /// Returns when the driver is ready.
    pub(crate) async fn start(language: Language) -> Self {
        let file = NamedTempFile::new().expect("a temporary file");
        let log = file.reopen().expect("the file exists");
        let mut command = language.command();
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(command.stderr(file.into_file()));
        let events = forward_events(process.child.stdout.take().expect("piped"));
        let mut driver = Self {
            language,
            events,
            cases: 0,
            process,
            log,
            partial_line: Vec::new(),
        };
        // Several JVMs may start at once on a busy machine.
        let ready = tokio::time::timeout(3 * PATIENCE, driver.events.recv()).await;
        for line in driver.new_log_lines() {
            println!("{language}: {line}");
        }
        ready.ok().flatten().expect("the driver prints `ready`");
        driver
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.child.id()
    }

    /// Returns the lines that the driver has written to standard error since the last call.
    pub(crate) fn new_log_lines(&mut self) -> Vec<String> {
        let bytes = &mut self.partial_line;
        self.log.read_to_end(bytes).expect("the log is readable");
        let last = bytes.iter().rposition(|byte| *byte == b'\n');
        let lines: Vec<_> = bytes.drain(..last.map_or(0, |it| it + 1)).collect();
        let lines = String::from_utf8_lossy(&lines);
        lines.lines().map(str::to_owned).collect()
    }

    /// Ignores a broken pipe: the end of [`Self::events`] reports the exit, after the driver's last words.
    pub(crate) fn send(&self, command: &Value) {
        let mut stdin = self.process.child.stdin.as_ref().expect("piped");
        let _ = stdin.write_all(format!("{command}\n").as_bytes());
    }
}

fn forward_events(stdout: ChildStdout) -> UnboundedReceiver<(Instant, Value)> {
    let (sender, receiver) = mpsc::unbounded_channel();
    thread::spawn(move || {
        let lines = BufReader::new(stdout).lines().map_while(Result::ok);
        // The test harness around the Rust driver prints lines that are no JSON.
        let mut events = lines.filter_map(|line| line.parse().ok());
        events.try_for_each(|event| sender.send((Instant::now(), event)).ok())
    });
    receiver
}
