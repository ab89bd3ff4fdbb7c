//! The alarm for tokens above the last one that this issuer has issued.
//!
//! Such a token shows that the issuer has lost grants, and that its clock is behind the one with which it issued them.
//! It then repeats numbers, and every guard that admitted a token from the lost period rejects the next holders. The
//! remedy is to raise the floor above that token.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use fencepost_core::{sequencer::Sequencer, token::TokenValue};
use fencepost_proto::v1;

use crate::{
    api::methods::{Backend, cluster::FloorLimits},
    clock,
    telemetry::{Counter, Gauge, Metrics},
};

/// The minimum time between two log lines, so that a caller in a loop cannot fill the disk. The metrics count
/// every token.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

const DAY_US: u64 = 24 * 60 * 60 * 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenSource {
    Admit,
    Report,
}

#[derive(Debug)]
pub(in crate::api) struct TokenAheadAlarm {
    admit: Counter,
    report: Counter,
    highest: Gauge,
    state: Mutex<AlarmState>,
}

#[derive(Debug, Default)]
struct AlarmState {
    highest: u64,
    last_logged: Option<Instant>,
    pending: Option<AlarmLogLine>,
}

/// The highest token since the last log line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct AlarmLogLine {
    sequencer: Sequencer,
    /// The last issued token when this one was presented. 0 means none.
    last_token: u64,
    /// How many other such tokens were presented since the last log line.
    others: u64,
}

impl TokenAheadAlarm {
    pub(in crate::api) fn new(metrics: &Metrics) -> Self {
        TokenAheadAlarm {
            admit: metrics.tokens_ahead("admit"),
            report: metrics.tokens_ahead("report"),
            highest: metrics.highest_token_ahead.clone(),
            state: Mutex::default(),
        }
    }

    fn record(&self, sequencer: &Sequencer, last_token: u64, source: TokenSource) {
        match source {
            TokenSource::Admit => self.admit.inc(),
            TokenSource::Report => self.report.inc(),
        }
        let mut state = self.state();
        state.highest = state.highest.max(sequencer.token.get());
        self.highest.set(state.highest);
        let line = AlarmLogLine {
            sequencer: sequencer.clone(),
            last_token,
            others: 0,
        };
        state.pending = Some(match state.pending.take() {
            None => line,
            Some(pending) => AlarmLogLine {
                others: pending.others + 1,
                ..match pending.sequencer.token < sequencer.token {
                    true => line,
                    false => pending,
                }
            },
        });
    }

    fn take_due(&self, now: Instant) -> Option<AlarmLogLine> {
        let mut state = self.state();
        let since = state
            .last_logged
            .map(|last_logged| now.saturating_duration_since(last_logged));
        if since.is_some_and(|since| since < LOG_INTERVAL) {
            return None;
        }
        let line = state.pending.take()?;
        state.last_logged = Some(now);
        Some(line)
    }

    fn state(&self) -> MutexGuard<'_, AlarmState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backend {
    /// If an operator has already raised the floor above the token, nothing is left to do, and there is no alarm.
    pub(super) fn ahead_token(
        &self,
        sequencer: &Sequencer,
        last_token: u64,
        source: TokenSource,
    ) -> v1::AheadToken {
        let presented = sequencer.token;
        let covered = self
            .node
            .read_applied(|replica| replica.machine().accounts_for(presented));
        let advice = match covered {
            Some(true) => format!(
                "this cluster has not issued {presented}, and its floor was raised above it: the \
                 holder needs a new grant"
            ),
            _ => self.raise_alarm(sequencer, last_token, source),
        };
        v1::AheadToken {
            presented: presented.get(),
            last_token,
            advice,
        }
    }

    fn raise_alarm(&self, sequencer: &Sequencer, last_token: u64, source: TokenSource) -> String {
        self.ahead_alarm.record(sequencer, last_token, source);
        self.log_tokens_ahead(clock::now());
        current_advice(sequencer.token)
    }

    /// Writes the log line if it is due.
    pub(in crate::api) fn log_tokens_ahead(&self, now: Instant) {
        let Some(line) = self.ahead_alarm.take_due(now) else {
            return;
        };
        tracing::error!(
            issuer = %line.sequencer.issuer,
            resource = %line.sequencer.resource,
            token = %line.sequencer.token,
            last_token = line.last_token,
            others = line.others,
            advice = current_advice(line.sequencer.token),
            "a token was presented that was never issued here"
        );
    }
}

fn current_advice(presented: TokenValue) -> String {
    advice(presented, FloorLimits::at(clock::wall_us()))
}

fn advice(presented: TokenValue, limits: FloorLimits) -> String {
    if presented.get() <= limits.usual {
        return format!(
            "first make sure that {presented} is neither mistyped nor a token of another cluster. If a \
             guard here has admitted it, this cluster has lost grants, and that guard will refuse every new \
             holder until you run `fencepost raise-floor --above {presented}`, with the highest such \
             token that any guard has"
        );
    }
    if presented.get() <= limits.beyond_clock {
        let days = 1 + (presented.get() - limits.usual) / DAY_US;
        return format!(
            "{presented} is {days} d ahead of the clock in microseconds. Find out who presented it: it may \
             be mistyped or made up. Only if the tokens of an earlier cluster were that high, because its clocks \
             were ahead, run `fencepost raise-floor --above {presented} --beyond-clock`, with the highest such \
             token that any guard has"
        );
    }
    format!(
        "{presented} is above {}, which is 100 years ahead of the clock in microseconds. No issuer's tokens \
         are that high: it was made up or corrupted. Find out who presented it, and reset the mark of the guard \
         that has admitted it",
        limits.beyond_clock
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(value: u64) -> TokenValue {
        TokenValue::new(value).unwrap()
    }

    #[test]
    fn the_advice_names_raise_floor_only_where_it_works() {
        let limits = FloorLimits {
            usual: 70_000,
            beyond_clock: 3 * DAY_US,
        };
        let works = advice(token(70_000), limits);
        assert!(
            works.contains("`fencepost raise-floor --above 70000`"),
            "{works}"
        );
        // Usually the token was mistyped, and a raised floor stays raised.
        let doubts = works.find("mistyped").unwrap();
        assert!(doubts < works.find("raise-floor").unwrap(), "{works}");
        let far = advice(token(2 * DAY_US + 70_000), limits);
        for part in ["is 3 d ahead", "--above 172800070000 --beyond-clock`"] {
            assert!(far.contains(part), "{far}");
        }
        assert!(!far.contains("reset the mark"), "{far}");
        let made_up = advice(token(3 * DAY_US + 1), limits);
        assert!(!made_up.contains("raise-floor"), "{made_up}");
    }

    fn sequencer(value: u64) -> Sequencer {
        Sequencer {
            issuer: "prod".parse().unwrap(),
            resource: format!("door-{value}").parse().unwrap(),
            token: token(value),
        }
    }

    fn summary(line: Option<AlarmLogLine>) -> Option<(String, u64, u64)> {
        line.map(|line| (line.sequencer.to_string(), line.last_token, line.others))
    }

    #[test]
    fn repeated_tokens_are_counted_and_logged_once_per_interval() {
        let metrics = Metrics::new("test", 1);
        let alarm = TokenAheadAlarm::new(&metrics);
        let start = clock::now();
        alarm.record(&sequencer(6), 5, TokenSource::Report);
        assert_eq!(
            summary(alarm.take_due(start)),
            Some(("prod:door-6:6".to_owned(), 5, 0))
        );
        for value in [7, 9, 8, 7] {
            alarm.record(&sequencer(value), 5, TokenSource::Admit);
            assert_eq!(alarm.take_due(start), None);
        }
        let text = metrics.encode(Vec::new());
        for line in [
            "fencepost_tokens_ahead_total{via=\"admit\"} 4",
            "fencepost_tokens_ahead_total{via=\"report\"} 1",
            "fencepost_highest_token_ahead 9",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn the_highest_token_of_a_burst_is_logged_even_if_no_other_follows() {
        let alarm = TokenAheadAlarm::new(&Metrics::new("test", 1));
        let start = clock::now();
        alarm.record(&sequencer(6), 5, TokenSource::Report);
        assert!(alarm.take_due(start).is_some());
        for value in [7, 9, 8] {
            alarm.record(&sequencer(value), 5, TokenSource::Report);
        }
        let (almost, then) = (
            start + LOG_INTERVAL - Duration::from_millis(1),
            start + LOG_INTERVAL,
        );
        assert_eq!(alarm.take_due(almost), None);
        assert_eq!(
            summary(alarm.take_due(then)),
            Some(("prod:door-9:9".to_owned(), 5, 2))
        );
        assert_eq!(alarm.take_due(then + LOG_INTERVAL), None);
        alarm.record(&sequencer(7), 6, TokenSource::Report);
        let next = summary(alarm.take_due(then + LOG_INTERVAL));
        assert_eq!(next, Some(("prod:door-7:7".to_owned(), 6, 0)));
    }
}
