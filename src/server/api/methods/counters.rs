//! The counters of outcomes. They are looked up once, which also makes them start at 0.

use crate::telemetry::{Counter, Metrics};

pub(super) struct MethodCounters {
    pub(super) held_refusals: Counter,
    pub(super) ended_refusals: Counter,
    pub(super) ticket_refusals: Counter,
    pub(super) renewals: OutcomeCounters,
    pub(super) releases: OutcomeCounters,
    pub(super) admissions: AdmitCounters,
}

pub(super) struct AdmitCounters {
    pub(super) admitted: Counter,
    pub(super) stale: Counter,
    pub(super) foreign: Counter,
    pub(super) ahead: Counter,
}

pub(super) struct OutcomeCounters {
    pub(super) succeeded: Counter,
    pub(super) ended: Counter,
    pub(super) unknown: Counter,
}

impl MethodCounters {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let outcome_counters =
            |succeeded, count: &dyn Fn(&'static str) -> Counter| OutcomeCounters {
                succeeded: count(succeeded),
                ended: count("ended"),
                unknown: count("unknown"),
            };
        MethodCounters {
            held_refusals: metrics.refusals("held"),
            ended_refusals: metrics.refusals("ended"),
            ticket_refusals: metrics.refusals("ticket"),
            renewals: outcome_counters("renewed", &|outcome| metrics.renewals(outcome)),
            releases: outcome_counters("released", &|outcome| metrics.releases(outcome)),
            admissions: AdmitCounters {
                admitted: metrics.admissions("admitted"),
                stale: metrics.admissions("stale"),
                foreign: metrics.admissions("foreign"),
                ahead: metrics.admissions("ahead"),
            },
        }
    }
}
