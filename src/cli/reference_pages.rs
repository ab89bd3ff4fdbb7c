//! Generates the reference of commands, settings and metrics in `docs/reference`, and compares it with the checked-in pages.
//!
//! The pages are made from the definitions, not from the output of `--help`. So they do not depend on the terminal, the
//! environment or the version.

use std::{env, fs, iter, path::Path};

use clap::{Arg, ArgAction, Command};
use fencepost_server::config::settings::{SETTINGS, Setting, SettingKind, find_setting};
use fencepost_server::telemetry::{METRICS, Metric, MetricKind};

/// If set, the tests rewrite the pages.
const REGENERATE: &str = "FENCEPOST_REGENERATE";
const TEST_COMMAND: &str = "cargo test --bin fencepost reference_pages";

const COMMANDS_INTRODUCTION: &str = "\
Every command, with the text of its `--help`. [Command line](../command-line.md) describes exit codes and JSON. \
`fencepost --version` prints the version.";

const SETTINGS_INTRODUCTION: &str = "\
Every setting of a node. Each heading is a key of the TOML file that [`fencepost serve`](commands.md#fencepost-serve) \
reads with `--config`. Flags override variables, variables override the file, and the file overrides the defaults.

A node refuses an unknown flag or key. A `FENCEPOST_` variable that looks like a misspelled setting fails `--check`, and \
the start of a node that belongs to no cluster yet. A member only warns of it, as all nodes do of other unknown variables.

A `TIME` has a unit, as in `250ms`, `1.5s` or `1m`, and a `SIZE` a unit such as `KiB`, `MiB` or `GiB`. In the file, both are strings. \
A switch is `true` or `false`; its variable also accepts capital letters, `1` and `0`. \
[`three-nodes.toml`](../../deploy/three-nodes.toml) is a complete example.";

const METRICS_INTRODUCTION: &str = "\
Every metric of a node, with the text of its `# HELP` line. Counters start at 0 with the process. \
[Monitoring](../monitoring.md#metrics) says how to read them, and has the metrics of clients and guards.";

/// Joins the blocks of a page, below a title and the note that it is generated.
fn page(title: &str, source: &str, blocks: &[String]) -> String {
    format!(
        "# {title}\n\n{}\n\n---\n\nThis page is generated from `{source}`. To update it, run \
         `{REGENERATE}=1 {TEST_COMMAND}`.\n",
        blocks.join("\n\n")
    )
}

fn commands_page() -> String {
    let mut root = crate::command();
    root.build();
    let commands = with_descendants(&root);
    let exceptions = commands.iter().filter(|it| !has_options_of(it, &root));
    let mut blocks = vec![
        COMMANDS_INTRODUCTION.to_owned(),
        format!(
            "All commands take the options of {}, except {}.",
            link(&root),
            comma_list(exceptions.copied().map(link))
        ),
    ];
    for (index, command) in commands.iter().enumerate() {
        describe_command(command, &commands[..index], &mut blocks);
    }
    page("Commands", "src/cli", &blocks)
}

/// Returns a command and all visible ones below it, in the order of the page.
fn with_descendants(command: &Command) -> Vec<&Command> {
    let descendants = subcommands(command).into_iter().flat_map(with_descendants);
    iter::once(command).chain(descendants).collect()
}

fn subcommands(command: &Command) -> Vec<&Command> {
    let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    let mut subcommands: Vec<_> = visible.collect();
    subcommands.sort_by_key(|sub| sub.get_display_order());
    subcommands
}

/// Appends the section of a command. `earlier` has the commands above it on the page, the root first.
fn describe_command(command: &Command, earlier: &[&Command], blocks: &mut Vec<String>) {
    let name = full_name(command);
    let is_nested = name.split(' ').count() > 2;
    let level = if is_nested { "###" } else { "##" };
    blocks.push(format!("{level} {name}"));
    let about = command.get_long_about().or(command.get_about());
    blocks.extend(about.map(|about| sentence(&about.to_string())));
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").trim();
    // Without arguments, the usage would only repeat the heading.
    if usage != format!("{name} [OPTIONS]") {
        blocks.push(code_block(usage.lines().map(str::trim)));
    }

    let links = comma_list(subcommands(command).into_iter().map(link));
    if !links.is_empty() {
        blocks.push(format!("Commands: {links}."));
    }
    describe_arguments(command, earlier, blocks);
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        blocks.extend(paragraphs(&text.to_string()));
    }
}

/// Appends the arguments of a command, without the common options. Settings, and options that an earlier command has
/// too, are only linked.
fn describe_arguments(command: &Command, earlier: &[&Command], blocks: &mut Vec<String>) {
    let (settings, mut own): (Vec<_>, Vec<_>) =
        arguments(command).partition(|arg| setting_of(command, arg).is_some());
    if let Some(root) = earlier.first().filter(|root| has_options_of(command, root)) {
        own.retain(|arg| !has_option(root, arg));
    }

    let mut references = Vec::new();
    for other in earlier {
        let shared = own.extract_if(.., |arg| has_option(other, arg));
        let names = shared.filter_map(Arg::get_long);
        let names = comma_list(names.map(|name| format!("`--{name}`")));
        if !names.is_empty() {
            references.push(format!("{names}: See {}.", link(other)));
        }
    }
    blocks.extend(bullets(own.into_iter().map(argument).chain(references)));

    if !settings.is_empty() {
        blocks.push("Each [setting](settings.md) is also an option.".to_owned());
    }
}

/// Returns whether a command has this long option, with the same help and default.
fn has_option(command: &Command, option: &Arg) -> bool {
    let is_same =
        |arg: &Arg| arg.get_long() == option.get_long() && argument(arg) == argument(option);
    option.get_long().is_some() && arguments(command).any(is_same)
}

fn has_options_of(command: &Command, other: &Command) -> bool {
    arguments(other).all(|option| has_option(command, option))
}

/// Returns the visible arguments without `--help` and `--version`, the positional ones first.
fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let options = command.get_arguments().filter(|arg| !arg.is_positional());
    let is_built_in = |arg: &Arg| matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
    let all = command.get_positionals().chain(options);
    all.filter(move |arg| !arg.is_hide_set() && !is_built_in(arg))
}

fn setting_of(command: &Command, arg: &Arg) -> Option<&'static Setting> {
    find_setting(arg.get_long()?).filter(|_| command.get_name() == "serve")
}

/// Describes an argument as an item of a list.
fn argument(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}, "));
    let help = arg.get_long_help().or(arg.get_help());
    let help = sentence(&help.map(ToString::to_string).unwrap_or_default());
    let mut text = format!("`{}{arg}`: {help}", short.unwrap_or_default());
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        text += &format!(" Alias: `--{alias}`.");
    }
    let takes_values = arg.get_action().takes_values();
    if takes_values && !arg.is_hide_default_value_set() {
        for default in arg.get_default_values() {
            text += &format!(" Default: `{}`.", default.display());
        }
    }
    if let Some(variable) = arg.get_env() {
        text += &format!(" Variable: `{}`.", variable.display());
    }
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    if !values.is_empty() && values.iter().all(|value| value.get_help().is_none()) {
        let names = values.iter().map(|value| format!("`{}`", value.get_name()));
        return format!("{text} Values: {}.", comma_list(names));
    }
    for value in values {
        text += &format!("\n  - `{}`", value.get_name());
        if let Some(help) = value.get_help() {
            text += &format!(": {}", sentence(&help.to_string()));
        }
    }
    text
}

fn settings_page() -> String {
    let mut blocks = vec![SETTINGS_INTRODUCTION.to_owned()];
    for group in SETTINGS.chunk_by(|a, b| a.group == b.group) {
        blocks.push(format!("## {}", group[0].group));
        for setting in group {
            let mut flag = format!("--{}", setting.name);
            if setting.kind != SettingKind::Switch {
                flag += &format!(" <{}>", setting.placeholder);
            }
            let default = setting.default.map(|value| format!("Default: `{value}`. "));
            let (default, variable) = (default.unwrap_or_default(), setting.env());
            blocks.extend([
                format!("### {}", setting.key()),
                sentence(setting.help),
                format!("{default}Flag: `{flag}`. Variable: `{variable}`."),
            ]);
        }
    }
    page("Settings", "src/server/config/settings.rs", &blocks)
}

fn metrics_page() -> String {
    let mut metrics: Vec<_> = METRICS.iter().collect();
    metrics.sort_by_key(|metric| metric.name);
    let mut rows = vec!["| metric | type | labels | meaning |\n|---|---|---|---|".to_owned()];
    rows.extend(metrics.into_iter().map(metric_row));
    let blocks = [METRICS_INTRODUCTION.to_owned(), rows.join("\n")];
    page("Metrics", "src/server/telemetry", &blocks)
}

fn metric_row(metric: &Metric) -> String {
    let kind = match metric.kind {
        MetricKind::Counter => "counter",
        MetricKind::Gauge => "gauge",
        MetricKind::Histogram => "histogram",
    };
    let labels = comma_list(metric.labels.iter().map(|label| format!("`{label}`")));
    let (name, meaning) = (metric.name, sentence(metric.help));
    format!("| `{name}` | {kind} | {labels} | {meaning} |")
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn link(command: &Command) -> String {
    let name = full_name(command);
    let label = name.trim_start_matches("fencepost ");
    format!("[{label}](#{})", name.replace(' ', "-"))
}

fn comma_list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

fn bullets(items: impl Iterator<Item = String>) -> Option<String> {
    let lines: Vec<_> = items.map(|item| format!("- {item}")).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn code_block<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    format!("```text\n{}\n```", lines.collect::<Vec<_>>().join("\n"))
}

/// Converts a help text, in which each line is a paragraph and indented lines are code.
fn paragraphs(text: &str) -> Vec<String> {
    let is_code = |line: &str| line.starts_with("  ");
    let lines: Vec<_> = text.lines().collect();
    let blocks = lines.chunk_by(|a, b| is_code(a) && is_code(b));
    let convert = |block: &[&str]| match block {
        [""] => None,
        [line] if !is_code(line) => Some(prose(line)),
        _ => Some(code_block(block.iter().map(|line| &line[2..]))),
    };
    blocks.filter_map(convert).collect()
}

/// Converts a text to one line that ends with a period, which clap removes from short texts.
fn sentence(text: &str) -> String {
    let text = prose(&text.split_whitespace().collect::<Vec<_>>().join(" "));
    format!("{}.", text.strip_suffix('.').unwrap_or(&text))
}

/// Converts plain text to Markdown. What is between backticks is code already.
fn prose(text: &str) -> String {
    let convert = |(index, part): (usize, &str)| match index % 2 {
        0 => words(part).map(word).collect::<Vec<_>>().join(" "),
        // The name of a certificate authority. As code, readers and `documented_commands` would take it for a command.
        _ if part == "fencepost CA" => format!("\"{part}\""),
        _ => format!("`{part}`"),
    };
    text.split('`').enumerate().map(convert).collect()
}

/// Splits a text at its spaces, except inside a call such as `f(a, b)`.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let (mut previous, mut is_in_call) = (' ', false);
    text.split(move |next| {
        is_in_call = next != ')' && (is_in_call || (next == '(' && previous.is_alphanumeric()));
        previous = next;
        next == ' ' && !is_in_call
    })
}

/// Makes a page of the manual a link. Makes code of options and variables, and of all that Markdown could take for markup.
fn word(word: &str) -> String {
    let end = word.trim_end_matches([',', '.', ':', ';', ')', ']']).len();
    let start = word.len() - word.trim_start_matches(['(', '[']).len();
    // The closing parenthesis of a call is part of it.
    let end = end + usize::from(word[start..].contains('(') && word[end..].starts_with(')'));
    let Some(core) = word.get(start..end) else {
        return word.to_owned();
    };
    let (before, after) = (&word[..start], &word[end..]);
    if let Some(page) = core.strip_prefix("docs/") {
        format!("{before}[{core}](../{page}){after}")
    } else if core.starts_with("--") || core.contains(['<', '*', '_', '~', '$', '\\', '&', '@']) {
        format!("{before}`{core}`{after}")
    } else {
        word.to_owned()
    }
}

fn assert_current(name: &str, fresh: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    if env::var_os(REGENERATE).is_some() {
        fs::write(&path, fresh).expect("the source tree is writable");
    }
    assert!(
        fs::read_to_string(&path).is_ok_and(|page| page == fresh),
        "{name} is out of date; run {REGENERATE}=1 {TEST_COMMAND}"
    );
}

#[test]
fn the_page_of_commands_is_current() {
    assert_current("docs/reference/commands.md", &commands_page());
}

#[test]
fn the_page_of_settings_is_current() {
    assert_current("docs/reference/settings.md", &settings_page());
}

#[test]
fn the_page_of_metrics_is_current() {
    assert_current("docs/reference/metrics.md", &metrics_page());
}

#[test]
fn help_texts_become_markdown() {
    let help =
        "Give <NAME> (--a), not `<b>` or [::].\n\nSee docs/limits.md:\n  a <b> \\\n      c\nEnd";
    assert_eq!(
        paragraphs(help),
        [
            "Give `<NAME>` (`--a`), not `<b>` or [::].",
            "See [docs/limits.md](../limits.md):",
            "```text\na <b> \\\n    c\n```",
            "End",
        ]
    );
}

#[test]
fn a_call_is_one_piece_of_code() {
    assert_eq!(
        prose("Create a_b(c, d), or e_f() (not g_h)."),
        "Create `a_b(c, d)`, or `e_f()` (not `g_h`)."
    );
}
