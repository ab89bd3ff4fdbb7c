//! The grants that `--prefix` and `--caller` select.

use fencepost::LiveGrant;
use fencepost_core::resource::{Holder, ResourceName};
use serde::Serialize;

use crate::text::shell::quote;

#[derive(Debug, clap::Args, Serialize)]
pub(super) struct Selection {
    /// Revoke the grants of all resources whose names start with this prefix; it must not be empty
    #[arg(long, value_parser = parse_prefix)]
    prefix: Option<String>,
    /// Revoke all grants of this caller of the access file: those whose holders start with "NAME/". With --prefix,
    /// both must match
    #[arg(long, value_name = "NAME", value_parser = parse_caller)]
    caller: Option<String>,
    /// With --prefix or --caller: only grants whose revocation is pending, and so not the next holders of their locks
    #[arg(long, overrides_with = "pending")]
    #[serde(skip)]
    pending: bool,
}

impl Selection {
    /// Returns the prefix for lists: empty if only a caller is given.
    pub(super) fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    pub(super) fn caller(&self) -> Option<&str> {
        self.caller.as_deref()
    }

    pub(super) fn has_grant(&self, grant: &LiveGrant) -> bool {
        self.has_holder(&grant.holder) && (!self.pending || grant.revocation.is_some())
    }

    pub(super) fn has_holder(&self, holder: &Holder) -> bool {
        self.caller.is_none() || caller_of(holder) == self.caller()
    }

    /// Returns the options as the user would type them.
    pub(super) fn options(&self) -> String {
        let options = [("--caller", &self.caller), ("--prefix", &self.prefix)];
        let given = options
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name} {}", quote(value.as_ref()?))));
        let pending = self.pending.then(|| "--pending".to_owned());
        given.chain(pending).collect::<Vec<_>>().join(" ")
    }
}

/// Returns the caller that a node with an access file has put before the name of a holder.
pub(super) fn caller_of(holder: &Holder) -> Option<&str> {
    holder.as_str().split_once('/').map(|(caller, _)| caller)
}

fn parse_prefix(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("an empty prefix would select all locks; is a variable not set?".to_owned());
    }
    // Unlike a name, a prefix may end with a blank.
    ResourceName::new(text.trim_end()).map_err(|error| error.to_string())?;
    Ok(text.to_owned())
}

/// Also accepts `billing/`, as it stands in the names of holders.
fn parse_caller(text: &str) -> Result<String, &'static str> {
    let name = text.strip_suffix('/').unwrap_or(text);
    if name.is_empty() {
        return Err("the name of the caller is empty; is a variable not set?");
    }
    if name.contains('/') {
        return Err("the name of a caller is only the part of a holder before the first `/`");
    }
    Ok(name.to_owned())
}
