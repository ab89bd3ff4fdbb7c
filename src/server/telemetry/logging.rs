//! Writes the log to standard error.

use std::io::{self, IsTerminal};

use tracing_subscriber::{
    EnvFilter,
    filter::LevelFilter,
    fmt::{self, MakeWriter, format::JsonFields},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

use super::{log_queue::LogQueue, log_rate_limit::RateLimitedFormat};

/// Format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable lines, coloured on a terminal.
    Text,
    /// One JSON object per line.
    Json,
}

/// Checks a log level or filters such as `info,fencepost_server::raft=debug`.
///
/// # Errors
///
/// A description of the invalid filter.
pub fn check_level(level: &str) -> Result<(), String> {
    for filter in level.split(',').map(str::trim) {
        // `EnvFilter` would accept an invalid level as the name of a module and log nothing.
        let bare = !filter.contains(['=', '[', ':']);
        if bare && filter.parse::<LevelFilter>().is_err() {
            return Err(format!(
                "`{filter}` is not a log level; to filter a module, write {filter}=LEVEL"
            ));
        }
    }
    filter(level).map(drop)
}

fn filter(level: &str) -> Result<EnvFilter, String> {
    // openraft logs every message. `server::raft` logs the important events itself.
    let quiet = if level.contains("openraft") {
        ""
    } else {
        ",openraft=off"
    };
    EnvFilter::builder()
        .parse(format!("{level}{quiet}"))
        .map_err(|error| error.to_string())
}

/// Starts logging to standard error. Does nothing if the process already has a subscriber.
///
/// Each line is written immediately, so a reader that stalls blocks the node. [`start_queued_logging`] avoids this.
///
/// # Errors
///
/// [`check_level`] rejects `level`.
pub fn start(format: LogFormat, level: &str) -> Result<(), String> {
    install(format, filter(level)?, io::stderr);
    Ok(())
}

/// Starts logging to standard error on a separate thread. If the reader stalls, lines are dropped and counted.
///
/// Replaces the panic hook, so that panics do not wait for the reader either. Call this before the first node starts,
/// and [`flush_log`](super::flush_log) before the process exits.
///
/// # Errors
///
/// [`check_level`] rejects `level`, or the thread cannot be started.
pub fn start_queued_logging(format: LogFormat, level: &str) -> Result<(), String> {
    let filter = filter(level)?;
    let queue = LogQueue::start()
        .map_err(|error| format!("cannot start the thread for the log: {error}"))?;
    install(format, filter, move || queue);
    Ok(())
}

fn install(
    format: LogFormat,
    filter: EnvFilter,
    writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) {
    let registry = tracing_subscriber::registry().with(filter);
    let lines = fmt::layer().with_writer(writer);
    // A program that embeds a node may have installed its own subscriber. Keep it.
    let _ = match format {
        LogFormat::Text => {
            let format = fmt::format().with_ansi(io::stderr().is_terminal());
            let lines = lines.event_format(RateLimitedFormat::new(format, false));
            registry.with(lines).try_init()
        }
        LogFormat::Json => {
            let format = fmt::format()
                .json()
                .flatten_event(true)
                .with_current_span(false);
            let lines = lines.fmt_fields(JsonFields::new());
            let lines = lines.event_format(RateLimitedFormat::new(format, true));
            registry.with(lines).try_init()
        }
    };
}
