//! A list of what a build offers. In a file, each line is `subject: item item ...`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_json::{Value, json};

/// JSON fields whose values programs compare with fixed words.
const KEYWORDS: [&str; 10] = [
    "outcome",
    "how",
    "kind",
    "event",
    "operation",
    "op",
    "result",
    "method",
    "side",
    "v",
];

/// JSON fields that may be null or empty, depending on timing. Only their names are listed.
const VARYING: [&str; 10] = [
    "errors",
    "warnings",
    "log_entries",
    "alone_us",
    "beside_us",
    "p99_ratio",
    "renew_us",
    "acquire_us",
    "matched_index",
    "last_contact_ms",
];

#[derive(Default)]
pub(super) struct Inventory(BTreeMap<String, BTreeSet<String>>);

impl Inventory {
    pub(super) fn add(&mut self, subject: &str, item: impl AsRef<str>) {
        let items = self.0.entry(subject.to_owned()).or_default();
        items.insert(item.as_ref().replace(' ', "%20"));
    }

    /// Adds each field as `.path:type` or `.path:keyword`. A null or an empty array is only `.path`.
    pub(super) fn add_json(&mut self, subject: &str, value: &Value) {
        self.add_field(subject, "", value);
    }

    fn add_field(&mut self, subject: &str, path: &str, value: &Value) {
        let name = path.rsplit('.').next().unwrap();
        match value {
            _ if VARYING.contains(&name) => self.add(subject, path),
            Value::Object(fields) if !fields.is_empty() => {
                for (name, value) in fields {
                    self.add_field(subject, &format!("{path}.{name}"), value);
                }
            }
            Value::Array(values) if !values.is_empty() => {
                for value in values {
                    self.add_field(subject, &format!("{path}[]"), value);
                }
            }
            Value::Null | Value::Object(_) | Value::Array(_) => self.add(subject, path),
            _ if KEYWORDS.contains(&name) => self.add(subject, format!("{path}:{value}")),
            Value::Bool(_) => self.add(subject, format!("{path}:bool")),
            Value::Number(_) => self.add(subject, format!("{path}:number")),
            Value::String(_) => self.add(subject, format!("{path}:string")),
        }
    }

    /// The items of a recorded list that this one lacks.
    pub(super) fn missing(&self, recorded: &str) -> Vec<String> {
        assert!(!recorded.is_empty(), "the recorded list is empty");
        let mut missing = Vec::new();
        for line in recorded.lines() {
            let (subject, items) = line.split_once(": ").unwrap();
            let items = items.split(' ').filter(|item| !self.has(subject, item));
            missing.extend(items.map(|item| format!("{subject}: {item}")));
        }
        missing
    }

    /// A JSON field without a type matches any type.
    fn has(&self, subject: &str, item: &str) -> bool {
        let offered = self.0.get(subject).into_iter().flatten();
        let mut rests = offered.filter_map(|offered| offered.strip_prefix(item));
        rests.any(|rest| {
            rest.is_empty() || item.starts_with('.') && rest.starts_with([':', '.', '['])
        })
    }
}

impl fmt::Display for Inventory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (subject, items) in &self.0 {
            let items: Vec<_> = items.iter().map(String::as_str).collect();
            writeln!(f, "{subject}: {}", items.join(" "))?;
        }
        Ok(())
    }
}

#[test]
fn renamed_and_retyped_items_are_missing_but_new_ones_are_allowed() {
    let (mut old, mut new) = (Inventory::default(), Inventory::default());
    old.add("a", "--wait");
    new.add("a", "--wait-for");
    new.add("b", "--wait");
    old.add_json(
        "c",
        &json!({ "token": "1", "how": "left", "leader": null, "gone": null }),
    );
    new.add_json(
        "c",
        &json!({ "token": 1, "how": "went", "leader": { "id": 1 }, "new": 1 }),
    );
    let missing = [
        "a: --wait",
        "c: .gone",
        "c: .how:\"left\"",
        "c: .token:string",
    ];
    assert_eq!(new.missing(&old.to_string()), missing);
}
