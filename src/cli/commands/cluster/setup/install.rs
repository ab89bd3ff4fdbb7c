//! `fencepost cluster install`: puts the files of a bundle in place.
//!
//! All checks come before the first change, and a repeat completes an interrupted run. A copy of the last bundle stays on the
//! machine. It shows which files an operator has edited there since.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

use rustix::fs::Mode;

use super::bundle::{ACCESS, Bundle, CA, FILES, KEY, SETTINGS, installed_path};
use super::directory::read_text;
use super::{changes, machine, start};
use crate::certificates::files;
use crate::os::unit::{self, User};
use crate::output::exit::{self, Failure, REFUSED};
use crate::output::{OutputFormat, console, unoptimized};
use crate::text::{duration, time::utc};

const LAST_BUNDLE: &str = "node/bundle.tar";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it as root. It writes /etc/fencepost/node.toml and /etc/fencepost/node/, and starts the unit fencepost@node. A running \
node continues, and loads new certificates and rights within 20 s. The command prints what changes, and warns if the \
bundle removes a caller, or one of its credentials or rights.

It never forms a cluster: run `fencepost cluster form --dir` on your own machine once all nodes of a new one are installed. \
Without --wait, the command also succeeds if the node still waits for that, for other nodes or for a replacement.

A file that you have edited on this machine stays. If the bundle changes it too, the command refuses the bundle with \
exit code 3. It also refuses one that is older than the installed one, or belongs to another node or CA.

Examples:
  sudo fencepost cluster install node-1.example.org.tar
  sudo fencepost cluster install node-1.example.org.tar --wait 5m    # in a playbook, before the next machine")]
pub(crate) struct Args {
    /// The bundle of this machine
    bundle: PathBuf,
    /// Replace all installed files, even if the bundle does not seem to fit. The data directory stays
    #[arg(long)]
    force: bool,
    /// Exit with code 4 unless the node is ready and votes within this time. In a new cluster, run `cluster form` first
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    wait: Option<Duration>,
    /// Only check the bundle, and print what it would change
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
}

pub(super) fn run(args: &Args) -> exit::CommandResult {
    unoptimized::warn();
    let bundle = Bundle::read(&args.bundle)?;
    let user = machine::check_system()?;
    let present = read_all_installed()?;
    let wanted = match args.force {
        true => bundle.clone(),
        false => merge(&bundle)?,
    };
    let (config, warnings) = wanted.check(SETTINGS)?;
    if present.is_none() {
        machine::check_mounted(&config)?;
        machine::check_no_other_node(&config)?;
        if !args.force {
            machine::check_name(&config)?;
        }
        machine::check_ports(&config)?;
    }
    console::warn(warnings.into_iter().chain(machine::find_unused_disk()))?;
    console::warn(machine::find_missing_ipv4(&config))?;
    if let Some(present) = &present {
        let text = changes::describe(present, &wanted);
        write!(console::stdout(OutputFormat::Human), "{text}")?;
        console::warn(changes::warnings(present, &wanted))?;
    }
    if args.dry_run {
        let text = "The bundle can be installed. Nothing has changed, because of --dry-run.";
        return Ok(writeln!(console::stdout(OutputFormat::Human), "{text}")?);
    }

    // The node's user must be able to enter new directories. Each file gets its mode below.
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
    if present.as_ref().map(member_settings) != Some(member_settings(&wanted)) {
        start::note_new_settings(&config)?;
    }
    write_files(&wanted, &user)?;
    files::write(&installed_path(LAST_BUNDLE), bundle.to_tar()?, 0o600, true)?;
    console::warn(unit::warnings_of_file(&installed_path(SETTINGS)))?;
    start::start(&config, args.wait)
}

/// A member does not use `peers`.
fn member_settings(bundle: &Bundle) -> toml::Table {
    let mut settings = bundle.table(SETTINGS);
    settings.remove("peers");
    settings
}

/// Returns the files on this machine, if it has the settings. A missing file is empty.
fn read_all_installed() -> Result<Option<Bundle>, Failure> {
    let read = |file| Ok((file, read_installed(file)?.unwrap_or_default()));
    let files = FILES
        .into_iter()
        .map(read)
        .collect::<Result<_, Failure>>()?;
    let has_settings = installed_path(SETTINGS).exists();
    Ok(has_settings.then_some(Bundle { files, created: 0 }))
}

fn read_installed(file: &str) -> Result<Option<String>, Failure> {
    let path = installed_path(file);
    path.exists().then(|| read_text(&path)).transpose()
}

/// Returns the files that the machine should have: those of `new`, except for local edits of files that `new` does not change.
fn merge(new: &Bundle) -> Result<Bundle, Failure> {
    let refuse = |message: &str| {
        Failure::new(REFUSED, message)
            .hint("Nothing has changed. --force replaces the installed files, and with --dry-run shows how.")
    };
    let last = Bundle::read_earlier(&installed_path(LAST_BUNDLE))?;
    if let Some(misfit) = last.as_ref().and_then(|last| find_misfit(last, new)) {
        return Err(refuse(&misfit));
    }
    let mut merged = new.clone();
    for (file, text) in &mut merged.files {
        let last = last.as_ref().map(|last| &last.files[file]);
        let Some(edited) = read_installed(file)?.filter(|it| it != text && Some(it) != last) else {
            continue;
        };
        let message = format!(
            "{} was edited on this machine",
            installed_path(file).display()
        );
        if last != Some(text) {
            return Err(refuse(&format!("{message}, and the bundle changes it too")));
        }
        console::warn([format!("{message}, and stays")])?;
        *text = edited;
    }
    Ok(merged)
}

fn find_misfit(last: &Bundle, new: &Bundle) -> Option<String> {
    for key in ["issuer", "peer_advertise"] {
        let [last, new] = [last, new].map(|bundle| bundle.setting(key));
        if last != new {
            let [last, new] = [last, new].map(|value| value.unwrap_or("not set".to_owned()));
            return Some(format!(
                "{key} is {new} in the bundle, but {last} on this machine"
            ));
        }
    }
    let [last_cas, new_cas] = [last, new].map(|bundle| bundle.certificates(CA));
    if !new_cas.iter().any(|ca| last_cas.contains(ca)) {
        return Some(
            "the bundle has another CA than this machine, so the other nodes would refuse this one"
                .to_owned(),
        );
    }
    (new.created < last.created && new.files != last.files).then(|| {
        let [new, last] = [new, last].map(|bundle| utc(bundle.created.saturating_mul(1000)));
        format!(
            "the bundle of {new} is older than the installed one of {last}. If that came from an outdated copy of the \
             directory, {}",
            changes::WAY_BACK
        )
    })
}

fn write_files(bundle: &Bundle, user: &User) -> exit::CommandResult {
    for file in FILES {
        let (mode, owner) = match file {
            KEY => (0o600, (user.id, user.groups[0])),
            ACCESS => (0o640, (0, user.groups[0])),
            _ => (0o644, (0, 0)),
        };
        let (path, text) = (installed_path(file), &bundle.files[file]);
        let rights = path
            .metadata()
            .map(|it| (it.mode() & 0o777, (it.uid(), it.gid())));
        if rights.ok() != Some((mode, owner)) || read_text(&path).ok().as_ref() != Some(text) {
            files::write_as(Some(owner), &path, text.as_bytes(), mode, true)?;
        }
    }
    Ok(())
}
