//! `fencepost whoami`: shows the name and the permissions of the caller.

use fencepost::CallerIdentity;
use serde::Serialize;

use crate::output::exit;
use crate::session::caller::{Caller, NextStep};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows the name and the permissions that the access file of the cluster gives to your certificate or access \
token. An entry that ends in \"/\" covers everything below it, and \"*\" covers everything.")]
pub(crate) struct Args {}

pub(crate) async fn run(caller: Caller) -> exit::CommandResult {
    let identity = caller.client.who_am_i().await;
    match identity.map_err(|error| caller.report_error(&error, &NextStep::none()))? {
        Some(identity) => caller.print(&human(&identity), &identity),
        None => {
            let text = "This cluster has no access control: everybody may do everything.";
            caller.print(text, &NoIdentity { name: None })
        }
    }
}

#[derive(Serialize)]
struct NoIdentity {
    name: Option<&'static str>,
}

fn human(identity: &CallerIdentity) -> String {
    let mut text = format!("You are `{}`.\n", identity.name);
    for (key, entries) in [
        ("read", &identity.read),
        ("hold", &identity.hold),
        ("admit", &identity.admit),
    ] {
        if !entries.is_empty() {
            text.push_str(&format!("  {key:<8} {}\n", entries.join(", ")));
        }
    }
    if identity.operate {
        text.push_str("  operate  the cluster, and read everything\n");
    }
    text
}
