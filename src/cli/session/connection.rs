//! The options that select a cluster and the output format, and how commands without a cluster hide them.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::{Args as _, builder::Str};
use fencepost_core::{grant::ClusterId, switch};

use crate::output::OutputFormat;
use crate::text::{duration, lenient};

/// The client addresses of `fencepost dev`. The first one is also the default of `fencepost serve`.
const DEFAULT_ENDPOINTS: &str = "127.0.0.1:7100,127.0.0.1:7101,127.0.0.1:7102";

/// These options are accepted before and after the command name.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Options {
    /// Addresses of one or more nodes, as host:port,host:port; the command discovers the other nodes
    #[arg(long, global = true, env = "FENCEPOST_ENDPOINTS", value_name = "LIST")]
    #[arg(value_delimiter = ',', value_parser = lenient::parse_item, default_value = DEFAULT_ENDPOINTS)]
    pub(crate) endpoints: Vec<String>,

    /// Neither the option nor the variable is set.
    #[arg(skip)]
    pub(crate) has_default_endpoints: bool,

    /// Give up on a request after this long, including retries and leader elections
    #[arg(
        long,
        global = true,
        env = "FENCEPOST_TIMEOUT",
        value_name = "DURATION"
    )]
    #[arg(value_parser = duration::parse_positive, default_value = "10s")]
    pub(crate) timeout: Duration,

    /// Connect only to the cluster with this id, as printed by `fencepost status`; a node that is far or off
    /// then does not delay the start of a command [default: the first cluster that responds]
    #[arg(
        long,
        id = "cluster-id",
        global = true,
        env = "FENCEPOST_CLUSTER_ID",
        value_name = "ID"
    )]
    pub(crate) cluster_id: Option<ClusterId>,

    /// `cluster_id` is from the command line, and not from the variable.
    #[arg(skip)]
    pub(crate) is_cluster_id_explicit: bool,

    /// Connect with TLS, and only to nodes whose certificates come from a CA in this PEM file
    #[arg(long, global = true, env = "FENCEPOST_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,

    /// Identify this client by the certificate in this PEM file; needs --key and --ca
    #[arg(long, global = true, env = "FENCEPOST_CERT", value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,

    /// The private key of --cert, in a PEM file
    #[arg(long, global = true, env = "FENCEPOST_KEY", value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,

    /// Identify this client by the access token in this file, from `fencepost token`; needs --ca
    #[arg(
        long,
        id = "access-token-file",
        global = true,
        env = "FENCEPOST_ACCESS_TOKEN_FILE",
        value_name = "FILE"
    )]
    pub(crate) access_token_file: Option<PathBuf>,

    /// Make a gRPC call for each request instead of using a stream, for proxies that must see each call
    #[arg(
        long,
        id = "single-calls",
        global = true,
        env = "FENCEPOST_SINGLE_CALLS"
    )]
    #[arg(value_parser = parse_single_calls)]
    pub(crate) single_calls: bool,

    /// Also call the leader and the other members at the addresses that they advertise; with false, all calls go to
    /// --endpoints, except those that ask each node
    #[arg(
        long,
        id = "follow-members",
        global = true,
        env = "FENCEPOST_FOLLOW_MEMBERS",
        value_name = "BOOL"
    )]
    #[arg(action = clap::ArgAction::Set, value_parser = parse_follow_members, default_value = "true")]
    pub(crate) follow_members: bool,

    /// Output format
    #[arg(
        long,
        short,
        global = true,
        value_name = "FORMAT",
        default_value = "human"
    )]
    pub(crate) output: OutputFormat,
}

/// Only the variable can have a value.
fn parse_single_calls(text: &str) -> Result<bool, &'static str> {
    switch::parse(text).ok_or("set FENCEPOST_SINGLE_CALLS to true, 1, false or 0")
}

fn parse_follow_members(text: &str) -> Result<bool, &'static str> {
    let follows = switch::parse(text).map(|is_on| is_on || text.trim().is_empty());
    follows.ok_or("set it or FENCEPOST_FOLLOW_MEMBERS to true, 1, false or 0")
}

/// Shadows the connection options in a command that needs no cluster. They disappear from its help, and using
/// one is a usage error.
pub(crate) fn hide(mut command: clap::Command) -> clap::Command {
    static OPTIONS: LazyLock<clap::Command> =
        LazyLock::new(|| Options::augment_args(clap::Command::default()));
    for option in OPTIONS.get_arguments() {
        let name = option.get_id();
        if command.get_arguments().any(|arg| arg.get_id() == name) {
            continue;
        }
        // A command may have another option with the same name, such as `guard sql --key`.
        let is_taken = command
            .get_arguments()
            .any(|arg| arg.get_long() == Some(name.as_str()));
        let long: Str = match name.as_str() {
            "ca" if is_taken => "connection-ca".into(),
            "key" if is_taken => "connection-key".into(),
            _ => name.clone().into(),
        };
        let mut arg = clap::Arg::new(name)
            .long(long)
            .hide(true)
            .value_parser(refuse_option);
        if !option.get_action().takes_values() {
            // The parser must also see a flag that has no value.
            arg = arg
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true");
        }
        command = command.arg(arg);
    }
    command
}

fn refuse_option(_: &str) -> Result<String, &'static str> {
    Err("this command does not connect to a cluster")
}
