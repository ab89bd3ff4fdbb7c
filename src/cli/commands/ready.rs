//! `fencepost ready`: asks the node on this machine for `/readyz`, for health checks where there is no curl.

use std::{
    env,
    io::Write as _,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use fencepost_core::input_file;
use fencepost_server::config::{
    Sources,
    settings::{CONFIG_ENV, find_setting},
};
use ureq::{Agent, tls::TlsConfig};

use crate::output::exit::{self, Failure, UNAVAILABLE, USAGE};
use crate::output::{OutputFormat, console};

const AFTER_HELP: &str = "\
The command finds the node by two of its settings, `http_listen` and `tls_cert`. It reads them as \
`fencepost serve` does, from FENCEPOST_ variables and the configuration file. It needs no certificate or \
key, and does not verify the certificate of the node.

Examples:
  fencepost ready                                      # in the container of a node
  fencepost ready --config /etc/fencepost/node-1.toml

Exit codes: 0 ready; 2 usage; 4 not ready, or no answer within 5 s.";

/// The time that a node allows for a request to its HTTP port.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A node gives its reason in a few sentences.
const REASON_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// The configuration file of the node [env: FENCEPOST_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(crate) fn run(args: Args) -> exit::CommandResult {
    let url = url(&read_file(args)?)?;
    let (status, text) = get(&url).map_err(|error| {
        Failure::new(UNAVAILABLE, format_args!("no answer from {url}: {error}")).hint(
            "If the node has --http-listen or --tls-cert as a flag, also set FENCEPOST_HTTP_LISTEN or \
             FENCEPOST_TLS_CERT.",
        )
    })?;
    let reason = text.trim();
    match status {
        200 => Ok(writeln!(console::stdout(OutputFormat::Human), "ready")?),
        503 => Err(Failure::new(
            UNAVAILABLE,
            format_args!("not ready: {reason}"),
        )),
        _ => Err(Failure::new(
            UNAVAILABLE,
            format_args!("{url} answers with status {status}: {reason}"),
        )
        .hint("Give this command the node's settings, with --config or FENCEPOST_ variables.")),
    }
}

/// Reads the configuration file, if there is one, without validating it as a whole: a node stays ready while its
/// certificate or access file is being replaced, and the user of this command may not be able to read them.
fn read_file(args: Args) -> Result<toml::Table, Failure> {
    let from_env = env::var_os(CONFIG_ENV).filter(|path| !path.is_empty());
    let Some(path) = args.config.or(from_env.map(PathBuf::from)) else {
        return Ok(toml::Table::new());
    };
    let sources = Sources::default().with_file(&path);
    let sources = sources.map_err(|error| Failure::new(USAGE, error))?;
    let (path, text) = sources.file.unwrap_or_default();
    toml::from_str(&text).map_err(|error| {
        let why = input_file::describe_parse_error(&error);
        Failure::new(
            USAGE,
            format_args!("the configuration file {path} is not valid TOML: {why}"),
        )
    })
}

/// Returns the value of a setting from its variable, the file or its default.
fn value(name: &str, file: &toml::Table) -> Option<String> {
    let setting = find_setting(name).expect("the name is in the table of settings");
    let in_file = file.get(&setting.key()).map(|value| match value {
        toml::Value::String(text) => text.clone(),
        other => other.to_string(),
    });
    let from_env = env::var(setting.env()).ok().filter(|text| !text.is_empty());
    from_env.or(in_file).or(setting.default.map(str::to_owned))
}

fn url(file: &toml::Table) -> Result<String, Failure> {
    let text = value("http-listen", file).unwrap_or_default();
    let numeric = text.replacen("localhost:", "127.0.0.1:", 1);
    let mut address: SocketAddr = numeric.parse().map_err(|_| {
        Failure::new(
            USAGE,
            format_args!("http_listen must be IP:PORT, not `{text}`"),
        )
    })?;
    if address.ip().is_unspecified() {
        address.set_ip(match address {
            SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    let scheme = match value("tls-cert", file) {
        Some(_) => "https",
        None => "http",
    };
    Ok(format!("{scheme}://{address}/readyz"))
}

/// Returns the status and the body of the response.
fn get(url: &str) -> Result<(u16, String), ureq::Error> {
    // The request stays on this machine and has no secret. The certificate need not name the local address.
    let tls = TlsConfig::builder().disable_verification(true).build();
    let config = Agent::config_builder()
        .http_status_as_error(false)
        .proxy(None)
        .max_redirects(0)
        .tls_config(tls)
        .timeout_global(Some(TIMEOUT))
        .build();
    let mut response = Agent::from(config).get(url).call()?;
    let body = response.body_mut().with_config().limit(REASON_BYTES_MAX);
    let text = body.read_to_string()?;
    Ok((response.status().as_u16(), text))
}
