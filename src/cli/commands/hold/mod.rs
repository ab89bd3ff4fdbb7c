//! `fencepost hold`: runs a command while holding a resource, several, a slot of a semaphore, or a shared lock.
//!
//! This process acquires and renews. Its child, the [`watchdog`], is the parent of the command, and so knows all [`processes`] of
//! the job. It ends them before the lease can pass to another holder, also if this process is stopped or killed. On a terminal, a
//! further process helps with [`job_control`].
//!
//! [`request`] acquires the [`locks`]. The [`supervisor`] then collects what the watchdog, the [`signals`] and the [`deadlines`]
//! report, and [`phase`] has the rules for it. [`command_end`] words the result, and [`lease_end`] deals with the lease afterwards.

mod blocked_signals;
mod command_end;
mod deadlines;
mod exec;
pub(crate) mod flock;
mod grant_end;
mod helper;
mod job_control;
mod lease_end;
mod locks;
mod maximum;
mod nesting;
mod orphans;
mod phase;
mod process_names;
mod process_tree;
mod processes;
mod relay;
mod request;
mod runnable;
mod shared_lock;
mod signals;
mod stop_warning;
mod supervisor;
mod terminal;
mod watchdog;

use std::{env, ffi::OsString, io::Write as _, time::Duration};

use clap::Parser as _;
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, ResourceName},
    slew::SlewDetector,
};
use maximum::Maximum;
use phase::Rules;
use rustix::process::Signal;
use signals::Signals;
use terminal::Terminal;

use crate::output::console;
use crate::output::exit::{self, Failure, HOLD_FAILED, HOLD_UNAVAILABLE, NOT_HELD};
use crate::session::caller::{self, Caller};
use crate::session::{connection, tickets};
use crate::text::duration;

const AFTER_HELP: &str = "\
fencepost acquires the lock, renews its lease while the command runs, and releases it when the command ends. The \
command gets FENCEPOST_RESOURCE, FENCEPOST_TOKEN and FENCEPOST_ISSUER in its environment, and all three as JSON \
in FENCEPOST_SEQUENCER. It should send the token with every write: a paused process can outlive its lease, and \
only a check of the token at the resource can stop its late write.

With several resources, the command runs only while it has all of them. It gets a JSON array in \
FENCEPOST_SEQUENCERS instead of the variables above.

With --slots N, the resource is a semaphore, and up to N commands run at once. Each command holds one slot, such \
as RESOURCE/slots/0. Its token protects against earlier holders of that slot, but not against the other slots.

With --shared or --exclusive, the resource is a shared lock: up to 256 commands with --shared run together, and \
one with --exclusive runs alone. The first exclusive command that waits keeps later shared ones out, so give both \
sides a --wait. While a shared lock is in use, the cluster refuses a hold of its name without these options.

A shared command gets the usual variables for a slot, such as RESOURCE/shared/7. An exclusive command instead gets \
FENCEPOST_SEQUENCERS, with 257 entries. It presents all of them in each transaction, so that the database refuses \
a paused holder of either side. docs/command-line.md has a script for this.

If one hold runs another, these variables describe only the inner one. FENCEPOST_ALL_LEASES is a JSON array with \
the leases of the inner hold and of all enclosing ones.

With --resume, the command takes over a lock from another process, and gets a new token. That process creates \
the ticket with `fencepost detach` or a client library. If several processes resume the same ticket, at most one \
runs its command. A refused ticket does not mean that the work is done: it may have expired, or its worker may \
have failed. The ticket stays valid if the command is missing or not executable, but not if the command runs and \
fails.

If the lease cannot be renewed, the command gets SIGTERM (--grace before the lease ends) and then SIGKILL, \
before another holder can acquire the resource. If the lease was revoked, it gets SIGKILL immediately. With \
the default TTL, an outage of 15s can end the command, so give a long job a longer --ttl, such as 5m.

A command that hangs or is suspended keeps the lock, because fencepost goes on renewing it. Use --at-most to set \
a time limit. The command gets SIGTERM shortly before the limit (see --grace) and SIGKILL at the limit, and \
fencepost then releases the lock.

fencepost forwards the signals that it receives to the command, except ignored ones, such as SIGHUP under nohup.

The job is the command and all its descendants. If the command succeeds and leaves processes running, as `upload &` \
does, fencepost keeps the lock and waits for them until --at-most, or else for 10 minutes; then it ends them and exits \
with 124. After an error, it waits only for --grace. In both cases, it neither waits for daemons nor ends them. A daemon \
is a process in another session whose parent has exited, as after `setsid service &`.

Daemons are ended too, after --grace, if the command dies of a signal other than SIGPIPE, exits with 134, 137, 139 or \
143, or exits after a forwarded SIGTERM. So start a lasting service through the service manager. If fencepost itself \
stops the command, it ends all processes and exits with 124, even if the command exits with 0.

On macOS, fencepost can end only the command's process group. A process that leaves this group, such as one that \
a script starts with `timeout`, keeps running without the lock.

If several machines start a job on the same schedule, use --at-least. Otherwise a short job can finish before a \
machine with a late clock starts it, and so run twice. A job that fails or is cancelled releases the lock at once, so \
that a retry can run it. A machine with a late clock may then also run it; --keep-after-failure prevents both. With \
--exclusive, the minimum hold would block all shared commands, so put it on an outer plain hold of another name.

Exit codes: that of the command, or 128 + the signal that ended it. fencepost itself exits with:
  121  Some processes of the command could not be ended.
  122  The cluster is unavailable. The command did not run.
  123  The lock was not granted. The command did not run.
  124  fencepost has stopped the job, usually because its lease ran out or it ran for too long.
  125  Any other error occurred.
  126  The command cannot be run.
  127  The command was not found.

Examples:
  fencepost hold nightly-report -- ./run-report
  fencepost hold nightly-report --ttl 5m --wait 10m -- ./run-report --fast
  fencepost hold nightly-report --at-least 5m --at-most 2h --conflict-exit-code 0 -- ./run-report   # from cron
  fencepost hold accounts/3 accounts/7 --wait 1m -- ./transfer
  fencepost hold encoders --slots 3 --wait 1h -- ./encode film.mkv
  fencepost hold catalog --shared --wait 10m -- ./upload
  fencepost hold catalog --exclusive --wait 10m -- ./collect
  fencepost hold --resume \"$TICKET\" -- ./rebuild
  fencepost hold --resume - -- ./rebuild < ticket   # also works through ssh
  fencepost hold db-migration --ttl 10s -- sh -c 'migrate --token \"$FENCEPOST_TOKEN\"'";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
#[command(
    override_usage = "fencepost hold [OPTIONS] <RESOURCE>... -- <COMMAND>...
       fencepost hold [OPTIONS] --resume <TICKET> -- <COMMAND>..."
)]
pub(crate) struct Args {
    /// Name of the resource, 1 to 160 characters; up to 64 names, followed by `--` and the command
    #[arg(required_unless_present = "resume", value_name = "RESOURCE")]
    resources: Vec<ResourceName>,

    /// Take over the lock of this ticket instead of acquiring a resource; - reads it from standard input
    #[arg(long, value_name = "TICKET", conflicts_with_all = ["resources", "slots", "take_over", "wait"])]
    resume: Option<String>,

    /// Hold one of N slots of the resource, 1 to 64, so that up to N commands run at once
    #[arg(long, value_name = "N", conflicts_with = "take_over")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=64), allow_negative_numbers = true)]
    slots: Option<u32>,

    /// Run together with other commands that use --shared, but not with one that uses --exclusive; the name has
    /// at most 149 characters
    #[arg(long, conflicts_with = "exclusive")]
    shared: bool,

    /// Run alone among the commands that use --shared or --exclusive
    #[arg(long)]
    exclusive: bool,

    /// Name of the holder, to which a random suffix is added, so that commands with the same name exclude each
    /// other [default: user@host:pid]
    #[arg(long, short = 'H', env = "FENCEPOST_HOLDER", value_name = "NAME")]
    holder: Option<Holder>,

    /// Use the holder's name without a random suffix. If an earlier command with --take-over and the same name
    /// still holds the lock, this command takes it, and the earlier one is killed when it notices the loss
    #[arg(long, requires = "holder")]
    take_over: bool,

    /// Lease duration, 100ms to 24h; fencepost renews the lease after a third of this time [default: 30s, or
    /// --at-most if that is shorter, but at least 2s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl)]
    #[arg(allow_hyphen_values = true)]
    ttl: Option<Ttl>,

    /// If another holder has the resource, wait in the queue for up to this long, at most 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_wait)]
    #[arg(allow_hyphen_values = true)]
    wait: Option<Duration>,

    /// Keep the resource locked for at least this long, 100ms to 24h, even if the command succeeds earlier or this
    /// machine crashes; a shorter TTL is raised to this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    at_least: Option<Ttl>,

    /// Apply --at-least also if the command fails, for a job that must not run twice
    #[arg(long, requires = "at_least")]
    keep_after_failure: bool,

    /// End the command and release the resource after this long, 100ms to 365days; time in the queue does not count
    #[arg(long, value_name = "DURATION", value_parser = maximum::parse, allow_hyphen_values = true)]
    at_most: Option<Duration>,

    /// After the command, end its remaining processes after --grace, and keep its exit code; for helpers that never
    /// end, such as those of ssh
    #[arg(long)]
    end_remaining: bool,

    /// Exit with this code, and without a message, if another holder has the resource or has used the ticket
    /// [default: 123, with a message]
    #[arg(long, value_name = "CODE")]
    conflict_exit_code: Option<u8>,

    /// How long before the end of the lease or of --at-most the command gets SIGTERM, and how long its remaining
    /// processes may run if it has failed; must be less than half of both the TTL and --at-most [default: a sixth
    /// of the shorter one, at most 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    grace: Option<Duration>,

    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// The other processes of `hold`.
#[derive(Debug, clap::Parser)]
enum Helper {
    #[command(name = exec::NAME)]
    Exec(exec::Args),
    #[command(name = relay::NAME)]
    Relay(relay::Args),
    #[command(name = watchdog::NAME)]
    Watchdog,
}

/// The exit code for wrong arguments. `hold` has its own, because the usual codes belong to its command.
pub(crate) fn usage_code(command: clap::Command) -> u8 {
    let lenient = command.ignore_errors(true).try_get_matches();
    let is_hold = lenient.is_ok_and(|matches| matches.subcommand_name() == Some("hold"));
    if is_hold { HOLD_FAILED } else { exit::USAGE }
}

/// Runs a helper, if this process is one. Each command waits for two helpers, so they do not build the tree of all commands.
pub(crate) fn run_helper() -> Option<exit::CommandResult> {
    env::args_os()
        .nth(1)
        .filter(|first| first == helper::HELPER)?;
    Some(match Helper::try_parse_from(env::args_os().skip(1)) {
        Ok(Helper::Exec(args)) => exec::run(&args),
        Ok(Helper::Relay(args)) => relay::run(&args),
        Ok(Helper::Watchdog) => watchdog::run(),
        Err(error) => Err(Failure::new(HOLD_FAILED, error)),
    })
}

pub(crate) fn run(mut args: Args, connection: &connection::Options) -> exit::CommandResult {
    shared_lock::check(&args)?;
    // Standard input may block, so this comes before the signals are caught.
    args.resume = read_ticket(&args).map_err(|failure| failure.map_code(|_| HOLD_FAILED))?;
    let terminal = Terminal::open();
    let mut signals = Signals::listen(terminal.as_ref())
        .map_err(|error| Failure::from(error).map_code(|_| HOLD_FAILED))?;
    let mut command_result = Ok(());
    let result = caller::run(connection, |caller| async {
        command_result = hold(args, caller, terminal, &mut signals).await?;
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
    match command_result {
        Err(failure)
            if signals.is_interrupted && failure.code() == signals::exit_code(Signal::INT) =>
        {
            let _ = exit::report(Err(failure.clone()));
            signals.end_by_interrupt();
            Err(failure.without_message())
        }
        result => result,
    }
}

/// Returns the text of the ticket that `--resume` names.
fn read_ticket(args: &Args) -> Result<Option<String>, Failure> {
    let Some(argument) = &args.resume else {
        return Ok(None);
    };
    // The variable is meant for other commands too.
    let from_variable = env::var("FENCEPOST_HOLDER").ok();
    if args.holder.is_some() && args.holder != from_variable.and_then(|name| name.parse().ok()) {
        let message = "--holder cannot be used with --resume, because the ticket names the holder";
        return Err(Failure::new(HOLD_FAILED, message));
    }
    Ok(Some(tickets::read(argument)?.to_string()))
}

/// Returns the result of the command, or the reason why it did not run.
async fn hold(
    args: Args,
    caller: Caller,
    terminal: Option<Terminal>,
    signals: &mut Signals,
) -> Result<exit::CommandResult, Failure> {
    let grace = grace(&args)?;
    check_combinations(&args)?;
    let _ = console::warn(shared_lock::warnings(&args));
    if args.resume.is_some()
        && let Err(failure) = runnable::check(&args.command[0])
    {
        return Ok(Err(failure.hint("This command has not used the ticket.")));
    }
    signals.start_recording();
    let result = tokio::select! {
        biased;
        signal = signals.recv_terminating() => Err(signal),
        acquired = request::acquire(&args, &caller) => Ok(acquired),
        never = nesting::warn_if_blocked(&args, &caller) => never,
    };
    let locks = match result {
        Ok(acquired) => match acquired? {
            Ok(locks) => locks,
            Err(refused) => return Ok(Err(refused)),
        },
        Err(signal) => {
            let code = signals::exit_code(signal);
            return Ok(Err(request::interrupt(&args, &caller, code).await));
        }
    };
    let client = &caller.client;
    tokio::spawn(SlewDetector::default().run(|slew| print_notice_in_background(slew.to_string())));
    let rules = Rules {
        grace,
        maximum: Maximum::new(client.now(), args.at_most),
        ends_remaining: args.end_remaining,
    };
    let (command, ttl) = (&args.command, args.lease().as_duration());
    let (result, end) =
        supervisor::run(command, client, &locks, ttl, rules, terminal, signals).await;
    let was_held = lease_end::end_leases(locks, end, &args, client, signals).await;
    Ok(result.and(was_held))
}

fn check_combinations(args: &Args) -> Result<(), Failure> {
    if args.slots.is_some() && args.resources.len() > 1 {
        let message = format!("--slots needs one resource, not {}", args.resources.len());
        return Err(Failure::new(HOLD_FAILED, message));
    }
    let at_least = args.at_least.map_or(Duration::ZERO, Ttl::as_duration);
    if args.at_most.is_some_and(|at_most| at_most < at_least) {
        let at_least = duration::exact(at_least);
        let message = format!("--at-most must not be shorter than --at-least, which is {at_least}");
        return Err(Failure::new(HOLD_FAILED, message));
    }
    Ok(())
}

/// The time between SIGTERM and the end of the lease.
fn grace(args: &Args) -> Result<Duration, Failure> {
    let ttl = args.lease().as_duration();
    let (name, limit) = match args.at_most {
        Some(at_most) if at_most <= ttl => ("--at-most", at_most),
        _ => ("the TTL", ttl),
    };
    match args.grace {
        None => Ok((limit / 6).min(Duration::from_secs(5))),
        Some(grace) if grace < limit / 2 => Ok(grace),
        Some(_) => {
            let half = duration::human(limit / 2);
            let message = format!("--grace must be less than half of {name}, so less than {half}");
            Err(Failure::new(HOLD_FAILED, message))
        }
    }
}

/// Prints the message on another thread, so that a full pipe cannot delay the renewals.
fn print_notice_in_background(text: String) {
    let _ = std::thread::Builder::new().spawn(move || print_notice(&text));
}

/// Uses another thread for the same reason as [`print_notice_in_background`].
fn print_warning(warning: String) {
    let _ = std::thread::Builder::new().spawn(move || console::warn([warning]));
}

/// Prints a message on standard error, because standard output belongs to the command.
fn print_notice(text: &str) {
    let _ = writeln!(console::stderr(), "fencepost: {text}");
}
