//! The output of `serve --check`: the effective value and source of each setting.

use fencepost_core::secrets::hide_certain;

use super::{
    Config,
    settings::{SETTINGS, Setting, SettingKind},
};

/// Formats one line per setting, in the order of the help: key, value, source.
pub fn report(config: &Config) -> String {
    let rows: Vec<_> = SETTINGS
        .iter()
        .map(|setting| match config.raw_values.get(setting.name) {
            Some(raw) => (
                setting.key(),
                quoted(setting, &hide_certain(&raw.text)),
                raw.source.to_string(),
            ),
            None => (
                format!("# {}", setting.key()),
                String::new(),
                "not set".to_owned(),
            ),
        })
        .collect();
    let key_width = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
    let value_width = rows
        .iter()
        .map(|row| row.1.chars().count())
        .max()
        .unwrap_or(0);
    rows.iter()
        .map(|(key, value, source)| {
            let equals = if value.is_empty() { ' ' } else { '=' };
            format!("{key:<key_width$} {equals} {value:<value_width$}  # {source}\n")
        })
        .collect()
}

/// Quotes the text as a TOML value, so that the report can be used as a configuration file.
fn quoted(setting: &Setting, text: &str) -> String {
    let is_bare = match (setting.kind, setting.placeholder) {
        (SettingKind::Switch, _) => text == "true" || text == "false",
        (_, "FILE" | "DIR") => false,
        _ => text.parse::<u64>().is_ok(),
    };
    if is_bare {
        text.to_owned()
    } else {
        toml::Value::String(text.to_owned()).to_string()
    }
}
