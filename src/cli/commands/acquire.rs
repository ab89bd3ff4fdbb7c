//! `fencepost acquire`: acquires a resource and prints its token.

use std::slice;
use std::time::Duration;

use fencepost::{
    AcquireRequest, AcquiredGrant, EndedGrant, HeldBy, HeldLock, HoldError, RequestKey,
};
use fencepost_core::grant::{EndedHow, LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};

use crate::os::stop_signals::StopSignals;
use crate::output::exit::{self, Failure, REFUSED};
use crate::output::json::{EndedJson, HeldJson, LeftJson};
use crate::output::{OutputFormat, console, stage};
use crate::session::caller::{Caller, NextStep};
use crate::session::grant_notes::GrantNotes;
use crate::session::{granted, holder, queue, shared_lock};
use crate::text::duration;
use crate::text::shell::quote;

const AFTER_HELP: &str = "\
Acquires the lock and prints its fencing token. Send the token with every write, so that the resource can refuse \
late writes of earlier holders. The lock expires after --ttl unless you run `fencepost renew`. To have it \
renewed and released for you, use `fencepost hold`.

If another holder has the resource, the command exits with code 3. With --wait it waits in a queue instead, \
first come, first served; Ctrl-C leaves the queue.

Each acquire is another holder, even with the same --holder, because a random suffix is added to the name. To \
renew or release the lock from another script, give both commands the same --holder.

Examples:
  fencepost acquire nightly-report
  fencepost acquire nightly-report --holder worker-7 --ttl 5m
  fencepost acquire nightly-report --wait 10m
  TOKEN=$(fencepost acquire nightly-report --quiet) && run-report \"$TOKEN\"";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Name of the resource, 1 to 160 characters
    resource: ResourceName,

    /// Name of the holder, to which a random suffix is added, so that commands with the same name exclude each
    /// other [default: user@host:pid]
    #[arg(long, short = 'H', env = "FENCEPOST_HOLDER", value_name = "NAME")]
    holder: Option<Holder>,

    /// Use the holder's name without a random suffix. If an earlier command with --take-over and the same name
    /// still holds the lock, this command takes it, although the earlier job may still run
    #[arg(long, requires = "holder", overrides_with = "no_take_over")]
    take_over: bool,

    /// Cancels an earlier --take-over. Scripts written for 0.2.0 may pass it.
    #[arg(long, hide = true)]
    no_take_over: bool,

    /// Lease duration, 100ms to 24h; the grant expires unless it is renewed within this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "30s")]
    #[arg(allow_hyphen_values = true)]
    ttl: Ttl,

    /// If another holder has the resource, wait in the queue for up to this long, at most 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_wait)]
    #[arg(allow_hyphen_values = true)]
    wait: Option<Duration>,

    /// Print only the token, for scripts
    #[arg(long, short)]
    quiet: bool,

    /// Retry an earlier request, whose id was printed with its error; the request takes effect at most once
    /// (with --wait, a request that has lost its place in the queue is sent again with a new id)
    #[arg(long, value_name = "ID")]
    request_id: Option<RequestKey>,
}

/// Holds the resource, and leaves it to the script.
pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let resource = args.resource.clone();
    let _ = console::warn(shared_lock::warn_of_part(&resource));
    let holder = match (&args.holder, &args.request_id) {
        (Some(name), _) if args.take_over => name.clone(),
        (name, Some(key)) => holder::for_request(&caller.client, name.as_ref(), key),
        (name, None) => caller.client.unique_holder(name.as_ref()),
    };
    let request = match args.request_id.clone() {
        Some(key) => AcquireRequest::resume(resource, holder.clone(), args.ttl, key),
        None => caller
            .client
            .acquire_request(resource, holder.clone(), args.ttl),
    };
    let mut request = request.wait(args.wait.unwrap_or_default());
    let result = match args.wait {
        None => caller.client.hold_with(&mut request).await,
        Some(_) => wait_in_queue(&args, &caller, &holder, &mut request).await?,
    };
    match result {
        Ok(lock) => print_grant(&args, &caller, lock.let_expire()).await,
        Err(HoldError::HeldByOther { by, .. }) => refuse_held(&args, &caller, &by).await,
        Err(HoldError::Ended { grant, .. }) => refuse_ended(&args, &caller, &grant),
        Err(HoldError::LeftQueue { how, .. }) => refuse_left(&args, &caller, &holder, how).await,
        Err(HoldError::Failed(error)) => {
            Err(caller.report_error(&error, &retry_step(&args, &holder, &request)))
        }
    }
}

/// Prints the position while `request` waits. Fails if a signal ends the wait.
async fn wait_in_queue(
    args: &Args,
    caller: &Caller,
    holder: &Holder,
    request: &mut AcquireRequest,
) -> Result<Result<HeldLock, HoldError>, Failure> {
    let mut stop = StopSignals::listen()?;
    let resources = slice::from_ref(&args.resource);
    let exit_code = tokio::select! {
        result = caller.client.hold_with(request) => return Ok(result),
        code = stop.recv() => code,
        never = queue::print_position(caller, resources, holder), if !args.quiet => never,
    };
    // Dropping the future withdraws the request in the background.
    caller.withdraw_interrupted().await;
    let name = quote(args.resource.as_str());
    let message = format!("interrupted; left the queue for {name}");
    Err(Failure::new(exit_code, message))
}

/// The command that finishes a request of unknown outcome: it repeats the request id and the exact name of the holder.
fn retry_step(args: &Args, holder: &Holder, request: &AcquireRequest) -> NextStep {
    let resource = quote(args.resource.as_str());
    let (holder, ttl, key) = (
        quote(holder.as_str()),
        duration::exact(args.ttl.as_duration()),
        request.key(),
    );
    let wait = match request.sent_wait() {
        Duration::ZERO => String::new(),
        wait => format!(" --wait {}", duration::exact(wait)),
    };
    NextStep::new(
        "The resource may have been granted. Retry with the same request id, which takes effect at most once:",
        format!(
            "fencepost acquire {resource} --holder {holder} --take-over --ttl {ttl}{wait} --request-id {key}"
        ),
    )
}

async fn print_grant(args: &Args, caller: &Caller, grant: AcquiredGrant) -> exit::CommandResult {
    let has_note = granted::note(
        caller,
        &grant,
        args.ttl.as_duration(),
        args.holder.is_none(),
    );
    let flag = holder::flag(args.holder.as_ref(), &grant.holder, has_note);
    granted::print_or_release(caller, &grant, grant.lease, &flag, args.quiet).await
}

async fn refuse_held(args: &Args, caller: &Caller, held: &HeldBy) -> exit::CommandResult {
    if let (OutputFormat::Json, Some(token), Some(cluster)) =
        (caller.output, held.token, caller.client.cluster_id())
    {
        GrantNotes::new(&args.resource, token.value()).record_refusal(cluster);
    }
    let resource = quote(args.resource.as_str());
    // The refusal may name this very holder, which needs an explanation.
    let grant = match args.take_over && caller.output == OutputFormat::Human {
        true => queue::find_holder(caller, &args.resource).await,
        false => None,
    };
    let revoked = grant.filter(|it| Some(it.token) == held.token && it.revocation.is_some());
    let failure = match (&held.holder, revoked) {
        (Some(holder), Some(grant)) => {
            let message = format!("{resource} is held by {holder}{}", stage::remark(&grant));
            Failure::new(REFUSED, message).hint(format_args!(
                "A revoked grant cannot be taken over. It ends when it is released, or in about {}. Use --wait to wait for that.",
                duration::human(grant.remaining)
            ))
        }
        (Some(holder), None) => Failure::new(
            REFUSED,
            format_args!("{resource} is held by {holder}"),
        )
        .hint(format_args!(
            "The lease ends in about {} unless it is renewed. Use --wait to wait for the resource.",
            duration::human(held.remaining)
        )),
        (None, _) => Failure::new(
            REFUSED,
            format_args!("{resource} was held when this request was first sent"),
        )
        .hint("It is free now. Run the command again without --request-id."),
    };
    caller.refuse(failure, &HeldJson::new(args.resource.as_str(), held))
}

fn refuse_ended(args: &Args, caller: &Caller, ended: &EndedGrant) -> exit::CommandResult {
    if args.wait.is_some() && ended.how == EndedHow::Expired {
        return Err(queue::report_outage(caller, &args.resource));
    }
    let resource = quote(args.resource.as_str());
    let message = format!(
        "{resource} was granted with token {}, but this grant is already {}",
        ended.token, ended.how
    );
    let failure = Failure::new(REFUSED, message)
        .hint("Run the command again without --request-id to get a new grant.");
    caller.refuse(failure, &EndedJson::new(args.resource.as_str(), ended))
}

async fn refuse_left(
    args: &Args,
    caller: &Caller,
    holder: &Holder,
    how: LeftHow,
) -> exit::CommandResult {
    let resource = quote(args.resource.as_str());
    let waited = duration::human(args.wait.unwrap_or_default());
    let grant = match how {
        LeftHow::WaitedOut => queue::find_holder(caller, &args.resource).await,
        _ => None,
    };
    let held_by = queue::held_by(grant.as_ref());
    let (message, hint) = match how {
        LeftHow::WaitedOut => (
            format!("{resource} was not granted within {waited}{held_by}"),
            format!("`fencepost inspect {resource}` shows the holder and the length of the queue."),
        ),
        LeftHow::Withdrawn => (
            format!("the queued request for {resource} was withdrawn"),
            "Another client withdrew it, using its request id.".to_owned(),
        ),
        LeftHow::Superseded => (
            format!("a newer request of {holder} for {resource} replaced this one"),
            "The newer command has taken over the position in the queue. Without --take-over, each keeps its own."
                .to_owned(),
        ),
        LeftHow::Detached => return Err(queue::report_outage(caller, &args.resource)),
    };
    let json = LeftJson::new(args.resource.as_str(), how, grant.as_ref());
    caller.refuse(Failure::new(REFUSED, message).hint(hint), &json)
}
