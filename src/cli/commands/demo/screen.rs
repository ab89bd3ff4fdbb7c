//! Prints the demo: steps, explanations, events and checks.
//!
//! The output has colours only if the terminal supports them; `NO_COLOR` and `CLICOLOR_FORCE` are respected.
//! The demo pauses between steps only if the output is a terminal.

use std::{
    fmt::Display,
    io::{self, IsTerminal as _, Write as _},
    time::{Duration, Instant},
};

use anstyle::{AnsiColor, Style};
use fencepost_server::clock;

use crate::output::exit::{Failure, UNEXPECTED};

const WIDTH: usize = 78;
const BOLD: Style = Style::new().bold();
const DIM: Style = Style::new().dimmed();
const PASSED: Style = AnsiColor::Green.on_default().bold();
const FAILED: Style = AnsiColor::Red.on_default().bold();

pub(super) struct Screen {
    out: anstream::AutoStream<io::Stdout>,
    started: Instant,
    pause: Duration,
    steps: usize,
    checks: usize,
}

impl Screen {
    /// `pause` is how long to wait after each step, so that the user can read it. It is ignored if the output
    /// is not a terminal.
    pub(super) fn new(pause: Duration) -> Self {
        let is_terminal = io::stdout().is_terminal();
        Self {
            out: anstream::AutoStream::auto(io::stdout()),
            started: clock::now(),
            pause: if is_terminal { pause } else { Duration::ZERO },
            steps: 0,
            checks: 0,
        }
    }

    /// The number of checks that have passed.
    pub(super) fn passed_checks(&self) -> usize {
        self.checks
    }

    pub(super) fn elapsed(&self) -> Duration {
        clock::now().saturating_duration_since(self.started)
    }

    /// Prints the heading of the next step.
    pub(super) fn step(&mut self, title: &str) -> io::Result<()> {
        self.steps += 1;
        let number = self.steps;
        writeln!(self.out, "\n{BOLD}{number}. {title}{BOLD:#}")
    }

    pub(super) fn headline(&mut self, text: impl Display) -> io::Result<()> {
        writeln!(self.out, "{BOLD}{text}{BOLD:#}")
    }

    /// Prints an explanation, wrapped to the width of the screen.
    pub(super) fn explain(&mut self, text: &str) -> io::Result<()> {
        for line in wrap(text, WIDTH - 3) {
            writeln!(self.out, "   {line}")?;
        }
        Ok(())
    }

    /// Prints an event with the time since the start.
    pub(super) fn event(&mut self, text: impl Display) -> io::Result<()> {
        let seconds = self.elapsed().as_secs_f64();
        writeln!(self.out, "   {DIM}{seconds:>6.2}s{DIM:#}  {text}")
    }

    /// Prints the result of a check. A failed check ends the demo.
    pub(super) fn check(&mut self, passed: bool, description: impl Display) -> Result<(), Failure> {
        if passed {
            self.checks += 1;
            writeln!(self.out, "   {PASSED}✓ {description}{PASSED:#}")?;
            return Ok(());
        }
        writeln!(self.out, "   {FAILED}✗ {description}{FAILED:#}")?;
        let message = format!("this check failed: {description}");
        Err(Failure::new(UNEXPECTED, message))
    }

    pub(super) async fn wait_for_reader(&self) {
        tokio::time::sleep(self.pause).await;
    }
}

/// Wraps text at whitespace.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("the list starts with one line");
        if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > width {
            lines.push(word.to_owned());
            continue;
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_wrap_at_blanks() {
        let text = "one two  three\n four";
        assert_eq!(wrap(text, 8), ["one two", "three", "four"]);
        assert_eq!(wrap("incompressible", 4), ["incompressible"]);
        assert_eq!(wrap("", 4), [""]);
    }
}
