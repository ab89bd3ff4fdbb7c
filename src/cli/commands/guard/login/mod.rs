//! `fencepost guard login`: runs a command with a PostgreSQL login that earlier holders cannot use.
//!
//! [`gate`] calls the login's procedure, with the connection of [`gate_url`], and [`environment`] passes the login to the
//! command. [`other_users`] refuses a command that could bypass it. `fencepost guard sql --login` creates the login.

mod connection;
mod environment;
mod gate;
mod gate_url;
mod other_users;
mod settings;

use std::{ffi::OsString, os::unix::process::CommandExt as _, process::Command, time::Duration};

use fencepost_core::sequencer::Sequencer;

use self::environment::{Environment, fill_arguments};
use self::gate_url::GateUrl;
use super::held::held_locks;
use crate::output::exit::{self, Failure, USAGE};
use crate::session::{caller, shared_lock};
use crate::text::duration;

pub(super) const NOT_SHARED: &str = "a fenced login does not fit a shared lock, because each holder would end the sessions of \
    the others; hold an ordinary lock, or fence each transaction";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it under `fencepost hold`, after you have applied `fencepost guard sql --login NAME`. It renames the login to \
NAME_TOKEN, ends the sessions of earlier holders, and then becomes the command. So the command needs no change, and \
all its tables and schema changes are fenced. All holders of the lock must use the login, and connect directly to \
the primary. If an earlier holder is building an index with CONCURRENTLY, it waits for that build first. \
docs/guards/login.md has more.

It needs psql, and the variable FENCEPOST_GATE_URL, such as postgres://nightly_gate:PASSWORD@db/shop. The usual \
settings of psql apply, such as PGHOST and ~/.pgpass. The command does not inherit this variable.

The command gets the login's name in PGUSER, and in place of {login} in DATABASE_URL. In its arguments, {login} is \
replaced only as the user of a URL, and after user= or username=. Other users of the machine can see arguments, so \
keep passwords out of them.

The command does not start if a variable or an argument leads to the same database as another user. PGOPTIONS also \
makes the server refuse other users, and PGTARGETSESSIONATTRS avoids standbys. Drivers such as JDBC ignore these two, \
and could still use credentials from a file. So take the old password away from the job.

The login gets the settings of the application's role, such as search_path. The command does not start if the login \
lacks one that can decide what it sees, such as a tenant.

Exit codes if the command has not started: 1 unexpected error; 2 usage; 3 refused, for example a stale token; 4 no \
connection, or --wait has passed; 126 or 127 psql or the command cannot be run. Otherwise the exit code is the \
command's, which can equal one of these.

Examples:
  fencepost hold nightly -- fencepost guard login -- ./manage.py send_invoices
  FLYWAY_USER='{login}' fencepost hold schema -- fencepost guard login --fill FLYWAY_USER -- flyway migrate")]
pub(crate) struct Args {
    #[command(flatten)]
    environment: environment::Options,
    /// Start the command even if a row-level security policy uses `session_user`, which is the login and not the
    /// application's role. Such a policy can hide rows without an error
    #[arg(long)]
    allow_session_user: bool,
    /// Give up if the database has not admitted the token after this long. The default outlasts a stalled login of
    /// another client, which PostgreSQL ends after 60s
    #[arg(long, value_name = "TIME", default_value = "70s", value_parser = parse_wait)]
    wait: Duration,
    /// Command to run, and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

fn parse_wait(text: &str) -> Result<Duration, String> {
    let wait = duration::parse(text)?;
    match wait.as_millis() {
        1_000..=86_400_000 => Ok(wait),
        _ => Err("it must be between 1s and 24h".to_owned()),
    }
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    // All mistakes that can be found here come before the call, which ends other sessions.
    let lease = only_lease()?;
    let url = GateUrl::from_variable()?;
    let environment = Environment::read(&args.environment)?;
    other_users::refuse(&url, &lease, &args.command)?;
    let call = gate::take_login(&url, &lease, args.wait, !args.allow_session_user);
    let login = caller::runtime()?.block_on(call)?;

    let (program, arguments) = args.command.split_first().expect("clap requires a command");
    let mut command = Command::new(program);
    command.args(fill_arguments(arguments, &login));
    environment.export(&login, &mut command);
    Err(Failure::cannot_run(program, &command.exec()))
}

fn only_lease() -> Result<Sequencer, Failure> {
    let held =
        held_locks().map_err(|it| it.hint("Run this under `fencepost hold RESOURCE --`."))?;
    match &held[..] {
        [first, ..] if shared_lock::lock_of(&first.resource).is_some() => {
            Err(Failure::new(USAGE, NOT_SHARED))
        }
        [lease] => Ok(lease.clone()),
        _ => {
            let message = format!(
                "a fenced login is for one resource, because the name of its role has one token, but `hold` has {}",
                held.len()
            );
            Err(Failure::new(USAGE, message)
                .hint("Hold one lock for the whole job, or fence each transaction."))
        }
    }
}
