//! Shared by all client commands: the client, the output format and the explanation of errors.

use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::time::Duration;

use fencepost::{Address, Cause, Client, Error, ErrorKind, SettingsError};
use serde::Serialize;

use super::client_warnings;
use super::connection::Options;
use crate::output::exit::{self, Failure, UNEXPECTED, USAGE};
use crate::output::json::to_json;
use crate::output::{OutputFormat, console};
use crate::text::shell::quote;
use crate::text::{duration, lenient};

/// How long a command waits for the first response before it prints a notice on the terminal.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// How long an interrupted command waits until its request has left the queue. If no node responds in this
/// time, the cluster removes the request 2 s after the connection has ended.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_millis(500);

/// What to do if nodes do not return. Replacing one needs a majority.
pub(crate) const LOST_MAJORITY: &str = "In docs/repairing-a-cluster.md, see \"Without a quorum\" if nodes have moved, and \"Lost disks\" if the disks of a \
     majority are lost.";

pub(crate) struct NextStep {
    advice: String,
    /// The command to run. JSON contains only this field.
    command: String,
}

impl NextStep {
    pub(crate) fn new(advice: impl Into<String>, command: String) -> Self {
        Self {
            advice: advice.into(),
            command,
        }
    }

    /// Suggests nothing. Reads use this, because their outcome is never unknown.
    pub(crate) fn none() -> Self {
        Self::new("", String::new())
    }

    /// Suggests repeating the current command line.
    pub(crate) fn repeat(advice: impl Into<String>) -> Self {
        let arguments = std::env::args_os()
            .skip(1)
            .map(|word| quote(&word.to_string_lossy()));
        let command = std::iter::once("fencepost".to_owned()).chain(arguments);
        Self::new(advice, command.collect::<Vec<_>>().join(" "))
    }

    pub(crate) fn with_option(self, option: &str) -> Self {
        Self::new(self.advice, format!("{} {option}", self.command))
    }

    /// Adds the advice and the command to `failure`, as hints.
    pub(crate) fn add_to(&self, failure: Failure) -> Failure {
        failure
            .hint(&self.advice)
            .hint(format_args!("  {}", self.command))
    }
}

/// The client and the output format of one command.
pub(crate) struct Caller {
    pub(crate) client: Client,
    pub(crate) output: OutputFormat,
    /// The node in `--endpoints`, if there is exactly one.
    pub(crate) only_node: Option<Address>,
    pub(crate) has_tls: bool,
    /// The options name a certificate or an access token.
    has_credentials: bool,
    has_default_endpoints: bool,
}

impl Caller {
    /// Creates a client with `connections` connections to a node.
    pub(crate) fn open(options: &Options, connections: usize) -> Result<Self, Failure> {
        client_warnings::start();
        let mut settings = fencepost::Options::default()
            .single_calls(options.single_calls)
            .follow_members(options.follow_members)
            .timeout(options.timeout)
            .connections(connections);
        if let Some(cluster) = options.cluster_id {
            settings = settings.cluster(cluster);
        }
        if let Some(ca) = &options.ca {
            settings = settings.ca(ca);
        }
        settings = match (&options.cert, &options.key) {
            (Some(cert), Some(key)) => settings.certificate(cert, key),
            (None, None) => settings,
            _ => return Err(Failure::new(USAGE, "--cert and --key need each other")),
        };
        if let Some(file) = &options.access_token_file {
            settings = settings.access_token(file);
        }
        let client = Client::connect(&options.endpoints, settings).map_err(|error| {
            let option = match &error {
                SettingsError::Empty | SettingsError::Address(_) => "--endpoints",
                SettingsError::Tls(_) => "--ca, --cert and --key",
                SettingsError::AccessToken(_) => "--access-token-file and --ca",
                _ => return Failure::new(UNEXPECTED, error),
            };
            Failure::new(USAGE, error).hint(format_args!("See {option} in `fencepost --help`."))
        })?;
        let only_node = match lenient::items(&options.endpoints).collect::<Vec<_>>()[..] {
            // The client has checked the scheme.
            [one] => one
                .split_once("://")
                .map_or(one, |(_, address)| address)
                .parse()
                .ok(),
            _ => None,
        };
        Ok(Self {
            client,
            output: options.output,
            only_node,
            has_default_endpoints: options.has_default_endpoints,
            has_tls: options.ca.is_some(),
            has_credentials: options.cert.is_some() || options.access_token_file.is_some(),
        })
    }

    /// Withdraws the requests of an interrupted command. Returns soon, even if no node answers.
    pub(crate) async fn withdraw_interrupted(&self) {
        self.finish(WITHDRAWAL_TIMEOUT).await;
    }

    /// Waits at most `limit` for releases and withdrawals in the background, and names the resources that are left.
    pub(crate) async fn finish(&self, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.client.finish()).await;
        for resource in self.client.unreleased() {
            let name = quote(resource.as_str());
            let notice = format!("no node has answered, so {name} may stay locked for one TTL");
            let _ = writeln!(console::stderr(), "fencepost: {notice}");
        }
    }

    /// Prints the result: `human` as text, or `json` as one object on one line.
    pub(crate) fn print(&self, human: &str, json: &impl Serialize) -> exit::CommandResult {
        let text = match self.output {
            OutputFormat::Human => format!("{}\n", human.trim_end()),
            OutputFormat::Json => format!("{}\n", to_json(json)?),
        };
        // A second write could fail after a reader such as `head` has taken what it needs.
        Ok(console::stdout(self.output).write_all(text.as_bytes())?)
    }

    /// Reports a refusal: `failure` on standard error, or `json` as the result.
    pub(crate) fn refuse(&self, failure: Failure, json: &impl Serialize) -> exit::CommandResult {
        if self.output == OutputFormat::Json {
            self.print("", json)?;
            return Err(failure.without_message());
        }
        Err(failure)
    }

    /// Reports a failed call. `next` tells people and scripts how to resolve an unknown outcome.
    pub(crate) fn report_error(&self, error: &Error, next: &NextStep) -> Failure {
        let failure = explain(error, next, self);
        if self.output == OutputFormat::Json {
            let printed = self.print("", &FailedJson::new(error, next));
            if let Err(unwritable) = printed {
                return unwritable;
            }
        }
        failure
    }

    /// Reports the call that has stopped a series, with the fields of `progress` in the JSON. `had_effect` says whether
    /// any call of the series may have had an effect: the command then must not claim that it had none.
    pub(crate) fn report_unfinished(
        &self,
        error: &Error,
        had_effect: bool,
        next: &NextStep,
        progress: &impl Serialize,
    ) -> Failure {
        #[derive(Serialize)]
        struct UnfinishedJson<'a, P> {
            #[serde(flatten)]
            failed: FailedJson<'a>,
            #[serde(flatten)]
            progress: P,
        }
        let mut failed = FailedJson::new(error, next);
        let failure = if had_effect {
            (failed.can_have_had_effect, failed.next) = (true, &next.command);
            next.add_to(Failure::new(exit::UNKNOWN_OUTCOME, error))
        } else {
            explain(error, next, self)
        };
        if self.output == OutputFormat::Human {
            return failure;
        }
        let json = UnfinishedJson { failed, progress };
        self.print("", &json).err().unwrap_or(failure)
    }

    /// Reports a failure that the command has found in a response. `kind` is one of those in [`kind_name`].
    pub(crate) fn report_failure(&self, kind: &'static str, failure: Failure) -> Failure {
        if self.output == OutputFormat::Human {
            return failure;
        }
        let json = FailedJson {
            outcome: "failed",
            kind,
            message: failure.message().to_owned(),
            may_retry: failure.code() == exit::UNAVAILABLE,
            can_have_had_effect: false,
            attempts: 1,
            leader: None,
            next: "",
        };
        self.print("", &json).err().unwrap_or(failure)
    }
}

pub(crate) fn run<F>(options: &Options, command: impl FnOnce(Caller) -> F) -> exit::CommandResult
where
    F: Future<Output = exit::CommandResult>,
{
    let caller = Caller::open(options, 1)?;
    let client = caller.client.clone();
    let runtime = runtime()?;
    let outcome = runtime.block_on(async {
        let mut command = pin!(command(caller));
        match tokio::time::timeout(NOTICE_AFTER, &mut command).await {
            Ok(outcome) => outcome,
            Err(_) => {
                if client.cluster_id().is_none() {
                    print_notice(options);
                }
                command.await
            }
        }
    });
    // A host name lookup may still block a thread. It must not keep the process alive.
    runtime.shutdown_background();
    outcome
}

/// Tells a person at a terminal which nodes the command is trying to reach.
fn print_notice(options: &Options) {
    if options.output == OutputFormat::Human && io::stderr().is_terminal() {
        let (nodes, timeout) = (
            lenient::items(&options.endpoints)
                .collect::<Vec<_>>()
                .join(", "),
            duration::human(options.timeout),
        );
        let _ = writeln!(
            console::stderr(),
            "No response from {nodes} yet. Giving up after {timeout}."
        );
    }
}

pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    Ok(runtime?)
}

/// Returns the exit code. If the call may have had an effect, this takes precedence over the kind of error.
fn exit_code(error: &Error) -> u8 {
    match error.kind() {
        _ if error.can_have_had_effect() => exit::UNKNOWN_OUTCOME,
        ErrorKind::Unavailable | ErrorKind::Exhausted => exit::UNAVAILABLE,
        ErrorKind::UnknownOutcome | ErrorKind::TooOld => exit::UNKNOWN_OUTCOME,
        // A plain request for a shared lock. Scripts take `REFUSED` for a busy lock.
        ErrorKind::Refused if error.operation() == "acquire" => USAGE,
        ErrorKind::Refused | ErrorKind::Denied | ErrorKind::NoSuchNode => exit::REFUSED,
        ErrorKind::HistoryLost { .. } => exit::HISTORY_LOST,
        ErrorKind::Invalid { .. }
        | ErrorKind::RequestIdReused
        | ErrorKind::ClusterMismatch(_)
        | ErrorKind::Misconfigured => USAGE,
        _ => UNEXPECTED,
    }
}

/// Whether a node did not know who called it.
fn is_unknown(error: &Error) -> bool {
    matches!(
        error.last_cause(),
        Some(Cause::NodeError {
            reason: "UNAUTHENTICATED",
            ..
        })
    )
}

/// Returns the error message with advice on what to do next.
fn explain(error: &Error, next: &NextStep, caller: &Caller) -> Failure {
    let answered = caller.client.cluster_id().is_some();
    let message = error.to_string();
    // The node's message may already contain this advice.
    let has_advice = message.contains("`fencepost cluster status`");
    // Nodes give this lasting refusal the same reason as their temporary limits.
    let is_register_full = message.contains("and never deletes one");
    let failure = Failure::new(exit_code(error), message);
    match error.kind() {
        _ if has_advice => failure,
        _ if error.can_have_had_effect() => next.add_to(failure),
        ErrorKind::Unavailable if matches!(error.last_cause(), Some(Cause::Forming { .. })) => {
            failure.hint("It is safe to try again once the nodes have a cluster.")
        }
        // The message names the cause, which is not a lost majority.
        ErrorKind::Unavailable if error.is_unsupported() => failure,
        ErrorKind::Unavailable if answered => failure
            .hint("A node of the cluster answered, but no majority did. It is safe to try again.")
            .hint("`fencepost cluster status` shows which nodes are missing.")
            .hint(LOST_MAJORITY),
        ErrorKind::Unavailable if caller.has_default_endpoints => failure
            .hint("No endpoints are set, so this command has tried those of `fencepost dev`, which starts a local cluster.")
            .hint("For another cluster, set --endpoints or FENCEPOST_ENDPOINTS. sudo drops such variables, unless you add -E."),
        ErrorKind::Unavailable => failure
            .hint("It is safe to try again. Is the cluster running, and are these its nodes?"),
        ErrorKind::Exhausted if is_register_full => failure.hint(
            "Waiting does not help. In docs/reference/cluster.md, see \"A full guard register\".",
        ),
        ErrorKind::Exhausted => failure.hint("The request had no effect. Try again later."),
        ErrorKind::ClusterMismatch(mismatch) if mismatch.first_endpoint.is_none() => failure.hint(
            "Check --cluster-id or FENCEPOST_CLUSTER_ID, and that all endpoints belong to this cluster.",
        ),
        ErrorKind::ClusterMismatch(_) => {
            failure.hint("List nodes of only one cluster in --endpoints or FENCEPOST_ENDPOINTS.")
        }
        ErrorKind::HistoryLost { oldest } => {
            let failure =
                failure.hint("The missed events are in the audit logs of the nodes, if enabled.");
            match oldest {
                Some(oldest) => failure.hint(format_args!(
                    "Start a new watch, then run `fencepost list`. The oldest valid cursor is {oldest}"
                )),
                None => failure.hint("Start a new watch, then run `fencepost list`."),
            }
        }
        ErrorKind::Denied if is_unknown(error) && caller.has_credentials => failure
            .hint("Check that your credentials are for this cluster, and that the access file of each node has them."),
        ErrorKind::Denied if is_unknown(error) => {
            failure.hint("Identify yourself with --cert and --key, or with --access-token-file.")
        }
        ErrorKind::Denied => failure.hint("`fencepost whoami` shows your name and permissions."),
        ErrorKind::Misconfigured if matches!(error.last_cause(), Some(Cause::TlsFailed { .. })) => {
            failure.hint("See --ca, --cert and --key in `fencepost --help`.")
        }
        ErrorKind::NoSuchNode => failure.hint("`fencepost cluster status` lists the nodes."),
        ErrorKind::RequestIdReused => {
            failure.hint("Repeat the command with its original parameters, or omit --request-id.")
        }
        _ => failure,
    }
}

#[derive(Serialize)]
struct FailedJson<'a> {
    outcome: &'static str,
    kind: &'static str,
    message: String,
    may_retry: bool,
    can_have_had_effect: bool,
    attempts: u32,
    leader: Option<String>,
    #[serde(skip_serializing_if = "str::is_empty")]
    next: &'a str,
}

impl<'a> FailedJson<'a> {
    fn new(error: &Error, next: &'a NextStep) -> Self {
        Self {
            outcome: "failed",
            kind: kind_name(error.kind()),
            message: error.to_string(),
            may_retry: error.may_retry(),
            can_have_had_effect: error.can_have_had_effect(),
            attempts: error.attempts(),
            leader: error.leader_hint().map(ToString::to_string),
            next: if error.can_have_had_effect() {
                &next.command
            } else {
                ""
            },
        }
    }
}

/// Returns the value of `kind` in the JSON of a failed command.
fn kind_name(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Invalid { .. } => "invalid",
        ErrorKind::RequestIdReused => "request_id_reused",
        ErrorKind::NoSuchNode => "no_such_node",
        ErrorKind::Refused => "refused",
        ErrorKind::Denied => "denied",
        ErrorKind::Exhausted => "exhausted",
        ErrorKind::Unavailable => "unavailable",
        ErrorKind::UnknownOutcome | ErrorKind::TooOld => "unknown_outcome",
        ErrorKind::HistoryLost { .. } => "history_lost",
        ErrorKind::ClusterMismatch(_) => "cluster_mismatch",
        ErrorKind::Misconfigured => "misconfigured",
        _ => "bad_answer",
    }
}

#[cfg(test)]
mod tests {
    use fencepost::{ClusterMismatch, ErrorKind};
    use fencepost_core::grant::ClusterId;

    use super::kind_name;

    #[test]
    fn the_manual_lists_the_kinds_of_failure() {
        let kinds = [
            ErrorKind::Invalid {
                field: String::new(),
                limit: String::new(),
            },
            ErrorKind::RequestIdReused,
            ErrorKind::NoSuchNode,
            ErrorKind::Refused,
            ErrorKind::Denied,
            ErrorKind::Exhausted,
            ErrorKind::Unavailable,
            ErrorKind::UnknownOutcome,
            ErrorKind::HistoryLost { oldest: None },
            ErrorKind::ClusterMismatch(Box::new(ClusterMismatch {
                first: ClusterId::new(1),
                first_endpoint: None,
                second: ClusterId::new(2),
                second_endpoint: "127.0.0.1:7100".parse().unwrap(),
            })),
            ErrorKind::Misconfigured,
            ErrorKind::BadAnswer,
        ];
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/command-line.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (_, table) = page.split_once("\n| kind |").unwrap();
        let rows = table.lines().skip(2).take_while(|row| row.starts_with('|'));
        let documented: Vec<_> = rows.filter_map(|row| row.split('`').nth(1)).collect();
        assert_eq!(documented, kinds.each_ref().map(kind_name));
    }
}
