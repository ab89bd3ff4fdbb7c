//! The folders of the command line, of the client, of `raft` and of `api` import in one direction, and no command imports
//! another command.

use std::iter::Peekable;

use crate::tree::{File, Tree, assert_none, assert_one};

/// The folders of `src/cli`. Each may import only those after it, so they have no circle.
const FOLDERS: [&str; 6] = [
    "commands",
    "session",
    "certificates",
    "os",
    "output",
    "text",
];

/// The groups of `src/server/raft`. Each may import only those before it.
const RAFT_GROUPS: [&str; 12] = [
    "base",
    "disk",
    "adapter",
    "identity",
    "liveness",
    "network",
    "peer_port",
    "proposals",
    "elections",
    "members",
    "bootstrap",
    "node",
];

/// The groups of `src/server/api`, with the same rule.
const API_GROUPS: [&str; 6] = [
    "base",
    "admission",
    "methods",
    "routing",
    "call",
    "transport",
];

/// The layers of `src/client`, with the same rule.
const CLIENT_LAYERS: [&str; 8] = [
    "base",
    "transport",
    "routing",
    "leases",
    "call",
    "api",
    "hold",
    "testing",
];

/// Returns the module of a file, from the root of its crate.
fn module(file: &File) -> Vec<&str> {
    let path = file.path.splitn(3, '/').last().unwrap_or_default();
    let path = path.trim_end_matches("/mod.rs").trim_end_matches(".rs");
    path.split('/').collect()
}

/// Splits code into names, `::` and other characters. Leaves out comment lines and the unit tests.
fn tokens(text: &str) -> Vec<String> {
    let code = text
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default();
    let lines = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let mut spaced = String::new();
    for character in lines.flat_map(|line| line.chars().chain([' '])) {
        match character.is_alphanumeric() || matches!(character, '_' | ':') {
            true => spaced.push(character),
            false => spaced.extend([' ', character, ' ']),
        }
    }
    let spaced = spaced.replace("::", " :: ");
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Reads one path, or a group such as `a::{b, c::d}`, that continues `prefix`. Adds the complete paths to `paths`.
fn read_paths<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    mut prefix: Vec<&'a str>,
    paths: &mut Vec<Vec<&'a str>>,
) {
    while let Some(token) = tokens.next_if(|token| *token != "}") {
        match token {
            "{" => {
                loop {
                    read_paths(tokens, prefix.clone(), paths);
                    // This also skips `as NAME`.
                    if tokens.find(|token| matches!(*token, "," | "}")) != Some(",") {
                        return;
                    }
                }
            }
            "crate" => prefix.clear(),
            "super" => drop(prefix.pop()),
            "self" => {}
            name => prefix.push(name),
        }
        if tokens.next_if_eq(&"::").is_none() {
            paths.push(prefix);
            return;
        }
    }
}

/// Returns the rule that forbids module `from` to use `path`, if there is one.
fn cli_rule(from: &[&str], path: &[&str]) -> Option<&'static str> {
    let rank = |path: &[&str]| {
        FOLDERS
            .iter()
            .position(|folder| path.first() == Some(folder))
    };
    match (from, path, rank(from)) {
        // `main.rs` and its neighbors may use everything.
        ([_], _, None) => None,
        (_, _, None) => Some("its folder is missing from FOLDERS"),
        (["commands", own, ..], ["commands", other @ ..], _) if other.first() != Some(own) => {
            Some("move what two commands share to a shared folder")
        }
        // Without Linux, a child of `demo` runs a command through `main.rs`.
        (["commands", "demo", "child"], ["Cli" | "run"], _) => None,
        (_, _, own) if rank(path) < own => Some("a folder may import only the folders below it"),
        _ => None,
    }
}

fn group_rule(from: &[&str], path: &[&str]) -> Option<&'static str> {
    let (groups, own, other) = match (from, path) {
        (["raft", own, ..], ["raft", other, ..]) => (&RAFT_GROUPS[..], own, other),
        (["api", own, ..], ["api", other, ..]) => (&API_GROUPS[..], own, other),
        _ => return None,
    };
    let rank = |name| groups.iter().position(|group| group == name);
    match (rank(own), rank(other)) {
        (None, _) => Some("its group is missing from RAFT_GROUPS or API_GROUPS"),
        (_, None) => Some("import it from its group"),
        (own, other) => (other > own).then_some("a group may import only the groups before it"),
    }
}

fn client_rule(from: &[&str], path: &[&str]) -> Option<&'static str> {
    let rank = |path: &[&str]| {
        CLIENT_LAYERS
            .iter()
            .position(|layer| path.first() == Some(layer))
    };
    match (rank(from), rank(path)) {
        _ if from == ["lib"] => None,
        (None, _) => Some("its layer is missing from CLIENT_LAYERS"),
        // The root exports names of all layers, so it would hide an upward import.
        (_, None) => Some("import it from its layer, not from the crate root"),
        (own, other) => (other > own).then_some("a layer may import only the layers before it"),
    }
}

/// Returns the full paths of the names that `raft/mod.rs` imports from its groups.
fn reexports(tokens: &[String]) -> Vec<Vec<&str>> {
    let mut paths = Vec::new();
    let mut rest = tokens.iter().map(String::as_str).peekable();
    while rest.any(|token| token == "use") {
        read_paths(&mut rest, vec!["raft"], &mut paths);
    }
    paths
}

fn forbidden_imports(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    let root = tree.files_in(&["src/server/raft/mod.rs"], "").next();
    let root = root.map_or(Vec::new(), |file| tokens(&file.text));
    let reexports = reexports(&root);
    let folders = [
        "src/cli/",
        "src/client/",
        "src/server/raft/",
        "src/server/api/",
    ];
    for file in tree.files_in(&folders, ".rs") {
        let broken_rule = match file.path.split('/').nth(1) {
            Some("cli") => cli_rule,
            Some("client") => client_rule,
            _ => group_rule,
        };
        let (from, tokens) = (module(file), tokens(&file.text));
        let mut paths = Vec::new();
        let mut rest = tokens.iter().map(String::as_str).peekable();
        while let Some(token) = rest.next() {
            let start = match token {
                "crate" => &[],
                "super" => &from[..from.len() - 1],
                _ => continue,
            };
            if rest.next_if_eq(&"::").is_some() {
                read_paths(&mut rest, start.to_vec(), &mut paths);
            } else if rest.peek() == Some(&"as") {
                paths.push(start.to_vec());
            }
        }
        for path in paths {
            let is_origin = |full: &&Vec<&str>| path.len() > 1 && full.last() == path.get(1);
            let origin = reexports
                .iter()
                .find(is_origin)
                .filter(|_| path[0] == "raft");
            if let Some(rule) = broken_rule(&from, origin.unwrap_or(&path)) {
                problems.push(format!("{} uses `{}`: {rule}", file.path, path.join("::")));
            }
        }
    }
    problems
}

fn check(path: &str, code: &str) -> Vec<String> {
    forbidden_imports(&Tree::from_files(&[(&format!("src/cli/{path}"), code)]))
}

fn check_client(path: &str, code: &str) -> Vec<String> {
    forbidden_imports(&Tree::from_files(&[(&format!("src/client/{path}"), code)]))
}

#[test]
fn folders_import_in_one_direction() {
    let tree = Tree::read();
    assert!(
        FOLDERS
            .iter()
            .all(|folder| tree.has(&format!("src/cli/{folder}")))
    );
    for layer in CLIENT_LAYERS {
        assert!(tree.has(&format!("src/client/{layer}")), "{layer}");
    }
    assert_none(&forbidden_imports(&tree));
}

#[test]
fn a_command_that_uses_another_one_is_detected() {
    for (path, code) in [
        ("commands/a.rs", "use crate::commands::b::f;"),
        ("commands/a.rs", "let x = super::b::f();"),
        ("commands/a/mod.rs", "use super::{a::g as h, b::f};"),
        (
            "commands/a/c.rs",
            "use super::{\n    g,\n    super::b::f,\n};",
        ),
        (
            "commands/a.rs",
            "use crate::{os::{self, job}, commands::b::f};",
        ),
    ] {
        assert_one(&check(path, code), &[path, "`commands::b::f`"]);
    }
    let allowed = "// super::super::b\nuse super::b;\nuse crate::commands::a::d;";
    assert_none(&check("commands/a/c.rs", allowed));
}

#[test]
fn an_import_of_a_higher_folder_is_detected() {
    for used in ["commands::a", "session::caller", "run"] {
        let code = format!("use crate::{{text::shell, {used}}};");
        assert_one(&check("output/a.rs", &code), &[used, "below it"]);
    }
    assert_one(&check("new/a.rs", "use crate::text;"), &["FOLDERS"]);
}

#[test]
fn an_import_of_a_later_group_of_raft_is_detected() {
    let root = ("src/server/raft/mod.rs", "pub use node::RaftNode;");
    let check = |code| {
        forbidden_imports(&Tree::from_files(&[
            root,
            ("src/server/raft/disk/a.rs", code),
        ]))
    };
    assert_none(&check("use crate::{clock, raft::base::config};"));
    assert_one(&check("use crate::raft::node::RaftNode;"), &["before it"]);
    assert_one(&check("use crate::raft::RaftNode;"), &["before it"]);
}

#[test]
fn an_import_of_a_later_group_of_the_api_is_detected() {
    let check =
        |code| forbidden_imports(&Tree::from_files(&[("src/server/api/methods/a.rs", code)]));
    assert_none(&check("use crate::api::{admission::Turn, base::validate};"));
    assert_one(
        &check("use crate::api::routing::LeaderRouter;"),
        &["before it"],
    );
    assert_one(&check("use super::super::Api;"), &["from its group"]);
}

#[test]
fn an_upward_import_in_the_client_is_detected() {
    let allowed = "use super::state;\nuse crate::{base::error::Error, routing::router};";
    assert_none(&check_client("call/a.rs", allowed));
    for (path, code) in [
        ("call/a.rs", "use crate::{base::log, hold::Hold};"),
        ("call/a.rs", "fn f(hold: crate::hold::Hold) {}"),
        ("call/mod.rs", "use super::hold::Hold;"),
    ] {
        assert_one(
            &check_client(path, code),
            &[path, "`hold::Hold`", "before it"],
        );
    }
    assert_one(
        &check_client("new.rs", "use crate::base::log;"),
        &["CLIENT_LAYERS"],
    );
}

#[test]
fn an_import_from_the_root_of_the_client_is_detected() {
    for (path, code) in [
        ("hold/a.rs", "use crate::Error;"),
        ("hold/a.rs", "use crate::{Error, api::Client};"),
        ("hold/a.rs", "use crate::*;"),
        ("hold/a.rs", "use crate as fencepost;"),
        ("hold/mod.rs", "use super::Error;"),
    ] {
        assert_one(&check_client(path, code), &[path, "crate root"]);
    }
    assert_none(&check_client(
        "hold/a.rs",
        "/// See [`Error`](crate::Error).",
    ));
    assert_none(&check_client("lib.rs", "pub use crate::hold::Hold;"));
}
