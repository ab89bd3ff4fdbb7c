//! Generates the reference of commands and settings in `docs/reference`, and compares it with the checked-in pages.
//!
//! The pages are made from the definitions, not from the output of `--help`. So they do not depend on the terminal, the
//! environment or the version.

use std::{env, fs, path::Path};

use clap::{Arg, ArgAction, Command};
use fencepost_server::config::settings::{SETTINGS, Setting, SettingKind, find_setting};

/// If set, the tests rewrite the pages.
const REGENERATE: &str = "FENCEPOST_REGENERATE";
const TEST_COMMAND: &str = "cargo test --bin fencepost reference_pages";

const COMMANDS_INTRODUCTION: &str = "\
Every command, with the text of its `--help`. [Command line](../command-line.md) describes exit codes and JSON. \
`fencepost --version` prints the version.";

const SETTINGS_INTRODUCTION: &str = "\
Every setting of a node. Each heading is a key of the TOML file that [`fencepost serve`](commands.md#fencepost-serve) \
reads with `--config`. Flags override variables, variables override the file, and the file overrides the defaults.

A `TIME` has the unit `ms`, `s` or `m`, and a `SIZE` a unit such as `KiB`, `MiB` or `GiB`. In the file, both are strings. \
[`three-nodes.toml`](../../deploy/three-nodes.toml) is a complete example.";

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
    let mut blocks = vec![COMMANDS_INTRODUCTION.to_owned()];
    describe_command(&root, &[], &mut blocks);
    page("Commands", "src/cli", &blocks)
}

/// Appends the section of a command, and then those of its subcommands.
fn describe_command(command: &Command, ancestors: &[&Command], blocks: &mut Vec<String>) {
    let level = if ancestors.len() < 2 { "##" } else { "###" };
    blocks.push(format!("{level} {}", full_name(command)));
    let about = command.get_long_about().or(command.get_about());
    blocks.extend(about.map(|about| sentence(&about.to_string())));
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").lines().map(str::trim);
    blocks.push(code_block(usage));

    let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    let mut subcommands: Vec<_> = visible.collect();
    subcommands.sort_by_key(|sub| sub.get_display_order());
    blocks.extend(bullets(subcommands.iter().map(|sub| {
        let about = sub.get_about().map(ToString::to_string);
        format!("{}: {}", link(sub), sentence(&about.unwrap_or_default()))
    })));
    describe_arguments(command, ancestors, blocks);
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        blocks.extend(paragraphs(&text.to_string()));
    }

    let ancestors = [ancestors, &[command]].concat();
    for subcommand in subcommands {
        describe_command(subcommand, &ancestors, blocks);
    }
}

/// Appends the arguments of a command. Settings, and options that it shares with an ancestor, are only linked.
fn describe_arguments(command: &Command, ancestors: &[&Command], blocks: &mut Vec<String>) {
    let entries = |command| arguments(command).map(argument).collect::<Vec<_>>();
    let (settings, others): (Vec<_>, Vec<_>) =
        arguments(command).partition(|arg| setting_of(command, arg).is_some());
    let mut own: Vec<_> = others.into_iter().map(argument).collect();

    let all = entries(command);
    let mut shared_with = Vec::new();
    for ancestor in ancestors {
        let inherited = entries(ancestor);
        let is_shared = inherited.iter().all(|entry| all.contains(entry));
        if is_shared && own.iter().any(|entry| inherited.contains(entry)) {
            own.retain(|entry| !inherited.contains(entry));
            shared_with.push(link(ancestor));
        }
    }

    if let Some(list) = bullets(own.into_iter()) {
        blocks.extend(["Arguments and options:".to_owned(), list]);
    }
    if !shared_with.is_empty() {
        let links = shared_with.join(" and ");
        blocks.push(format!("It shares the options of {links}."));
    }
    if !settings.is_empty() {
        let settings = settings.iter().filter_map(|arg| setting_of(command, arg));
        let links = settings.map(|it| format!("[`--{}`](settings.md#{})", it.name, it.key()));
        let links = links.collect::<Vec<_>>().join(", ");
        blocks.push(format!("Each setting is also an option: {links}."));
    }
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
    let values = arg.get_possible_values();
    for value in values.iter().filter(|value| !value.is_hide_set()) {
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

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn link(command: &Command) -> String {
    let name = full_name(command);
    format!("[{name}](#{})", name.replace(' ', "-"))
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
        0 => part.split(' ').map(word).collect::<Vec<_>>().join(" "),
        // The name of a certificate authority. As code, readers and `documented_commands` would take it for a command.
        _ if part == "fencepost CA" => format!("\"{part}\""),
        _ => format!("`{part}`"),
    };
    text.split('`').enumerate().map(convert).collect()
}

/// Makes a page of the manual a link. Makes code of options and variables, and of all that Markdown could take for markup.
fn word(word: &str) -> String {
    let end = word.trim_end_matches([',', '.', ':', ';', ')', ']']).len();
    let start = word.len() - word.trim_start_matches(['(', '[']).len();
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
