//! The leases of the `hold` commands that enclose this process, as its environment names them.

use std::env;

use fencepost_core::{resource::ResourceName, sequencer::Sequencer, token::TokenValue};
use serde_json::Value;

pub(crate) const SEQUENCER_VARIABLE: &str = "FENCEPOST_SEQUENCER";
pub(crate) const SEVERAL_VARIABLE: &str = "FENCEPOST_SEQUENCERS";
pub(crate) const ALL_VARIABLE: &str = "FENCEPOST_ALL_LEASES";
/// Says that a process runs below `hold`, and has the process id of the innermost one.
pub(crate) const HOLD_VARIABLE: &str = "FENCEPOST_HOLD";

/// The list can lack the innermost leases, if a wrapper other than `hold` has set their variables.
const VARIABLES: [&str; 3] = [ALL_VARIABLE, SEVERAL_VARIABLE, SEQUENCER_VARIABLE];

/// Returns whether this process runs directly below a `hold` that has this grant.
pub(crate) fn is_held_by_parent(resource: &ResourceName, token: TokenValue) -> bool {
    let leases = [SEVERAL_VARIABLE, SEQUENCER_VARIABLE].map(read);
    let mut leases = leases.iter().flatten().flatten();
    leases.any(|lease| lease.resource == *resource && lease.token == token)
}

/// Returns whether any enclosing `hold` has this grant.
pub(crate) fn is_held_by_outer(resource: &ResourceName, token: TokenValue) -> bool {
    known_leases().any(|lease| lease.resource == *resource && lease.token == token)
}

/// The enclosing leases that the environment names, for messages. Some may be missing, and some appear twice.
pub(crate) fn known_leases() -> impl Iterator<Item = Sequencer> {
    VARIABLES.into_iter().filter_map(read).flatten()
}

/// Returns all enclosing leases, some of them twice, or the name of a variable that is not valid.
pub(crate) fn all_leases() -> Result<Vec<Sequencer>, &'static str> {
    let mut leases = Vec::new();
    for variable in VARIABLES {
        leases.extend(read(variable).ok_or(variable)?);
    }
    Ok(leases)
}

/// Returns `None` if the variable is not valid. An empty one counts as not set.
fn read(variable: &str) -> Option<Vec<Sequencer>> {
    let Some(text) = env::var_os(variable).filter(|text| !text.is_empty()) else {
        return Some(Vec::new());
    };
    match serde_json::from_str(text.to_str()?).ok()? {
        Value::Array(several) => several.iter().map(parse_lease).collect(),
        single => Some(vec![parse_lease(&single)?]),
    }
}

pub(crate) fn parse_lease(lease: &Value) -> Option<Sequencer> {
    Some(Sequencer {
        issuer: lease["issuer"].as_str()?.parse().ok()?,
        resource: lease["resource"].as_str()?.parse().ok()?,
        token: lease["token"].as_str()?.parse().ok()?,
    })
}
