//! Accepts arguments as templates and scripts write them: with empty variables, and with spare commas in lists.

use std::convert::Infallible;
use std::env;

/// Makes `command` and its subcommands treat an empty variable as one that is not set.
pub(crate) fn ignore_empty_variables(command: clap::Command) -> clap::Command {
    let ignore = |arg: clap::Arg| match arg.get_env().and_then(env::var_os) {
        Some(value) if value.is_empty() => arg.env(None),
        _ => arg,
    };
    command
        .mut_args(ignore)
        .mut_subcommands(ignore_empty_variables)
}

/// Parses an item of a list, which may have blanks around it.
pub(crate) fn parse_item(text: &str) -> Result<String, Infallible> {
    Ok(text.trim().to_owned())
}

/// Returns the items of a list without the empty ones. If there are no others, they stay, so that they are refused.
pub(crate) fn items(list: &[String]) -> impl Iterator<Item = &str> {
    let is_blank = list.iter().all(String::is_empty);
    list.iter()
        .map(String::as_str)
        .filter(move |item| is_blank || !item.is_empty())
}
