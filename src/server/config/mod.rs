//! The configuration of a node. It is validated completely before any port is bound or file is
//! written.
//!
//! Flags take precedence over `FENCEPOST_*` variables, then the TOML file, then the defaults. All
//! configuration errors are reported together.

mod identity;
mod report;
pub mod settings;
mod sources;
#[cfg(test)]
mod tests;
mod validate;
mod values;
mod variables;

use std::{collections::BTreeMap, fmt, net::SocketAddr, path::PathBuf, time::Duration};

use fencepost_core::{resource::IssuerName, secrets, switch};
use fencepost_tls::{NodeTls, TlsFiles};

use crate::{access::AccessRules, telemetry::LogFormat};

pub use identity::is_blank;
pub use report::report;
use sources::RawValue;
pub use sources::{Source, Sources};
pub use variables::VariableMistakes;

/// A configuration error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The setting and the source of its value. `None` if the error is not about one setting.
    pub setting: Option<(&'static str, Option<Source>)>,
    /// What is wrong, and what would be valid.
    pub message: String,
}

impl ConfigError {
    fn general(message: impl Into<String>) -> Self {
        ConfigError {
            setting: None,
            message: secrets::hide(&message.into()),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.setting {
            Some((name, Some(source))) => write!(f, "{name} ({source}) {}", self.message),
            Some((name, None)) => write!(f, "{name} {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// All errors of a configuration.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct ConfigErrors(pub Vec<ConfigError>);

/// How the node becomes part of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterSetup {
    /// Form a new cluster unasked, with these founding nodes: node id to peer address, this node included.
    Form(BTreeMap<u64, String>),
    /// Wait until an operator forms a cluster of these nodes, or their running cluster adds this one: node id to peer address.
    /// The list may be empty if the data directory already belongs to the cluster.
    Join(BTreeMap<u64, String>),
}

impl ClusterSetup {
    /// Returns the nodes in `peers` with their peer addresses.
    #[must_use]
    pub fn peers(&self) -> &BTreeMap<u64, String> {
        match self {
            ClusterSetup::Form(peers) | ClusterSetup::Join(peers) => peers,
        }
    }
}

/// A validated configuration.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// Node id, from 1. If the setting is missing, that of the data directory, or else of the node's entry in `peers`.
    pub node_id: u64,
    /// Whether the node found `node_id` itself, because the setting is missing.
    pub derives_node_id: bool,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Issuer name of the cluster.
    pub issuer: IssuerName,
    /// Listen address for clients.
    pub listen: SocketAddr,
    /// Client address to advertise, if it differs from the bound address.
    pub advertise: Option<String>,
    /// Whether the client port also serves JSON.
    pub has_json_api: bool,
    /// Listen address for the other nodes.
    pub peer_listen: SocketAddr,
    /// Peer address to advertise, if it differs from the bound address.
    pub peer_advertise: Option<String>,
    /// Listen address for metrics and health checks.
    pub http_listen: SocketAddr,
    /// Whether listening beyond loopback without TLS is allowed.
    pub insecure: bool,
    /// Certificate, key and CAs for TLS on all ports. `None` without TLS.
    pub tls: Option<TlsFiles>,
    /// The DNS name in the certificates of all nodes, by which they recognise each other.
    pub tls_peer_name: String,
    /// File with the callers and their permissions.
    pub access_file: Option<PathBuf>,
    /// How the cluster is found.
    pub cluster_setup: ClusterSetup,
    /// The setting `join`, as it was given. `cluster_setup` also depends on the data directory.
    pub joins: bool,
    /// Whether a node with an empty data directory replaces the member at its address without an operator.
    pub auto_replaces: bool,
    /// Whether the node leads only while no other one can.
    pub avoids_leading: bool,
    /// Interval between heartbeats of the leader.
    pub heartbeat: Duration,
    /// Shortest random part of the election timeout.
    pub election_min: Duration,
    /// Fixed part of the election timeout, and also its longest random part.
    pub election_max: Duration,
    /// Maximum number of log entries between snapshots.
    pub snapshot_entries: u64,
    /// Maximum size of the log between snapshots, in bytes.
    pub snapshot_bytes: u64,
    /// Maximum number of uncommitted proposals. Beyond it the leader refuses new grants.
    pub in_flight_max: usize,
    /// Maximum number of client connections.
    pub connections_max: usize,
    /// Maximum number of concurrent calls. Calls waiting in a queue do not count.
    pub calls_max: usize,
    /// Maximum number of concurrent operations per Pipeline stream.
    pub pipelined_max: usize,
    /// Size of the database's page cache, in bytes.
    pub cache_bytes: u64,
    /// Size of the event history for watches, in bytes.
    pub history_bytes: u64,
    /// Maximum number of open watches.
    pub watchers_max: usize,
    /// A leader refuses new grants when the data directory has less free space, in bytes.
    pub free_bytes_min: u64,
    /// File for the audit log.
    pub audit_log: Option<PathBuf>,
    /// Format of the log.
    pub log_format: LogFormat,
    /// Log level or filters.
    pub log_level: String,
    /// The prefixes for which the metrics show the oldest grant and wait. They are distinct, and none is empty.
    pub age_prefixes: Vec<String>,
    /// The highest level of the state that the node offers. It is no setting: tests lower it to imitate an older node.
    pub level_max: fencepost_issuer::Level,
    /// The text and source of each setting as given, for `--check` and for warnings.
    raw_values: BTreeMap<&'static str, RawValue>,
}

impl Config {
    /// Validates the settings from all sources.
    ///
    /// # Errors
    ///
    /// All configuration errors, in the order of the settings.
    pub fn from_sources(sources: &Sources) -> Result<Config, ConfigErrors> {
        validate::validate(sources).map_err(ConfigErrors)
    }

    /// Returns likely mistakes that do not keep the node from starting. A running node logs those about its files itself.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let address = self
            .advertise
            .clone()
            .unwrap_or_else(|| self.listen.to_string());
        let mut warnings = Vec::new();
        if let Some(files) = &self.tls {
            let checked = NodeTls::check_client_address(files, &address);
            warnings.extend(checked.err().map(|error| error.to_string()));
            warnings.extend(NodeTls::warnings(files));
            if self.insecure {
                warnings.push("insecure has no effect, because all ports use TLS".to_owned());
            }
        } else if let Some(name) = self.raw_values.get("tls-peer-name")
            && name.source != Source::Default
        {
            warnings.push("tls-peer-name has no effect without tls-cert".to_owned());
        }
        warnings.extend(self.join_warning().map(str::to_owned));
        warnings.extend(self.audit_log_warning());
        // A pipe can be read only once.
        if let Some(path) = self.access_file.as_ref().filter(|path| path.is_file())
            && let Ok(rules) = AccessRules::read(path)
        {
            let in_file = |warning| format!("{}: {warning}", path.display());
            warnings.extend(rules.warnings.iter().map(in_file));
        }
        warnings
    }

    /// Notices `join = false` outside a test. The files of older installations may still have it.
    #[must_use]
    pub fn join_warning(&self) -> Option<&'static str> {
        (!self.joins && !self.peer_listen.ip().is_loopback()).then_some(
            "join is off, so nodes that all start without their data form a new cluster, and grant locks that are still \
             in use; remove the setting, except in tests",
        )
    }

    /// Notices a value such as `false`, which turns the log on. Includes the words that other programs accept for a switch.
    pub(crate) fn audit_log_warning(&self) -> Option<String> {
        let path = self.audit_log.as_ref()?.to_str()?;
        let word = path.trim().to_ascii_lowercase();
        let is_switch = switch::parse(&word).is_some()
            || ["on", "off", "yes", "no", "none"].contains(&word.as_str());
        is_switch.then(|| {
            format!(
                "audit-log is a path, so the node writes an audit log to the file `{path}`; \
                 remove the setting to turn the log off, or name another file"
            )
        })
    }
}
