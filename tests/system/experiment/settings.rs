//! The settings of a run. The defaults take about 45 seconds. Environment variables allow longer runs.

use std::{str::FromStr, time::Duration};

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// `FENCEPOST_EXPERIMENT_TTL_MS`: the TTL of the lease.
    pub(crate) ttl: Duration,
    /// `FENCEPOST_EXPERIMENT_STOP_EVERY_MS`: the interval between two stops.
    pub(crate) stop_every: Duration,
    /// `FENCEPOST_EXPERIMENT_OTHERS`: the number of updates by other clients before a stopped holder resumes.
    pub(crate) updates_per_stop: u64,
    /// `FENCEPOST_EXPERIMENT_CLIENTS`: the number of client processes.
    pub(crate) clients: u64,
    /// `FENCEPOST_EXPERIMENT_SECS`: the minimum duration.
    pub(crate) min_duration: Duration,
    /// `FENCEPOST_EXPERIMENT_UPDATES`: the minimum number of acknowledged updates of the fenced register.
    pub(crate) min_updates: u64,
    /// `FENCEPOST_EXPERIMENT_STOPS`: the minimum number of stops.
    pub(crate) min_stops: u64,
    /// The run ends after this time even if it has not reached the minimum numbers. The result is then *unknown*.
    pub(crate) max_duration: Duration,
}

impl Settings {
    pub(crate) fn from_environment() -> Self {
        let min_duration = Duration::from_secs(number("SECS", 40));
        let clients = number("CLIENTS", 5);
        assert!(
            clients >= 2,
            "FENCEPOST_EXPERIMENT_CLIENTS must be at least 2, so that another client can write during a stop"
        );
        Self {
            ttl: Duration::from_millis(number("TTL_MS", 2_000)),
            stop_every: Duration::from_millis(number("STOP_EVERY_MS", 5_000)),
            updates_per_stop: number("OTHERS", 20),
            clients,
            min_duration,
            min_updates: number("UPDATES", 2_000),
            min_stops: number("STOPS", 6),
            max_duration: min_duration + Duration::from_secs(240),
        }
    }
}

fn number(name: &str, default: u64) -> u64 {
    let name = format!("FENCEPOST_EXPERIMENT_{name}");
    match std::env::var(&name) {
        Err(_) => default,
        Ok(text) => u64::from_str(&text)
            .ok()
            .filter(|number| *number > 0)
            .unwrap_or_else(|| panic!("{name} must be a number above 0, not \"{text}\"")),
    }
}
