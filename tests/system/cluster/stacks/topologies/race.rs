//! Overlapping holders, and the record of their commits.
//!
//! Each holder gets a token whenever it asks, as if all leases expired too early. It keeps the token until the guard
//! refuses it, and reads the balance only in its first transaction with that token. So an update is lost if the guard
//! admits a stale token, if two blocks run at the same time, or if a block reads old data.
//!
//! Each update also inserts an entry with a unique id, which shows whether that commit has arrived.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

use futures_util::future::join_all;

use crate::stacks::{database::Database, scenario::fence};

use super::{
    UPDATES,
    holder::{Holder, Outcome},
};

const RESOURCE: &str = "replicated";

/// Checks that the holders lose updates without the guard, although each transaction reads. Then resets the tables.
pub(super) async fn unguarded_control(holders: &mut [Holder], writer: &Database) {
    let runs = holders.iter_mut().map(async |holder| {
        for _ in 0..UPDATES {
            let outcome = holder.increment(None, None).await;
            if let Outcome::Failed(error) | Outcome::Unknown(_, error) = outcome {
                panic!("{}: {error}", holder.language());
            }
        }
    });
    join_all(runs).await;
    let committed = writer.entries().await.len();
    assert_eq!(committed, holders.len() * UPDATES);
    let lost = committed - usize::try_from(writer.balance().await).unwrap();
    println!("without the guard: lost {lost} of {committed} updates");
    assert!(lost > 0, "the holders do not overlap");
    writer
        .execute("UPDATE accounts SET balance = 0; DELETE FROM entries")
        .await;
}

#[derive(Default)]
pub(super) struct Race {
    last_token: Cell<u64>,
    highest_refused: Cell<u64>,
    /// The entries of the commits that succeeded.
    acknowledged: RefCell<BTreeSet<i64>>,
    /// The entries of the commits that returned an error.
    unknown: RefCell<BTreeSet<i64>>,
    expects_errors: Cell<bool>,
}

/// The commits with an unknown outcome, as the database has decided them.
#[derive(Debug)]
pub(super) struct UnknownCommits {
    pub(super) arrived: usize,
    pub(super) missing: usize,
}

impl Race {
    /// Each holder commits this many updates, and must be refused at least once. Any other error fails the test.
    pub(super) async fn run(&self, holders: &mut [Holder], updates: usize) {
        join_all(
            holders
                .iter_mut()
                .map(|holder| self.run_one(holder, updates)),
        )
        .await;
    }

    /// The holders continue until `crash` has killed the server, and stop at their first error after that.
    pub(super) async fn run_until(&self, holders: &mut [Holder], crash: impl Future<Output = ()>) {
        tokio::join!(self.run(holders, usize::MAX), async {
            crash.await;
            self.expects_errors.set(true);
        });
        self.expects_errors.set(false);
    }

    async fn run_one(&self, holder: &mut Holder, updates: usize) {
        let language = holder.language();
        let (mut committed, mut refused) = (0, 0);
        let (mut token, mut known) = (self.grant(), None);
        while committed < updates {
            match holder.increment(Some(&fence(RESOURCE, token)), known).await {
                Outcome::Committed(write) => {
                    committed += 1;
                    self.acknowledged.borrow_mut().insert(write.entry);
                    known = Some(write.balance);
                }
                Outcome::Stale => {
                    refused += 1;
                    self.highest_refused
                        .set(self.highest_refused.get().max(token));
                    (token, known) = (self.grant(), None);
                }
                Outcome::Failed(error) | Outcome::Unknown(_, error)
                    if !self.expects_errors.get() =>
                {
                    panic!("{language}: {error}");
                }
                Outcome::Failed(_) => break,
                Outcome::Unknown(write, _) => {
                    self.unknown.borrow_mut().insert(write.entry);
                    break;
                }
            }
        }
        println!("{language}: {committed} commits, {refused} refusals");
        assert!(committed > 0 && refused > 0, "{language} did not compete");
    }

    fn grant(&self) -> u64 {
        self.last_token.set(self.last_token.get() + 1);
        self.last_token.get()
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.borrow().len()
    }

    /// Presents the highest refused token to a new writer. Call it before any commit there raises the mark.
    pub(super) async fn assert_still_refused(&self, holders: &mut [Holder]) {
        let stale = fence(RESOURCE, self.highest_refused.get());
        for holder in holders {
            let outcome = holder.increment(Some(&stale), None).await;
            assert!(
                matches!(outcome, Outcome::Stale),
                "{} is not refused",
                holder.language()
            );
        }
        println!("the new writer still refuses token {}", stale.token);
    }

    /// Checks that all acknowledged commits have arrived, that any other one had an unknown outcome, and that the
    /// balance counts each of them.
    pub(super) async fn assert_none_lost(&self, member: &Database) -> UnknownCommits {
        let (entries, balance) = (member.entries().await, member.balance().await);
        let (acknowledged, unknown) = (self.acknowledged.borrow(), self.unknown.borrow());
        let missing = &*acknowledged - &entries;
        assert!(missing.is_empty(), "commits are lost: {missing:?}");
        let others = &entries - &*acknowledged;
        assert!(
            others.is_subset(&unknown),
            "failed writes have arrived: {others:?}"
        );
        assert_eq!(
            usize::try_from(balance).unwrap(),
            entries.len(),
            "updates are lost"
        );
        let unknown = UnknownCommits {
            arrived: others.len(),
            missing: unknown.len() - others.len(),
        };
        println!(
            "with the guard: lost 0 of {} updates on {}; {unknown:?}",
            acknowledged.len(),
            member.url
        );
        unknown
    }
}
