//! The results of a run, and its verdict.

use std::{fmt, time::Duration};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RegisterResult {
    pub(crate) acknowledged: u64,
    /// Acknowledged updates that are missing in the final value.
    pub(crate) lost: u64,
    /// Updates that the guard rejected as stale.
    pub(crate) refused: u64,
    /// Rejected updates that are in the final value.
    pub(crate) applied_after_refusal: u64,
    /// Updates with an unknown outcome. They never count as lost.
    pub(crate) unknown: u64,
    /// Numbers in the final value that no client added.
    pub(crate) unexplained: u64,
    /// Writes with a lower token than the previous write.
    pub(crate) token_regressions: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    pub(crate) duration: Duration,
    pub(crate) clients: u64,
    pub(crate) ttl: Duration,
    pub(crate) fenced: RegisterResult,
    pub(crate) unfenced: RegisterResult,
    /// How often a holder was stopped inside its critical section until others had written.
    pub(crate) stops: u64,
    pub(crate) paused_time: Duration,
    /// The number of stopped holders whose late write was rejected.
    pub(crate) stopped_and_refused: u64,
    pub(crate) turns_without_update: u64,
    /// A run below these numbers proves nothing.
    pub(crate) min_updates: u64,
    pub(crate) min_stops: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The run was long enough and had no violations.
    Valid,
    /// The guarantee was violated.
    Invalid(Vec<String>),
    /// The run proves nothing. This is not a pass.
    Unknown(Vec<String>),
}

impl Report {
    pub(crate) fn verdict(&self) -> Verdict {
        let violations = reasons([
            (
                self.fenced.lost > 0,
                "the fenced register lost acknowledged updates",
            ),
            (
                self.fenced.token_regressions > 0,
                "the fenced register accepted a lower token after a higher one",
            ),
            (
                self.fenced.applied_after_refusal > 0,
                "a refused update took effect",
            ),
            (
                self.fenced.unexplained + self.unfenced.unexplained > 0,
                "a register contains a number that no client added",
            ),
            (
                self.stopped_and_refused < self.stops,
                "a holder that was stopped while others wrote was not refused",
            ),
        ]);
        if !violations.is_empty() {
            return Verdict::Invalid(violations);
        }
        let unknown = reasons([
            (
                self.fenced.acknowledged < self.min_updates,
                "too few updates were acknowledged",
            ),
            (self.stops < self.min_stops, "too few holders were stopped"),
            (
                self.unfenced.lost == 0,
                "the unfenced register lost nothing, so the run proves nothing",
            ),
            (
                self.unfenced.token_regressions == 0,
                "no late write reached the unfenced register",
            ),
        ]);
        if unknown.is_empty() {
            Verdict::Valid
        } else {
            Verdict::Unknown(unknown)
        }
    }
}

fn reasons<const N: usize>(all: [(bool, &str); N]) -> Vec<String> {
    let apply = all.into_iter().filter(|(applies, _)| *applies);
    apply.map(|(_, reason)| reason.to_owned()).collect()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secs = self.duration.as_secs_f64();
        writeln!(
            f,
            "{} client processes, TTL {} ms, {:.1} s, {:.1} acknowledged updates per second",
            self.clients,
            self.ttl.as_millis(),
            secs,
            self.fenced.acknowledged as f64 / secs.max(0.001),
        )?;
        writeln!(
            f,
            "{} holders stopped in their critical section, {:.1} s each; {} critical sections without an update",
            self.stops,
            self.paused_time.as_secs_f64() / (self.stops as f64).max(1.0),
            self.turns_without_update,
        )?;
        writeln!(f, "{:<38} {:>10} {:>10}", "", "fenced", "unfenced")?;
        let mut row = |what: &str, value_of: fn(&RegisterResult) -> u64| {
            let (fenced, unfenced) = (value_of(&self.fenced), value_of(&self.unfenced));
            writeln!(f, "{what:<38} {fenced:>10} {unfenced:>10}")
        };
        row("updates acknowledged", |register| register.acknowledged)?;
        row("of them lost", |register| register.lost)?;
        row("refused as stale", |register| register.refused)?;
        row("outcome unknown", |register| register.unknown)?;
        row("lower token accepted after a higher", |register| {
            register.token_regressions
        })?;
        let share = |register: &RegisterResult| {
            register.lost as f64 * 100.0 / (register.acknowledged as f64).max(1.0)
        };
        let (fenced, unfenced) = (share(&self.fenced), share(&self.unfenced));
        write!(f, "{:<38} {fenced:>8.1} % {unfenced:>8.1} %", "share lost")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid_report() -> Report {
        let register = |lost, refused, token_regressions| RegisterResult {
            acknowledged: 2_000,
            lost,
            refused,
            token_regressions,
            ..RegisterResult::default()
        };
        Report {
            duration: Duration::from_secs(40),
            fenced: register(0, 8, 0),
            unfenced: register(160, 0, 8),
            stops: 8,
            stopped_and_refused: 8,
            min_updates: 2_000,
            min_stops: 6,
            ..Report::default()
        }
    }

    #[test]
    fn a_run_without_violations_is_valid() {
        assert_eq!(valid_report().verdict(), Verdict::Valid);
        assert!(
            valid_report().to_string().contains("8.0 %"),
            "{}",
            valid_report()
        );
    }

    #[test]
    fn every_violation_is_detected() {
        let violations: [fn(&mut Report); 6] = [
            |report| report.fenced.lost = 1,
            |report| report.fenced.token_regressions = 1,
            |report| report.fenced.applied_after_refusal = 1,
            |report| report.fenced.unexplained = 1,
            |report| report.unfenced.unexplained = 1,
            |report| report.stopped_and_refused = 7,
        ];
        for (number, change) in violations.iter().enumerate() {
            let mut report = valid_report();
            change(&mut report);
            let verdict = report.verdict();
            assert!(
                matches!(verdict, Verdict::Invalid(_)),
                "{number}: {verdict:?}"
            );
        }
    }

    #[test]
    fn a_run_that_proves_nothing_is_unknown() {
        let shortfalls: [fn(&mut Report); 4] = [
            |report| report.fenced.acknowledged = 1_999,
            |report| (report.stops, report.stopped_and_refused) = (5, 5),
            |report| report.unfenced.lost = 0,
            |report| report.unfenced.token_regressions = 0,
        ];
        for (number, change) in shortfalls.iter().enumerate() {
            let mut report = valid_report();
            change(&mut report);
            let verdict = report.verdict();
            assert!(
                matches!(verdict, Verdict::Unknown(_)),
                "{number}: {verdict:?}"
            );
        }
    }
}
