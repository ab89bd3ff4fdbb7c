//! `fencepost wait`: waits until a resource is free, without acquiring it.

use std::time::Duration;

use fencepost_core::resource::ResourceName;
use serde::Serialize;

use crate::output::console;
use crate::output::exit::{self, Failure, REFUSED, UNAVAILABLE};
use crate::session::caller::{Caller, NextStep};
use crate::session::shared_lock;
use crate::text::duration;
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A resource is free when it has no holder and no waiters. This command does not acquire it, so another client \
may have it again when the command returns. To get the resource yourself, use `fencepost acquire --wait`.

A shared lock of the same name is another lock, and only causes a warning. To wait for its holders, use \
`fencepost hold --exclusive` with --wait.

Once the cluster has answered, the command keeps waiting through elections and outages. Exit code 3: the \
resource was not free within the given time. Exit code 4: the cluster did not answer.

Examples:
  fencepost wait nightly-report
  fencepost wait nightly-report --within 10m && start-the-next-step")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,

    /// Give up after this long [default: wait forever]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    within: Option<Duration>,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    shared_lock::warn_if_in_use(&caller, std::slice::from_ref(&args.resource), |warning| {
        let _ = console::warn([warning]);
    });
    // Without a response of the cluster it is unknown whether the resource was free.
    let mut answered = false;
    let free = async {
        caller.client.inspect(&args.resource).await?;
        answered = true;
        caller.client.wait_until_free(&args.resource).await
    };
    let within = args.within.unwrap_or(Duration::MAX);
    let result = tokio::time::timeout(within, free).await;
    let name = quote(args.resource.as_str());
    let answer = |outcome| WaitJson {
        outcome,
        resource: args.resource.as_str(),
    };
    match result {
        Ok(Ok(())) => caller.print(&format!("{name} is free."), &answer("free")),
        Ok(Err(error)) => Err(caller.report_error(&error, &NextStep::none())),
        Err(_) => {
            let within = duration::human(within);
            let (code, message, hint, outcome) = match answered {
                true => (
                    REFUSED,
                    format!("{name} was not free within {within}"),
                    format!("`fencepost inspect {name}` shows who holds it."),
                    "not_free",
                ),
                false => (
                    UNAVAILABLE,
                    format!("the cluster did not answer within {within}"),
                    "`fencepost cluster status` shows which nodes answer.".to_owned(),
                    "no_answer",
                ),
            };
            caller.refuse(Failure::new(code, message).hint(hint), &answer(outcome))
        }
    }
}

#[derive(Serialize)]
struct WaitJson<'a> {
    outcome: &'static str,
    resource: &'a str,
}
