//! `fencepost token` and `fencepost whoami`: the identity of a caller.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use fencepost::CallerIdentity;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::caller::{Caller, NextStep};
use super::connection::OutputFormat;
use super::console;
use super::exit::{self, Failure, USAGE};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A caller proves who it is with a client certificate or with an access token. This command makes a token. The \
token goes to the caller, and its hash into the access file of all nodes:

  [nightly]
  tokens = [\"sha256:...\"]
  hold = [\"batch/\"]

Without --file, the first line of the output is the token, and the second line its hash.

Example:
  fencepost token --file nightly.token    # writes the token, and prints its hash")]
pub(crate) struct TokenArgs {
    /// Write the token to a new file that only you can read
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Makes it easy to find tokens in files where they do not belong.
const PREFIX: &str = "fencepost_";

#[expect(clippy::disallowed_methods, reason = "a secret must be random")]
pub(crate) fn token(args: &TokenArgs) -> exit::CommandResult {
    let secret: [u8; 32] = rand::random();
    let token = format!("{PREFIX}{}", hex(&secret));
    let hash = format!("sha256:{}", hex(&Sha256::digest(token.as_bytes())));
    let mut stdout = console::stdout(OutputFormat::Human);
    let Some(path) = &args.file else {
        writeln!(stdout, "{token}\n{hash}")?;
        return Ok(());
    };
    let cannot_write = |error| {
        let message = format!("cannot write the token to {}: {error}", path.display());
        Failure::new(USAGE, message)
    };
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    writeln!(file.map_err(cannot_write)?, "{token}").map_err(cannot_write)?;
    writeln!(stdout, "{hash}")?;
    Ok(())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows the name and the permissions that the access file of the cluster gives to your certificate or access \
token. An entry that ends in \"/\" covers everything below it, and \"*\" covers everything.")]
pub(crate) struct WhoAmIArgs {}

pub(crate) async fn who_am_i(caller: Caller) -> exit::CommandResult {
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

/// Returns the names and prefixes that `caller` may read; `None` if it may read everything.
pub(super) fn readable(caller: &CallerIdentity) -> Option<BTreeSet<&str>> {
    let scopes = caller.read.iter().chain(&caller.hold);
    let scopes: BTreeSet<_> = scopes.map(String::as_str).collect();
    (!caller.operate && !scopes.contains("*")).then_some(scopes)
}
