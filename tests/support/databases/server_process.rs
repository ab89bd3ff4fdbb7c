//! A server process that cannot outlive the test process.
//!
//! Destructors do not run if a test process is killed, aborts, or calls `exit` with the server in a static.
//! So a small shell script supervises the server. It starts the server, and then reads from a pipe whose
//! other end belongs to the test process. When that process ends for any reason, the kernel closes the pipe,
//! and the script kills the server and removes its directory. The script has its own process group, so that a
//! Ctrl-C at the terminal does not stop it before it has cleaned up.
//!
//! The same pipe carries commands, so that a test can crash its server and start it again. The script
//! confirms each command when it is done.

use std::{
    ffi::OsStr,
    fs,
    io::{BufRead as _, BufReader, Write as _},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, Stdio},
    sync::Mutex,
    time::Duration,
};

use super::Durability;
use crate::{scratch, waiting::block_within};

/// A Galera node copies the data of another node before it accepts connections.
const START_TIME_MAX: Duration = Duration::from_secs(120);

/// `$1` is the directory, `$2` the signal that ends the server immediately, and the rest is the server's command
/// line. The script reads the commands `end` and `begin`, one per line, and confirms each when it is done.
const SUPERVISOR: &str = r#"
directory=$1 signal=$2; shift 2
trap '' INT TERM HUP PIPE
begin() { "$@" >>"$directory/log" 2>&1 </dev/null & server=$!; }
end() { [ -z "$server" ] || { kill -"$signal" "$server"; wait "$server"; server=; }; }
begin "$@"
while read -r command; do
    case $command in
    begin) begin "$@" ;;
    end) end ;;
    esac
    echo "$command"
done
end
rm -rf "$directory"
"#;

/// A directory for a server, readable by the account that the server runs under.
#[derive(Debug)]
pub(super) struct ServerDirectory {
    directory: tempfile::TempDir,
    account: Account,
}

/// The account for a server that must not run as root; `None` if we are not root.
#[derive(Debug, Clone)]
struct Account(Option<String>);

/// Returns whether the server in this directory accepts connections.
type ReadyCheck = fn(&Path) -> bool;

impl ServerDirectory {
    /// Creates a temporary directory with an empty `data` in it, owned by `account` if we are root.
    pub(super) fn new(account: &str, durability: Durability) -> Self {
        let directory = match durability {
            Durability::None | Durability::ServerCrash => scratch::in_memory(),
            Durability::PowerLoss => scratch::on_disk(),
        };
        let path = directory.path();
        let data = path.join("data");
        fs::create_dir(&data).expect("a directory can be created in it");
        let root = fs::metadata(path).expect("the directory exists").uid() == 0;
        if root {
            let (user, group) = ids(account);
            for path in [path, &data] {
                chown(path, Some(user), Some(group))
                    .expect("root may change the owner of a directory");
            }
        }
        let private = fs::Permissions::from_mode(0o700);
        fs::set_permissions(&data, private).expect("the mode of our own directory can be set");
        Self {
            directory,
            account: Account(root.then(|| account.to_owned())),
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// The command line that runs `program` under the server's account.
    pub(super) fn command(&self, program: &Path) -> Vec<String> {
        self.account.command(program)
    }

    /// Runs a program that prepares the directory, and waits for it.
    pub(super) fn prepare(&self, command: &[String]) {
        run(command, self.path());
    }

    /// Starts the server and waits until it is ready.
    pub(super) fn serve(
        self,
        command: &[String],
        signal: &str,
        ready: ReadyCheck,
    ) -> ServerProcess {
        // From here on, the supervisor removes the directory.
        let directory = self.directory.keep();
        let mut supervisor = Command::new("sh")
            .args(["-c", SUPERVISOR, "fencepost-supervisor"])
            .arg(&directory)
            .arg(signal)
            .args(command)
            .current_dir(&directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .expect("sh is installed");
        let replies = supervisor.stdout.take().expect("it was piped");
        let server = ServerProcess {
            directory,
            account: self.account,
            supervisor: Mutex::new(Supervisor {
                process: supervisor,
                replies: BufReader::new(replies),
            }),
            ready,
        };
        server.wait_until_ready();
        server
    }
}

impl Account {
    fn command(&self, program: &Path) -> Vec<String> {
        let program = program.display().to_string();
        match &self.0 {
            None => vec![program],
            Some(account) => [
                "setpriv",
                &format!("--reuid={account}"),
                &format!("--regid={account}"),
                "--init-groups",
                &program,
            ]
            .map(str::to_owned)
            .to_vec(),
        }
    }
}

/// Runs a program, which must succeed.
fn run(command: &[String], directory: &Path) {
    let done = Command::new(&command[0])
        .args(&command[1..])
        .current_dir(directory)
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(
        done.status.success(),
        "{command:?}: {}{}",
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr)
    );
}

/// A running server. Dropping it stops the server and waits until its directory is removed.
#[derive(Debug)]
pub struct ServerProcess {
    directory: PathBuf,
    account: Account,
    supervisor: Mutex<Supervisor>,
    ready: ReadyCheck,
}

/// The supervising shell, and its replies.
#[derive(Debug)]
struct Supervisor {
    process: Child,
    replies: BufReader<ChildStdout>,
}

impl Supervisor {
    /// Sends a command and waits for its confirmation. This does not block if the supervisor has died,
    /// because its end of the pipe is closed then.
    fn send(&mut self, command: &str) {
        let stdin = self.process.stdin.as_mut().expect("it was piped");
        writeln!(stdin, "{command}").expect("the supervisor runs");
        let mut reply = String::new();
        let read = self.replies.read_line(&mut reply);
        read.expect("the supervisor replies");
        assert_eq!(
            reply.trim(),
            command,
            "the supervisor confirmed another command"
        );
    }
}

impl ServerProcess {
    /// Contains the server's `data`, its `log` and its socket.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Runs one of the server's programs under its account, in its directory.
    pub(super) fn run(&self, program: &Path, arguments: &[&str]) {
        run(
            &with_arguments(self.account.command(program), arguments),
            &self.directory,
        );
    }

    /// Kills the server, calls `meanwhile`, which may change the server's files, and starts it again.
    pub(super) fn crash(&self, meanwhile: impl FnOnce()) {
        let mut supervisor = self.supervisor.lock().expect("no command has failed");
        supervisor.send("end");
        meanwhile();
        supervisor.send("begin");
        drop(supervisor);
        self.wait_until_ready();
    }

    fn wait_until_ready(&self) {
        block_within("the server is ready", START_TIME_MAX, || {
            (self.ready)(&self.directory)
        });
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.join("log")).unwrap_or_default();
            println!("--- log of the server:\n{log}");
        }
        // Poisoned if a command failed; the directory is removed anyway.
        let supervisor = self.supervisor.get_mut();
        let supervisor = supervisor.unwrap_or_else(std::sync::PoisonError::into_inner);
        drop(supervisor.process.stdin.take());
        let _ = supervisor.process.wait();
    }
}

/// The user ID and the group ID of an account.
fn ids(account: &str) -> (u32, u32) {
    let id = |which: &str| {
        let output = Command::new("id").args([which, account]).output();
        let output = output.expect("id is installed").stdout;
        let id = String::from_utf8_lossy(&output);
        id.trim().parse().unwrap_or_else(|_| {
            panic!("the account {account} does not exist; the server needs it when the tests run as root")
        })
    };
    (id("-u"), id("-g"))
}

/// Appends arguments to a command line.
pub(super) fn with_arguments<A: AsRef<OsStr>>(
    mut command: Vec<String>,
    arguments: &[A],
) -> Vec<String> {
    let shown = |argument: &A| argument.as_ref().to_string_lossy().into_owned();
    command.extend(arguments.iter().map(shown));
    command
}
