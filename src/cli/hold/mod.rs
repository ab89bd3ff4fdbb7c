//! `fencepost hold`: runs a command while holding a resource.
//!
//! Three processes take part. This process acquires, renews and waits. The command runs in its own process
//! group; Linux kills it when this process ends ([`exec`]), and this process ends the whole group before
//! the lease can pass to another holder. The [`watchdog`] does the same if this process is stopped or killed:
//! it knows the deadline of the lease, and notices immediately when this process exits.

mod command;
mod exec;
mod grant_end;
mod lease_end;
mod mark;
mod orphans;
mod signals;
mod supervisor;
mod terminal;
mod watchdog;

use std::{cell::Cell, ffi::OsString, io::Write as _, time::Duration};

use fencepost::{Client, HeldBy, HeldLock, HoldError};
use fencepost_core::{
    grant::{LeftHow, Ttl},
    resource::{Holder, ResourceName},
    slew::{Slew, SlewDetector},
};
use signals::ForwardedSignals;

use super::{
    acquire::{HeldJson, LeftJson},
    caller::{self, Caller, NextStep},
    connection, console, duration,
    exit::{self, Failure, HOLD_FAILED, HOLD_UNAVAILABLE, NOT_HELD},
    queue::print_position,
    shell::quote,
};

/// The delay before another attempt if the outcome of the first one is unknown.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The name of the hidden command that runs the other two processes.
pub(super) const HELPER: &str = "hold-helper";

const AFTER_HELP: &str = "\
fencepost renews the lease while the command runs, and releases the resource when the command ends. The \
command gets FENCEPOST_RESOURCE, FENCEPOST_TOKEN and FENCEPOST_ISSUER in its environment, and all three as \
JSON in FENCEPOST_SEQUENCER. It should send the token with every write: only a guard at the resource can \
stop a late write.

If the lease cannot be renewed, the command gets SIGTERM (--grace before the lease ends) and then SIGKILL, \
before another holder can acquire the resource. If the lease was revoked, it gets SIGKILL immediately.

fencepost forwards its signals to the command. When the command ends, fencepost also ends the processes that \
it has left behind, except daemons.

A job that several machines start at the same time needs --at-least: otherwise a machine whose clock is late \
runs a short job again.

Exit codes: that of the command, or 128 + the signal that ended it. fencepost itself exits with 121 if \
processes of the command could not be ended, 122 if the cluster is unavailable, 123 if the resource was not \
granted (in both cases the command did not run), 124 if the command was ended because the lease was lost, \
125 after any other error, 126 if the command cannot be run, 127 if the command was not found.

Examples:
  fencepost hold nightly-report -- ./run-report
  fencepost hold nightly-report --wait 10m -- ./run-report --fast
  fencepost hold nightly-report --at-least 5m --conflict-exit-code 0 -- ./run-report   # from cron
  fencepost hold db-migration --ttl 10s -- sh -c 'migrate --token \"$FENCEPOST_TOKEN\"'";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Name of the resource, 1 to 160 characters
    resource: ResourceName,

    /// Name of the holder, to which a random suffix is added, so that commands with the same name exclude each
    /// other [default: user@host:pid]
    #[arg(long, short = 'H', env = "FENCEPOST_HOLDER", value_name = "NAME")]
    holder: Option<Holder>,

    /// Use the name without a suffix: if an earlier command with --take-over and the same name still holds the
    /// resource, this one gets it, and the earlier one is killed when it notices
    #[arg(long, requires = "holder")]
    take_over: bool,

    /// Lease duration, 100ms to 24h; fencepost renews the lease after a third of this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "30s")]
    #[arg(allow_hyphen_values = true)]
    ttl: Ttl,

    /// If another holder has the resource, wait in the queue for up to this long, at most 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_wait)]
    #[arg(allow_hyphen_values = true)]
    wait: Option<Duration>,

    /// Keep the resource locked for at least this long, 100ms to 24h, even if the command ends earlier or this
    /// machine crashes; a shorter TTL is raised to this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    at_least: Option<Ttl>,

    /// Exit with this code, and without a message, if another holder has the resource [default: 123, with a
    /// message]
    #[arg(long, value_name = "CODE")]
    conflict_exit_code: Option<u8>,

    /// Time between SIGTERM and the end of the lease, less than half of the TTL [default: a sixth of the TTL,
    /// at most 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    grace: Option<Duration>,

    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

impl Args {
    /// The name under which this command acquires the resource.
    fn holder(&self, client: &Client) -> Holder {
        match &self.holder {
            Some(name) if self.take_over => name.clone(),
            name => client.unique_holder(name.as_ref()),
        }
    }

    /// The TTL of the lease. It covers `--at-least` from the start, in case this machine crashes.
    fn lease(&self) -> Ttl {
        self.at_least
            .map_or(self.ttl, |at_least| at_least.max(self.ttl))
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct HelperArgs {
    #[command(subcommand)]
    helper: Helper,
}

#[derive(Debug, clap::Subcommand)]
enum Helper {
    #[command(name = exec::NAME)]
    Exec(exec::Args),
    #[command(name = watchdog::NAME)]
    Watchdog(watchdog::Args),
}

/// The exit code for wrong arguments. `hold` has its own, because the usual codes belong to its command.
pub(super) fn usage_code() -> u8 {
    let lenient = super::command().ignore_errors(true).try_get_matches();
    let is_hold = lenient.is_ok_and(|matches| matches.subcommand_name() == Some("hold"));
    if is_hold { HOLD_FAILED } else { exit::USAGE }
}

pub(super) fn run_helper(args: HelperArgs) -> exit::CommandResult {
    match args.helper {
        Helper::Exec(args) => exec::run(&args),
        Helper::Watchdog(args) => watchdog::run(&args),
    }
}

pub(super) fn run(args: Args, connection: &connection::Options) -> exit::CommandResult {
    let command_result = Cell::new(Ok(()));
    let result = caller::run(connection, |caller| async {
        command_result.set(hold(args, caller).await?);
        Ok(())
    });
    // The usual codes belong to the command, so earlier errors get other codes.
    result.map_err(|failure| {
        failure.map_code(|code| match code {
            exit::REFUSED => NOT_HELD,
            exit::UNAVAILABLE | exit::UNKNOWN_OUTCOME => HOLD_UNAVAILABLE,
            exit::UNEXPECTED | exit::USAGE => HOLD_FAILED,
            other => other,
        })
    })?;
    command_result.replace(Ok(()))
}

/// Returns the result of the command, or the reason why it did not run.
async fn hold(args: Args, caller: Caller) -> Result<exit::CommandResult, Failure> {
    let grace = grace(&args)?;
    let mut signals = ForwardedSignals::listen()?;
    let result = tokio::select! {
        biased;
        signal = signals.recv_terminating() => Err(signal),
        acquired = acquire(&args, &caller) => Ok(acquired),
    };
    let held = match result {
        Ok(acquired) => match acquired? {
            Ok(held) => held,
            Err(refused) => return Ok(Err(refused)),
        },
        Err(signal) => {
            caller.withdraw_interrupted().await;
            let code = signals::exit_code(signal);
            return Ok(Err(Failure::new(
                code,
                "interrupted before the command started",
            )));
        }
    };
    let client = &caller.client;
    tokio::spawn(SlewDetector::default().run(print_slew));
    let held_since = client.now();
    let command_result = supervisor::run(&args.command, client, &held, grace, &mut signals).await;
    // If the command cannot be run here, another machine can try it immediately.
    let cannot_run = [exit::COMMAND_NOT_RUNNABLE, exit::COMMAND_NOT_FOUND];
    let has_run =
        !matches!(&command_result, Ok(Err(failure)) if cannot_run.contains(&failure.code()));
    let at_least = args.at_least.filter(|_| has_run);
    let at_least = at_least.map_or(Duration::ZERO, Ttl::as_duration);
    let rest = at_least.saturating_sub(client.now().since(held_since));
    let (resource, remaining) = (held.resource().clone(), held.remaining());
    let lease_end = async {
        match command_result {
            Ok(_) if rest.is_zero() => lease_end::release(held).await,
            Ok(_) => lease_end::release_after(rest, client, held).await,
            Err(_) => lease_end::leave(held),
        }
    };
    tokio::select! {
        biased;
        () = lease_end => {}
        () = signals.recv_second_terminating() => print_notice(&format!(
            "interrupted before {resource} was released: it may stay locked for {}",
            duration::human(remaining)
        )),
    }
    Ok(command_result.unwrap_or_else(Err))
}

/// The time between SIGTERM and the end of the lease.
fn grace(args: &Args) -> Result<Duration, Failure> {
    let ttl = args.lease().as_duration();
    match args.grace {
        None => Ok((ttl / 6).min(Duration::from_secs(5))),
        Some(grace) if grace < ttl / 2 => Ok(grace),
        Some(_) => {
            let half = duration::human(ttl / 2);
            let message = format!("--grace must be less than half of the TTL, which is {half}");
            Err(Failure::new(HOLD_FAILED, message))
        }
    }
}

/// Acquires the resource. The inner error is a refusal, and has the exit code of `hold`.
async fn acquire(args: &Args, caller: &Caller) -> Result<Result<HeldLock, Failure>, Failure> {
    let holder = args.holder(&caller.client);
    let result = tokio::select! {
        result = acquire_as(&holder, args, &caller.client) => result,
        never = print_position(caller, &args.resource, &holder), if args.wait.is_some() => {
            match never {}
        }
    };
    let refused = match result {
        Ok(held) => return Ok(Ok(held)),
        Err(HoldError::HeldByOther { by, .. }) => refuse_held(args, caller, &by),
        Err(HoldError::LeftQueue { how, .. }) => refuse_queued(args, caller, how),
        Err(ended @ HoldError::Ended { .. }) => {
            Failure::new(NOT_HELD, ended).hint("The command did not run.")
        }
        Err(HoldError::Failed(error)) => {
            caller.withdraw_interrupted().await;
            let next = NextStep::repeat(format!(
                "The command did not run. If the request takes effect after all, the resource is locked for {}. \
                 Then try again:",
                duration::human(args.lease().as_duration())
            ));
            return Err(caller.report_error(&error, &next));
        }
    };
    Ok(Err(refused))
}

/// Acquires the resource as `holder`.
///
/// A request whose outcome is unknown may have left a grant, which would make the next `hold` fail or skip its
/// command. In this case, retries as the same holder, which takes over such a grant, until its lease would have ended.
async fn acquire_as(holder: &Holder, args: &Args, client: &Client) -> Result<HeldLock, HoldError> {
    let ttl = args.lease();
    let hold = client.hold(&args.resource).take_over(holder).ttl(ttl);
    let first = hold.clone().wait(args.wait.unwrap_or_default());
    let unknown = match first.await {
        Err(HoldError::Failed(error)) if error.can_have_had_effect() && error.may_retry() => error,
        result => return result,
    };
    let limit = ttl.as_duration();
    print_notice(&format!(
        "the resource may have been granted; trying again for up to {} ({unknown})",
        duration::human(limit)
    ));
    let retries = async {
        loop {
            tokio::time::sleep(RETRY_DELAY).await;
            match hold.clone().await {
                Err(HoldError::Failed(error)) if error.may_retry() => {}
                result => return result,
            }
        }
    };
    let result = tokio::time::timeout(limit, retries).await;
    result.unwrap_or_else(|_| Err(unknown.into()))
}

fn refuse_held(args: &Args, caller: &Caller, by: &HeldBy) -> Failure {
    let resource = quote(args.resource.as_str());
    let holder = by.holder.as_ref().map(Holder::as_str);
    let name = holder.unwrap_or("a holder that has released it in the meantime");
    let failure = Failure::new(NOT_HELD, format_args!("{resource} is held by {name}"))
        .hint("The command did not run. Use --wait to wait for the resource.");
    let json = HeldJson::new(args.resource.as_str(), by);
    conflict(args, caller.refuse(failure, &json))
}

fn refuse_queued(args: &Args, caller: &Caller, how: LeftHow) -> Failure {
    let resource = quote(args.resource.as_str());
    let message = match how {
        LeftHow::WaitedOut => format!("{resource} did not become free in time"),
        how => format!("the queued request for {resource} was {how}"),
    };
    let failure = Failure::new(NOT_HELD, message).hint("The command did not run.");
    let refused = caller.refuse(failure, &LeftJson::new(args.resource.as_str(), how));
    match how {
        LeftHow::WaitedOut => conflict(args, refused),
        _ => refused.err().unwrap_or_else(|| Failure::silent(NOT_HELD)),
    }
}

/// The failure if another holder has the resource. Scripts that expect this choose its code, and want no message.
fn conflict(args: &Args, refused: exit::CommandResult) -> Failure {
    let failure = refused.err().unwrap_or_else(|| Failure::silent(NOT_HELD));
    match args.conflict_exit_code {
        Some(code) => failure.map_code(|_| code).without_message(),
        None => failure,
    }
}

/// Prints the warning on another thread, so that a full pipe cannot delay the renewals.
fn print_slew(slew: Slew) {
    let _ = std::thread::Builder::new().spawn(move || print_notice(&slew.to_string()));
}

/// Prints a message on standard error, because standard output belongs to the command.
fn print_notice(text: &str) {
    let _ = writeln!(console::stderr(), "fencepost: {text}");
}
