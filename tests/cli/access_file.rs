//! Entries of the access file have the effect that the guides describe, or cause a warning.

use std::fs;

use fencepost_testing::waiting::wait_until;

use crate::secured_node::{expect, run, secured_node};

const EMPTY_TOKEN: &str =
    "tokens = ['sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855']";
const EMPTY_LINE: &str =
    "tokens = ['sha256:01ba4719c80b6fe911b091a7c05124b64eeece964e09c058ef8f9805daca546b']";

/// The keys of a table, and a part of its only warning. `+` stands for a credential.
const TABLES: &[(&str, &str)] = &[
    (EMPTY_TOKEN, "entry 1 of tokens is the hash of an empty"),
    (EMPTY_LINE, "empty token"),
    ("hold = ['a']", "neither certificates nor tokens"),
    ("certificates = ['10.0.0.1']", "never matches"),
    ("certificates = ['fe80::a']", "never matches"),
    ("certificates = ['CN=ops']", "never matches"),
    ("certificates = ['DNS:ops.test']", "never matches"),
    ("certificates = ['ops@example.test']", "never matches"),
    ("certificates = ['ops.test:7100']", "never matches"),
    ("certificates = ['dns:ops']", "never matches"),
    ("certificates = ['-ops.test']", "never matches"),
    ("certificates = ['10.0.0.256']", "never matches"),
    ("+hold = []", "no rights"),
    ("+hold = ['a/ ']", "blank"),
    ("+admit = ['a\tb']", "control character"),
    ("+hold = ['fencepost_0123456789abcdef']", "a secret"),
    ("+hold = ['a/b', 'a/']", "hold has \"a/b\""),
    ("+hold = ['user:']", "only this exact name"),
    ("+read = ['job-']", "only this exact name"),
    ("+admit = ['a/row_']", "only this exact name"),
    ("+hold = ['a', '*']", "hold has \"a\""),
    ("+hold = ['a']\nread = ['a']", "read has"),
    ("+operate = true\nread = ['a']", "read has"),
    ("+read = ['a']\nmax_ttl = '1m'", "may hold no resource"),
    (
        "+hold = ['a']\nmax_grants = 2\nmax_waiters = 3",
        "max_waiters",
    ),
    ("+hold = ['a']\nmax_grants = 2000000", "of the cluster"),
];

const EFFECTIVE: &str = "[good]
certificates = ['a_b', 'Good.test', 'spiffe://example.test/a', 'urn:team:a']
read = ['*']
hold = ['a', 'a/', 'ab/c', 'b /']
admit = ['a']
max_grants = 2
max_waiters = 0
max_ttl = '1h'
";

#[tokio::test]
async fn entries_without_effect_are_named_by_the_check_at_a_reload_and_at_the_start() {
    let (mut cluster, _) = secured_node().await;
    let dir = cluster.layout.dir().to_owned();
    let mut file = fs::read_to_string(dir.join("access.toml")).unwrap() + "\n" + EFFECTIVE;
    for (number, (keys, _)) in TABLES.iter().enumerate() {
        let keys = keys.replace('+', &format!("certificates = ['t{number}']\n"));
        file += &format!("[t{number}]\n{keys}\n");
    }
    fs::write(dir.join("access.toml"), file).unwrap();
    let checked = run(&dir, "check node").await;
    assert_eq!(checked.code, Some(0), "{}", checked.stderr);
    assert!(!checked.stderr.contains("[good]"), "{}", checked.stderr);
    for (number, (keys, part)) in TABLES.iter().enumerate() {
        let is_about_it = |line: &&str| line.contains(&format!("[t{number}]"));
        let lines: Vec<_> = checked.stderr.lines().filter(is_about_it).collect();
        assert!(
            matches!(lines[..], [line] if line.contains(part)),
            "{keys}: {lines:?}"
        );
    }
    cluster.wait_for_warning(1, "hash of an empty token").await;

    cluster.kill(1);
    run(&dir, "echo '[later]' >>access.toml").await;
    cluster.start(1);
    cluster.wait_for_warning(1, "[later]: it has neither").await;
}

#[tokio::test]
async fn the_right_to_hold_a_semaphore_is_enough_to_inspect_it() {
    let (mut cluster, export) = secured_node().await;
    cluster.kill(1);
    let add_team = r#"fencepost cert client team.test --out team
        printf '\n[team]\ncertificates = ["team.test"]\nhold = ["transfers/"]' >>access.toml"#;
    run(cluster.layout.dir(), add_team).await;
    cluster.start(1);
    cluster.wait_until_ready().await;
    let start = format!("{export} FENCEPOST_CERT=team.pem FENCEPOST_KEY=team-key.pem");
    let cases = [
        ("fencepost inspect transfers", 0, "all its slots are free"),
        (
            "fencepost hold transfers --slots 1 -- fencepost inspect transfers",
            0,
            "working  slots/0 ",
        ),
        ("fencepost inspect other", 3, "may not read"),
        (
            "fencepost inspect fencepost_0123456789abcdef",
            3,
            "may not read",
        ),
    ];
    expect(cluster.layout.dir(), &start, &cases).await;
    cluster.wait_for_warning(1, "may not read `other`").await;
    assert!(!cluster.read_log(1).contains("may not read `transfers`"));
    let audit = || fs::read_to_string(cluster.layout.audit_log(1)).unwrap();
    wait_until("the refusal is audited", || audit().contains("<hidden>")).await;
    assert!(!audit().contains("0123456789abcdef"));
}

#[tokio::test]
async fn hold_warns_of_an_unusable_key_also_if_its_ca_is_a_pipe() {
    let (cluster, export) = secured_node().await;
    let hold = "fencepost hold job --ca <(cat ca.pem) 2>log -- sh -c '
        : >ops-key.pem; for _ in $(seq 200); do [ -s log ] || sleep 0.2; done' && grep ops-key.pem log";
    expect(
        cluster.layout.dir(),
        &export,
        &[(hold, 0, "the old ones stay in use")],
    )
    .await;
}
