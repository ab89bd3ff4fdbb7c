//! `fencepost guard login`, with a script in place of psql. `tests/integrations/login` has real servers.

use std::{fs, os::unix::fs::PermissionsExt as _};

use fencepost_testing::scratch;
use tempfile::TempDir;

use crate::{Run, binary, finish};

const GATE_URL: &str = "FENCEPOST_GATE_URL";
const ADMITS: &str = "echo 00000 nightly_7";

/// A directory with a `psql` that records its arguments and its password.
struct Psql(TempDir);

impl Psql {
    fn new(script: &str) -> Self {
        let directory = scratch::in_memory();
        let file = directory.path().join("psql");
        let record = r#"printf '%s\n' "$@" "password=$PGPASSWORD" "options=$PGOPTIONS" >"$0.call""#;
        fs::write(&file, format!("#!/bin/sh\n{record}\n{script}\n")).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
        Self(directory)
    }

    /// Runs a job that prints its environment.
    async fn login(&self, options: &[&str], variables: &[(&str, &str)]) -> Run {
        self.run(options, &["/usr/bin/env"], variables).await
    }

    async fn run(&self, options: &[&str], job: &[&str], variables: &[(&str, &str)]) -> Run {
        let mut command = binary();
        command.args(["guard", "login"]).args(options);
        command.arg("--").args(job).env_clear();
        command.env("PATH", self.0.path()).envs([
            ("FENCEPOST_ISSUER", "prod"),
            ("FENCEPOST_RESOURCE", "nightly"),
            ("FENCEPOST_TOKEN", "7"),
            (GATE_URL, "postgres://nightly_gate:s3cret@db.invalid/shop"),
        ]);
        finish(command.envs(variables.iter().copied())).await
    }

    fn call(&self) -> Option<String> {
        fs::read_to_string(self.0.path().join("psql.call")).ok()
    }
}

#[track_caller]
fn assert_line(text: &str, line: &str) {
    assert!(text.lines().any(|it| it == line), "no {line:?} in {text}");
}

#[tokio::test]
async fn the_job_gets_the_login_and_not_the_gate() {
    let psql = Psql::new(ADMITS);
    let variables = [
        ("DATABASE_URL", "postgres://{login}:job@db.invalid/shop"),
        ("DB_USER", "{login}"),
        ("JDBC_URL", "?user={login}&name={login}"),
        ("OTHER", "{login}"),
        ("PGOPTIONS", "-c work_mem=1GB"),
        ("PGPASSWORD", "job"),
    ];
    let run = psql
        .login(&["--fill", "DB_USER, JDBC_URL,"], &variables)
        .await;
    assert_eq!((run.code, &*run.stderr), (Some(0), ""));
    for line in [
        "DATABASE_URL=postgres://nightly_7:job@db.invalid/shop",
        "DB_USER=nightly_7",
        "JDBC_URL=?user=nightly_7&name=nightly_7",
        "OTHER={login}",
        "PGOPTIONS=-c session_authorization=nightly_7 -c work_mem=1GB",
        "PGPASSWORD=job",
        "PGTARGETSESSIONATTRS=read-write",
        "PGUSER=nightly_7",
    ] {
        assert_line(&run.stdout, line);
    }
    assert!(!run.stdout.contains("s3cret") && !run.stdout.contains(GATE_URL));
    assert_line(&psql.call().unwrap(), "options=");
}

#[tokio::test]
async fn an_argument_gets_the_login_only_as_the_user_of_a_url() {
    let psql = Psql::new(ADMITS);
    for (argument, filled) in [
        ("postgres://{login}:job@db", "postgres://nightly_7:job@db"),
        ("--url=pgx5://{login}@db", "--url=pgx5://nightly_7@db"),
        (
            "a://{login}@b c://{login}@d",
            "a://nightly_7@b c://nightly_7@d",
        ),
        ("postgres://${login}:job@db", "postgres://${login}:job@db"),
        ("https://{login}.test/", "https://{login}.test/"),
        ("{login}", "{login}"),
    ] {
        let run = psql.run(&[], &["/bin/echo", argument], &[]).await;
        assert_eq!((run.code, run.stdout.trim()), (Some(0), filled));
    }
}

#[tokio::test]
async fn a_nested_login_keeps_its_placeholders() {
    let psql = Psql::new(ADMITS);
    let line = "URL=postgres://{login}@second fencepost guard login --fill URL -- job";
    for arguments in [vec![line], line.split(' ').collect()] {
        let job = [vec!["/bin/echo"], arguments].concat();
        let run = psql.run(&[], &job, &[]).await;
        assert_eq!((run.code, run.stdout.trim()), (Some(0), line));
    }
}

#[tokio::test]
async fn a_job_may_use_another_server_on_request() {
    let psql = Psql::new(ADMITS);
    for (url, filled) in [("mysql://app@", "mysql://app@"), ("{login}@", "nightly_7@")] {
        let run = psql
            .login(&["--allow-other-users"], &[("DATABASE_URL", url)])
            .await;
        assert_line(&run.stdout, &format!("DATABASE_URL={filled}"));
        assert_line(&run.stdout, "PGUSER=nightly_7");
        assert!(!run.stdout.contains("PGOPTIONS") && !run.stdout.contains("PGTARGET"));
    }
}

#[tokio::test]
async fn the_password_is_no_argument_of_psql() {
    let psql = Psql::new(ADMITS);
    for (url, argument, password) in [
        ("postgres://g:s3cret@a:1,b/db", "g@a:1,b/db", "s3cret"),
        (
            " postgresql://g:s3c@r:#%2F+%@[::1]\r\n",
            "g@[::1]",
            "s3c@r:#/+%",
        ),
        (
            "postgres://g@/db?host=/run&pass%77ord=s3c%26&port=1",
            "g@/db?host=/run&port=1",
            "s3c&",
        ),
        ("postgres://?service=gate", "?service=gate", ""),
    ] {
        let run = psql
            .login(&[], &[(GATE_URL, url), ("PGPASSWORD", "inherited")])
            .await;
        assert_eq!(run.code, Some(0), "{url}: {}", run.stderr);
        let call = psql.call().unwrap();
        assert_line(&call, &format!("--dbname=postgres://{argument}"));
        assert_line(&call, &format!("password={password}"));
        assert!(call.matches("s3c").count() <= 1, "{call}");
    }
}

#[tokio::test]
async fn mistakes_are_named_before_the_call_and_without_a_password() {
    let lease = |name| format!(r#"{{"issuer":"prod","resource":"{name}","token":"7"}}"#);
    let several = format!("[{},{}]", lease("a"), lease("b"));
    let exclusive = format!("[{},{}]", lease("a/exclusive"), lease("a/shared/0"));
    let psql = Psql::new(ADMITS);
    for (option, variable, value, reason) in [
        (
            "",
            GATE_URL,
            "user=g password=s3cret",
            "must begin with postgres://",
        ),
        ("", GATE_URL, "postgres://g:s3cret/x@db", "%40, %2F and %3F"),
        (
            "",
            GATE_URL,
            "postgres://g@db?password=a&s3cret",
            "write & as %26",
        ),
        (
            "",
            GATE_URL,
            "postgres://g@db?sslpassword=s3cret",
            "service file",
        ),
        (
            "",
            "DATABASE_URL",
            "postgres://app:s3cret@db",
            "DATABASE_URL lacks {login}",
        ),
        (
            "--fill=DB_USER",
            "DB_USER",
            "s3cret",
            "DB_USER lacks {login}",
        ),
        ("--fill=DB_USER", "OTHER", "", "DB_USER is not set"),
        ("--fill=URL=s3cret", "OTHER", "", "names of variables"),
        ("--wait=0s", "OTHER", "", "between 1s and 24h"),
        ("", "FENCEPOST_TOKEN", "", "under `fencepost hold"),
        ("", "FENCEPOST_SEQUENCERS", &several, "for one resource"),
        ("", "FENCEPOST_SEQUENCERS", &exclusive, "shared lock"),
        ("", "FENCEPOST_RESOURCE", "a/shared/3", "shared lock"),
    ] {
        let options = Vec::from_iter(option.split_terminator(' '));
        let run = psql.login(&options, &[(variable, value)]).await;
        assert_eq!((run.code, &*run.stdout), (Some(2), ""), "{reason}");
        run.assert_reports(reason);
        assert!(!run.stderr.contains("s3cret"), "{}", run.stderr);
        assert_eq!(psql.call(), None);
    }
}

#[tokio::test]
async fn the_job_does_not_start_unless_the_gate_has_admitted_this_token() {
    for (script, code, reason) in [
        (
            "echo ZF001; echo 'ERROR:  fencepost: stale' >&2",
            3,
            "fencepost: stale\n",
        ),
        (
            "echo 'psql: error: refused' >&2; exit 2",
            4,
            "psql: error: refused",
        ),
        ("echo 55P03", 4, "gave up after"),
        ("echo 3F000", 1, "must name the role NAME_gate"),
        ("echo 3F000", 1, "apply the script"),
        ("echo 42P01", 1, "apply the script"),
        ("echo 00000 nightly_8", 1, "no reason"),
        ("echo 00000 nightly_7; exit 1", 1, "no reason"),
        ("true", 1, "no reason"),
    ] {
        let run = Psql::new(script).login(&[], &[]).await;
        assert_eq!((run.code, &*run.stdout), (Some(code), ""), "{script}");
        run.assert_reports(reason);
    }
    let run = Psql::new(ADMITS)
        .login(&[], &[("PATH", "/nonexistent")])
        .await;
    assert_eq!((run.code, &*run.stdout), (Some(127), ""));
    run.assert_reports("postgresql-client");
}

#[tokio::test]
async fn a_long_wait_is_named_and_ends() {
    let psql = Psql::new("echo 'INFO:  fencepost: waiting for a standby' >&2; exec /bin/sleep 600");
    let run = psql.login(&["--wait=7s"], &[]).await;
    assert_eq!((run.code, &*run.stdout), (Some(4), ""));
    run.assert_reports(
        "fencepost: waiting for a standby\nfencepost: gave up after 7s of waiting for a standby\n",
    );
}
