//! `fencepost dev`: a local cluster that keeps its data.

use std::{net::TcpListener, path::Path, time::Duration};

use fencepost::{AcquireOutcome, Client, Options};
use fencepost_core::grant::Ttl;
use fencepost_testing::{
    binary::{self, clean_command, fencepost},
    ports,
    running::{PATIENCE, Running},
    scratch,
};
use rustix::process::Signal;

/// The start of the last line, which is printed when everything is ready.
pub(crate) const READY: &str = "Ctrl-C";

fn dev(directory: &Path, arguments: &[&str]) -> Running {
    let directory = directory.to_str().unwrap();
    let arguments = [&["dev", "--dir", directory], arguments].concat();
    Running::start(&mut fencepost(&arguments))
}

fn run_refused(directory: &Path, arguments: &[&str], code: i32) -> String {
    let mut process = dev(directory, arguments);
    let status = process.end();
    assert_eq!(status.code(), Some(code), "{}", process.printed());
    process.printed()
}

async fn acquire(port: u16, holder: &str) -> AcquireOutcome {
    let endpoints = [format!("127.0.0.1:{port}")];
    let client = Client::connect(endpoints, Options::default().timeout(PATIENCE)).unwrap();
    let ttl = Ttl::try_from(Duration::from_secs(600)).unwrap();
    let (resource, holder) = ("report".parse().unwrap(), holder.parse().unwrap());
    client.acquire(&resource, &holder, ttl).await.unwrap()
}

#[tokio::test]
async fn a_restart_continues_with_the_data() {
    let (directory, port) = (scratch::in_memory(), ports::free_for_dev());
    let text = port.to_string();
    let mut first = dev(directory.path(), &["--port", &text]);
    first.wait_for(READY);
    let AcquireOutcome::Granted(granted) = acquire(port, "me").await else {
        panic!("the resource is free")
    };
    first.signal(Signal::INT);
    assert!(first.end().success(), "{}", first.printed());

    let mut again = dev(directory.path(), &[]);
    again.wait_for(READY);
    let AcquireOutcome::HeldByOther(held) = acquire(port + 2, "you").await else {
        panic!("the grant is gone:\n{}", again.printed())
    };
    assert_eq!(held.token, Some(granted.token));
    let AcquireOutcome::Granted(newer) = acquire(port + 1, "me").await else {
        panic!("the same holder can acquire again")
    };
    assert!(newer.token > granted.token);
    again.signal(Signal::TERM);
    assert!(again.end().success(), "{}", again.printed());
}

/// On a busy machine, the nodes add warnings, which do not count.
#[track_caller]
fn assert_fits_on_a_screen(printed: &str) {
    let lines = printed.lines().filter(|line| !line.contains(" WARN "));
    assert!(lines.count() < 24, "{printed}");
}

#[test]
fn the_printed_commands_work() {
    let (directory, port) = (scratch::in_memory(), ports::free_for_dev());
    let mut dev = dev(directory.path(), &["--port", &port.to_string()]);
    dev.wait_for(READY);
    let printed = dev.printed();
    let export = printed
        .lines()
        .find(|line| line.contains("export FENCEPOST_ENDPOINTS"));
    let export =
        export.expect("the endpoints are printed, because the ports are not the default ones");
    // A terminal has 24 lines, of which the last one has the cursor.
    assert_fits_on_a_screen(&printed);
    let program = binary::path();
    let tries = printed
        .lines()
        .filter(|line| line.trim_start().starts_with("./") || line.contains(program));
    let tries: Vec<_> = tries.filter(|line| line.starts_with("  ")).collect();
    assert_eq!(tries.len(), 6, "{printed}");
    for line in tries {
        if let Some((command, _)) = line.split_once("# prints the link") {
            let script = format!("{export}\nexec {command}");
            Running::start(clean_command("sh").args(["-c", &script])).wait_for("http://127.0.0.1:");
            continue;
        }
        let output = clean_command("sh")
            .env("FENCEPOST_TIMEOUT", "50s")
            .args(["-c", &format!("{export}\n{line}")])
            .output()
            .unwrap();
        // The second command acquires what the first one holds.
        let code = if line.ends_with("# refused") { 3 } else { 0 };
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    }
}

#[test]
fn an_installed_program_is_called_by_its_name() {
    let mut command = fencepost(&[
        "dev",
        "--ephemeral",
        "--port",
        &ports::free_for_dev().to_string(),
    ]);
    command.env("PATH", Path::new(binary::path()).parent().unwrap());
    let mut dev = Running::start(&mut command);
    dev.wait_for(READY);
    let printed = dev.printed();
    assert!(printed.contains("  fencepost acquire "), "{printed}");
    dev.signal(Signal::INT);
    assert!(dev.end().success(), "{}", dev.printed());
}

#[test]
fn a_secured_cluster_knows_its_callers() {
    let (directory, port) = (scratch::in_memory(), ports::free_for_dev());
    let mut dev = dev(directory.path(), &["--tls", "--port", &port.to_string()]);
    dev.wait_for(READY);
    let printed = dev.printed();
    assert_fits_on_a_screen(&printed);
    let lines = printed.lines().filter(|line| line.starts_with("  "));
    let commands: Vec<_> = lines
        .filter(|line| {
            line.starts_with("  . ") || line.contains("whoami") || line.contains(" acquire ")
        })
        .collect();
    assert_eq!(commands.len(), 3, "{printed}");
    let output = clean_command("sh")
        .env("FENCEPOST_TIMEOUT", "50s")
        .args(["-ec", &commands.join("\n")])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && text.contains("`app`"),
        "{output:?}"
    );

    // Without a certificate, a caller sees nothing.
    let plain = format!("127.0.0.1:{port}");
    let ca = directory.path().join("tls/ca.pem");
    let stranger = ["list", "--endpoints", &plain, "--ca", ca.to_str().unwrap()];
    let mut stranger = Running::start(&mut fencepost(&stranger));
    assert_eq!(stranger.end().code(), Some(3), "{}", stranger.printed());
}

#[test]
fn options_that_contradict_the_directory_are_refused_with_advice() {
    let (directory, port) = (scratch::in_memory(), ports::free_for_dev());
    let text = port.to_string();
    let mut one = dev(directory.path(), &["--nodes", "1", "--port", &text]);
    one.wait_for(READY);
    let busy = run_refused(directory.path(), &[], 11);
    assert!(
        busy.contains("another `fencepost dev` is running"),
        "{busy}"
    );
    one.signal(Signal::INT);
    assert!(one.end().success(), "{}", one.printed());

    let other = run_refused(directory.path(), &["--nodes", "3"], 10);
    assert!(
        other.contains("--nodes says 3") && other.contains("--dir"),
        "{other}"
    );
    let taken = TcpListener::bind(("127.0.0.1", port + 100)).unwrap();
    let busy = run_refused(directory.path(), &[], 15);
    assert!(
        busy.contains(&format!("127.0.0.1:{} is in use", port + 100)),
        "{busy}"
    );
    drop(taken);
    let even = run_refused(directory.path(), &["--nodes", "2"], 2);
    assert!(even.contains("1, 3 or 5"), "{even}");
}

#[tokio::test]
async fn an_ephemeral_cluster_deletes_its_files() {
    let temporary = scratch::in_memory();
    let text = ports::free_for_dev().to_string();
    let mut command = fencepost(&["dev", "--ephemeral", "--nodes", "1", "--port", &text]);
    let mut dev = Running::start(command.env("TMPDIR", temporary.path()));
    dev.wait_for(READY);
    assert!(temporary.path().read_dir().unwrap().next().is_some());
    dev.signal(Signal::INT);
    assert!(dev.end().success(), "{}", dev.printed());
    assert!(
        temporary.path().read_dir().unwrap().next().is_none(),
        "files remain"
    );
}
