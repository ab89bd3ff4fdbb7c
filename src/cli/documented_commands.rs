//! Tests that the command line accepts every command in the documentation.

use std::{fs, path::Path};

/// Pages with commands besides those in `docs/`, relative to the package.
const PAGES: [&str; 5] = [
    "README.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "CONTRIBUTING.md",
    "deploy/README.md",
];

/// Prefixes that start fencepost; its arguments follow.
const PREFIXES: [&str; 5] = [
    "fencepost ",
    "./target/release/fencepost ",
    "cargo run -- ",
    "cargo run --profile quick -- ",
    "cargo run --release -- ",
];

/// Finds the commands of a page: indented lines, with continuation lines joined, and `code`.
fn commands(page: &str) -> Vec<String> {
    let joined = page.replace("\\\n", " ");
    let indented = joined.lines().filter(|line| line.starts_with("    "));
    let quoted = page.split('`').skip(1).step_by(2);
    let strip = |line: &str| {
        let line = line.trim();
        PREFIXES
            .iter()
            .find_map(|prefix| line.strip_prefix(prefix))
            .map(str::to_owned)
    };
    indented.chain(quoted).filter_map(strip).collect()
}

/// Shell variables in the documentation, with a sample value. Other variables stay as they are, and fail
/// where a number or a duration is expected.
const VARIABLES: [(&str, &str); 4] = [
    ("$TOKEN", "65547"),
    ("$LAST", "65547"),
    ("$node", "node-2"),
    ("$(date -d tomorrow +%s)", "1800000000"),
];
const OPERATORS: [&str; 7] = ["|", "||", "&", "&&", ";", ">", ">>"];

/// Splits the arguments as a shell does, up to the first operator.
fn arguments(command: &str) -> Option<Vec<String>> {
    let words = shlex::split(command)?.into_iter();
    let before_operator = words.take_while(|word| !OPERATORS.contains(&word.as_str()));
    let substituted = before_operator.map(|word| {
        VARIABLES
            .iter()
            .fold(word, |word, (name, value)| word.replace(name, value))
    });
    Some(substituted.collect())
}

fn pages() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths: Vec<_> = PAGES.iter().map(|path| root.join(path)).collect();
    let folders = ["docs", "docs/guards", "docs/reference"].map(|folder| root.join(folder));
    let docs = folders
        .iter()
        .flat_map(|folder| fs::read_dir(folder).expect("the folder exists"));
    let docs = docs.map(|entry| entry.expect("the folder is readable").path());
    paths.extend(docs.filter(|path| path.extension().is_some_and(|end| end == "md")));
    let read = |path: std::path::PathBuf| {
        let text = fs::read_to_string(&path);
        let shown = path.display().to_string();
        let text = text.unwrap_or_else(|error| panic!("{shown}: {error}"));
        (shown, text)
    };
    paths.into_iter().map(read).collect()
}

/// Returns the error of a command. Missing arguments are fine, because text also mentions commands by name,
/// such as `fencepost cluster add-node`.
fn find_error(command: &str) -> Option<String> {
    use clap::error::ErrorKind;
    let Some(arguments) = arguments(command) else {
        return Some(format!("fencepost {command}: a quote is not closed"));
    };
    let words = [vec!["fencepost".to_owned()], arguments].concat();
    let error = super::command().try_get_matches_from(&words).err()?;
    let accepted = [
        ErrorKind::MissingRequiredArgument,
        ErrorKind::DisplayHelp,
        ErrorKind::DisplayVersion,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
    ];
    let is_accepted = accepted.contains(&error.kind()) || has_placeholder(&error);
    (!is_accepted).then(|| format!("fencepost {command}: {error}"))
}

/// Whether the invalid value is a placeholder in capitals, as in `fencepost guard probe URL`.
fn has_placeholder(error: &clap::Error) -> bool {
    use clap::error::{ContextKind, ContextValue};
    let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) else {
        return false;
    };
    value.chars().all(|letter| letter.is_ascii_uppercase())
}

#[test]
fn documented_commands_are_valid() {
    let mut count = 0;
    let mut errors = Vec::new();
    for (path, page) in pages() {
        for command in commands(&page) {
            count += 1;
            errors.extend(find_error(&command).map(|error| format!("{path}: {error}")));
        }
    }
    assert!(count > 20, "only {count} commands found");
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

#[test]
fn invalid_commands_are_reported() {
    let page = "    fencepost aquire x   # a slip\ntext `fencepost list --prefix y` and `fencepost list y`";
    let errors: Vec<_> = commands(page)
        .iter()
        .filter_map(|command| find_error(command))
        .collect();
    assert_eq!(errors.len(), 2, "{errors:?}");
    assert!(errors[0].contains("aquire"));
    assert!(errors[1].contains("--prefix"));
}

#[test]
fn arguments_are_split_as_a_shell_does() {
    for (command, expected) in [
        (
            "hold r -- sh -c 'a \"b\" # c' # d",
            &["hold", "r", "--", "sh", "-c", "a \"b\" # c"][..],
        ),
        (
            "release \"a b\" \"$TOKEN\" && next",
            &["release", "a b", "65547"],
        ),
        (
            "list --prefix a\\ b | head -1",
            &["list", "--prefix", "a b"],
        ),
        ("serve --listen x &", &["serve", "--listen", "x"]),
    ] {
        assert_eq!(arguments(command).unwrap(), expected, "{command}");
    }
    for invalid in ["release \"a", "release a $TOKN"] {
        assert!(find_error(invalid).is_some(), "{invalid}");
    }
}
