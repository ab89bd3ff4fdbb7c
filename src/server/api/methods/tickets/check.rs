//! Decides from the state whether a resume may be proposed.

use fencepost_core::{
    grant::{EndedHow, GrantStage},
    resource::Holder,
    token::Token,
};
use fencepost_issuer::{Machine, RequestStatus};

use super::{ValidatedResume, older_grants};

/// The response to a request that must not be proposed.
#[derive(PartialEq, Eq)]
pub(super) enum Answer {
    /// An earlier copy of the request has this live grant.
    Granted(Token),
    Refused(Option<EndedHow>),
    Withdrawn,
    IdReused,
    /// The ticket is live, and this is its holder.
    OtherCaller(Holder),
}

/// `caller` is empty without access control.
pub(super) fn check(
    machine: &Machine,
    caller: &str,
    resume: &ValidatedResume,
) -> Result<(), Answer> {
    let ValidatedResume { acquire, token, .. } = resume;
    let ticket = machine.grant(*token);
    let ticket = ticket.filter(|grant| {
        grant.resource == acquire.resource && grant.stage != GrantStage::RevocationPending
    });
    let refused = || Answer::Refused(machine.how_lost(*token));
    match (machine.request_status(&acquire.request), ticket) {
        (RequestStatus::Unknown, Some(grant)) if grant.holder == acquire.holder => {
            match older_grants::is_withdrawn(machine, caller, resume) {
                true => Err(Answer::Withdrawn),
                false => Ok(()),
            }
        }
        (RequestStatus::Unknown, Some(grant)) if is_of_other_caller(&grant.holder, caller) => {
            Err(Answer::OtherCaller(grant.holder.clone()))
        }
        (RequestStatus::Unknown, _) | (RequestStatus::Refused, None) => Err(refused()),
        (RequestStatus::Granted { token: own, .. }, None) if own.value() > *token => {
            Err(Answer::Granted(own))
        }
        (RequestStatus::Ended { token: own, how }, None) if own.value() > *token => {
            Err(Answer::Refused(Some(how)))
        }
        // A resume never waits, and has a final outcome only once its ticket has ended. With the sender's id, each
        // receiver would get the sender's token.
        _ => Err(Answer::IdReused),
    }
}

fn is_of_other_caller(holder: &Holder, caller: &str) -> bool {
    let owner = holder.as_str().split_once('/');
    !caller.is_empty() && owner.is_some_and(|(owner, _)| owner != caller)
}
