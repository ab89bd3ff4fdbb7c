//! The raw results of a run, which are saved as JSON.

use std::thread;

use fencepost_testing::nodes;
use serde::{Deserialize, Serialize};

use crate::{
    common::{machine::processor, program, summary::Summary},
    contenders::{Case, Contender, Language},
};

#[derive(Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) cores: usize,
    pub(crate) processor: String,
    /// The version and the commit of the nodes.
    #[serde(default = "unknown_program")]
    pub(crate) program: String,
    /// The other systems, each with its version.
    #[serde(default)]
    pub(crate) versions: Vec<String>,
    pub(crate) turns: Vec<Turn>,
    pub(crate) failovers: Vec<Failover>,
    /// The other libraries then called a follower, which is unfair.
    pub(crate) has_leader_changed: bool,
}

fn unknown_program() -> String {
    "an unknown build".to_owned()
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Turn {
    pub(crate) contender: Contender,
    pub(crate) case: Case,
    pub(crate) locks_per_second: f64,
    /// The CPU time of all three servers.
    pub(crate) server_cpu_us_per_lock: f64,
    /// The CPU time of all client processes.
    pub(crate) client_cpu_us_per_lock: f64,
}

/// A process that held many leases while the leader was killed.
#[derive(Serialize, Deserialize)]
pub(crate) struct Failover {
    pub(crate) contender: Contender,
    pub(crate) lost_leases: usize,
    pub(crate) threads: u64,
    pub(crate) resident_mib: u64,
    pub(crate) resident_mib_at_start: u64,
}

impl Results {
    pub(crate) fn new() -> Self {
        Self {
            cores: thread::available_parallelism().unwrap().get(),
            processor: processor().unwrap_or_default(),
            program: program::version(nodes::default_binary()).unwrap(),
            versions: Vec::new(),
            turns: Vec::new(),
            failovers: Vec::new(),
            has_leader_changed: false,
        }
    }

    /// The measured contenders, in the order of the tables.
    pub(crate) fn contenders(&self) -> Vec<Contender> {
        let mut measured = Vec::new();
        for language in Language::ALL {
            let mut all: Vec<_> = language.contenders().collect();
            all.retain(|contender| self.turns.iter().any(|turn| turn.contender == *contender));
            all.sort_by_key(|contender| contender.api);
            measured.extend(all);
        }
        measured
    }

    /// Summarizes one value over all rounds; `None` if it was not measured.
    pub(crate) fn summary(
        &self,
        contender: Contender,
        case: Case,
        value: fn(&Turn) -> f64,
    ) -> Option<Summary> {
        Summary::of(self.turns_of(contender, case).map(value).collect())
    }

    pub(crate) fn rate(&self, contender: Contender, case: Case) -> Option<Summary> {
        self.summary(contender, case, |turn| turn.locks_per_second)
    }

    /// Divides the rate of `own` by that of `other` in each round, and summarizes these ratios.
    pub(crate) fn ratio(&self, own: Contender, other: Contender, case: Case) -> Option<Summary> {
        let rounds = self.turns_of(own, case).zip(self.turns_of(other, case));
        let ratios = rounds.map(|(own, other)| own.locks_per_second / other.locks_per_second);
        Summary::of(ratios.collect())
    }

    /// One for each round, in their order.
    fn turns_of(&self, contender: Contender, case: Case) -> impl Iterator<Item = &Turn> {
        let turns = self.turns.iter();
        turns.filter(move |turn| turn.contender == contender && turn.case == case)
    }
}
