//! Every file has a limit on its size, and pipes work.

use std::fs::{self, File};
use std::path::Path;

use fencepost_testing::{running::Running, scratch};
use rustix::fs::{CWD, Mode, mkfifoat};

use crate::{Run, binary, finish};

const SERVE: &str = "serve --issuer a --node-id 1 --data-dir data";

/// Returns a directory with the files of a secured node.
async fn directory() -> tempfile::TempDir {
    let dir = scratch::in_memory();
    for command in ["cert ca", "cert node 127.0.0.1 --out node"] {
        assert_eq!(run(dir.path(), command).await.code, Some(0));
    }
    dir
}

async fn run(dir: &Path, command: &str) -> Run {
    finish(binary().current_dir(dir).args(command.split(' '))).await
}

fn make_huge(path: &Path) {
    File::create(path).unwrap().set_len(100_000_000).unwrap();
}

fn make_pipe(path: &Path) {
    mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR).unwrap();
}

#[tokio::test]
async fn huge_files_and_endless_devices_are_refused() {
    let dir = directory().await;
    make_huge(&dir.path().join("huge"));
    let access = format!("{SERVE} --access-file");
    let cases = [
        ("serve --config", 10, 256 << 10),
        (access.as_str(), 10, 1 << 20),
        ("status --ca", 2, 4 << 20),
        ("status --ca ca.pem --cert node.pem --key", 2, 4 << 20),
        ("status --ca ca.pem --key node-key.pem --cert", 2, 4 << 20),
        ("status --ca ca.pem --access-token-file", 2, 64 << 10),
        ("cert show node.pem --ca", 2, 4 << 20),
        ("guard report --from", 2, 4096),
    ];
    // No command gets as far as connecting.
    let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut checks = tokio::task::JoinSet::new();
    for (arguments, code, limit) in cases {
        for file in ["huge", "/dev/zero"] {
            let mut command = binary();
            command
                .current_dir(dir.path())
                .args(arguments.split(' '))
                .arg(file);
            command.env(
                "FENCEPOST_ENDPOINTS",
                unused.local_addr().unwrap().to_string(),
            );
            let why = format!("{limit} bytes");
            checks.spawn(async move {
                let run = finish(&mut command).await;
                assert!(run.stderr.contains(&why), "{command:?}: {}", run.stderr);
                assert_eq!(run.code, Some(code), "{command:?}");
            });
        }
    }
    checks.join_all().await;
}

#[tokio::test]
async fn pipes_are_read_up_to_the_limit() {
    let dir = scratch::in_memory();
    let path = dir.path().join("pipe");
    make_pipe(&path);
    for (bytes, says) in [(256 << 10, "no setting `zzz`"), ((256 << 10) + 1, "larger")] {
        let mut text = b"zzz = 1".to_vec();
        text.resize(bytes, b' ');
        let path = path.clone();
        std::thread::spawn(move || fs::write(path, text));
        let run = run(dir.path(), "serve --config pipe").await;
        run.assert_reports(says);
    }
    // As with `<(...)`, the writer has already exited.
    let (reader, mut writer) = std::io::pipe().unwrap();
    std::io::Write::write_all(&mut writer, b"zzz = 1").unwrap();
    drop(writer);
    let run = finish(
        binary()
            .args(["serve", "--config", "/dev/fd/0"])
            .stdin(reader),
    )
    .await;
    run.assert_reports("no setting `zzz`");
}

async fn expect_old_rules_after(replace: fn(&Path), why: &str) {
    let dir = directory().await;
    let (access, new) = (dir.path().join("access"), dir.path().join("new"));
    fs::write(&access, "[ops]\ncertificates = ['ops.internal']").unwrap();
    run(dir.path(), "cert client ops.internal --out ops").await;
    let [client, peer, http] =
        [(); 3].map(|()| format!("127.0.0.1:{}", fencepost_testing::ports::free()));
    let serve = format!(
        "{SERVE} --listen {client} --peer-listen {peer} --http-listen {http} --peers 1={peer} \
         --tls-ca ca.pem --tls-cert node.pem --tls-key node-key.pem --access-file access"
    );
    let mut node = Running::start(
        fencepost_testing::binary::fencepost(&[])
            .args(serve.split(' '))
            .env("FENCEPOST_JOIN", "false")
            .current_dir(dir.path()),
    );
    let whoami = format!(
        "whoami --endpoints {client} --timeout 50s --ca ca.pem --cert ops.pem --key ops-key.pem --output json"
    );
    assert_eq!(
        run(dir.path(), &whoami).await.json()["name"],
        "ops",
        "{}",
        node.printed()
    );
    replace(&new);
    fs::rename(new, access).unwrap();
    let line = node.wait_for("the old rules stay");
    assert!(line.contains(why), "{line}");
    assert_eq!(run(dir.path(), &whoami).await.json()["name"], "ops");
}

#[tokio::test]
async fn a_node_keeps_its_rules_if_the_access_file_becomes_huge() {
    expect_old_rules_after(make_huge, "1048576 bytes").await;
}

#[tokio::test]
async fn a_node_keeps_its_rules_if_the_access_file_becomes_a_pipe() {
    expect_old_rules_after(make_pipe, "not a regular file").await;
}

#[tokio::test]
async fn an_error_quotes_only_a_part_of_a_long_line() {
    let dir = scratch::in_memory();
    fs::write(dir.path().join("long"), "é".repeat(100_000)).unwrap();
    for flag in ["--config", "--access-file"] {
        let run = run(dir.path(), &format!("{SERVE} {flag} long")).await;
        assert!(run.stderr.len() < 5_000, "{} bytes", run.stderr.len());
        run.assert_reports("line 1");
    }
}
