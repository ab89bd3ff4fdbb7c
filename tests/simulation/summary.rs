//! Sums up the reports of many seeds.

use std::{collections::BTreeMap, time::Duration};

use crate::run::Report;

#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) runs: u64,
    simulated: Duration,
    /// The sum over all threads.
    real: Duration,
    operations: u64,
    /// In how many runs each occurred, and how often in all.
    pub(crate) situations: BTreeMap<String, (u64, u64)>,
    pub(crate) failed_seeds: Vec<u64>,
}

impl Summary {
    pub(crate) fn add(&mut self, seed: u64, report: Report, real: Duration) {
        self.runs += 1;
        self.simulated += report.simulated;
        self.real += real;
        self.operations += report.operations;
        for (situation, times) in report.findings.situations {
            let (runs, total) = self.situations.entry(situation).or_default();
            (*runs, *total) = (*runs + u64::from(times > 0), *total + times);
        }
        if !report.findings.failures.is_empty() {
            self.failed_seeds.push(seed);
            println!(
                "seed {seed} fails: {}",
                report.findings.failures.join("\n  ")
            );
        }
        if self.runs.is_multiple_of(100) {
            println!("{} seeds, {} failed", self.runs, self.failed_seeds.len());
        }
    }

    pub(crate) fn missing_situations(&self) -> Vec<&str> {
        let missing = self.situations.iter().filter(|(_, (runs, _))| *runs == 0);
        missing.map(|(situation, _)| situation.as_str()).collect()
    }

    pub(crate) fn print(&self) {
        if self.runs > 1 {
            println!("{:>8} {:>10}  situation", "runs", "times");
            for (situation, (runs, times)) in &self.situations {
                println!("{runs:8} {times:10}  {situation}");
            }
        }
        println!(
            "seeds: {}, failed: {}, operations: {}, simulated seconds: {} ({:.1} per real second and core)",
            self.runs,
            self.failed_seeds.len(),
            self.operations,
            self.simulated.as_secs(),
            self.simulated.div_duration_f64(self.real),
        );
    }
}
