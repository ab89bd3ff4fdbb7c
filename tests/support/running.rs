//! A process whose output a test reads, and the processes that it leaves behind.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Command, ExitStatus, Stdio},
    sync::{
        Arc, Mutex,
        mpsc::{self, Receiver},
    },
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;

use crate::{process::Process, waiting::block_until};

/// The time limit of everything in these tests, far more than needed.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A [`Process`] and its output, which is printed if the test fails.
pub struct Running {
    process: Process,
    lines: Receiver<String>,
    /// The output so far, of both streams.
    printed: Arc<Mutex<String>>,
}

impl Running {
    pub fn start(command: &mut Command) -> Self {
        Self::start_with(command, Stdio::null())
    }

    /// Starts the process with a standard input, see [`type_in`](Self::type_in).
    pub fn start_typed(command: &mut Command) -> Self {
        Self::start_with(command, Stdio::piped())
    }

    fn start_with(command: &mut Command, stdin: Stdio) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = Process::spawn(command.stdin(stdin));
        let printed = Arc::new(Mutex::new(String::new()));
        let (sender, lines) = mpsc::channel();
        let streams: [Box<dyn std::io::Read + Send>; 2] = [
            Box::new(process.child.stdout.take().unwrap()),
            Box::new(process.child.stderr.take().unwrap()),
        ];
        for stream in streams {
            let (sender, printed) = (sender.clone(), Arc::clone(&printed));
            thread::spawn(move || {
                for line in BufReader::new(stream).lines().map_while(Result::ok) {
                    let mut printed = printed.lock().unwrap();
                    printed.push_str(&line);
                    printed.push('\n');
                    // The receiver may be dropped.
                    let _ = sender.send(line);
                }
            });
        }
        Self {
            process,
            lines,
            printed,
        }
    }

    /// Waits for a line that contains `text`.
    pub fn wait_for(&mut self, text: &str) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left) {
                Ok(line) if line.contains(text) => return line,
                Ok(_) => {}
                Err(_) => panic!("{text:?} is missing in the output"),
            }
        }
    }

    /// Writes to the standard input.
    pub fn type_in(&mut self, text: &str) {
        let stdin = self
            .process
            .child
            .stdin
            .as_mut()
            .expect("the process was started with a standard input");
        stdin.write_all(text.as_bytes()).unwrap();
        stdin.flush().unwrap();
    }

    /// The output so far.
    pub fn printed(&self) -> String {
        self.printed.lock().unwrap().clone()
    }

    pub fn pid(&self) -> u32 {
        self.process.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits for the end of the process and of its output.
    pub fn end(&mut self) -> ExitStatus {
        let deadline = Instant::now() + PATIENCE;
        let left = || deadline.saturating_duration_since(Instant::now());
        while !left().is_zero() && self.lines.recv_timeout(left()).is_ok() {}
        self.process.block_until_exit()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("--- output of process {}:\n{}", self.pid(), self.printed());
        }
    }
}

/// The other processes whose arguments or environment contain `path`.
pub fn processes_naming(path: &Path) -> Vec<String> {
    let name = path.display().to_string();
    let names = |file: &Path| {
        let text = fs::read(file).unwrap_or_default();
        String::from_utf8_lossy(&text).contains(&name)
    };
    let own = std::process::id().to_string();
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        let pid = entry.file_name().to_string_lossy().into_owned();
        let is_process = pid.bytes().all(|byte| byte.is_ascii_digit()) && pid != own;
        let gone = || {
            fs::read_to_string(entry.path().join("stat")).is_ok_and(|stat| stat.contains(") Z "))
        };
        let named = ["cmdline", "environ"]
            .iter()
            .any(|file| names(&entry.path().join(file)));
        if is_process && named && !gone() {
            found.push(pid);
        }
    }
    found
}

/// Waits until no process contains `path` any more.
pub fn wait_until_gone(path: &Path) {
    let what = format!("the processes {:?} end", processes_naming(path));
    block_until(&what, || processes_naming(path).is_empty());
}
