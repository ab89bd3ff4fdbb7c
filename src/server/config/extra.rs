//! The settings that have no field in [`Config`].
//!
//! Programs construct `Config`, so a new field would break them. It carries these settings only as text, in `raw_values`.
//! A node parses that text once, when it starts, and the rest of its code reads the fields of [`ExtraSettings`].
//!
//! Parsing cannot happen earlier, because a program may change `raw_values` after `Config::from_sources` has validated them.
//! For the same reason, the text may be missing or invalid. That is no error: the setting is then off, or empty.

use super::{Config, settings::AGE_PREFIXES, values};

/// The typed values of the settings that have no field in [`Config`].
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct ExtraSettings {
    /// `age-prefixes`. They are distinct, and none is empty.
    pub(crate) age_prefixes: Vec<String>,
    /// `avoid-leading`.
    pub(crate) avoids_leading: bool,
    /// The opposite of `no-json-api`.
    pub(crate) has_json_api: bool,
    /// `auto-replace`.
    pub(super) auto_replaces: bool,
    /// `join`, as it was given. [`Config::cluster_setup`] also depends on the data directory.
    pub(super) joins: bool,
    /// Whether `peers` is given and `node-id` is not, so that the node finds its id itself.
    pub(super) derives_node_id: bool,
}

impl ExtraSettings {
    pub(crate) fn new(config: &Config) -> Self {
        let text = |name: &str| config.raw_values.get(name).map(|raw| raw.text.as_str());
        // `Sources::resolve` gives this spelling to every switch that is on.
        let is_on = |switch: &str| text(switch) == Some("true");
        ExtraSettings {
            age_prefixes: text(AGE_PREFIXES)
                .and_then(|text| values::prefixes(text).ok())
                .unwrap_or_default(),
            avoids_leading: is_on("avoid-leading"),
            has_json_api: !is_on("no-json-api"),
            auto_replaces: is_on("auto-replace"),
            joins: is_on("join"),
            derives_node_id: text("peers").is_some() && text("node-id").is_none(),
        }
    }
}
