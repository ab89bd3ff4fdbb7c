//! The table of all settings.
//!
//! A setting has one name, such as `peer-listen`. Its flag is `--peer-listen`, its environment
//! variable `FENCEPOST_PEER_LISTEN` and its key in the TOML file `peer_listen`. The help, the
//! `--check` output and the error messages are generated from this table.

/// The kind of value that a setting takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingKind {
    /// One value, written as text.
    Value,
    /// A flag without a value; `true` or `false` in the other sources.
    Switch,
    /// A list of `id=host:port`. In TOML it may also be a table.
    Peers,
}

/// A setting.
#[derive(Debug)]
pub struct Setting {
    /// Name, in words joined by hyphens.
    pub name: &'static str,
    /// Placeholder for the value in the help.
    pub placeholder: &'static str,
    /// Default value. `None` if there is none; the help says what that means.
    pub default: Option<&'static str>,
    /// The kind of value.
    pub kind: SettingKind,
    /// Heading in the help.
    pub group: &'static str,
    /// Description in full sentences, with unit and limits.
    pub help: &'static str,
}

impl Setting {
    /// Returns the name of the environment variable.
    pub fn env(&self) -> String {
        format!("FENCEPOST_{}", self.name.replace('-', "_").to_uppercase())
    }

    /// Returns the key in the TOML file.
    pub fn key(&self) -> String {
        self.name.replace('-', "_")
    }
}

/// Returns the setting with this name.
pub fn find_setting(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

/// The environment variable with the path of the configuration file.
pub const CONFIG_ENV: &str = "FENCEPOST_CONFIG";

/// The name of a setting whose value is a list. In TOML it may also be an array.
pub(super) const AGE_PREFIXES: &str = "age-prefixes";

const IDENTITY: &str = "Identity";
const ADDRESSES: &str = "Addresses";
const TLS: &str = "TLS";
const CLUSTER: &str = "Cluster";
const TIMING: &str = "Timing";
const STORAGE: &str = "Storage and limits";
const OUTPUT: &str = "Logs";
const METRICS: &str = "Metrics";

const fn value(
    name: &'static str,
    placeholder: &'static str,
    default: Option<&'static str>,
    group: &'static str,
    help: &'static str,
) -> Setting {
    Setting {
        name,
        placeholder,
        default,
        kind: SettingKind::Value,
        group,
        help,
    }
}

/// All settings, in the order of the help.
pub const SETTINGS: &[Setting] = &[
    value(
        "node-id",
        "ID",
        None,
        IDENTITY,
        "The id of this node, a number from 1. Without it, the node finds its id by its own \
         address in --peers, and later in its data directory. A cluster never reuses an id: a node \
         that lost its data needs a new one, which it can take only without this setting.",
    ),
    value(
        "data-dir",
        "DIR",
        None,
        IDENTITY,
        "The directory for all data of this node. Required. It is created if it does not exist. \
         Never copy it, empty it or share it between nodes.",
    ),
    value(
        "issuer",
        "NAME",
        Some("fencepost"),
        IDENTITY,
        "The name of the cluster as an issuer of tokens, 1 to 80 characters. It must be the same \
         on all nodes and can never change. Guards compare only tokens with the same issuer, so \
         give each cluster its own name. `fencepost cluster form` refuses nodes without this \
         setting: the default is for tests, and for clusters that already have that name.",
    ),
    value(
        "listen",
        "IP:PORT",
        Some("127.0.0.1:7100"),
        ADDRESSES,
        "The address where this node accepts clients, with gRPC and with JSON over HTTP.",
    ),
    value(
        "advertise",
        "HOST:PORT",
        None,
        ADDRESSES,
        "The address where clients reach --listen. Without it, the bound address. Required if \
         --listen is 0.0.0.0 or [::].",
    ),
    Setting {
        name: "no-json-api",
        placeholder: "",
        default: Some("false"),
        kind: SettingKind::Switch,
        group: ADDRESSES,
        help: "Serve only gRPC at --listen. The calls in docs/locks-over-http.md then fail with \
               status 403.",
    },
    value(
        "peer-listen",
        "IP:PORT",
        Some("127.0.0.1:7200"),
        ADDRESSES,
        "The address where this node accepts the other nodes of the cluster.",
    ),
    value(
        "peer-advertise",
        "HOST:PORT",
        None,
        ADDRESSES,
        "The address where the other nodes reach --peer-listen. Without it, this node's entry in \
         --peers, or the bound address.",
    ),
    value(
        "http-listen",
        "IP:PORT",
        Some("127.0.0.1:7300"),
        ADDRESSES,
        "The address for /metrics, /healthz and /readyz (HTTP).",
    ),
    Setting {
        name: "insecure",
        placeholder: "",
        default: Some("false"),
        kind: SettingKind::Switch,
        group: ADDRESSES,
        help: "Allow addresses other than loopback without TLS: anyone who can connect can take, \
               release and revoke any lock, and can pose as a node. Without this flag and without \
               --tls-cert, only loopback addresses are accepted.",
    },
    value(
        "tls-cert",
        "FILE",
        None,
        TLS,
        "The certificate of this node in PEM format, followed by its intermediate CAs if it has \
         any. It turns on TLS on all ports, and needs --tls-key and --tls-ca. The certificate names \
         the addresses of the node and --tls-peer-name, and allows serverAuth and clientAuth. The \
         node notices when the files change.",
    ),
    value(
        "tls-key",
        "FILE",
        None,
        TLS,
        "The private key of --tls-cert in PEM format.",
    ),
    value(
        "tls-ca",
        "FILE",
        None,
        TLS,
        "The CAs in PEM format whose certificates this node accepts, from other nodes and from \
         clients.",
    ),
    value(
        "tls-peer-name",
        "NAME",
        Some("node.fencepost.internal"),
        TLS,
        "The DNS name by which the nodes of this cluster recognise each other. The certificates of \
         all nodes have it, and no others. Clusters with a common CA need different names.",
    ),
    value(
        "access-file",
        "FILE",
        None,
        TLS,
        "The file that says which callers may do what; docs/securing-a-cluster.md describes it. \
         Required with TLS, and useless without it. All nodes need the same file. The node loads \
         changes within 20 s.",
    ),
    Setting {
        name: "peers",
        placeholder: "ID=HOST:PORT,...",
        default: None,
        kind: SettingKind::Peers,
        group: CLUSTER,
        help: "The peer addresses of the nodes that form the cluster, this node included. List 1, \
               3 or 5 nodes, and use the same list on all of them. A node that you add lists the \
               present members. Use DNS names, so that IP addresses can change. The list is \
               needed only while the node belongs to no cluster; after that, the stored membership \
               applies.",
    },
    Setting {
        name: "join",
        placeholder: "",
        default: Some("true"),
        kind: SettingKind::Switch,
        group: CLUSTER,
        help: "Form no cluster without an operator. With an empty data directory, the node waits for \
               `fencepost cluster form` or `add-node`, or replaces a member. It accepts only calls of \
               the nodes in --peers. This is on by default. Turn it off only for tests, with \
               FENCEPOST_JOIN=false: nodes that all start without their data then form a new cluster, \
               and grant locks that are still in use.",
    },
    Setting {
        name: "auto-replace",
        placeholder: "",
        default: Some("false"),
        kind: SettingKind::Switch,
        group: CLUSTER,
        help: "If the data directory is empty and a member has this node's peer address, replace \
               that member under a new id, once it has been silent for 30 s. Without this flag, the \
               node waits for `fencepost cluster replace-node`. Not with --node-id.",
    },
    Setting {
        name: "avoid-leading",
        placeholder: "",
        default: Some("false"),
        kind: SettingKind::Switch,
        group: CLUSTER,
        help: "Lead only while no other node can, and then hand over. For a node that only breaks \
               ties, or that is far from the clients. It still votes and stores all data. For a \
               node, this is a switch; in the settings.toml of `cluster init`, it is a list of hosts.",
    },
    value(
        "heartbeat",
        "TIME",
        Some("50ms"),
        TIMING,
        "The interval between heartbeats of the leader, 10ms to 10s.",
    ),
    value(
        "election-min",
        "TIME",
        Some("150ms"),
        TIMING,
        "The shortest random part of the election timeout. A follower that gets no heartbeat waits \
         for --election-max, then for a random time between the two settings, and then starts an \
         election: after 500 to 700ms by default. Use at least ten times the round-trip time \
         between nodes, so that a late heartbeat causes no election. At least 30ms and three \
         heartbeats, at most 60s.",
    ),
    value(
        "election-max",
        "TIME",
        Some("350ms"),
        TIMING,
        "How long a follower stays with its leader after a heartbeat, and also the longest random \
         time that it then waits before an election. So the election timeout is at most twice this \
         value. More than --election-min, at most 60s.",
    ),
    value(
        "snapshot-entries",
        "COUNT",
        Some("50000"),
        STORAGE,
        "Take a snapshot, and remove the log before it, after this many log entries: 100 to \
         100000000.",
    ),
    value(
        "snapshot-bytes",
        "SIZE",
        Some("16MiB"),
        STORAGE,
        "Take a snapshot also after this much log, whichever comes first: 1MiB to 4GiB.",
    ),
    value(
        "max-in-flight",
        "COUNT",
        Some("4096"),
        STORAGE,
        "The maximum number of proposals that wait for their commit on the leader, 16 to 65536. \
         Beyond it, new grants fail with RESOURCE_EXHAUSTED. Renewals and releases do not \
         count. One caller gets at most half, and less while others use the node; its further \
         calls wait. Raise it if commits are slow.",
    ),
    value(
        "max-connections",
        "COUNT",
        Some("10000"),
        STORAGE,
        "The maximum number of client connections, 16 to 1000000. Beyond it, the node closes the \
         least used connection, or the new one if all are in use. A connection takes a file \
         descriptor and about 20 KiB of memory. With too few file descriptors, the limit is \
         lower.",
    ),
    value(
        "max-calls",
        "COUNT",
        Some("32768"),
        STORAGE,
        "The maximum number of concurrent calls, 16 to 1000000. Further calls fail with \
         RESOURCE_EXHAUSTED. Each operation of a Pipeline counts as a call; calls that wait in a \
         queue do not count. Renewals, releases and withdrawals may use as many again. A call \
         takes up to about 4 KiB of memory.",
    ),
    value(
        "max-pipelined",
        "COUNT",
        Some("4096"),
        STORAGE,
        "The maximum number of concurrent operations on one Pipeline stream, 16 to 65536. Beyond \
         it, the node stops reading the stream until some complete. A large operation counts as \
         several. Acquires that wait in a queue are limited separately.",
    ),
    value(
        "cache-size",
        "SIZE",
        Some("8MiB"),
        STORAGE,
        "The memory for the database's page cache, 1MiB to 4GiB.",
    ),
    value(
        "history-size",
        "SIZE",
        Some("8MiB"),
        STORAGE,
        "The memory for recent events, 1MiB to 4GiB. After a lost connection, a watch resumes \
         from these events. 8MiB hold about 25000 grants and their ends.",
    ),
    value(
        "max-watchers",
        "COUNT",
        Some("1000"),
        STORAGE,
        "The maximum number of open watches on this node, 1 to 100000. Beyond it, the client with \
         the most watches loses one, or its new one fails with RESOURCE_EXHAUSTED. Each may use about \
         100 KiB for events that its client has not read yet.",
    ),
    value(
        "free-space-floor",
        "SIZE",
        Some("256MiB"),
        STORAGE,
        "The minimum free disk space for --data-dir, 0 to 1TiB. With less, a leader hands over \
         to a node that has enough. If there is none, it refuses new grants; renewals and releases \
         still work. 0 disables the check.",
    ),
    value(
        "audit-log",
        "FILE",
        None,
        OUTPUT,
        "Append a JSON line for each applied log entry to this file. Without it, there is no \
         audit log. The file grows with every grant and renewal, and fencepost does not rotate \
         it.",
    ),
    value(
        "log-format",
        "FORMAT",
        Some("text"),
        OUTPUT,
        "The format of the log on standard error: text or json.",
    ),
    value(
        "log-level",
        "LEVEL",
        Some("info"),
        OUTPUT,
        "The log level: error, warn, info, debug or trace. It may also contain filters for \
         modules, such as `info,fencepost_server::raft=debug`.",
    ),
    value(
        AGE_PREFIXES,
        "PREFIX,...",
        None,
        METRICS,
        "Up to 16 prefixes of resource names, such as `jobs/,leaders/`. The metrics show the age of \
         the oldest grant and the oldest wait for each, so that an alert can watch jobs and ignore \
         leaders. A resource counts for its longest prefix, or for the empty prefix if it has none. \
         Use the same list on all nodes.",
    ),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_and_well_formed() {
        let names: BTreeSet<_> = SETTINGS.iter().map(|setting| setting.name).collect();
        assert_eq!(names.len(), SETTINGS.len());
        for name in names {
            assert!(
                name.chars().all(|c| c.is_ascii_lowercase() || c == '-'),
                "{name}"
            );
        }
    }

    #[test]
    fn the_environment_variable_and_the_key_follow_from_the_name() {
        let setting = find_setting("peer-listen").unwrap();
        assert_eq!(setting.env(), "FENCEPOST_PEER_LISTEN");
        assert_eq!(setting.key(), "peer_listen");
    }

    #[test]
    fn every_help_text_is_a_sentence() {
        for setting in SETTINGS {
            assert!(setting.help.ends_with('.'), "{}", setting.name);
            assert!(!setting.help.contains("  "), "{}", setting.name);
        }
    }
}
