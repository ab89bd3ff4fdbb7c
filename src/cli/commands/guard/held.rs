//! The leases of the innermost `hold`, from the variables that it sets.

use std::{env, fmt::Display, str::FromStr};

use fencepost_core::sequencer::Sequencer;
use serde_json::Value;

use crate::output::exit::{Failure, USAGE};
use crate::session::outer_hold::{SEVERAL_VARIABLE, parse_lease};

pub(super) fn held_locks() -> Result<Vec<Sequencer>, Failure> {
    if env::var_os(SEVERAL_VARIABLE).is_none_or(|list| list.is_empty()) {
        return Ok(vec![Sequencer {
            token: variable("FENCEPOST_TOKEN")?,
            resource: variable("FENCEPOST_RESOURCE")?,
            issuer: variable("FENCEPOST_ISSUER")?,
        }]);
    }
    let list: Value = variable(SEVERAL_VARIABLE)?;
    let locks = list
        .as_array()
        .and_then(|locks| locks.iter().map(parse_lease).collect());
    locks.ok_or_else(|| {
        unusable(
            SEVERAL_VARIABLE,
            "each lock needs an issuer, a resource and a token",
        )
    })
}

fn variable<T: FromStr<Err: Display>>(name: &str) -> Result<T, Failure> {
    let text = env::var(name).map_err(|error| unusable(name, error))?;
    text.parse().map_err(|error| unusable(name, error))
}

fn unusable(variable: &str, reason: impl Display) -> Failure {
    Failure::new(USAGE, format!("cannot use {variable}: {reason}"))
}
