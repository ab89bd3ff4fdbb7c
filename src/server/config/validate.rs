//! Validates a configuration: first each value alone, then the relations between them.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use fencepost_core::resource::IssuerName;
use fencepost_tls::{NodeTls, TlsFiles};

use crate::{
    access::AccessRules,
    telemetry::{LogFormat, check_level},
};
use fencepost_issuer::Level;

use super::{
    Config, ConfigError, RawValue, Sources,
    settings::{AGE_PREFIXES, find_setting},
    values::{advertised_address, boolean, duration, listen_address, number, prefixes, size},
};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

/// Parses the values one by one and collects all errors.
pub(super) struct Validator {
    pub(super) raw_values: BTreeMap<&'static str, RawValue>,
    /// Settings of the file whose wrong type is already reported. They are not missing.
    mistyped: Vec<&'static str>,
    errors: Vec<ConfigError>,
}

impl Validator {
    pub(super) fn optional<T>(
        &mut self,
        name: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        let raw = self.raw_values.get(name)?;
        match read(&raw.text) {
            Ok(value) => Some(value),
            Err(message) => {
                self.add_error(name, message);
                None
            }
        }
    }

    pub(super) fn required<T>(
        &mut self,
        name: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        if !self.raw_values.contains_key(name) {
            let setting = find_setting(name).expect("every validated setting is in the table");
            let (env, key) = (setting.env(), setting.key());
            self.add_error(
                name,
                format!("is missing: set --{name}, {env}, or `{key}` in the configuration file"),
            );
            return None;
        }
        self.optional(name, read)
    }

    pub(super) fn add_error(&mut self, name: &str, message: impl Into<String>) {
        let setting = find_setting(name).expect("every validated setting is in the table");
        let source = self.raw_values.get(name).map(|raw| raw.source.clone());
        if source.is_none() && self.mistyped.contains(&setting.name) {
            return;
        }
        self.errors.push(ConfigError {
            setting: Some((setting.name, source)),
            ..ConfigError::general(message)
        });
    }

    /// TLS proves who the callers are, and the access file says what they may do: neither works alone.
    fn access_file(&mut self) -> Option<PathBuf> {
        let has_tls = self.raw_values.contains_key("tls-cert");
        let has_file = self.raw_values.contains_key("access-file");
        if has_tls && !has_file {
            self.add_error(
                "access-file",
                "is missing: with TLS, a node needs to know which callers may do what; see \
                 docs/securing-a-cluster.md",
            );
        }
        if has_file && !has_tls {
            self.add_error(
                "access-file",
                "needs TLS, because callers prove who they are with certificates, or with tokens \
                 that must stay secret: set --tls-cert, --tls-key and --tls-ca",
            );
        }
        self.optional("access-file", access_file)
    }

    /// Returns the files for TLS if there are any, and checks that they can be used.
    fn tls(&mut self, peer_name: Option<&str>) -> Option<TlsFiles> {
        const NAMES: [&str; 3] = ["tls-cert", "tls-key", "tls-ca"];
        let [cert, key, ca] = NAMES.map(|name| self.optional(name, path));
        let files = match (cert, key, ca) {
            (None, None, None) => return None,
            (Some(cert), Some(key), Some(ca)) => TlsFiles::new(ca).certificate(cert, key),
            _ => {
                for name in NAMES {
                    if !self.raw_values.contains_key(name) {
                        self.add_error(name, "is missing: TLS needs tls-cert, tls-key and tls-ca");
                    }
                }
                return None;
            }
        };
        if let Err(error) = NodeTls::check(&files, peer_name?) {
            self.errors.push(ConfigError::general(error.to_string()));
        }
        Some(files)
    }

    /// Parses a listen address. Addresses other than loopback need TLS or `--insecure`.
    fn listen(&mut self, name: &str, insecure: bool) -> Option<SocketAddr> {
        let address = self.required(name, listen_address)?;
        let has_tls = self.raw_values.contains_key("tls-cert");
        if !insecure && !has_tls && !address.ip().is_loopback() {
            self.add_error(
                name,
                format!(
                    "is {}, which other machines may reach. Without TLS, anyone who can connect \
                     could take or revoke any lock: use a loopback address, set --tls-cert, or add \
                     --insecure if the network keeps others out",
                    address.ip()
                ),
            );
        }
        Some(address)
    }

    pub(super) fn advertised(
        &mut self,
        name: &str,
        listen_name: &str,
        listen: Option<SocketAddr>,
        known: bool,
    ) -> Option<String> {
        let advertised = self.optional(name, advertised_address);
        if let Some(listen) = listen.filter(|listen| listen.ip().is_unspecified())
            && !self.raw_values.contains_key(name)
            && !known
        {
            let env = find_setting(name)
                .expect("every validated setting is in the table")
                .env();
            self.add_error(
                name,
                format!(
                    "is missing: set --{name} or {env} to the HOST:PORT where others reach this \
                     node, because {listen_name} is {}, which is not an address to connect to",
                    listen.ip()
                ),
            );
        }
        advertised
    }

    /// Checks that no two listeners use the same port. Port 0 is a free port each time.
    fn check_ports(&mut self, listeners: [(&str, Option<SocketAddr>); 3]) {
        for (n, (name, address)) in listeners.iter().enumerate() {
            let before = listeners[..n].iter().find(|(_, other)| {
                let both = other.zip(*address);
                both.is_some_and(|(one, other)| ports_conflict(one, other))
            });
            if let Some((other, _)) = before {
                self.add_error(
                    name,
                    format!("uses the same port as --{other}: give each of them its own port"),
                );
            }
        }
    }

    fn timing(&mut self) -> Option<(Duration, Duration, Duration)> {
        let (low, second, minute) = (
            Duration::from_millis(10),
            Duration::from_secs(1),
            Duration::from_secs(60),
        );
        let heartbeat = self.required("heartbeat", |text| duration(text, low, 10 * second));
        let shortest = self.required("election-min", |text| duration(text, 3 * low, minute));
        let longest = self.required("election-max", |text| duration(text, 3 * low, minute));
        let (heartbeat, shortest, longest) = (heartbeat?, shortest?, longest?);
        if shortest < 3 * heartbeat {
            self.add_error(
                "election-min",
                format!(
                    "is {shortest:?}, less than three heartbeats of {heartbeat:?}: one late heartbeat \
                     would depose a healthy leader"
                ),
            );
        }
        if longest <= shortest {
            self.add_error(
                "election-max",
                format!(
                    "is {longest:?}, not more than election-min, {shortest:?}: nodes with equal \
                     timeouts would start elections at the same time again and again"
                ),
            );
        }
        Some((heartbeat, shortest, longest))
    }
}

fn ports_conflict(one: SocketAddr, other: SocketAddr) -> bool {
    let everywhere = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && one.port() != 0 && (everywhere || one.ip() == other.ip())
}

fn issuer(text: &str) -> Result<IssuerName, String> {
    IssuerName::new(text).map_err(|error| format!("is not valid: {error}"))
}

fn access_file(text: &str) -> Result<PathBuf, String> {
    let file = path(text)?;
    AccessRules::read(&file).map_err(|why| format!("cannot be used: {why}"))?;
    Ok(file)
}

fn path(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        Err("must not be empty".to_owned())
    } else {
        Ok(PathBuf::from(text))
    }
}

fn log_format(text: &str) -> Result<LogFormat, String> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        _ => Err(format!("must be text or json, not `{text}`")),
    }
}

fn log_level(text: &str) -> Result<String, String> {
    let filters = text
        .split(',')
        .map(str::trim)
        .filter(|filter| !filter.is_empty());
    let joined = filters.collect::<Vec<_>>().join(",");
    // Blanks alone must not become the empty filter, which turns the log off.
    let text = if joined.is_empty() {
        text.to_owned()
    } else {
        joined
    };
    check_level(&text).map(|()| text).map_err(|error| {
        format!("must be error, warn, info, debug or trace, or filters for modules: {error}")
    })
}

/// Parses all settings, so that all errors are found, and returns the configuration if there are
/// none.
pub(super) fn validate(sources: &Sources) -> Result<Config, Vec<ConfigError>> {
    let mut errors = Vec::new();
    // Without the settings of the file, other errors would be false.
    let file = sources
        .file_values(&mut errors)
        .map_err(|error| vec![error])?;
    let mut validator = Validator {
        raw_values: sources.resolve(file.values),
        mistyped: file.mistyped,
        errors,
    };
    match (build_config(&mut validator), validator.errors.is_empty()) {
        (Some(config), true) => Ok(config),
        _ => Err(validator.errors),
    }
}

/// Returns `None` only if it added an error.
#[expect(clippy::too_many_lines, reason = "two lines for each setting")]
fn build_config(validator: &mut Validator) -> Option<Config> {
    let fixed_id = validator.optional("node-id", |text| number(text, 1, u64::MAX));
    let data_dir = validator.required("data-dir", path);
    let issuer = validator.required("issuer", issuer);
    let insecure = validator.required("insecure", boolean);
    let tls_peer_name = validator.required("tls-peer-name", |text| Ok(text.to_owned()));
    let tls = validator.tls(tls_peer_name.as_deref());
    let listen = validator.listen("listen", insecure.unwrap_or(false));
    let advertise = validator.advertised("advertise", "listen", listen, false);
    let no_json_api = validator.required("no-json-api", boolean);
    let avoids_leading = validator.required("avoid-leading", boolean);
    let peer_listen = validator.listen("peer-listen", insecure.unwrap_or(false));
    let access_file = validator.access_file();
    let identity = validator.identity(fixed_id, data_dir.as_deref(), peer_listen);
    let http_listen = validator.listen("http-listen", insecure.unwrap_or(false));
    validator.check_ports([
        ("listen", listen),
        ("peer-listen", peer_listen),
        ("http-listen", http_listen),
    ]);
    let timing = validator.timing();
    let snapshot_entries = validator.required("snapshot-entries", |t| number(t, 100, 100_000_000));
    let snapshot_bytes = validator.required("snapshot-bytes", |t| size(t, MIB, 4 * GIB));
    let in_flight_max = validator.required("max-in-flight", |t| number(t, 16, 65_536));
    let connections_max = validator.required("max-connections", |t| number(t, 16, 1_000_000));
    let calls_max = validator.required("max-calls", |t| number(t, 16, 1_000_000));
    let pipelined_max = validator.required("max-pipelined", |t| number(t, 16, 65_536));
    let cache_bytes = validator.required("cache-size", |t| size(t, MIB, 4 * GIB));
    let history_bytes = validator.required("history-size", |t| size(t, MIB, 4 * GIB));
    let watchers_max = validator.required("max-watchers", |t| number(t, 1, 100_000));
    let free_bytes_min = validator.required("free-space-floor", |t| size(t, 0, TIB));
    let audit_log = validator.optional("audit-log", path);
    let log_format = validator.required("log-format", log_format);
    let log_level = validator.required("log-level", log_level);
    let age_prefixes = validator.optional(AGE_PREFIXES, prefixes);
    let (heartbeat, election_min, election_max) = timing?;
    let identity = identity?;
    Some(Config {
        node_id: identity.node_id,
        derives_node_id: fixed_id.is_none(),
        data_dir: data_dir?,
        issuer: issuer?,
        listen: listen?,
        advertise,
        has_json_api: !no_json_api?,
        peer_listen: peer_listen?,
        peer_advertise: identity.peer_advertise,
        http_listen: http_listen?,
        insecure: insecure?,
        tls,
        tls_peer_name: tls_peer_name?,
        access_file,
        cluster_setup: identity.cluster_setup,
        joins: identity.joins,
        auto_replaces: identity.auto_replaces,
        avoids_leading: avoids_leading?,
        heartbeat,
        election_min,
        election_max,
        snapshot_entries: snapshot_entries?,
        snapshot_bytes: snapshot_bytes?,
        in_flight_max: usize::try_from(in_flight_max?).expect("at most 65,536"),
        connections_max: usize::try_from(connections_max?).expect("at most a million"),
        calls_max: usize::try_from(calls_max?).expect("at most a million"),
        pipelined_max: usize::try_from(pipelined_max?).expect("at most 65,536"),
        cache_bytes: cache_bytes?,
        history_bytes: history_bytes?,
        watchers_max: usize::try_from(watchers_max?).expect("at most 100,000"),
        free_bytes_min: free_bytes_min?,
        audit_log,
        log_format: log_format?,
        log_level: log_level?,
        age_prefixes: age_prefixes.unwrap_or_default(),
        level_max: level_max(),
        raw_values: validator.raw_values.clone(),
    })
}

#[cfg(debug_assertions)]
fn level_max() -> Level {
    let number = std::env::var("FENCEPOST_TEST_LEVEL_MAX").ok();
    let number = number.and_then(|text| text.parse().ok());
    number.map_or(Level::NEWEST, Level::new)
}

#[cfg(not(debug_assertions))]
fn level_max() -> Level {
    Level::NEWEST
}
