//! The script that `fencepost guard redis` prints. For the crates of fencepost only.
//!
//! It shares its marks with the module `redis`, but is only text, and needs no driver.

use fencepost_core::resource::IssuerName;

/// The prefix separates applications, and is sent with each call.
const PREFIX_BYTES_MAX: usize = 200;

/// Returns the reason if keys cannot start with `prefix`.
pub fn check_prefix(prefix: &str) -> Result<(), &'static str> {
    if prefix.len() > PREFIX_BYTES_MAX {
        return Err("it has more than 200 bytes");
    }
    if prefix.contains(['{', '}']) {
        return Err("braces select the slot of a key in a cluster, and the guard sets its own");
    }
    if prefix.chars().any(char::is_control) {
        return Err("it has a control character");
    }
    Ok(())
}

/// Returns the script for a prefix that has passed [`check_prefix`].
pub fn render(prefix: &str, issuer: Option<&IssuerName>, check_eviction: bool) -> String {
    let prefix = lua_string(prefix);
    let issuer = issuer.map_or_else(|| "nil".to_owned(), |name| lua_string(name.as_str()));
    format!(
        "-- Printed by `fencepost guard redis`, with these options:\n\
         local PREFIX = {prefix}\n\
         local ISSUER = {issuer}\n\
         local CHECK_EVICTION = {check_eviction}\n\n{}",
        include_str!("commands.lua")
    )
}

/// The literal is ASCII, so it does not matter in which encoding a program reads the script.
fn lua_string(text: &str) -> String {
    let escape = |byte| match byte {
        b' '..=b'~' if !matches!(byte, b'\'' | b'\\') => char::from(byte).to_string(),
        _ => format!("\\{byte:03}"),
    };
    format!("'{}'", text.bytes().map(escape).collect::<String>())
}
