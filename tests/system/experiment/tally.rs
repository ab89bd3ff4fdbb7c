//! Counts the updates of all clients by their outcome.

use std::collections::BTreeSet;

use crate::{
    number_set::NumberSet,
    protocol::{ClientMessage, Outcome, Update},
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Updates {
    pub(crate) acknowledged: BTreeSet<u64>,
    pub(crate) refused: BTreeSet<u64>,
    /// These updates may be in the final value or not. Both are correct.
    pub(crate) unknown: BTreeSet<u64>,
}

impl Updates {
    fn add(&mut self, number: u64, outcome: &Outcome) {
        let kind = match outcome {
            Outcome::Acknowledged => &mut self.acknowledged,
            Outcome::Stale { .. } => &mut self.refused,
            Outcome::Unknown { .. } => &mut self.unknown,
        };
        assert!(kind.insert(number), "update {number} was reported twice");
    }

    /// The number of acknowledged updates that are missing in the final value.
    pub(crate) fn lost(&self, value: &NumberSet) -> u64 {
        let missing = self.acknowledged.iter().filter(|n| !value.contains(**n));
        missing.count() as u64
    }

    /// The number of refused updates that are in the final value.
    pub(crate) fn applied_after_refusal(&self, value: &NumberSet) -> u64 {
        self.refused.iter().filter(|n| value.contains(**n)).count() as u64
    }

    /// The number of values that no client added.
    pub(crate) fn unexplained(&self, value: &NumberSet) -> u64 {
        let is_known = |n: &u64| {
            [&self.acknowledged, &self.refused, &self.unknown]
                .iter()
                .any(|kind| kind.contains(n))
        };
        value.iter().filter(|n| !is_known(n)).count() as u64
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) fenced: Updates,
    pub(crate) unfenced: Updates,
    /// The reasons for critical sections without an update.
    pub(crate) turns_without_update: Vec<String>,
    /// The client and token of each update that both registers acknowledged.
    both: Vec<(u64, u64)>,
}

impl Tally {
    pub(crate) fn record(&mut self, client: u64, message: &ClientMessage) {
        match message {
            ClientMessage::Paused { .. } => {}
            ClientMessage::NoUpdate { reason } => self.turns_without_update.push(reason.clone()),
            ClientMessage::Update(update) => self.record_update(client, update),
        }
    }

    fn record_update(&mut self, client: u64, update: &Update) {
        self.fenced.add(update.number, &update.fenced);
        self.unfenced.add(update.number, &update.unfenced);
        if [&update.fenced, &update.unfenced] == [&Outcome::Acknowledged; 2] {
            self.both.push((client, update.token));
        }
    }

    /// The number of updates by other clients with higher tokens that both registers acknowledged.
    pub(crate) fn written_after(&self, client: u64, token: u64) -> u64 {
        let after = |(other, higher): &&(u64, u64)| *other != client && *higher > token;
        // The newest updates are at the end, so the last ones are enough.
        self.both.iter().rev().take(10_000).filter(after).count() as u64
    }
}

#[test]
fn each_update_counts_separately() {
    let mut updates = Updates::default();
    updates.add(1, &Outcome::Acknowledged);
    updates.add(2, &Outcome::Acknowledged);
    updates.add(3, &Outcome::Stale { required: 9 });
    updates.add(
        4,
        &Outcome::Unknown {
            reason: "lost".into(),
        },
    );
    let value = |numbers: &[u64]| {
        numbers
            .iter()
            .fold(NumberSet::default(), |set, &n| set.with(n))
    };
    assert_eq!(updates.lost(&value(&[1, 2])), 0);
    assert_eq!(updates.lost(&value(&[2, 3, 4])), 1);
    assert_eq!(updates.applied_after_refusal(&value(&[1, 3])), 1);
    assert_eq!(updates.unexplained(&value(&[1, 2, 3, 4])), 0);
    assert_eq!(updates.unexplained(&value(&[1, 5])), 1);
}

#[test]
fn counts_later_updates_that_both_registers_acknowledged() {
    let mut tally = Tally::default();
    let mut add_update = |client, token, fenced| {
        let number = client + 10 * token;
        let unfenced = Outcome::Acknowledged;
        let update = Update {
            number,
            token,
            fenced,
            unfenced,
        };
        tally.record(client, &ClientMessage::Update(update));
    };
    add_update(1, 5, Outcome::Acknowledged);
    add_update(2, 7, Outcome::Acknowledged);
    add_update(3, 8, Outcome::Stale { required: 9 });
    add_update(1, 9, Outcome::Acknowledged);
    assert_eq!(tally.written_after(0, 6), 2);
    assert_eq!(
        tally.written_after(1, 6),
        1,
        "excludes updates of the client itself"
    );
    assert_eq!(tally.written_after(0, 9), 0);
}
