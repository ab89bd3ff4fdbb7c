//! Cuts the power behind each recorded step, and starts a store on what is left.

use std::{collections::BTreeMap, path::Path, rc::Rc};

use fencepost_testing::{
    rng::Rng,
    scratch,
    size::{seed, short_or_full},
};

use super::{
    actions::{Action, Directory, Stage},
    contents::{Contents, data_dir, start},
    file_system::{FileSystem, Kept},
    setting,
};

/// What a node does after a failure.
const SECOND_START: [Action; 3] = [Action::Start, Action::Bind, Action::Append(3)];

const FAILURES_SHOWN: usize = 5;

pub(super) struct Search {
    pub(super) rng: Rng,
    /// The share of the failures after which the next start is cut behind each step too, in percent.
    pub(super) second_starts_percent: u64,
    /// Changes a data directory between a cut and the next start.
    pub(super) before_start: fn(&Path),
    pub(super) failures: Vec<String>,
    steps: u64,
    cuts: u64,
    second_starts: u64,
}

/// What starts have found after the cuts of one recording.
#[derive(Default)]
struct Findings {
    /// `None` once a cut has been reported.
    by_cut: BTreeMap<Vec<Kept>, Option<Rc<Contents>>>,
    distinct: Vec<Rc<Contents>>,
}

impl Search {
    pub(super) fn new() -> Self {
        Self {
            // A seed repeats the cuts only as far as the threads of sled do.
            rng: Rng::new(seed("FENCEPOST_POWER_SEED")),
            second_starts_percent: setting("FENCEPOST_POWER_SECOND_STARTS", short_or_full(0, 1)),
            before_start: |_| {},
            failures: Vec::new(),
            steps: 0,
            cuts: 0,
            second_starts: 0,
        }
    }

    /// Runs `setup`, and then cuts the power behind each step of `actions` and of the stop after them.
    pub(super) fn run(
        &mut self,
        name: &str,
        from: &Directory,
        setup: &[Action],
        actions: &[Action],
    ) {
        let stages = from.record(&[setup, actions].concat());
        let (setup, stages) = stages.split_at(setup.len());
        let mut files = from.files.clone();
        setup.iter().for_each(|stage| stage.apply_to(&mut files));
        self.cut_each_step(name, files, stages, self.second_starts_percent);
    }

    fn cut_each_step(&mut self, name: &str, mut files: FileSystem, stages: &[Stage], percent: u64) {
        let mut findings = Findings::default();
        let tears = Rng::new(self.rng.next());
        for stage in stages {
            // The first cut of a stage follows the acknowledgement of the previous action.
            for step in [None].into_iter().chain(stage.steps.iter().map(Some)) {
                let mut place = format!("{name}\n  in {:?}", stage.action);
                if let Some(step) = step {
                    files.apply(step);
                    self.steps += 1;
                    place += &format!(", behind: {step}");
                }
                let failures = self.failures.len();
                for cut in files.cuts(&tears) {
                    let place = || format!("{place}, a power cut{}", files.describe(&cut));
                    let key = files.key(&cut);
                    if !findings.by_cut.contains_key(&key) {
                        let left = files.after(&cut);
                        let found = self.read(&left, &place());
                        if found
                            .as_ref()
                            .is_some_and(|found| found.is_in(&stage.allowed))
                        {
                            self.start_again(&place(), &left, stage, percent);
                        }
                        let found = found.map(|found| findings.share(found));
                        findings.by_cut.insert(key.clone(), found);
                    }
                    let found = findings.by_cut.get_mut(&key).unwrap();
                    if let Some(wrong) = found.take_if(|found| !found.is_in(&stage.allowed)) {
                        let (place, allowed) = (place(), &stage.allowed);
                        let failure = format!("{place}\n  found {wrong:?}\n  not {allowed:?}");
                        self.failures.push(failure);
                    }
                }
                // A kill leaves the unsynced changes to the next process.
                if self.failures.len() == failures {
                    self.start_again(&format!("{place}, a kill"), &files, stage, percent);
                }
            }
        }
    }

    /// Returns what a start finds in these files. A refusal is a failure.
    fn read(&mut self, files: &FileSystem, place: &str) -> Option<Contents> {
        self.cuts += 1;
        let root = scratch::in_memory();
        files.write_to(root.path());
        (self.before_start)(&data_dir(root.path()));
        let found = start(root.path()).map(|store| Contents::of(&store));
        let refused = |error| self.failures.push(format!("{place}\n  refused: {error}"));
        found.map_err(refused).ok()
    }

    fn start_again(&mut self, name: &str, files: &FileSystem, stage: &Stage, percent: u64) {
        if !self.rng.percent(percent) {
            return;
        }
        self.second_starts += 1;
        let directory = Directory {
            files: files.clone(),
            allowed: stage.allowed.clone(),
        };
        self.cut_each_step(name, files.clone(), &directory.record(&SECOND_START), 0);
    }

    pub(super) fn print_counts(&self) {
        println!(
            "{} steps, {} second starts, {} different cuts, {} failures",
            self.steps,
            self.second_starts,
            self.cuts,
            self.failures.len()
        );
    }

    pub(super) fn assert_no_failure(&self) {
        self.print_counts();
        assert!(self.steps > 0, "nothing was recorded");
        let shown = &self.failures[..self.failures.len().min(FAILURES_SHOWN)];
        assert!(shown.is_empty(), "{}", shown.join("\n"));
    }
}

impl Findings {
    /// Most cuts leave the same contents, and one copy saves memory.
    fn share(&mut self, found: Contents) -> Rc<Contents> {
        if let Some(known) = self.distinct.iter().find(|known| ***known == found) {
            return Rc::clone(known);
        }
        let found = Rc::new(found);
        self.distinct.push(Rc::clone(&found));
        found
    }
}
