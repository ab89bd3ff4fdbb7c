//! Correct services pass repeatedly, and with all options.

use fencepost_testing::size::short_or_full;

use crate::probe_run::probe;
use crate::service::{Service, correct_service, modified_service};

/// No check may be broken, and only `untried` may be skipped.
fn assert_passes(service: &Service, options: &[&str], untried: &[&str]) {
    let report = probe(service, &[options, &["--output", "json"]].concat());
    assert_eq!(
        report.checks_with("broken"),
        [""; 0],
        "{:#?}",
        report.findings()
    );
    assert_eq!(report.checks_with("not tried"), untried);
    assert_eq!(report.code, Some(0), "{}", report.printed);
    assert_eq!(report.json()["outcome"], "kept");
}

#[test]
fn the_correct_service_passes_repeatedly() {
    let service = Service::start(&correct_service(), None);
    for _ in 0..short_or_full(2, 3) {
        assert_passes(
            &service,
            &["--rounds", short_or_full("5", "50")],
            &["foreign-issuer", "missing-issuer"],
        );
    }
}

#[test]
fn a_service_with_an_issuer_passes_all_checks() {
    let service = Service::start(&correct_service(), Some("prod"));
    assert_passes(
        &service,
        &["--issuer", "prod", "--rounds", short_or_full("5", "20")],
        &[],
    );
}

#[test]
fn a_service_whose_names_have_a_prefix_passes_with_the_option() {
    let text = modified_service(&[(
        "return unquote_to_bytes(self.path",
        "return 'bücher/' + unquote_to_bytes(self.path",
    )]);
    let service = Service::start(&text, Some("prod"));
    let options = ["--issuer=prod", "--rounds=5", "--resource-prefix=bücher/"];
    assert_passes(&service, &options, &[]);
    let report = probe(&service, &options[..2]);
    assert!(
        report.printed.contains("check --resource-prefix"),
        "{}",
        report.printed
    );
}

#[test]
fn a_body_has_the_type_of_json_unless_the_user_sets_another() {
    for (expected, option) in [
        ("['application/json']", "--method=put"),
        ("['text/plain']", "--header=Content-Type: text/plain"),
        ("None", "--body={value}"),
    ] {
        let check = format!(
            "def do_PUT(self):\n        assert self.headers.get_all('Content-Type') == {expected}"
        );
        let service = Service::start(&modified_service(&[("def do_PUT(self):", &check)]), None);
        let report = probe(&service, &["--only=first-token", option]);
        assert_eq!(report.code, Some(0), "{}", report.printed);
    }
}

#[test]
fn a_service_that_accepts_a_missing_issuer_passes_with_the_option() {
    let accepting = modified_service(&[
        ("needed=ISSUER is not None", "needed=False"),
        (
            "if ISSUER is not None and name_of(",
            "if ISSUER is not None and issuer is not None and name_of(",
        ),
    ]);
    let service = Service::start(&accepting, Some("prod"));
    let options = ["--issuer", "prod", "--rounds", "5"];
    assert_passes(
        &service,
        &[&options[..], &["--missing-issuer", "accept"]].concat(),
        &[],
    );
    let report = probe(&service, &[&options[..], &["--output", "json"]].concat());
    assert_eq!(report.checks_with("broken"), ["missing-issuer"]);
}

#[test]
fn a_service_that_admits_each_token_once_passes_with_the_option() {
    let once = modified_service(&[
        (
            "notes.token <= excluded.token",
            "notes.token < excluded.token",
        ),
        ("SELECT token FROM", "SELECT token + 1 FROM"),
    ]);
    let service = Service::start(&once, None);
    let options = [
        "--equal-tokens",
        "once",
        "--rounds",
        short_or_full("5", "20"),
    ];
    assert_passes(&service, &options, &["foreign-issuer", "missing-issuer"]);
}

#[test]
fn named_resources_can_be_probed_repeatedly() {
    let service = Service::start(&correct_service(), None);
    let untried = [
        "resource-names",
        "encoded-names",
        "foreign-issuer",
        "missing-issuer",
        "evicted-mark",
        "wide-tokens",
        "exact-tokens",
        "exact-body",
        "largest-token",
    ];
    for _ in 0..2 {
        let options = ["--resource", "one", "--resource", "two/2", "--rounds", "5"];
        let options = [&options[..], &["--first-token", "1"]].concat();
        assert_passes(&service, &options, &untried);
    }
}
