//! Each rule of the specification has a test, and each reference to a rule names one that exists.

use std::{collections::BTreeSet, fs, path::Path};

use crate::script;

pub(crate) const SPECIFICATION: &str = "clients/SPECIFICATION.md";
const OTHER_TESTS: &str = "tests/cases/other-tests.toml";
const CONFORMANCE: &str = "tests/system/cluster/languages";

/// The files that refer to rules.
const REFERRERS: [&str; 3] = [
    SPECIFICATION,
    "src/client/ARCHITECTURE.md",
    "src/server/waits/timing.rs",
];

pub(crate) fn read(path: &str) -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
    text.unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// A rule begins with its name, as in `- **§probe** A waiting`.
fn rules() -> BTreeSet<String> {
    let (text, mut rules) = (read(SPECIFICATION), BTreeSet::new());
    let names = text.lines().filter_map(|it| it.strip_prefix("- **§"));
    for (name, _) in names.filter_map(|it| it.split_once("**")) {
        assert!(rules.insert(name.to_owned()), "two rules are §{name}");
    }
    assert!(!rules.is_empty(), "{SPECIFICATION} has no rules");
    rules
}

#[test]
fn each_case_names_existing_rules() {
    let rules = rules();
    for case in script::read_all() {
        assert!(!case.rules.is_empty(), "{} names no rule", case.name());
        for rule in &case.rules {
            assert!(rules.contains(rule), "{}: no rule is §{rule}", case.name());
        }
    }
}

#[test]
fn each_rule_has_a_test_or_a_reason() {
    let others: toml::Table = read(OTHER_TESTS).parse().unwrap();
    let (tests, reasons) = (&others["conformance"], &others["reasons"]);
    let (tests, reasons) = (tests.as_table().unwrap(), reasons.as_table().unwrap());
    for (rule, test) in tests {
        let test = test.as_str().unwrap();
        let (file, name) = test.rsplit_once("::").expect("a test is FILE::NAME");
        let source = read(&format!("{CONFORMANCE}/{}.rs", file.replace("::", "/")));
        let exists = source.contains(&format!("fn {name}("));
        assert!(exists, "§{rule}: the conformance suite has no test {test}");
    }
    for (rule, reason) in reasons {
        let reason = reason.as_str().unwrap().trim();
        assert!(!reason.is_empty(), "§{rule}: the reason is empty");
    }
    let scripted = script::read_all().into_iter().flat_map(|case| case.rules);
    let others = tests.keys().chain(reasons.keys()).cloned();
    let (covered, rules): (BTreeSet<_>, _) = (scripted.chain(others).collect(), rules());
    let untested: Vec<_> = rules.difference(&covered).collect();
    assert!(
        untested.is_empty(),
        "{untested:?}: write a case, or add a line to {OTHER_TESTS}"
    );
    let unknown: Vec<_> = covered.difference(&rules).collect();
    assert!(unknown.is_empty(), "{SPECIFICATION} lacks {unknown:?}");
}

#[test]
fn each_reference_names_an_existing_rule() {
    let rules = rules();
    for path in REFERRERS {
        for rest in read(path).split('§').skip(1) {
            let mut words = rest.split(|it: char| !it.is_ascii_lowercase() && it != '-');
            let name = words.next().unwrap();
            assert!(rules.contains(name), "{path}: no rule is §{name}");
        }
    }
}
