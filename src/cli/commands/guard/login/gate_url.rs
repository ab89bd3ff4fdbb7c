//! The connection to the gate. Other users can read the arguments of psql, so its password goes into a variable.

use std::{env, ffi::OsString, os::unix::ffi::OsStringExt as _};

use percent_encoding::percent_decode_str;

use crate::output::exit::{Failure, USAGE};

pub(super) const VARIABLE: &str = "FENCEPOST_GATE_URL";

/// The other secrets among the parameters of libpq. They have no variable.
const SECRET_PARAMETERS: [&str; 4] = [
    "sslpassword",
    "oauth_client_secret",
    "scram_client_key",
    "scram_server_key",
];

pub(super) struct GateUrl {
    pub(super) without_password: String,
    pub(super) password: Option<OsString>,
}

impl GateUrl {
    pub(super) fn from_variable() -> Result<Self, Failure> {
        let parsed = match env::var(VARIABLE) {
            Ok(text) => Self::parse(text.trim()),
            Err(env::VarError::NotPresent) => Err("it is not set"),
            Err(env::VarError::NotUnicode(_)) => Err("it is not valid UTF-8"),
        };
        parsed.map_err(|reason| {
            Failure::new(USAGE, format!("cannot use {VARIABLE}: {reason}"))
                .hint("Set it to the connection of the gate, such as postgres://nightly_gate:PASSWORD@db/shop.")
        })
    }

    /// A general parser would refuse what only libpq accepts, such as several hosts, or a user without a host.
    fn parse(text: &str) -> Result<Self, &'static str> {
        let rest = text
            .strip_prefix("postgres://")
            .or_else(|| text.strip_prefix("postgresql://"))
            .ok_or("it must begin with postgres:// or postgresql://")?;
        let (authority, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // This may be the end of a password, which psql would print as a host or a database.
        if rest.contains('@') {
            return Err(
                "it has @ after / or ?; inside a password or another part, write these as %40, %2F and %3F",
            );
        }
        let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, mut password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut parameters = Vec::new();
        for parameter in query.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = parameter
                .split_once('=')
                .ok_or("a parameter lacks =; inside a password, write & as %26")?;
            match percent_decode_str(name).decode_utf8_lossy().trim() {
                "password" => password = value,
                name if SECRET_PARAMETERS.contains(&name) => {
                    return Err(
                        "only the password may be a secret in it; put other secrets into a service file",
                    );
                }
                _ => parameters.push(parameter),
            }
        }
        let at = if user.is_empty() { "" } else { "@" };
        let mark = if parameters.is_empty() { "" } else { "?" };
        let password = OsString::from_vec(percent_decode_str(password).collect());
        Ok(Self {
            without_password: format!(
                "postgres://{user}{at}{hosts}{path}{mark}{}",
                parameters.join("&")
            ),
            password: Some(password).filter(|it| !it.is_empty()),
        })
    }
}
