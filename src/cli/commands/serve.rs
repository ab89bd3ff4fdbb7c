//! `fencepost serve`: runs one node of a cluster.

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    process,
    time::Duration,
};

use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches};
use fencepost_core::secrets::hide_certain;
use fencepost_server::{
    config::{
        Config, ConfigErrors, Sources, VariableMistakes, is_blank, report,
        settings::{CONFIG_ENV, SETTINGS, Setting, SettingKind},
    },
    node::{self, Addresses, Listeners, NodeError, NodeErrorKind},
    telemetry::{LogFormat, flush_log, start_queued_logging},
};

use crate::os::stop_signals::StopSignals;
use crate::os::umask::keep_files_private;
use crate::os::unit;
use crate::output::exit::{self, Failure};
use crate::output::node::node_failure;
use crate::output::{self, console, unoptimized};

/// Log lines and filters have this name, so it does not follow the path of the module.
const LOG_TARGET: &str = "fencepost::serve";

const ABOUT: &str = "Run one node of a cluster";

const AFTER_HELP: &str = "\
Every setting can be a flag (--peer-listen), an environment variable (FENCEPOST_PEER_LISTEN) or a key in a \
TOML file (peer_listen). Flags override variables, variables override the file, and the file overrides the \
defaults.

Examples:
  fencepost serve --issuer test --data-dir data --peers 1=127.0.0.1:7200   # a single node; then: fencepost cluster form
  fencepost serve --config node-1.toml --check                             # prints the settings
  fencepost serve --config node-4.toml --node-id 4                         # then: fencepost cluster add-node

A node with an empty data directory waits for an operator. `fencepost dev` starts a cluster with one command.

On SIGTERM, SIGINT or SIGHUP the node transfers leadership, finishes the calls in progress and exits with \
code 0. A second signal ends it immediately. Under nohup on Linux, as in the systemd unit, it ignores SIGHUP.

Production nodes need Linux. On macOS, a node is for development only.

Exit codes: 10 configuration, 11 identity, 12 storage damaged, 13 disk full, 14 internal error of Raft, 15 \
address in use.";

/// Arguments of `fencepost serve`, generated from the table of settings so that the two always agree.
#[derive(Debug)]
pub(crate) struct Args {
    sources: Sources,
    file: Option<PathBuf>,
    check: bool,
    strict: bool,
}

impl clap::Args for Args {
    fn augment_args(command: Command) -> Command {
        let command = command
            .about(ABOUT)
            .after_help(AFTER_HELP)
            .arg(
                Arg::new("config")
                    .long("config")
                    .value_name("FILE")
                    .value_parser(clap::value_parser!(PathBuf))
                    .help(format!(
                        "Read settings from this TOML file [env: {CONFIG_ENV}]"
                    )),
            )
            .arg(
                Arg::new("check")
                    .long("check")
                    .action(ArgAction::SetTrue)
                    .help("Print all settings and their sources, or all configuration errors, and exit. Also warns of what would fail under the systemd unit"),
            )
            .arg(
                Arg::new("strict")
                    .long("strict")
                    .action(ArgAction::SetTrue)
                    .requires("check")
                    .help("With --check, exit with code 10 after a warning about the systemd unit. The check does not know your changes to the unit"),
            );
        SETTINGS
            .iter()
            .fold(command, |command, setting| command.arg(flag(setting)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// The flag of a setting. [`Config::from_sources`] validates its value, together with the other sources.
fn flag(setting: &'static Setting) -> Arg {
    let default = setting
        .default
        .filter(|_| setting.kind != SettingKind::Switch)
        .map(|default| format!(" [default: {default}]"))
        .unwrap_or_default();
    let help = format!("{}{default} [env: {}]", setting.help, setting.env());
    let arg = Arg::new(setting.name)
        .long(setting.name)
        .help_heading(setting.group)
        .help(help);
    if setting.kind == SettingKind::Switch {
        return arg.action(ArgAction::SetTrue);
    }
    arg.value_name(setting.placeholder)
        .allow_hyphen_values(true)
}

impl FromArgMatches for Args {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Vec::new();
        for setting in SETTINGS {
            let given = match setting.kind {
                SettingKind::Switch => matches.get_flag(setting.name).then(|| "true".to_owned()),
                SettingKind::Value | SettingKind::Peers => {
                    matches.get_one::<String>(setting.name).cloned()
                }
            };
            flags.extend(given.map(|text| (setting.name, text)));
        }
        Ok(Args {
            sources: Sources::from_flags(flags),
            file: matches.get_one::<PathBuf>("config").cloned(),
            check: matches.get_flag("check"),
            strict: matches.get_flag("strict"),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Runs the node until a signal or an error stops it.
pub(crate) fn run(args: Args) -> exit::CommandResult {
    keep_files_private();
    let path_from_env = std::env::var_os(CONFIG_ENV).filter(|path| !path.is_empty());
    let file = args.file.or_else(|| path_from_env.map(PathBuf::from));
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let sources = args.sources.with_environment(variables);
    let (config, of_variables) = check_config(sources, file.as_deref(), args.check)?;
    if args.check {
        io::stdout().lock().write_all(report(&config).as_bytes())?;
        let of_unit = file
            .as_deref()
            .map(unit::warnings_of_file)
            .unwrap_or_default();
        let fails = args.strict && !of_unit.is_empty();
        console::warn([of_variables, config.warnings(), of_unit].concat())?;
        unoptimized::warn();
        return match fails {
            true => Err(Failure::silent(exit::CONFIGURATION)),
            false => Ok(()),
        };
    }
    start_queued_logging(config.log_format, &config.log_level)
        .map_err(|error| Failure::new(exit::CONFIGURATION, error))?;
    for warning in of_variables {
        tracing::warn!(target: LOG_TARGET, "{warning}");
    }
    if let Some(warning) = config.join_warning() {
        tracing::warn!(target: LOG_TARGET, "{warning}");
    }
    if let Some(warning) = unoptimized::warning() {
        tracing::warn!(target: LOG_TARGET, "{warning}");
    }
    if !cfg!(target_os = "linux") {
        tracing::warn!(
            target: LOG_TARGET,
            system = std::env::consts::OS,
            "on this system a node is for development only: run production nodes on Linux"
        );
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("fencepost")
        .build()?;
    let result = runtime.block_on(async {
        let listeners = Listeners::bind(&config).await?;
        let shutdown = signals().map_err(|error| NodeError::Serve {
            port: "signal",
            why: error.to_string(),
        })?;
        node::run(&config, listeners, shutdown, |addresses| {
            print_addresses(&config, addresses);
        })
        .await
    });
    // A thread may hang in the kernel on a dead disk. It must not keep the process alive.
    runtime.shutdown_background();
    result.map_err(|error| report_node_error(&error, &config))
}

/// Reads the configuration file, and validates all settings together.
/// Returns the configuration, and the warnings about the variables.
fn check_config(
    sources: Sources,
    file: Option<&Path>,
    is_check: bool,
) -> Result<(Config, Vec<String>), Failure> {
    let VariableMistakes {
        mut misspellings,
        mut warnings,
    } = sources.mistakes();
    match load_config(sources, file) {
        // A node with data must start all the same, because its cluster may need it.
        Ok(config) if misspellings.is_empty() || !(is_check || is_blank(&config.data_dir)) => {
            warnings.extend(misspellings.iter().map(ToString::to_string));
            return Ok((config, warnings));
        }
        Ok(_) => {}
        Err(errors) => misspellings.extend(errors.0),
    }
    // An unknown variable may be why a setting is missing. The exit code must not depend on this output.
    let _ = console::warn(warnings);
    Err(node_failure(&ConfigErrors(misspellings).into()))
}

fn load_config(mut sources: Sources, file: Option<&Path>) -> Result<Config, ConfigErrors> {
    if let Some(path) = file {
        sources = sources
            .with_file(path)
            .map_err(|error| ConfigErrors(vec![error]))?;
    }
    Config::from_sources(&sources)
}

/// Prints the addresses: as JSON on standard output for programs, and in the log for people.
fn print_addresses(config: &Config, addresses: &Addresses) {
    let Addresses { client, peer, http } = addresses;
    tracing::info!(target: LOG_TARGET, node_id = config.node_id, %client, %peer, %http, "listening");
    let line = serde_json::json!({
        "event": "listening",
        "node_id": config.node_id,
        "client": client,
        "peer": peer,
        "http": http,
    });
    // The node works without a reader of standard output.
    let _ = output::node::print(&line.to_string());
}

/// Returns a future that completes at the first SIGTERM, SIGINT or SIGHUP. A second signal exits immediately,
/// with the code of a process that does not handle signals.
fn signals() -> io::Result<impl Future<Output = ()>> {
    let mut stop = StopSignals::listen()?;
    Ok(async move {
        stop.recv().await;
        tokio::spawn(async move { exit_now(stop.recv().await.into()) });
    })
}

#[expect(
    clippy::exit,
    clippy::disallowed_methods,
    reason = "a second signal asks for an immediate exit"
)]
fn exit_now(code: i32) {
    flush_log(Duration::from_millis(100));
    process::exit(code);
}

/// Reports why the node stopped: as a log line with JSON logs, otherwise as text.
fn report_node_error(error: &NodeError, config: &Config) -> Failure {
    let failure = node_failure(error);
    let data_dir = std::path::absolute(&config.data_dir);
    let data_dir = data_dir.as_ref().unwrap_or(&config.data_dir).display();
    if config.log_format == LogFormat::Json
        && tracing::enabled!(target: LOG_TARGET, tracing::Level::ERROR)
    {
        let (error, data_dir) = (failure.message(), hide_certain(&data_dir.to_string()));
        tracing::error!(target: LOG_TARGET, %error, %data_dir, "the node has stopped");
        return failure.without_message();
    }
    match error.kind() {
        NodeErrorKind::Identity => failure.hint(format_args!("The data directory is {data_dir}")),
        _ => failure,
    }
}
