//! `fencepost resume`: takes over the lock of a ticket, and prints its new token.

use std::env;
use std::mem::ManuallyDrop;

use fencepost_core::grant::Ttl;

use crate::output::exit;
use crate::session::caller::Caller;
use crate::session::{granted, tickets};
use crate::text::duration;
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Takes over the lock of a ticket from `fencepost detach` or from a client library, and prints a new, higher token. \
The same script can then renew, release and detach the grant. To run one command under the lock, use \
`fencepost hold --resume`.

Of all who resume one ticket, at most one succeeds. If the ticket was used or released, or has expired, the \
command exits with code 3. This does not mean that the work is done: the first process may have crashed.

The name of the holder stays. With access control, the sender and the receiver must be the same caller.

Examples:
  TOKEN=$(fencepost resume \"$TICKET\" --quiet) && rebuild \"$TOKEN\"
  fencepost resume - --ttl 5m < ticket")]
pub(crate) struct Args {
    /// The ticket, or - to read it from standard input
    ticket: String,

    /// Lease duration, 100ms to 24h; the grant expires unless it is renewed within this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "30s")]
    #[arg(allow_hyphen_values = true)]
    ttl: Ttl,

    /// Print only the token, for scripts
    #[arg(long, short)]
    quiet: bool,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let ticket = tickets::read(&args.ticket)?.to_string();
    let lock = match caller.client.resume(&ticket).ttl(args.ttl).await {
        // Dropping the handle would release the lock. Its renewals end with this process.
        Ok(lock) => ManuallyDrop::new(lock),
        Err(error) => return Err(tickets::report(&caller, error).await),
    };
    let (grant, lease) = (lock.grant(), args.ttl.as_duration());
    let has_note = granted::note(&caller, grant, lease, true);
    // The variable takes precedence over a note.
    let flag = match has_note && env::var_os("FENCEPOST_HOLDER").is_none() {
        true => String::new(),
        false => format!(" --holder {}", quote(grant.holder.as_str())),
    };
    granted::print_or_release(&caller, grant, lease, &flag, args.quiet).await
}
