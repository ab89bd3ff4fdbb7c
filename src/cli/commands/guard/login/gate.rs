//! Calls the procedure of a login with psql, so that the user's usual connection settings apply.

use std::io::{ErrorKind, Write as _};
use std::{pin::pin, process::Stdio, time::Duration};

use fencepost_core::sequencer::Sequencer;
use fencepost_guards::enforcement::LoginScript;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::{environment::prefer_primary, gate_url::GateUrl};
use crate::output::console::{self, ProgressLine};
use crate::output::exit::{Failure, REFUSED, UNAVAILABLE, UNEXPECTED};
use crate::text::duration;

/// The procedure sends such a message before each step that may wait.
const WAITING: &str = "fencepost: waiting for ";
/// How `call.sql` begins to describe an index build that it waits for.
const INDEX_BUILD: &str = "an earlier holder to build ";
const APPLY_AGAIN: &str = "If a restore or a schema tool has dropped a part of the login, or its table of marks, \
    apply the script of `fencepost guard sql --login` again.";
const NOTICE_AFTER: Duration = Duration::from_secs(3);
/// The exit code of psql if it has no connection, or has lost it.
const NO_CONNECTION: i32 = 2;

/// What psql has printed on standard error.
struct Messages {
    awaited: String,
    others: Vec<String>,
}

/// Returns the name of the login, once no earlier holder has a session, and the job sees what the application sees.
pub(super) async fn take_login(
    url: &GateUrl,
    lease: &Sequencer,
    wait: Duration,
    checks_policies: bool,
) -> Result<String, Failure> {
    let mut psql = spawn(url, lease)?;
    let script = script(lease, wait, checks_policies);
    let mut messages = Messages {
        awaited: "the connection to PostgreSQL".to_owned(),
        others: Vec::new(),
    };
    // The server's own limits do not cover a commit, a frozen server, or all steps together.
    let Ok(result) = timeout(wait, converse(&mut psql, &script, &mut messages)).await else {
        return Err(gave_up(wait, &messages));
    };
    result?;
    let output = psql.wait_with_output().await?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let (status, indexes) = printed.split_once('\n').unwrap_or((&printed, ""));
    match status.split_once(' ').unwrap_or((status, "")) {
        ("00000", login) if output.status.success() && is_login_of(lease, login) => {
            warn(&messages.others, login);
            check_indexes(indexes)?;
            Ok(login.to_owned())
        }
        ("55P03", _) => Err(gave_up(wait, &messages)),
        (sqlstate, _) => {
            check_indexes(indexes)?;
            Err(explain(sqlstate, output.status.code(), &messages.others))
        }
    }
}

/// psql replaces no variables inside a `DO` block, so the two numbers become part of the text.
fn script(lease: &Sequencer, wait: Duration, checks_policies: bool) -> String {
    include_str!("call.sql")
        .replace("{index_builds}", include_str!("index_builds.sql"))
        .replace("{token}", &lease.token.to_string())
        .replace("{patience}", &format!("{} milliseconds", wait.as_millis()))
        .replace("{check_job}", &LoginScript::check_job(checks_policies))
}

fn spawn(url: &GateUrl, lease: &Sequencer) -> Result<Child, Failure> {
    let variables = [
        format!("resource={}", lease.resource.as_str()),
        format!("issuer={}", lease.issuer.as_str()),
        "login=".to_owned(),
        "SHOW_CONTEXT=never".to_owned(),
    ];
    let mut psql = Command::new("psql");
    psql.args(["--no-psqlrc", "--no-password", "--quiet"])
        .args(["--tuples-only", "--no-align"])
        .arg(format!("--dbname={}", url.without_password))
        .args(variables.map(|variable| format!("--set={variable}")))
        // These belong to the job. Its password would override the gate's line in `.pgpass`.
        .env_remove("PGOPTIONS")
        .env_remove("PGPASSWORD")
        .envs(url.password.iter().map(|password| ("PGPASSWORD", password)))
        .env("PGCLIENTENCODING", "UTF8")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    prefer_primary(psql.as_std_mut());
    psql.spawn().map_err(|error| {
        let failure = Failure::cannot_run("psql".as_ref(), &error);
        match error.kind() {
            ErrorKind::NotFound => failure.hint(
                "`guard login` needs psql on the PATH. In Debian and Ubuntu, it is in the package postgresql-client.",
            ),
            _ => failure,
        }
    })
}

/// Sends the script, and reads the messages until psql has ended. Shows what a slow call waits for.
async fn converse(psql: &mut Child, script: &str, messages: &mut Messages) -> Result<(), Failure> {
    let mut input = psql.stdin.take().expect("the input is piped");
    // If psql has already ended, its messages say why.
    let _ = input.write_all(script.as_bytes()).await;
    drop(input);
    let mut lines = BufReader::new(psql.stderr.take().expect("the errors are piped")).split(b'\n');
    let (mut progress, mut notice) = (ProgressLine::default(), pin!(sleep(NOTICE_AFTER)));
    loop {
        tokio::select! {
            line = lines.next_segment() => {
                let Some(line) = line? else { break };
                let line = String::from_utf8_lossy(&line);
                match line.split_once(WAITING) {
                    Some((_, awaited)) => awaited.clone_into(&mut messages.awaited),
                    None => messages.others.push(line.trim().to_owned()),
                }
            }
            () = &mut notice => {
                progress.show(format!("{WAITING}{}", messages.awaited));
                notice.set(sleep(NOTICE_AFTER));
            }
        }
    }
    psql.wait().await?;
    Ok(())
}

/// The name goes into variables without escapes.
fn is_login_of(lease: &Sequencer, login: &str) -> bool {
    login.ends_with(&format!("_{}", lease.token))
        && login.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn warn(messages: &[String], login: &str) {
    let _ = console::warn(messages.iter().cloned());
    // The rest of the server's notice may be in another language.
    if messages.iter().any(|message| message.contains("MD5")) {
        let _ = writeln!(
            console::stderr(),
            "  Set the password of {login} again, after SET password_encryption = 'scram-sha-256'."
        );
    }
}

/// Refuses the job if a build has failed during the call. An older invalid index may have nothing to do with this lock.
fn check_indexes(lines: &str) -> Result<(), Failure> {
    let names = |age| lines.lines().filter_map(move |line| line.strip_prefix(age));
    let _ = console::warn(names("old ").map(|name| {
        format!("the index {name} is invalid, and IF NOT EXISTS would skip it; drop it, or build it again")
    }));
    let failed: Vec<&str> = names("new ").collect();
    if failed.is_empty() {
        return Ok(());
    }
    let message = format!(
        "an index build has failed during the take-over, and has left {} invalid",
        failed.join(", ")
    );
    let failure = Failure::new(UNEXPECTED, message)
        .hint("The command did not start, because IF NOT EXISTS would skip an invalid index.");
    let remedy = |name| format!("Before you start it again, run: DROP INDEX CONCURRENTLY {name}");
    Err(failed.into_iter().map(remedy).fold(failure, Failure::hint))
}

fn gave_up(wait: Duration, messages: &Messages) -> Failure {
    let (wait, awaited) = (duration::human(wait), &messages.awaited);
    let failure = Failure::new(
        UNAVAILABLE,
        format!("gave up after {wait} of waiting for {awaited}"),
    )
    .hint("The command did not start. Try again later, or raise --wait.");
    match awaited.starts_with(INDEX_BUILD) {
        true => failure.hint(
            "If the build is stuck, end the process that blocks it. If you end the build itself, drop its invalid index.",
        ),
        false => failure,
    }
}

fn explain(sqlstate: &str, psql_code: Option<i32>, messages: &[String]) -> Failure {
    let code = match sqlstate {
        _ if sqlstate.starts_with("ZF") => REFUSED,
        _ if psql_code == Some(NO_CONNECTION) => UNAVAILABLE,
        _ => UNEXPECTED,
    };
    let mut lines = messages.iter().filter(|line| !line.is_empty());
    let first = lines.next().map_or("psql gave no reason", String::as_str);
    let message = match first.split_once("fencepost: ") {
        Some((_, ours)) => ours.to_owned(),
        None => format!("cannot call the gate: {first}"),
    };
    let failure = lines.fold(Failure::new(code, message), Failure::hint);
    match sqlstate {
        "ZF001" => failure.hint("The command did not start. Acquire the lock again."),
        // The procedure has run, so the URL is right. It lacks a table, that table's row type, or a function.
        "42P01" | "42704" => failure.hint(APPLY_AGAIN),
        "42883" if !first.contains("take_login") => failure.hint(APPLY_AGAIN),
        // There is no such schema, or no such procedure.
        "3F000" | "42883" => failure.hint(APPLY_AGAIN).hint(
            "Otherwise, FENCEPOST_GATE_URL must name the role NAME_gate, and the database in which you have \
             applied that script.",
        ),
        _ => failure.hint("The command did not start."),
    }
}
