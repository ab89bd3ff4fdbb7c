//! `fencepost guard redis`: prints the script that fences Redis commands.

use std::io::Write as _;

use fencepost_core::resource::IssuerName;
use fencepost_guards::redis_script;

use crate::output::{OutputFormat, console, exit};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The script checks a token, raises the resource's mark and runs your commands, in one atomic step. For a stale \
token, it runs nothing, and fails with FENCESTALE. Use the same script in all programs, on Redis or Valkey.

Its keys are the mark, {PREFIX + percent-encoded resource}:fencing, and each key that the commands use. Its \
arguments are the issuer, the resource, the token, ONCE SENDER NUMBER, and each command after the number of its words.

With ONCE, a call runs only once, even if the client repeats it. SENDER is a unique name that makes one call at \
a time, and NUMBER rises with each call. Without these three words, each copy of a call runs.

Redis can lose a mark in a crash or a failover, and then admits old tokens. docs/guards/redis.md has the \
settings, and functions for Python and TypeScript.

Example:
  fencepost guard redis --prefix shop: > fenced-commands.lua
  redis-cli --eval fenced-commands.lua {shop:cart}:fencing n , prod cart 131 ONCE job-1 1 2 INCR n")]
pub(crate) struct Args {
    /// Text before the resource in the keys of marks: at most 200 bytes, without braces [default: none]
    #[arg(long, value_name = "TEXT", value_parser = parse_prefix)]
    prefix: Option<String>,
    /// Refuse the tokens of other issuers [default: a resource's first token sets its issuer]
    #[arg(long, value_name = "NAME")]
    issuer: Option<IssuerName>,
    /// For servers that forbid INFO: do not check that maxmemory-policy keeps the marks
    #[arg(long)]
    no_eviction_check: bool,
}

fn parse_prefix(text: &str) -> Result<String, &'static str> {
    redis_script::check_prefix(text).map(|()| text.to_owned())
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let script = redis_script::render(prefix, args.issuer.as_ref(), !args.no_eviction_check);
    Ok(console::stdout(OutputFormat::Human).write_all(script.as_bytes())?)
}
