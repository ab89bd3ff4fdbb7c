//! Tests of precedence, completeness and error messages.

use super::*;

const FLAGS: [(&str, &str); 3] = [
    ("node-id", "1"),
    ("data-dir", "data"),
    ("peers", "1=127.0.0.1:7200"),
];

fn sources() -> Sources {
    Sources::from_flags(FLAGS)
}

fn with_file(mut sources: Sources, text: &str) -> Sources {
    sources.file = Some(("node.toml".to_owned(), text.to_owned()));
    sources
}

fn with_flag(name: &str, value: &str) -> Sources {
    let mut sources = sources();
    sources.flags.insert(name.to_owned(), value.to_owned());
    sources
}

fn variable(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

/// Returns the error of a configuration that has exactly one.
fn error(sources: &Sources) -> String {
    let errors = Config::from_sources(sources).unwrap_err();
    assert_eq!(errors.0.len(), 1, "{errors}");
    errors.to_string()
}

#[test]
fn the_defaults_are_those_of_the_table() {
    let config = Config::from_sources(&sources()).unwrap();
    assert_eq!(config.listen.to_string(), "127.0.0.1:7100");
    assert_eq!(config.issuer.as_str(), "fencepost");
    assert_eq!(config.log_format, LogFormat::Text);
    assert_eq!(config.audit_log, None);
}

#[test]
fn flags_win_over_the_environment_over_the_file_over_the_default() {
    let file = "heartbeat = \"11ms\"\nlisten = \"127.0.0.1:1\"\nissuer = \"file\"\n";
    let environment = [
        variable("FENCEPOST_LISTEN", "127.0.0.1:2"),
        variable("FENCEPOST_ISSUER", "environment"),
        variable("FENCEPOST_LOG_LEVEL", ""),
        variable("OTHER_LISTEN", "127.0.0.1:9"),
    ];
    let sources = with_file(with_flag("issuer", "flag"), file).with_environment(environment);
    let config = Config::from_sources(&sources).unwrap();
    assert_eq!(config.issuer.as_str(), "flag");
    assert_eq!(config.listen.to_string(), "127.0.0.1:2");
    assert_eq!(config.heartbeat, Duration::from_millis(11));
    assert_eq!(config.log_level, "info", "an empty variable is not set");

    let report = report(&config);
    let line = |key: &str| {
        let found = report.lines().find(|line| line.starts_with(key));
        found
            .unwrap()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(line("issuer"), "issuer = \"flag\" # flag --issuer");
    assert_eq!(
        line("listen"),
        "listen = \"127.0.0.1:2\" # environment FENCEPOST_LISTEN"
    );
    assert_eq!(
        line("heartbeat"),
        "heartbeat = \"11ms\" # file node.toml, key heartbeat"
    );
    assert_eq!(
        line("snapshot_bytes"),
        "snapshot_bytes = \"16MiB\" # default"
    );
    assert_eq!(line("# audit_log"), "# audit_log # not set");
}

#[test]
fn the_report_can_be_used_as_a_file() {
    let config = Config::from_sources(&sources()).unwrap();
    let text = report(&config);
    let again = Config::from_sources(&with_file(Sources::default(), &text)).unwrap();
    let values = |config: &Config| -> Vec<String> {
        config
            .raw_values
            .values()
            .map(|raw| raw.text.clone())
            .collect()
    };
    assert_eq!(values(&config), values(&again));
}

#[test]
fn peers_may_be_a_table_in_the_file() {
    let mut sources = sources();
    sources.flags.remove("peers");
    let text = "[peers]\n1 = \"a:7200\"\n2 = \"b:7200\"\n3 = \"c:7200\"\n";
    let config = Config::from_sources(&with_file(sources, text)).unwrap();
    let ClusterSetup::Join(peers) = config.cluster_setup else {
        panic!("founding nodes were listed");
    };
    assert_eq!(peers[&2], "b:7200");
}

#[test]
fn an_unknown_key_is_refused_with_the_nearest_one() {
    let message = error(&with_file(sources(), "peer_lisen = \"127.0.0.1:1\""));
    assert!(
        message.contains("`peer_lisen`; did you mean `peer_listen`?"),
        "{message}"
    );
    let message = error(&with_file(sources(), "zzz = 1"));
    assert!(!message.contains("did you mean"), "{message}");
}

#[test]
fn a_file_that_is_not_toml_or_has_other_types_is_refused() {
    assert!(error(&with_file(sources(), "issuer = ")).contains("not valid TOML"));
    let message = error(&with_file(sources(), "insecure = \"yes\""));
    assert!(
        message.contains("`insecure` must be true or false"),
        "{message}"
    );
    let missing = Sources::default().with_file(std::path::Path::new("no/such/file"));
    assert!(missing.unwrap_err().to_string().contains("no/such/file"));
}

#[test]
fn all_errors_are_reported_together() {
    let sources = Sources::from_flags([
        ("node-id", "0"),
        ("listen", "7100"),
        ("heartbeat", "50"),
        ("cache-size", "64"),
        ("log-level", "fencepost=loud"),
    ]);
    let errors = Config::from_sources(&sources).unwrap_err().to_string();
    for name in [
        "node-id",
        "data-dir",
        "listen",
        "peers",
        "heartbeat",
        "cache-size",
        "log-level",
    ] {
        assert!(
            errors.lines().any(|line| line.starts_with(name)),
            "{name}: {errors}"
        );
    }
    assert!(errors.contains("FENCEPOST_DATA_DIR"), "{errors}");
}

#[test]
fn addresses_beyond_loopback_need_the_insecure_flag() {
    for name in ["listen", "peer-listen", "http-listen"] {
        let mut sources = with_flag(name, "10.0.0.1:7100");
        sources
            .flags
            .insert("peers".to_owned(), "1=node-1.example:7200".to_owned());
        assert!(error(&sources).contains("--insecure"), "{name}");
        sources
            .flags
            .insert("insecure".to_owned(), "true".to_owned());
        assert!(Config::from_sources(&sources).is_ok(), "{name}");
    }
    for loopback in ["127.0.0.2:0", "[::1]:0", "localhost:0"] {
        assert!(
            Config::from_sources(&with_flag("listen", loopback)).is_ok(),
            "{loopback}"
        );
    }
}

#[test]
fn a_wildcard_listen_address_needs_an_advertised_one() {
    let mut sources = with_flag("listen", "0.0.0.0:7100");
    sources
        .flags
        .insert("insecure".to_owned(), "true".to_owned());
    assert!(error(&sources).starts_with("advertise is missing"));
    sources
        .flags
        .insert("advertise".to_owned(), "node-1.example:7100".to_owned());
    assert!(Config::from_sources(&sources).is_ok());
    // The node's own entry in `peers` is its peer address.
    sources
        .flags
        .insert("peer-listen".to_owned(), "0.0.0.0:7200".to_owned());
    assert!(Config::from_sources(&sources).is_ok());
}

#[test]
fn a_node_either_forms_a_cluster_with_its_peers_or_joins_one() {
    let mut sources = with_flag("peers", "7=127.0.0.1:7200");
    sources.flags.insert("join".to_owned(), "false".to_owned());
    let message = error(&sources);
    assert!(message.contains("does not name this node, 1"), "{message}");
    // Any number of members may be left in the running cluster.
    let mut sources = with_flag("peers", "2=b:7200,3=c:7200");
    let config = Config::from_sources(&sources).unwrap();
    let members = [(2, "b:7200".to_owned()), (3, "c:7200".to_owned())];
    assert_eq!(config.cluster_setup, ClusterSetup::Join(members.into()));
    sources.flags.remove("peers");
    assert!(error(&sources).contains("list the nodes of the cluster"));
}

#[test]
fn a_peer_address_copied_from_another_node_is_refused() {
    let node_2 = |peers: &str, peer_listen: &str| {
        let mut sources = with_flag("peers", peers);
        for (name, value) in [
            ("node-id", "2"),
            ("insecure", "true"),
            ("peer-listen", peer_listen),
        ] {
            sources.flags.insert(name.to_owned(), value.to_owned());
        }
        sources
    };
    let machines = "1=10.0.0.1:7200,2=10.0.0.2:7200,3=10.0.0.3:7200";
    let ports = "1=127.0.0.1:7201,2=127.0.0.1:7202,3=127.0.0.1:7203";
    for (peers, peer_listen) in [
        (machines, "10.0.0.1:7200"),
        (machines, "127.0.0.1:7200"),
        (ports, "127.0.0.1:7201"),
    ] {
        let mut sources = node_2(peers, peer_listen);
        let message = error(&sources);
        assert!(
            message.starts_with("peer-listen") && message.contains(peer_listen),
            "{message}"
        );
        let translated = ("peer-advertise".to_owned(), "10.0.0.2:7200".to_owned());
        sources.flags.extend([translated]);
        assert!(Config::from_sources(&sources).is_ok(), "{peer_listen}");
    }
    for (peers, peer_listen) in [
        (machines, "10.0.0.2:7200"),
        (machines, "0.0.0.0:7200"),
        (
            "1=a.example:7200,2=b.example:7200,3=c.example:7200",
            "10.0.0.1:7200",
        ),
        // A proxy on this machine forwards connections.
        (ports, "127.0.0.1:7209"),
    ] {
        let sources = node_2(peers, peer_listen);
        assert!(Config::from_sources(&sources).is_ok(), "{peer_listen}");
    }
}

#[test]
fn timings_that_would_depose_healthy_leaders_are_refused() {
    assert!(error(&with_flag("heartbeat", "60ms")).contains("three heartbeats"));
    assert!(error(&with_flag("election-max", "150ms")).contains("not more than election-min"));
}

#[test]
fn two_listeners_do_not_share_a_port() {
    for (listen, peer_listen) in [
        ("127.0.0.1:7200", "127.0.0.1:7200"),
        ("0.0.0.0:7200", "127.0.0.1:7200"),
        ("127.0.0.1:7200", "[::]:7200"),
    ] {
        let mut sources = with_flag("listen", listen);
        sources.flags.extend([
            ("peer-listen".to_owned(), peer_listen.to_owned()),
            ("insecure".to_owned(), "true".to_owned()),
            ("advertise".to_owned(), "localhost:7200".to_owned()),
        ]);
        let error = error(&sources);
        assert!(
            error.starts_with("peer-listen") && error.contains("--listen"),
            "{error}"
        );
    }
    let mut any = with_flag("listen", "127.0.0.1:0");
    any.flags
        .insert("http-listen".to_owned(), "127.0.0.1:0".to_owned());
    assert!(Config::from_sources(&any).is_ok());
}

#[test]
fn an_invalid_level_is_not_taken_for_a_module() {
    for level in ["nonsense", "info,nonsense", "inf"] {
        let error = error(&with_flag("log-level", level));
        assert!(error.starts_with("log-level"), "{error}");
    }
    for level in [
        "warn",
        "OFF",
        "info,fencepost_server::raft=debug",
        "hyper=info,debug",
    ] {
        assert!(
            Config::from_sources(&with_flag("log-level", level)).is_ok(),
            "{level}"
        );
    }
}

const THREE: &str = "1=a.example:7200,2=b.example:7200,3=127.0.0.1:7200";

fn without_id(flags: &[(&str, &str)]) -> Sources {
    let base = [("data-dir", "data"), ("peers", THREE)];
    Sources::from_flags(base.iter().chain(flags).copied())
}

#[test]
fn a_node_without_an_id_finds_it_by_its_address() {
    let id = |flags| Config::from_sources(&without_id(flags)).unwrap().node_id;
    assert_eq!(id(&[]), 3);
    assert_eq!(id(&[("peer-listen", "localhost:7200")]), 3);
    assert_eq!(id(&[("peer-advertise", "b.example:7200")]), 2);
    assert_eq!(id(&[("auto-replace", "true")]), 3);
}

#[test]
fn by_default_a_node_without_an_id_forms_no_cluster_but_may_replace_a_member() {
    for auto_replace in [false, true] {
        let flags = [("auto-replace", &*auto_replace.to_string())];
        let config = Config::from_sources(&without_id(&flags)).unwrap();
        assert!(matches!(config.cluster_setup, ClusterSetup::Join(_)));
        let replace = config.replace_settings().unwrap();
        assert_eq!((config.node_id, replace.is_automatic), (3, auto_replace));
    }
}

#[test]
fn a_node_that_cannot_find_its_id_says_what_to_set() {
    let cases: [(&[(&str, &str)], &str); 4] = [
        (
            &[("auto-replace", "true"), ("peers", "1=127.0.0.1:7200")],
            "cannot find its cluster",
        ),
        (
            &[("peer-listen", "127.0.0.1:7201")],
            "127.0.0.1:7201, by which it finds its id",
        ),
        (
            &[("join", "false"), ("peer-listen", "127.0.0.1:7201")],
            "by which it finds its id",
        ),
        (
            &[("auto-replace", "true"), ("node-id", "3")],
            "remove --node-id",
        ),
    ];
    for (flags, expected) in cases {
        let error = error(&without_id(flags));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_directory_decides_the_id_once_it_belongs_to_a_cluster() {
    use crate::store::{self, ClusterBinding, DiskStore, InstanceId, Options, Store};
    let dir = tempfile::tempdir().unwrap();
    let config = |extra: &[(&str, &str)]| {
        let flags = [&[("data-dir", dir.path().to_str().unwrap())], extra].concat();
        Config::from_sources(&without_id(&flags)).unwrap()
    };
    let open = |id| DiskStore::open(dir.path(), &Options::new(id, InstanceId::new(1)));
    drop(open(6).unwrap());
    assert_eq!(config(&[]).node_id, 3);
    assert_eq!(store::renumber(dir.path(), 7).unwrap(), 7);
    let (opened, _) = open(7).unwrap();
    let binding = ClusterBinding {
        cluster: store::ClusterId::new(1),
        issuer: "fencepost".parse().unwrap(),
        key: store::ClusterKey::new(1),
        founders: Vec::new(),
    };
    opened.bind_to_cluster(binding).unwrap();
    drop(opened);
    assert_eq!(store::renumber(dir.path(), 8).unwrap(), 7);
    assert_eq!(
        config(&[]).peer_advertise.as_deref(),
        Some("127.0.0.1:7200")
    );
    for extra in [
        &[][..],
        &[("join", "false")],
        &[("peer-advertise", "moved:1"), ("auto-replace", "true")],
    ] {
        assert_eq!(config(extra).node_id, 7);
    }
    // Only a replacement gets its vote without `promote`.
    let is_promoted = |peers| {
        let config = config(&[("peers", peers)]);
        config.replace_settings().is_some()
    };
    assert!(is_promoted(THREE));
    assert!(!is_promoted("1=a.example:7200,7=127.0.0.1:7200"));
}

#[test]
fn a_switch_has_the_spellings_of_the_commands() {
    let with_switches = |text| {
        let names = ["FENCEPOST_AVOID_LEADING", "FENCEPOST_INSECURE"];
        Config::from_sources(&sources().with_environment(names.map(|name| variable(name, text))))
    };
    for (is_on, spellings) in [
        (true, ["true", "True", "TRUE\r", "1"]),
        (false, ["false", "False", "FALSE\r", "0"]),
    ] {
        for text in spellings {
            let config = with_switches(text).unwrap();
            assert_eq!((config.avoids_leading, config.insecure), (is_on, is_on));
            let printed = with_file(Sources::default(), &report(&config));
            assert_eq!(Config::from_sources(&printed).unwrap().insecure, is_on);
        }
    }
    for wrong in ["2", "ture", " "] {
        assert_eq!(with_switches(wrong).unwrap_err().0.len(), 2, "{wrong}");
    }
}

#[test]
fn only_a_node_without_a_fixed_id_replaces_a_member() {
    let replaces = |flags: &[(&str, &str)]| {
        let config = Config::from_sources(&without_id(flags)).unwrap();
        config.replace_settings().is_some()
    };
    assert!(replaces(&[]));
    assert!(!replaces(&[
        ("node-id", "3"),
        ("peer-advertise", "127.0.0.1:7200")
    ]));
}

#[test]
fn a_setting_without_effect_causes_a_warning() {
    let config = |sources| Config::from_sources(&sources).unwrap();
    let named = config(with_flag("tls-peer-name", "node.test"));
    assert!(named.warnings()[0].contains("tls-peer-name has no effect"));
    let mut insecure = config(with_flag("insecure", "true"));
    assert!(insecure.warnings().is_empty());
    insecure.tls = Some(TlsFiles::new("missing.pem"));
    assert!(
        insecure
            .warnings()
            .concat()
            .contains("insecure has no effect")
    );
}

#[test]
fn turning_join_off_causes_a_warning_except_on_loopback() {
    let mut config = Config::from_sources(&with_flag("join", "false")).unwrap();
    assert!(config.warnings().is_empty());
    config.peer_listen = "192.0.2.1:7200".parse().unwrap();
    assert!(config.warnings().concat().contains("join is off"));
    config.joins = true;
    assert!(config.warnings().is_empty());
}

#[test]
fn an_audit_log_that_looks_like_a_switch_is_a_file_with_a_warning() {
    let config = |path| Config::from_sources(&with_flag("audit-log", path)).unwrap();
    for path in ["false", "False", "0", "off", "true"] {
        let config = config(path);
        assert_eq!(config.audit_log, Some(path.into()));
        let warning = config.warnings().concat();
        assert!(warning.contains(&format!("the file `{path}`")), "{warning}");
        let report = report(&config);
        let line = report.lines().find(|line| line.starts_with("audit_log"));
        assert!(line.unwrap().contains(&format!("= \"{path}\"")), "{report}");
    }
    assert!(config("./false").warnings().is_empty());
}

#[test]
fn age_prefixes_are_a_text_with_commas_or_an_array() {
    for sources in [
        with_flag("age-prefixes", "jobs/, leaders/,jobs/,"),
        with_file(sources(), "age_prefixes = 'jobs/,leaders/'"),
        with_file(sources(), "age_prefixes = ['leaders/', 'jobs/', '']"),
    ] {
        let config = Config::from_sources(&sources).unwrap();
        assert_eq!(config.age_prefixes, ["jobs/", "leaders/"]);
    }
}

#[test]
fn age_prefixes_that_cannot_work_are_refused() {
    let many = Vec::from_iter((0..17).map(|n| n.to_string())).join(",");
    for (text, expected) in [
        (&*many, "at most 16 prefixes, not 17"),
        (&"a".repeat(161), "at most 160"),
        ("jobs/*", "not `jobs/*`"),
        ("[jobs/ leaders/]", "brackets"),
    ] {
        let error = error(&with_flag("age-prefixes", text));
        assert!(error.contains(expected), "{error}");
    }
    let error = error(&with_file(sources(), "age_prefixes = ['a,b']"));
    assert!(error.contains("without commas"), "{error}");
}
