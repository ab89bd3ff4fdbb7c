//! The grants of the `hold` that runs this command, as its environment names them.

use fencepost_core::{resource::ResourceName, token::TokenValue};
use serde_json::Value;

pub(crate) const SEQUENCER_VARIABLE: &str = "FENCEPOST_SEQUENCER";
pub(crate) const SEVERAL_VARIABLE: &str = "FENCEPOST_SEQUENCERS";

/// Returns whether this process runs directly below a `hold` that has this grant.
pub(crate) fn is_held_by_outer(resource: &ResourceName, token: TokenValue) -> bool {
    sequencers().iter().any(|outer| {
        outer["resource"] == resource.as_str() && outer["token"] == token.to_string().as_str()
    })
}

/// The resources for which the `hold` directly above this process has a token.
pub(crate) fn resources() -> Vec<ResourceName> {
    let resource = |outer: &Value| outer["resource"].as_str()?.parse::<ResourceName>().ok();
    sequencers().iter().filter_map(resource).collect()
}

fn sequencers() -> Vec<Value> {
    let read = |name| serde_json::from_str::<Value>(&std::env::var(name).ok()?).ok();
    match read(SEQUENCER_VARIABLE).or_else(|| read(SEVERAL_VARIABLE)) {
        Some(Value::Array(several)) => several,
        single => single.into_iter().collect(),
    }
}
