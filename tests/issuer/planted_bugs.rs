//! Planted bugs. The oracle must catch each of them, or its tests prove nothing.

use std::collections::BTreeMap;

use fencepost_core::grant::LeftHow;
use fencepost_core::resource::ResourceName;
use fencepost_core::token::{Token, TokenValue};
use fencepost_issuer::{
    Acquire, AcquireOutcome, Admit, AdmitOutcome, AppliedEntry, Command, DueLease, Event, LogId,
    Machine, Outcome, Promote, Release, RequestKey, RequestStatus, Revoke, Withdraw,
    WithdrawOutcome,
};

use crate::edited_snapshots::{with_queues_reversed, without_marks};
use crate::random_log::{Coverage, Subject, run_random_log, through_snapshot};

/// A machine with a bug around it.
struct BuggyMachine<B> {
    machine: Machine,
    reloads: u8,
    resources: BTreeMap<TokenValue, ResourceName>,
    bug: std::marker::PhantomData<B>,
}

/// A bug changes commands before they are applied, or results after it.
trait Bug {
    fn before(_planted: &BuggyMachine<Self>, command: Command) -> Command
    where
        Self: Sized,
    {
        command
    }

    fn after(_planted: &mut BuggyMachine<Self>, _applied: &mut AppliedEntry)
    where
        Self: Sized,
    {
    }

    /// Restores the state from a snapshot.
    fn reload(planted: &mut BuggyMachine<Self>)
    where
        Self: Sized,
    {
        planted.machine = through_snapshot(&planted.machine);
    }

    /// Called when a leader of a new term takes over.
    fn new_term(_planted: &mut BuggyMachine<Self>)
    where
        Self: Sized,
    {
    }
}

impl<B: Bug> Subject for BuggyMachine<B> {
    fn new(machine: Machine) -> Self {
        Self {
            machine,
            reloads: 0,
            resources: BTreeMap::new(),
            bug: std::marker::PhantomData,
        }
    }

    fn apply(&mut self, at: LogId, command: &Command) -> AppliedEntry {
        if at.term > self.machine.applied().term {
            B::new_term(self);
        }
        let command = B::before(self, command.clone());
        let mut applied = self.machine.apply(at, &command).unwrap();
        for event in &applied.events {
            if let Event::Granted {
                resource, token, ..
            } = event
            {
                self.resources.insert(token.value(), resource.clone());
            }
        }
        B::after(self, &mut applied);
        applied
    }

    fn reload(&mut self) {
        B::reload(self);
        self.reloads = self.reloads.wrapping_add(1);
    }

    fn machine(&mut self) -> &mut Machine {
        &mut self.machine
    }
}

impl<B> BuggyMachine<B> {
    /// Returns the token of the current grant of the resource for which this token was issued.
    fn current_token(&self, token: TokenValue) -> TokenValue {
        let resource = self.resources.get(&token);
        let grant = resource.and_then(|resource| self.machine.inspect(resource));
        grant.map_or(token, |grant| grant.token.value())
    }
}

/// Returns in how many of 40 short runs the oracle finds a difference.
fn caught<B: Bug>() -> usize {
    caught_in::<B>(400)
}

/// The same with longer runs, for bugs that need a rare situation.
fn caught_in<B: Bug>(steps: u64) -> usize {
    let differs = |seed: &u64| {
        run_random_log::<BuggyMachine<B>>(*seed, steps, &mut Coverage::default()).is_err()
    };
    let caught = (0..40).filter(differs).count();
    println!("caught in {caught} of 40 runs of {steps} entries");
    caught
}

struct NoBug;
impl Bug for NoBug {}

#[test]
fn the_unmodified_machine_agrees_with_the_oracle() {
    assert_eq!(caught::<NoBug>(), 0);
}

struct CounterResetBySnapshot;
impl Bug for CounterResetBySnapshot {
    fn after(planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        let granted = &mut applied.outcome;
        if let Outcome::Acquire(AcquireOutcome::Granted { token, .. }) = granted {
            let value = token.value().get() - u64::from(planted.reloads);
            *token = Token::new(TokenValue::new(value).unwrap(), token.term(), token.index());
        }
    }
}

#[test]
fn a_token_counter_that_a_snapshot_resets_is_caught() {
    assert_eq!(caught::<CounterResetBySnapshot>(), 40);
}

struct ReleaseByResource;
impl Bug for ReleaseByResource {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            Command::Release(release) => Command::Release(Release {
                token: planted.current_token(release.token),
                ..release
            }),
            other => other,
        }
    }
}

#[test]
fn a_release_that_checks_the_resource_only_is_caught() {
    assert_eq!(caught::<ReleaseByResource>(), 40);
}

struct IdsLostBySnapshot;
impl Bug for IdsLostBySnapshot {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            // An id that changes with each snapshot is effectively forgotten.
            Command::Acquire(acquire) => {
                let request = renamed(acquire.request, planted.reloads);
                Command::Acquire(Acquire { request, ..acquire })
            }
            other => other,
        }
    }

    fn after(planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        for event in &mut applied.events {
            if let Event::Granted { request, .. } = event {
                *request = renamed(*request, planted.reloads);
            }
        }
    }
}

fn renamed(key: RequestKey, reloads: u8) -> RequestKey {
    RequestKey::from_bytes(key.as_bytes().map(|byte| byte ^ reloads))
}

#[test]
fn request_ids_that_a_snapshot_loses_are_caught() {
    assert_eq!(caught::<IdsLostBySnapshot>(), 40);
}

struct ExpireWithoutComparing;
impl Bug for ExpireWithoutComparing {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        let Command::Expire(mut expire) = command else {
            return command;
        };
        for DueLease { token, renewals } in &mut expire.leases {
            *renewals = planted
                .machine
                .grant(*token)
                .map_or(*renewals, |grant| grant.renewals);
        }
        Command::Expire(expire)
    }
}

#[test]
fn an_expiry_that_does_not_compare_renewals_is_caught() {
    // Some runs have no renewal followed by an older expiry of the same grant.
    assert!(caught_in::<ExpireWithoutComparing>(1_200) >= 30);
}

struct LateCopyActsAgain;
impl Bug for LateCopyActsAgain {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        let Command::Acquire(acquire) = command else {
            return command;
        };
        let mut ahead = through_snapshot(&planted.machine);
        let applied = ahead.applied();
        let next = LogId::new(applied.term.max(1), applied.index + 1);
        let outcome = ahead
            .apply(next, &Command::Acquire(acquire.clone()))
            .unwrap()
            .outcome;
        if !matches!(outcome, Outcome::Acquire(AcquireOutcome::Ended { .. })) {
            return Command::Acquire(acquire);
        }
        let request = renamed(acquire.request, 0xff);
        Command::Acquire(Acquire {
            request,
            asked_at: None,
            ..acquire
        })
    }
}

#[test]
fn a_late_copy_of_an_acquire_that_acts_again_after_the_release_is_caught() {
    assert_eq!(caught::<LateCopyActsAgain>(), 40);
}

struct RevokeByResource;
impl Bug for RevokeByResource {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            Command::Revoke(revoke) => Command::Revoke(Revoke {
                token: planted.current_token(revoke.token),
                ..revoke
            }),
            other => other,
        }
    }
}

#[test]
fn a_retried_revocation_that_ends_the_successor_is_caught() {
    assert_eq!(caught::<RevokeByResource>(), 40);
}

struct EventsInHashOrder;
impl Bug for EventsInHashOrder {
    fn after(_planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        applied.events.reverse();
    }
}

#[test]
fn events_in_another_order_are_caught() {
    assert_eq!(caught::<EventsInHashOrder>(), 40);
}

struct WithdrawnIsGranted;
impl Bug for WithdrawnIsGranted {
    fn before(_planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            // A `Superseded` withdrawal never acts.
            Command::Withdraw(withdraw) => Command::Withdraw(Withdraw {
                how: LeftHow::Superseded,
                ..withdraw
            }),
            other => other,
        }
    }

    fn after(_planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        // The outcome claims that it did.
        if let Outcome::Withdraw(each) = &mut applied.outcome {
            for outcome in each
                .iter_mut()
                .filter(|one| **one == WithdrawOutcome::Stale)
            {
                let how = LeftHow::Withdrawn;
                *outcome = WithdrawOutcome::Left { how };
            }
        }
    }
}

#[test]
fn a_grant_to_a_withdrawn_waiter_is_caught() {
    assert_eq!(caught::<WithdrawnIsGranted>(), 40);
}

struct LeaderReversesQueues;
impl Bug for LeaderReversesQueues {
    fn new_term(planted: &mut BuggyMachine<Self>) {
        let bytes = with_queues_reversed(&planted.machine);
        planted.machine = Machine::read_snapshot(&bytes[..]).unwrap();
    }
}

#[test]
fn a_queue_that_a_leader_change_reverses_is_caught() {
    // Some runs have no queue of two when the term changes.
    assert!(caught_in::<LeaderReversesQueues>(1_200) >= 30);
}

struct StaleWithdrawActs;
impl Bug for StaleWithdrawActs {
    fn before(_planted: &BuggyMachine<Self>, command: Command) -> Command {
        let Command::Withdraw(mut withdraw) = command else {
            return command;
        };
        for withdrawal in &mut withdraw.withdrawals {
            withdrawal.attempt = u32::MAX;
        }
        Command::Withdraw(withdraw)
    }
}

#[test]
fn a_stale_withdrawal_that_removes_a_waiter_is_caught() {
    assert!(caught_in::<StaleWithdrawActs>(1_200) >= 30);
}

struct WithdrawEndsGrants;
impl Bug for WithdrawEndsGrants {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        let Command::Withdraw(withdraw) = &command else {
            return command;
        };
        let statuses = withdraw.withdrawals.iter();
        let mut statuses =
            statuses.map(|withdrawal| planted.machine.request_status(&withdrawal.request));
        let granted = statuses.find_map(|status| match status {
            RequestStatus::Granted { token, .. } => Some(token.value()),
            _ => None,
        });
        granted.map_or(command.clone(), |token| {
            Command::Release(Release {
                token,
                stamped_at_ms: withdraw.stamped_at_ms,
            })
        })
    }
}

#[test]
fn a_withdrawal_that_ends_a_grant_is_caught() {
    assert_eq!(caught::<WithdrawEndsGrants>(), 40);
}

struct PromotionDoesNothing;
impl Bug for PromotionDoesNothing {
    fn before(_planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            Command::Promote(promote) => Command::Promote(Promote {
                resource: ResourceName::new("without a queue").unwrap(),
                ..promote
            }),
            other => other,
        }
    }
}

#[test]
fn a_free_resource_whose_queue_is_not_promoted_is_caught() {
    // Some runs have no entry that frees several resources, one of them with a queue.
    assert!(caught_in::<PromotionDoesNothing>(1_200) >= 30);
}

struct WaiterGetsTheWholeLease;
impl Bug for WaiterGetsTheWholeLease {
    fn after(_planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        if let Some(Event::Granted { lease, ttl, .. }) = applied.events.last_mut() {
            *lease = *ttl;
        }
    }
}

#[test]
fn a_grant_from_the_queue_with_a_full_first_lease_is_caught() {
    assert!(caught::<WaiterGetsTheWholeLease>() >= 30);
}

struct MarksLostBySnapshot;
impl Bug for MarksLostBySnapshot {
    fn reload(planted: &mut BuggyMachine<Self>) {
        let bytes = without_marks(&planted.machine);
        planted.machine = Machine::read_snapshot(&bytes[..]).unwrap();
    }
}

#[test]
fn marks_that_a_snapshot_loses_are_caught() {
    assert_eq!(caught::<MarksLostBySnapshot>(), 40);
}

struct StaleIsAdmitted;
impl Bug for StaleIsAdmitted {
    fn after(_planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        if let Outcome::Admit(outcome @ AdmitOutcome::Stale { .. }) = &mut applied.outcome {
            *outcome = AdmitOutcome::Admitted;
        }
    }
}

#[test]
fn an_admitted_lower_token_is_caught() {
    assert_eq!(caught::<StaleIsAdmitted>(), 40);
}

/// A mark that an older token lowers, so that this token and all above it are admitted.
struct MarkIsLowered;
impl Bug for MarkIsLowered {
    fn before(planted: &BuggyMachine<Self>, command: Command) -> Command {
        let Command::Admit(admit) = command else {
            return command;
        };
        let mark = planted.machine.high_water(&admit.resource);
        // Behaves as if the mark were at the presented token.
        let token = match mark {
            Some(mark) if admit.token < mark => mark,
            _ => admit.token,
        };
        Command::Admit(Admit { token, ..admit })
    }
}

#[test]
fn a_mark_that_an_older_token_lowers_is_caught() {
    assert!(caught::<MarkIsLowered>() >= 30);
}

struct OneMarkForAll;
impl Bug for OneMarkForAll {
    fn before(_planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            Command::Admit(admit) => Command::Admit(Admit {
                resource: ResourceName::new("b").unwrap(),
                ..admit
            }),
            other => other,
        }
    }
}

#[test]
fn a_mark_shared_by_resources_is_caught() {
    assert_eq!(caught::<OneMarkForAll>(), 40);
}

struct MadeUpTokensRaiseMarks;
impl Bug for MadeUpTokensRaiseMarks {
    fn after(_planted: &mut BuggyMachine<Self>, applied: &mut AppliedEntry) {
        if let Outcome::Admit(outcome @ AdmitOutcome::Ahead { .. }) = &mut applied.outcome {
            *outcome = AdmitOutcome::Admitted;
        }
    }
}

#[test]
fn an_admitted_token_that_was_never_issued_is_caught() {
    assert!(caught::<MadeUpTokensRaiseMarks>() >= 30);
}

struct OncePassesAgain;
impl Bug for OncePassesAgain {
    fn before(_planted: &BuggyMachine<Self>, command: Command) -> Command {
        match command {
            Command::Admit(admit) => Command::Admit(Admit {
                once: false,
                ..admit
            }),
            other => other,
        }
    }
}

#[test]
fn a_second_admission_with_once_is_caught() {
    assert!(caught::<OncePassesAgain>() >= 30);
}
