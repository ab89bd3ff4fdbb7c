//! The output and the arguments of the probe.

use crate::probe_run::{probe, probe_url, run};
use crate::service::{Service, correct_service, modified_service};

#[test]
fn the_text_report_explains_a_mistake() {
    let text = modified_service(&[(
        "notes.token <= excluded.token",
        "notes.token < excluded.token",
    )]);
    let service = Service::start(&text, None);
    let report = probe(
        &service,
        &["--rounds", "2", "--header", "Authorization: secret-7"],
    );
    assert_eq!(report.code, Some(3));
    for part in [
        "never run it against production data",
        "BROKEN     equal-token",
        "sent:      PUT http://127.0.0.1:",
        "  X-Fencing-Token: 1000000",
        "came back: 409  X-Required-Token: 1000000",
        "expected:  2xx",
        "why it matters: ",
        "Broken: equal-token",
        "The contract is broken.",
        "held       stale-token",
    ] {
        assert!(report.printed.contains(part), "{part}: {}", report.printed);
    }
    assert!(!report.printed.contains("secret-7"), "{}", report.printed);
}

#[test]
fn the_warning_comes_before_the_first_write() {
    let service = Service::start(&correct_service(), None);
    let report = probe(&service, &["--only", "first-token"]);
    assert_eq!(report.code, Some(0), "{}", report.printed);
    let warning = report.printed.find("never run it against").unwrap();
    let first = report.printed.find("held       first-token").unwrap();
    assert!(warning < first, "{}", report.printed);
    for part in ["1 held, 0 broken", "excluded by --only or --skip"] {
        assert!(report.printed.contains(part), "{part}: {}", report.printed);
    }
    // Excluded checks have no lines and no warning.
    for part in ["excluded by --only\n", "NOT TRIED", "stale-token"] {
        assert!(!report.printed.contains(part), "{part}: {}", report.printed);
    }
}

#[test]
fn checks_that_did_not_run_are_listed_and_fail_a_strict_run() {
    // This service loses its marks in a restart, which only the restart check can find.
    let text = modified_service(&[(
        "first.execute(SCHEMA)",
        "first.executescript(\"DROP TABLE IF EXISTS notes;\" + SCHEMA)",
    )]);
    let service = Service::start(&text, None);
    let url = service.url();
    let few = ["--rounds", "2", "--others", "20"];
    let lenient = probe_url(&url, &few);
    assert_eq!(lenient.code, Some(0), "{}", lenient.printed);
    for part in [
        "NOT TRIED, so the service may break it:",
        "  restart                   marks survive a restart of the service: it needs --restart-command",
        "why it matters: marks in memory are lost with the process",
        "it needs --issuer",
        "it needs --read-url",
        "  idle-mark                 a mark is kept, however long there are no writes: it needs --idle",
        "With --strict, the run fails",
    ] {
        assert!(
            lenient.printed.contains(part),
            "{part}: {}",
            lenient.printed
        );
    }
    let strict = probe_url(&url, &[&few[..], &["--strict"]].concat());
    assert_eq!(strict.code, Some(3), "{}", strict.printed);
    assert!(
        strict.printed.contains("because of --strict"),
        "{}",
        strict.printed
    );
    let json = ["--strict", "--output", "json"];
    let strict = probe_url(&url, &[&few[..], &json].concat());
    assert_eq!(strict.code, Some(3), "{}", strict.printed);
    assert_eq!(strict.json()["outcome"], "incomplete");
    assert_eq!(strict.checks_with("broken"), [""; 0]);

    // With --skip for checks that do not apply, all others must run.
    let skipped = "--strict --skip foreign-issuer,missing-issuer";
    let skipped: Vec<&str> = skipped.split(' ').chain(few).collect();
    let report = probe(&service, &skipped);
    assert_eq!(report.code, Some(3), "{}", report.printed);
    assert!(
        report.printed.contains("Broken: restart"),
        "{}",
        report.printed
    );
    let service = Service::start(&correct_service(), None);
    let report = probe(&service, &skipped);
    assert_eq!(report.code, Some(0), "{}", report.printed);
}

#[test]
fn a_url_without_a_resource_skips_the_check_for_it() {
    let service = Service::start(&correct_service(), None);
    let url = service.url().replace("{resource}", "one");
    let report = probe_url(
        &url,
        &["--resource", "one", "--rounds", "2", "--output", "json"],
    );
    assert_eq!(report.code, Some(0), "{}", report.printed);
    let untried = report.checks_with("not tried");
    assert!(
        untried.contains(&"foreign-resource".to_owned()),
        "{untried:?}"
    );
}

#[test]
fn the_race_check_reports_what_it_observed() {
    let service = Service::start(&correct_service(), None);
    let options = ["--only", "concurrent-writers", "--rounds", "3"];
    let report = probe(&service, &options);
    let seen =
        "held       concurrent-writers        no race found in 3 rounds of 16 concurrent writers\n";
    assert!(report.printed.contains(seen), "{}", report.printed);
    let report = probe(&service, &[&options[..], &["--output", "json"]].concat());
    let checks = report.json()["checks"].clone();
    let mut checks = checks.as_array().unwrap().iter();
    let race = checks.find(|check| check["name"] == "concurrent-writers");
    let seen = race.unwrap()["seen"].as_str().unwrap().to_owned();
    assert!(seen.starts_with("no race found in 3 rounds"), "{seen}");
}

#[test]
fn a_missing_issuer_option_is_suggested() {
    let service = Service::start(&correct_service(), Some("prod"));
    let report = probe(&service, &["--rounds", "2"]);
    assert_eq!(report.code, Some(3), "{}", report.printed);
    let hint = "if the service expects an issuer, set --issuer";
    assert!(report.printed.contains(hint), "{}", report.printed);
    let report = probe(&service, &["--rounds", "2", "--issuer", "test"]);
    let hint = "check that --issuer is the issuer that the service expects";
    assert!(report.printed.contains(hint), "{}", report.printed);
}

#[test]
fn a_full_backlog_reduces_the_number_of_writers() {
    // The service accepts a connection every 100 ms, and its backlog has room for five.
    let text = modified_service(&[
        (
            "protocol_version = \"HTTP/1.1\"",
            "protocol_version = \"HTTP/1.0\"",
        ),
        (
            "    request_queue_size = 128",
            "    def get_request(self):\n        \
                 import time\n        \
                 time.sleep(0.1)\n        \
                 return super().get_request()\n\n    \
             request_queue_size = 4",
        ),
    ]);
    let service = Service::start(&text, None);
    let options = ["--only", "concurrent-writers", "--rounds", "4"];
    let report = probe(&service, &[&options[..], &["--concurrency", "9"]].concat());
    assert_eq!(report.code, Some(0), "{}", report.printed);
    let seen = "no race found in 4 rounds of 9 concurrent writers, later 4: connections took";
    assert!(report.printed.contains(seen), "{}", report.printed);
}

#[test]
fn checks_can_be_listed_without_a_service() {
    let report = run(&["guard", "probe", "--list-checks"]);
    assert_eq!(report.code, Some(0), "{}", report.printed);
    for check in ["concurrent-writers ", "exact-tokens ", "restart "] {
        assert!(
            report.printed.contains(check),
            "{check}: {}",
            report.printed
        );
    }
    let json = run(&["guard", "probe", "--list-checks", "--output", "json"]).json();
    let listed = json["checks"].as_array().unwrap();
    assert_eq!(listed.len(), report.printed.lines().count());
    assert!(listed.iter().all(|check| check["why"].is_string()));
}

#[test]
fn invalid_arguments_are_refused_before_the_first_request() {
    let url = "http://127.0.0.1:1/{resource}";
    let cases: [(&[&str], &str); 18] = [
        (&["guard", "probe"], "URL"),
        (&["guard", "probe", "ftp://x/"], "http://"),
        (&["guard", "probe", "127.0.0.1:80"], "URL"),
        (&["guard", "probe", url, "--only", "stale"], "--list-checks"),
        (
            &["guard", "probe", url, "--only", "restart"],
            "--restart-command",
        ),
        (&["guard", "probe", url, "--only", "idle-mark"], "--idle"),
        (&["guard", "probe", url, "--idle", "25h"], "at most 1day"),
        (&["guard", "probe", url, "--idle", "0s"], "longer than 0s"),
        (&["guard", "probe", url, "--others", "0"], "1..=1000000"),
        (&["guard", "probe", url, "--header", "x"], "NAME: VALUE"),
        (
            &["guard", "probe", url, "--header", "X-Fencing-Token: 1"],
            "the probe itself",
        ),
        (&["guard", "probe", url, "--concurrency", "1"], "2..=256"),
        (
            &["guard", "probe", url, "--first-token", "0"],
            "between 1 and",
        ),
        (&["guard", "probe", url, "--resource", " a"], "blank"),
        (&["guard", "probe", url, "--resource-prefix", " a"], "blank"),
        (
            &["guard", "probe", url, "--resource-prefix", &"a".repeat(41)],
            "at most 40",
        ),
        (
            &[
                "guard",
                "probe",
                url,
                "--resource-prefix=a/",
                "--resource=b/1",
            ],
            "--resource-prefix",
        ),
        (
            &["guard", "probe", url, "--read-url", url, "--body", "x"],
            "{value}",
        ),
    ];
    for (arguments, part) in cases {
        let report = run(arguments);
        assert_eq!(report.code, Some(2), "{arguments:?}: {}", report.printed);
        assert!(
            report.printed.contains(part),
            "{arguments:?} must report {part}: {}",
            report.printed
        );
    }
}
