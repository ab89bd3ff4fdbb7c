//! How `acquire` and `resume` hand a new grant to the script.

use std::time::Duration;

use fencepost::AcquiredGrant;
use serde::Serialize;

use super::caller::Caller;
use super::grant_notes::GrantNotes;
use crate::output::{OutputFormat, console, exit};
use crate::text::duration::{self, millis};
use crate::text::shell::quote;

/// Notes the holder for `renew`, `release` and `detach`. Returns whether there is a note. Without one, it warns if the
/// note `is_needed`, because the script has not chosen the name.
pub(crate) fn note(caller: &Caller, grant: &AcquiredGrant, ttl: Duration, is_needed: bool) -> bool {
    let Some(cluster) = caller.client.cluster_id() else {
        return false;
    };
    let notes = GrantNotes::new(&grant.resource, grant.token.value());
    let noted = notes.record_grant(cluster, &grant.holder, ttl);
    if let Err(error) = &noted
        && is_needed
    {
        let _ = console::warn([format!(
            "renew and release need --holder {}, because {error}",
            quote(grant.holder.as_str())
        )]);
    }
    noted.is_ok()
}

/// Prints the grant, or only its token if `quiet`. `flag` is the `--holder` option that the next commands need.
///
/// If that fails, releases the grant, because a script without the token can neither use nor release it.
pub(crate) async fn print_or_release(
    caller: &Caller,
    grant: &AcquiredGrant,
    lease: Duration,
    flag: &str,
    quiet: bool,
) -> exit::CommandResult {
    let Err(failure) = print(caller, grant, lease, flag, quiet) else {
        return Ok(());
    };
    let (resource, token) = (&grant.resource, grant.token.value());
    let name = quote(resource.as_str());
    let warning = match caller.client.release(resource, &grant.holder, token).await {
        Ok(_) => format!("released {name}, because its token could not be written"),
        Err(error) => format!(
            "{name} may stay locked for {}, because its token could not be written and the release failed ({error})\n  \
             To free it: fencepost release {name} {token} --holder {}",
            duration::human(lease),
            quote(grant.holder.as_str())
        ),
    };
    let _ = console::warn([warning]);
    Err(failure)
}

fn print(
    caller: &Caller,
    grant: &AcquiredGrant,
    lease: Duration,
    flag: &str,
    quiet: bool,
) -> exit::CommandResult {
    let token = grant.token;
    if quiet && caller.output == OutputFormat::Human {
        return caller.print(&token.to_string(), &());
    }
    let resource = quote(grant.resource.as_str());
    let human = format!(
        "Granted {resource} to {holder}.\n\
         \n  token   {token}\n  issuer  {issuer}\n  lease   {lease}, unless renewed\n\n\
         Send the token with every write, so that the resource can refuse lower ones.\n\
         Next: fencepost renew {resource} {token}{flag}\n      \
               fencepost release {resource} {token}{flag}",
        holder = grant.holder,
        issuer = grant.sequencer.issuer,
        lease = duration::human(lease),
    );
    caller.print(&human, &GrantedJson::new(caller, grant, lease))
}

#[derive(Serialize)]
struct GrantedJson<'a> {
    outcome: &'static str,
    resource: &'a str,
    holder: &'a str,
    token: String,
    term: u64,
    index: u64,
    lease_ms: u64,
    after_wait: bool,
    replayed: bool,
    issuer: &'a str,
    cluster_id: Option<String>,
}

impl<'a> GrantedJson<'a> {
    fn new(caller: &Caller, grant: &'a AcquiredGrant, lease: Duration) -> Self {
        Self {
            outcome: "granted",
            resource: grant.resource.as_str(),
            holder: grant.holder.as_str(),
            token: grant.token.to_string(),
            term: grant.token.term(),
            index: grant.token.index(),
            lease_ms: millis(lease),
            after_wait: grant.after_wait,
            replayed: grant.replayed,
            issuer: grant.sequencer.issuer.as_str(),
            cluster_id: caller.client.cluster_id().map(|id| id.to_string()),
        }
    }
}
