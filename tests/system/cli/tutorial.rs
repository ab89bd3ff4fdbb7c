//! The tutorial and `docs/guards/files.md`: a shell runs their commands, and prints what the pages show.
//!
//! A block `console` has commands after `$ `, each followed by its output. A block `sh NAME` is a file that the reader
//! saves.

use std::{collections::BTreeSet, fs, path::Path};

use fencepost_testing::{binary, databases, markdown::blocks, ports, running::Running, scratch};

use crate::{dev, finish};

const FILES: &str = include_str!("../../../docs/guards/files.md");
const TUTORIAL: &str = include_str!("../../../docs/tutorial.md");

/// Continues the tutorial with a higher token of another cluster, which must not lock the real holders out.
const OTHER_CLUSTER: &str = r#"
```console
$ FENCEPOST_RESOURCE=accounts/1 FENCEPOST_ISSUER="Bob's" FENCEPOST_TOKEN=9000000000000000 sh set-balance.sh 1 2>&1 | grep -o 'issuer change refused'
issuer change refused
$ fencepost hold accounts/1 -- sh set-balance.sh 300 >/dev/null
$ psql -At "$DB" -c 'SELECT balance FROM accounts'
300
```
"#;

/// A token starts at the time in microseconds, so it has more digits than any other number on these pages.
const TOKEN_DIGITS: usize = 16;

/// Runs the `fencepost dev` of the page on free ports. Returns it, and the `export` that it tells the reader to run.
fn start_cluster(page: &str, directory: &Path) -> (Running, String) {
    let port = ports::free_for_dev();
    let mut code = page.split('`');
    let command = code.find(|code| code.starts_with("fencepost dev")).unwrap();
    // The test kills the cluster, which then leaves its temporary data behind.
    let mut shell = binary::shell("bash");
    shell.current_dir(directory).env("TMPDIR", directory);
    let mut cluster = Running::start(shell.args(["-c", &format!("exec {command} --port {port}")]));
    let export = cluster.wait_for("export FENCEPOST_ENDPOINTS");
    cluster.wait_for(dev::READY);
    (cluster, export)
}

/// Returns the lines of a session without what differs between runs. Each token becomes its rank, so that tokens must
/// still be equal and increase as on the page.
fn normalize(session: &str) -> Vec<String> {
    let numbers = session.split(|c: char| !c.is_ascii_digit());
    let tokens: BTreeSet<_> = numbers.filter(|it| it.len() == TOKEN_DIGITS).collect();
    let mut session = session.to_owned();
    for (rank, token) in tokens.iter().enumerate() {
        session = session.replace(token, &format!("TOKEN-{rank}"));
    }
    let normalize_line = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines = session.lines().map(normalize_line);
    lines.filter(|line| !line.is_empty()).collect()
}

/// Types the commands of a page into one shell, and compares the output.
async fn follow(page: &str, variables: &[(&str, &str)]) {
    let directory = scratch::in_memory();
    let (_cluster, export) = start_cluster(page, directory.path());

    let mut shown = String::new();
    for (head, text) in blocks(page) {
        if head == "console" {
            shown += text;
        } else if let Some(name) = head.strip_prefix("sh ") {
            fs::write(directory.path().join(name), text).unwrap();
        }
    }
    assert!(shown.contains("stale"), "the page shows no refused write");

    // As in a terminal, the shell has job control, and both streams appear together.
    let mut script = format!("exec 2>&1\nset -m\n{export}\n");
    for command in shown.lines().filter_map(|line| line.strip_prefix("$ ")) {
        let quoted = shlex::try_quote(command).unwrap();
        script += &format!("echo '$' {quoted}\n{command}\n");
    }
    let mut shell = tokio::process::Command::from(binary::shell("bash"));
    shell.args(["-c", &script]).current_dir(directory.path());
    // `psql` reads settings from the home directory.
    shell.env("HOME", directory.path()).env("LC_ALL", "C");
    shell.env("NO_COLOR", "1").env("FENCEPOST_TIMEOUT", "50s");
    shell.envs(variables.iter().copied());
    let printed = finish(&mut shell).await.stdout;
    assert_eq!(normalize(&printed), normalize(&shown), "\n{printed}");
}

#[tokio::test]
async fn the_guard_for_files_prints_what_its_page_shows() {
    follow(FILES, &[]).await;
}

#[tokio::test]
async fn the_tutorial_prints_what_the_page_shows_and_refuses_another_cluster() {
    let url = databases::postgres().fresh("tutorial").await;
    follow(&format!("{TUTORIAL}{OTHER_CLUSTER}"), &[("DB", &url)]).await;
}

#[test]
fn tokens_may_differ_but_not_their_order() {
    let shown = normalize("1000000000000001 is below 1000000000000002");
    let session =
        |a: u8, b: u8| normalize(&format!("200000000000000{a} is below 200000000000000{b}"));
    assert_eq!(session(3, 7), shown);
    assert_ne!(session(7, 3), shown);
    assert_ne!(session(3, 3), shown);
}
