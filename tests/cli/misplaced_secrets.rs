//! No error quotes an access token or a private key, wherever it was put.

use std::{fs, path::Path};

use fencepost::{Client, Options};
use fencepost_server::config::{Config, Sources, settings::SETTINGS};
use fencepost_testing::{nodes::Cluster, running::PATIENCE, scratch, waiting::eventually};

use crate::secured_node::{run, secured_node};

const DIGITS: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
const BASE64: &str = "n4bQgYhMfWWaL+qgxVrQFaO/TxsrC4Is0V1sFbDwCgg=";

/// Each secret, with a part that must not appear.
fn secrets() -> [(String, String); 5] {
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    let part = key.lines().nth(2).unwrap()[..12].to_owned();
    [
        (format!("fencepost_{DIGITS}"), DIGITS[..12].to_owned()),
        (DIGITS.to_owned(), DIGITS[..12].to_owned()),
        (BASE64.to_owned(), BASE64[..12].to_owned()),
        (key.replace('\n', " "), part.clone()),
        (key, part),
    ]
}

/// Runs each script with the secret in `$S`, and expects output without it.
async fn expect_hidden(dir: &Path, (secret, part): (&str, &str), scripts: &[&str]) {
    let as_numbers = format!("{:?}", part.as_bytes()).replace(['[', ']'], "");
    // No command gets as far as connecting.
    let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = unused.local_addr().unwrap();
    for script in scripts {
        let start = "access() { echo \"$1\" >f; fencepost serve --check --access-file f; }
            config() { echo \"$1\" >f; fencepost serve --check --config f; }";
        let run = run(
            dir,
            &format!("export FENCEPOST_ENDPOINTS={address}; S='{secret}'; {start}; {script}"),
        )
        .await;
        let printed = run.stdout + &run.stderr;
        assert!(
            !printed.is_empty() && !printed.contains("bash:"),
            "{script}: {printed}"
        );
        assert!(
            !printed.contains(part) && !printed.contains(&as_numbers),
            "{script}: {printed}"
        );
    }
}

/// Places where a token of any form stays hidden.
const PLACES_FOR_TOKENS: &[&str] = &[
    r#"fencepost status --ca ca.pem --access-token-file="$S""#,
    r#"access "$S""#,
    r#"access "a.tokens = '''$S'''""#,
    r#"access "a.tokens = ['$S'""#,
    r#"access "a.token = ['$S']""#,
    r#"access "['$S']""#,
    r#"config "$S""#,
];

const OTHER_PLACES: &[&str] = &[
    r#"fencepost "$S""#,
    r#"fencepost status --timeout="$S""#,
    r#"fencepost status --ca ca.pem --cert ca.pem --key="$S""#,
    r#"fencepost status --ca ca.pem --cert ca.pem --key <(echo "$S")"#,
    r#"fencepost status --endpoints="http://user:$S@$FENCEPOST_ENDPOINTS""#,
    r#"fencepost status --ca <(echo "$S")"#,
    r#"fencepost hold a --endpoints="$S" -- true"#,
    r#"FENCEPOST_KEY=$S fencepost status --help"#,
    r#"fencepost cert show -- "$S""#,
    r#"fencepost cert show <(echo "$S")"#,
    r#"fencepost serve --check --config="$S""#,
    r#"access "a.'$S' = 1""#,
    r#"access "a.certificates = ['''$S''', '''$S''']""#,
    r#"config "'$S' = 1""#,
];

#[tokio::test]
async fn commands_hide_secrets() {
    let dir = scratch::in_memory();
    run(dir.path(), "fencepost cert ca").await;
    let words = ("correct-horse-battery-staple", "horse");
    expect_hidden(dir.path(), words, PLACES_FOR_TOKENS).await;
    for (secret, part) in secrets() {
        for places in [PLACES_FOR_TOKENS, OTHER_PLACES] {
            expect_hidden(dir.path(), (&secret, &part), places).await;
        }
    }
    let check = r#"fencepost serve --check --peers 1=127.0.0.1:7200 --data-dir "$S""#;
    expect_hidden(
        dir.path(),
        (&format!("fencepost_{DIGITS}"), DIGITS),
        &[check],
    )
    .await;
}

#[test]
fn the_errors_of_the_libraries_hide_secrets() {
    for (secret, part) in secrets() {
        let mut errors = vec![
            format!(
                "{:?}",
                Client::connect([&secret], Options::default())
                    .err()
                    .unwrap()
            ),
            format!(
                "{:?}",
                Client::connect([""], Options::default().ca(&secret))
                    .err()
                    .unwrap()
            ),
        ];
        for setting in SETTINGS {
            let sources =
                Sources::from_flags([(setting.name, &secret), ("data-dir", &String::new())]);
            errors.push(format!("{:?}", Config::from_sources(&sources).unwrap_err()));
        }
        errors.retain(|error| error.contains(&part));
        assert!(errors.is_empty(), "{errors:#?}");
    }
}

#[tokio::test]
async fn a_failed_reload_logs_no_token() {
    let (cluster, _) = secured_node().await;
    let file = cluster.layout.dir().join("access.toml");
    fs::write(file, "[a]\ntokens = 'correct-horse'").unwrap();
    let line = eventually("the error", PATIENCE, async || {
        let log = cluster.read_log(1);
        log.lines()
            .find(|line| line.contains("line 2, column 10"))
            .map(str::to_owned)
    })
    .await;
    assert!(
        line.contains("expected a sequence") && !line.contains("horse"),
        "{line}"
    );
}

#[tokio::test]
async fn a_refusal_and_its_log_line_hide_a_token() {
    let (cluster, export) = secured_node().await;
    let script = format!("{export}; fencepost guard high-water fencepost_{DIGITS} --output json");
    let json = run(cluster.layout.dir(), &script).await.stdout;
    assert!(json.contains("denied") && !json.contains(DIGITS), "{json}");
    let line = cluster.wait_for_warning(1, "refused a call").await;
    assert!(line.contains("fencepost_<hidden>"), "{line}");
    assert!(!cluster.read_log(1).contains(DIGITS));
}

#[tokio::test]
async fn the_log_hides_a_token_in_a_valid_setting() {
    let mut cluster = Cluster::new(1).await;
    cluster.use_tls();
    let file = cluster.layout.dir().join(format!("fencepost_{DIGITS}"));
    fs::write(&file, "[unused]").unwrap();
    let arguments = cluster.initial_member_args(1).into_iter();
    let arguments = arguments.map(|it| it.replace("access.toml", &format!("fencepost_{DIGITS}")));
    cluster.start_with(1, &Vec::from_iter(arguments));
    let line = cluster.wait_for_warning(1, "has no effect").await;
    assert!(line.contains("fencepost_<hidden>"), "{line}");
}
