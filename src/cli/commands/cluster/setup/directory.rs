//! The directory of a cluster, on the operator's machine.
//!
//! The operator edits `settings.toml` and `access.toml`. `nodes.toml` lists the hosts. The certificates have the names
//! that `fencepost cert` gives them, so that command works here too. The bundles and `*.env` follow from these files.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use fencepost_core::{grant::ClusterId, input_file};
use fencepost_server::access::AccessRules;
use fencepost_server::config::settings::find_setting;

use super::bundle::{BYTES_MAX, FILE_SETTINGS, installed_path};
use crate::certificates::files;
use crate::certificates::names::{Name, PEER_NAME, parse_node_address, parse_peer_name};
use crate::os::unit::STATE_DIR;
use crate::output::exit::{self, Failure, USAGE};
use crate::session::connection;
use crate::text::shell::quote;

pub(super) const SETTINGS: &str = "settings.toml";
pub(super) const NODES: &str = "nodes.toml";

const AVOID_LEADING: &str = "avoid_leading";

/// A file name has 255 bytes, and that of a key ends in `-key.pem`.
const HOST_BYTES_MAX: usize = 247;

/// The hosts, by their numbers in `peers`.
pub(super) type Nodes = BTreeMap<u32, Name>;

pub(crate) struct Directory {
    pub(super) path: PathBuf,
    pub(super) nodes: Nodes,
    /// The settings that all nodes share.
    settings: toml::Table,
}

impl Directory {
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        let nodes: BTreeMap<String, String> = read_toml(&path.join(NODES)).map_err(|failure| {
            failure.hint("--dir names the directory that `fencepost cluster init` has created.")
        })?;
        if nodes.is_empty() {
            let message = format!("{} lists no node", path.join(NODES).display());
            return Err(Failure::new(USAGE, message).hint("Restore it from your backup."));
        }
        let parse = |(number, host): (&String, &String)| {
            let node = number.parse().ok().zip(parse_node_address(host).ok());
            let message = format!("{NODES}: `{number} = {host:?}` is not a number and a host");
            node.ok_or_else(|| Failure::new(USAGE, message))
        };
        Ok(Self {
            path: path.to_owned(),
            nodes: nodes.iter().map(parse).collect::<Result<_, _>>()?,
            settings: read_toml(&path.join(SETTINGS))?,
        })
    }

    /// Replaces the cluster and the caller in `options` by this cluster and its operator.
    pub(crate) fn connect(&self, options: &connection::Options) -> connection::Options {
        connection::Options {
            endpoints: self.endpoints(),
            ca: Some(self.path.join("ca.pem")),
            cert: Some(self.path.join("ops.pem")),
            key: Some(self.path.join("ops-key.pem")),
            access_token_file: None,
            // The variable belongs to the endpoints that this replaces, unless it names this very cluster.
            cluster_id: options
                .cluster_id
                .filter(|id| options.is_cluster_id_explicit || self.known_cluster() == Some(*id)),
            ..*options
        }
    }

    /// Identifies the contents of the access file as nodes do, or says why it is invalid.
    pub(crate) fn access_file_hash(&self) -> Result<u64, String> {
        let rules = AccessRules::read(&self.path.join("access.toml"));
        rules.map(|rules| rules.file_hash())
    }

    pub(super) fn peer_name(&self) -> Result<Name, Failure> {
        parse_peer_name(self.setting("tls-peer-name").unwrap_or(PEER_NAME))
            .map_err(|why| Failure::new(USAGE, format_args!("{SETTINGS}: tls_peer_name: {why}")))
    }

    fn setting(&self, name: &str) -> Option<&str> {
        let setting = find_setting(name)?;
        let value = self.settings.get(&setting.key());
        value.map_or(setting.default, toml::Value::as_str)
    }

    /// Joins `host` and the port of the setting `listen`. The check of the bundle reports an invalid setting.
    fn address(&self, host: &Name, listen: &str) -> String {
        let port = self
            .setting(listen)
            .and_then(|at| fencepost_dial::split_address(at).ok()?.1)
            .unwrap_or(1);
        match host {
            Name::Ip(ip) => SocketAddr::new(*ip, port).to_string(),
            _ => format!("{host}:{port}"),
        }
    }

    fn endpoints(&self) -> Vec<String> {
        let hosts = self.nodes.values();
        hosts.map(|host| self.address(host, "listen")).collect()
    }

    /// Returns the configuration file of one node.
    pub(super) fn settings_of(&self, host: &Name) -> Result<String, Failure> {
        let peer_address = |host| self.address(host, "peer-listen");
        let peers = self.nodes.iter();
        let peers = peers.map(|(number, host)| (number.to_string(), peer_address(host).into()));
        let mut own = vec![
            ("data-dir", format!("{STATE_DIR}/node").into()),
            ("advertise", self.address(host, "listen").into()),
            ("peer-advertise", peer_address(host).into()),
            ("join", true.into()),
            ("peers", toml::Value::Table(peers.collect())),
        ];
        let path = |file| installed_path(file).display().to_string();
        own.extend(FILE_SETTINGS.map(|(name, file)| (name, path(file).into())));
        let key = |name| find_setting(name).expect("it is in the table").key();
        let own = toml::Table::from_iter(own.into_iter().map(|(name, value)| (key(name), value)));
        let mut shared = self.settings.keys();
        if let Some(key) = shared.find(|key| own.contains_key(*key) || *key == "node_id") {
            let message =
                format!("remove `{key}` from {SETTINGS}: this command decides it for each node");
            return Err(Failure::new(USAGE, message));
        }
        let mut shared = self.settings.clone();
        shared.remove(AVOID_LEADING);
        if self.hosts_that_avoid_leading()?.contains(host) {
            shared.insert(AVOID_LEADING.to_owned(), true.into());
        }
        Ok(format!(
            "# From `fencepost cluster bundle`. For a change on all nodes, edit {SETTINGS} in the cluster's directory.\n{shared}\n{own}"
        ))
    }

    /// On a node, this setting is a switch. Here, it names the hosts that get it.
    fn hosts_that_avoid_leading(&self) -> Result<Vec<Name>, Failure> {
        let values = match self.settings.get(AVOID_LEADING) {
            None | Some(toml::Value::Boolean(false)) => &[],
            Some(toml::Value::Array(values)) => values.as_slice(),
            Some(value) => std::slice::from_ref(value),
        };
        let parse = |value: &toml::Value| {
            let host = value.as_str().and_then(|text| parse_host(text).ok());
            let host = host.filter(|host| self.nodes.values().any(|node| node == host));
            host.ok_or_else(|| {
                let hosts = Vec::from_iter(self.nodes.values().map(|host| format!("\"{host}\"")));
                let message =
                    format!("{SETTINGS}: {AVOID_LEADING}: {value} is not the host of a node");
                Failure::new(USAGE, message).hint(format!(
                    "List some of {}, as in `{AVOID_LEADING} = [{}]`.",
                    hosts.join(", "),
                    hosts[hosts.len() - 1]
                ))
            })
        };
        values.iter().map(parse).collect()
    }

    /// Writes the files that a shell, systemd or a dotenv library reads to act as one of the two callers.
    ///
    /// A shell needs `export`, and systemd skips lines that begin with it, so each value appears twice. systemd also logs
    /// an error for such a line, unless it has no `=`. But dotenv libraries misread lines without `=`, such as
    /// `export NAME` and `set -a`. For the same reason, the credentials of the other caller are emptied instead of unset.
    pub(super) fn write_environments(&self, pin: Option<ClusterId>) -> exit::CommandResult {
        let directory = std::path::absolute(&self.path)?;
        let set = |variable, value: &str| {
            let value = environment_value(value);
            format!("FENCEPOST_{variable}={value}\nexport FENCEPOST_{variable}={value}\n")
        };
        let file = |variable, name| set(variable, &directory.join(name).display().to_string());
        let clear = |variable| format!("export FENCEPOST_{variable}=''\n");
        let cluster = format!(
            "# `fencepost cluster form` and `bundle` replace this file, so edit only a copy. Run `bundle` after you have moved or copied the directory.\n\
             # Each value appears twice, for systemd and for shells. In a copy, change both lines.\n\
             # systemd logs a harmless error for each line with `export`. Delete those in a copy that only systemd reads.\n{}{}",
            set("ENDPOINTS", &self.endpoints().join(",")),
            file("CA", "ca.pem")
        );
        let certificate = file("CERT", "ops.pem") + &file("KEY", "ops-key.pem");
        let mut ops = cluster.clone() + &certificate + &clear("ACCESS_TOKEN_FILE");
        let mut app =
            cluster + &file("ACCESS_TOKEN_FILE", "app.token") + &clear("CERT") + &clear("KEY");
        if self.pins_cluster() {
            // An operator must reach a new cluster, even in a shell that has read `app.env`.
            ops += &clear("CLUSTER_ID");
        }
        app.extend(pin.map(|id| set("CLUSTER_ID", &id.to_string())));
        files::write(&self.path.join("ops.env"), ops, 0o600, true)?;
        files::write(&self.path.join("app.env"), app, 0o600, true)
    }
}

/// Quotes only where a shell needs it, because Docker's `--env-file` keeps the quotes in the value.
fn environment_value(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "@%+=:,./-_".contains(c);
    if text.chars().all(is_plain) {
        text.to_owned()
    } else if !text.contains('\'') {
        format!("'{text}'")
    } else if !text.contains(['"', '$', '`', '\\']) {
        format!("\"{text}\"")
    } else {
        // Only shells understand several quoted parts.
        quote(text)
    }
}

/// Parses a host as people type it.
pub(super) fn parse_host(text: &str) -> Result<Name, String> {
    let text = text.trim().to_ascii_lowercase();
    let text = text.trim_end_matches('.').trim_matches(['[', ']']);
    if text.contains("://") {
        return Err("give the host without a scheme and a port".to_owned());
    }
    match parse_node_address(text)? {
        Name::Ip(ip) if ip.is_unspecified() => Err("others cannot connect to it".to_owned()),
        _ if text.len() > HOST_BYTES_MAX => Err(format!("it has over {HOST_BYTES_MAX} characters")),
        _ if ["ca", "ops"].contains(&text) || text.ends_with("-key") => {
            Err("its certificate would get the name of another file; add the domain".to_owned())
        }
        host => Ok(host),
    }
}

pub(super) fn write_nodes(directory: &Path, nodes: &Nodes) -> exit::CommandResult {
    let mut text =
        "# Change this list with --add and --remove of `fencepost cluster bundle`.\n".to_owned();
    text.extend(nodes.iter().map(|(n, host)| format!("{n} = \"{host}\"\n")));
    files::write(&directory.join(NODES), text, 0o600, true)
}

/// The regular files in a directory whose names end in one of these ways, in order.
pub(super) fn file_names(directory: &Path, ends: &[&str]) -> Result<Vec<String>, Failure> {
    let entries = std::fs::read_dir(directory)?.flatten();
    let files = entries.filter(|entry| entry.path().is_file());
    let mut names = Vec::from_iter(files.flat_map(|entry| entry.file_name().into_string()));
    names.retain(|name| ends.iter().any(|end| name.ends_with(end)));
    names.sort();
    Ok(names)
}

pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    input_file::read_text(path, BYTES_MAX).map_err(|error| {
        let message = format!("{} cannot be read: {error}", path.display());
        Failure::new(USAGE, message)
    })
}

fn read_toml<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let text = read_text(path)?;
    toml::from_str(&text).map_err(|error| {
        let why = input_file::describe_toml_error(&text, error.message(), error.span());
        Failure::new(
            USAGE,
            format_args!("{} is not valid: {why}", path.display()),
        )
    })
}
