//! Refuses misspelt names in a step. Patterns such as `tokn=!7` would otherwise match anything, and drivers ignore further
//! fields of a command.

use std::{collections::BTreeSet, sync::LazyLock};

use crate::{protobuf, rules, script::Message};

/// The fields that the runner adds to each call.
const CALL_FIELDS: [&str; 4] = ["node", "address", "timeout_ms", "after_ms"];

/// The commands, events and fields of the driver: the words in backticks or braces in that section of the specification.
static DRIVER_NAMES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let specification = rules::read(rules::SPECIFICATION);
    let section = specification.split_once("### The driver");
    let (_, section) = section.expect("the specification describes the driver");
    let code = section.split('`').skip(1).step_by(2);
    let lists = section.split('{').skip(1);
    let lists = lists.filter_map(|rest| rest.split('}').next());
    let words = code.chain(lists).flat_map(words);
    words.chain(["after_ms"]).map(str::to_owned).collect()
});

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| !it.is_alphabetic() && it != '_');
    words.filter(|word| !word.is_empty())
}

/// The names in a path, without the indexes and lengths of lists.
fn segments(path: &str) -> Vec<&str> {
    words(path).filter(|word| *word != "length").collect()
}

/// Checks a command or an event. `name` is its text, such as `held|error`.
pub(crate) fn check_for_driver(name: &str, message: &Message) -> Result<(), String> {
    let paths = message.fields.paths();
    // The names of HTTP headers are not the driver's.
    let paths = paths.iter().filter(|path| !path.starts_with("headers."));
    let mut names = words(name).chain(paths.flat_map(|path| segments(path)));
    match names.find(|name| !DRIVER_NAMES.contains(*name)) {
        Some(name) => Err(format!("the specification's driver has no `{name}`")),
        None => Ok(()),
    }
}

/// Checks the fields of a call. `methods` is its text, such as `Acquire|Resume` or `*`.
pub(crate) fn check_call(methods: &str, call: &Message) -> Result<(), String> {
    let is_known = |method: &str, path: &[&str]| match (method, path) {
        ("log", _) => path == ["text"],
        (_, [name]) if CALL_FIELDS.contains(name) => true,
        ("*", _) => false,
        ("Renew", _) if protobuf::has_path("RenewItem", path) => true,
        _ => protobuf::has_path(&format!("{method}Request"), path),
    };
    let is_unknown = |path: &String| !methods.split('|').any(|it| is_known(it, &segments(path)));
    match call.fields.paths().into_iter().find(is_unknown) {
        Some(path) => Err(format!("`{methods}` has no field `{path}`")),
        None => Ok(()),
    }
}

#[test]
fn a_misspelt_name_is_refused() {
    let steps = [
        ("count 0 Acquire resorce=r", "resorce"),
        ("Release tokn=!8", "tokn"),
        ("Renew items=[{tokn=7}]", "tokn"),
        ("always Acquire asked_at.index=1", "asked_at.index"),
        ("count 0 log txt=~outdated", "txt"),
        ("< held tokn=!7", "tokn"),
        ("< held|eror", "eror"),
        ("> hold resource=r wiat_ms=5", "wiat_ms"),
        ("> relase", "relase"),
        ("connect timout_ms=5", "timout_ms"),
        ("quite 100", "quite"),
    ];
    for (step, name) in steps {
        let error = crate::script::parse_step(step).err().expect(step);
        assert!(error.contains(name), "{step}: {error}");
    }
}
