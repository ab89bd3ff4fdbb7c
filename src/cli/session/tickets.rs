//! The ticket that `resume`, `hold` and `release` take, and how they report a failed resume.

use std::env;
use std::io::{self, Read as _};

use fencepost::{ResumeError, Ticket};
use serde::Serialize;

use super::caller::{Caller, NextStep};
use crate::output::exit::{Failure, REFUSED, UNEXPECTED, USAGE};

/// Far more than a ticket has. It ends an endless input.
const INPUT_BYTES_MAX: u64 = 64 << 10;

const QUOTING_ADVICE: &str = "In a shell, put the ticket in quotes, as in \"$TICKET\". ssh, xargs and templates remove the \
     quotes inside a ticket, so with these, pass it on standard input: `- < FILE`. In the JSON output of `detach`, it is \
     the field `ticket`.";

/// Parses the argument for a ticket. `-` stands for standard input.
pub(crate) fn read(argument: &str) -> Result<Ticket, Failure> {
    let invalid = |why| Failure::new(USAGE, format_args!("the ticket is not valid: {why}"));
    let text = match argument {
        "-" => io::read_to_string(io::stdin().take(INPUT_BYTES_MAX))
            .map_err(|error| invalid(format!("standard input cannot be read: {error}")))?,
        text => text.to_owned(),
    };
    text.parse::<Ticket>()
        .map_err(|error| invalid(error.to_string()).hint(QUOTING_ADVICE))
}

/// Returns advice if a shell has split a ticket into several arguments, which then never reach [`read`]. A shell splits
/// at spaces, and bash also expands `{"a":"1","b":"2"}` to `a:1 b:2`.
pub(crate) fn hint_if_split() -> Option<&'static str> {
    let arguments = env::args_os().take_while(|argument| argument != "--");
    let words = Vec::from_iter(arguments.map(|word| word.to_string_lossy().replace('"', "")));
    let fields = ["resource:", "holder:", "token:", "issuer:"];
    let has_all = |text: &String| fields.iter().all(|field| text.contains(field));
    (has_all(&words.join(" ")) && !words.iter().any(has_all)).then_some(QUOTING_ADVICE)
}

/// Reports why a ticket was not resumed.
pub(crate) async fn report(caller: &Caller, error: ResumeError) -> Failure {
    match error {
        ResumeError::Refused(refusal) => {
            let json = RefusedJson {
                outcome: "ticket_refused",
                resource: refusal.resource.as_str(),
                reason: refusal.reason.as_str(),
            };
            let refused = caller.refuse(Failure::new(REFUSED, &refusal), &json);
            refused.err().unwrap_or_else(|| Failure::silent(REFUSED))
        }
        ResumeError::Failed(error) => {
            caller.withdraw_interrupted().await;
            let next = NextStep::repeat(
                "The ticket may be used up, although no work has begun here. It is safe to try again:",
            );
            caller.report_error(&error, &next)
        }
        other => Failure::new(UNEXPECTED, other),
    }
}

#[derive(Serialize)]
struct RefusedJson<'a> {
    outcome: &'static str,
    resource: &'a str,
    reason: &'static str,
}
