//! Passes the client's log to Python's `logging`.

use std::fmt::{self, Write as _};

use pyo3::prelude::*;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::inbox::Reader;
use crate::message::Message;
use crate::process::Process;

/// Returns the reader for the log records of this process. Each record is a level and a text.
#[pyfunction]
pub(crate) fn log_reader() -> Reader {
    Reader::new(&Process::current().log)
}

/// With a subscriber for each client, `tracing` would use a lock that a fork can leave locked.
pub(crate) fn install() {
    // It fails only if the module is initialized twice.
    let _ = tracing::subscriber::set_global_default(ToInbox);
}

/// Takes the events of fencepost's crates, and no spans.
struct ToInbox;

impl Subscriber for ToInbox {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("fencepost")
    }

    fn event(&self, event: &Event<'_>) {
        let level = match *event.metadata().level() {
            Level::ERROR => 40,
            Level::WARN => 30,
            _ => 20,
        };
        let mut line = Line::default();
        event.record(&mut line);
        let text = line.message + &line.fields;
        Process::current().log.add(Message::Log(level, text));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, "; {name}: {value:?}"),
        };
    }
}
