//! Commands, flags, environment variables, settings and exit codes.

use super::{Inventory, assert_nothing_vanished, shell, source};
use crate::{read, shell::Shell};

#[test]
fn commands_flags_and_variables_remain() {
    let mut offered = Inventory::default();
    add_command(&mut offered, &shell(), "");
    assert_nothing_vanished("flags.txt", &offered);
}

/// Adds what the help of a command and of its subcommands shows.
fn add_command(offered: &mut Inventory, shell: &Shell, command: &str) {
    let help = shell.text(&format!("{command} -h"));
    let subject = format!("fencepost{command}");
    let (mut heading, mut arguments) = ("", 0);
    for entry in entries(&help) {
        let first = entry.split_whitespace().next().unwrap();
        if !entry.starts_with(' ') {
            heading = first;
        } else if ["Commands:", "Scenarios:"].contains(&heading) && first != "help" {
            add_command(offered, shell, &format!("{command} {first}"));
        } else if heading == "Arguments:" {
            arguments += 1;
            offered.add(&subject, format!("argument{arguments}"));
        } else if first.starts_with('-') && !heading.starts_with("Example") {
            add_flag(offered, &subject, entry);
        }
    }
}

/// Splits the help into lines, each with the more deeply indented lines that continue it.
fn entries(help: &str) -> Vec<&str> {
    let (mut entries, mut start) = (Vec::new(), 0);
    for (end, _) in help.match_indices('\n') {
        if !help[end + 1..].starts_with("       ") {
            entries.push(&help[start..end]);
            start = end + 1;
        }
    }
    entries.retain(|entry| !entry.trim().is_empty());
    entries
}

/// Adds `--switch` or `--flag=`, its short form and aliases, `--flag=value` for each choice, and `--flag$VARIABLE`.
fn add_flag(offered: &mut Inventory, subject: &str, entry: &str) {
    let words: Vec<_> = entry.split_whitespace().collect();
    let has_short = words[0].ends_with(',');
    let long = words[usize::from(has_short)];
    let takes_value = words[usize::from(has_short) + 1].starts_with('<');
    let text = words.join(" ");
    let list = |label: &str| {
        let rest = text.split_once(label).map(|(_, rest)| rest);
        rest.into_iter()
            .flat_map(|rest| rest.split([']', '=']).next().unwrap().split(", "))
    };
    let names = list("[alias: ").chain(list("[aliases: ")).chain([long]);
    for name in names {
        offered.add(
            subject,
            format!("{name}{}", if takes_value { "=" } else { "" }),
        );
        if has_short {
            offered.add(subject, format!("{}{name}", words[0]));
        }
        for value in list("[possible values: ") {
            offered.add(subject, format!("{name}={value}"));
        }
        for variable in list("[env: ") {
            offered.add(subject, format!("{name}${variable}"));
        }
    }
}

#[test]
fn settings_remain() {
    let (shell, mut offered) = (shell(), Inventory::default());
    let report = shell.text("serve --check --node-id 1 --data-dir data --peers 1=127.0.0.1:7200");
    for line in report.lines() {
        offered.add(
            "keys",
            line.trim_start_matches("# ").split(' ').next().unwrap(),
        );
    }
    assert_nothing_vanished("settings.txt", &offered);
}

/// Some codes need a broken disk or root, so this list comes from the source. `outputs` provokes the common ones.
#[test]
fn exit_codes_keep_their_numbers() {
    let mut offered = Inventory::default();
    for line in read(&source().join("cli/output/exit.rs")).lines() {
        if let Some((name, code)) = line.split_once(": u8 = ") {
            offered.add(name.rsplit(' ').next().unwrap(), code.trim_end_matches(';'));
        }
    }
    assert_nothing_vanished("exit-codes.txt", &offered);
}
