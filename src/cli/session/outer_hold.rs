//! The grants of the `hold` that runs this command, as its environment names them.

use fencepost_core::{resource::ResourceName, token::TokenValue};
use serde_json::Value;

pub(crate) const SEQUENCER_VARIABLE: &str = "FENCEPOST_SEQUENCER";
pub(crate) const SEVERAL_VARIABLE: &str = "FENCEPOST_SEQUENCERS";

/// Returns whether this process runs directly below a `hold` that has this grant.
pub(crate) fn is_held_by_outer(resource: &ResourceName, token: TokenValue) -> bool {
    let read = |name| serde_json::from_str::<Value>(&std::env::var(name).ok()?).ok();
    let is_same = |outer: &Value| {
        outer["resource"] == resource.as_str() && outer["token"] == token.to_string().as_str()
    };
    match read(SEQUENCER_VARIABLE).or_else(|| read(SEVERAL_VARIABLE)) {
        Some(Value::Array(several)) => several.iter().any(is_same),
        single => single.as_ref().is_some_and(is_same),
    }
}
