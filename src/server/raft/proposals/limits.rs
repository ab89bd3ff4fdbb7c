//! Limits the proposals in flight.
//!
//! Without a limit, a slow disk would delay every call beyond its deadline. New work is therefore refused
//! beyond a number. Proposals that end or extend a grant are counted but not refused here, because delaying them
//! would turn load into lost leases. They do not use up the limit of new work. A withdrawal of an unknown
//! request only leaves a tombstone, and anyone can make up such requests, so these have a small separate
//! limit.

use std::sync::Arc;

use fencepost_core::grant::LeftHow;
use fencepost_issuer::{Command, Replica, RequestStatus};

use crate::{
    limit::Limit,
    raft::{adapter::ProposalPermit, disk::Disk},
};

/// The limit of withdrawals of unknown requests is the limit of new work divided by this.
const UNKNOWN_WITHDRAWALS_DIVISOR: usize = 64;

/// The leader refuses new work while this much waits for its disk: several seconds at the highest throughput. Proposals
/// that end or extend grants may use as much again.
const QUEUED_BYTES_MAX: usize = 16 << 20;

/// The limit that a proposal counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProposalClass {
    /// It starts something new.
    NewWork,
    /// It only leaves tombstones.
    UnknownWithdrawal,
    /// It ends or extends something that exists.
    ExistingWork,
}

impl ProposalClass {
    /// Whether few enough entries wait for the disk to add one of this class.
    pub(super) fn fits_on(self, disk: &Disk) -> bool {
        let bytes_max = match self {
            Self::NewWork | Self::UnknownWithdrawal => QUEUED_BYTES_MAX,
            Self::ExistingWork => 2 * QUEUED_BYTES_MAX,
        };
        // Behind a stuck sink, committed entries wait to be applied, and no caller would get an answer.
        disk.queued_bytes() < bytes_max && !disk.has_stuck_sink()
    }

    /// Classifies a command. `state` tells which requests are known.
    pub(super) fn classify(command: &Command, state: Option<&Replica>) -> Self {
        match command {
            // A guard that must retry later has admitted nothing, which is safe.
            Command::Acquire(_)
            | Command::RaiseFloor(_)
            | Command::RaiseLevel(_)
            | Command::Admit(_) => ProposalClass::NewWork,
            Command::Withdraw(withdraw) if withdraw.how == LeftHow::Withdrawn => {
                let is_known = state.is_some_and(|state| {
                    let mut withdrawals = withdraw.withdrawals.iter();
                    withdrawals.any(|withdrawal| {
                        state.machine().request_status(&withdrawal.request)
                            != RequestStatus::Unknown
                    })
                });
                if is_known {
                    ProposalClass::ExistingWork
                } else {
                    ProposalClass::UnknownWithdrawal
                }
            }
            Command::Renew(_)
            | Command::Release(_)
            | Command::Expire(_)
            | Command::Revoke(_)
            | Command::BeginRevocation(_)
            | Command::Finish(_)
            | Command::Withdraw(_)
            | Command::Promote(_) => ProposalClass::ExistingWork,
        }
    }
}

/// Counts the proposals in flight. Clones share the counts.
#[derive(Clone)]
pub(super) struct ProposalLimits {
    new_work: Limit,
    unknown_withdrawals: Limit,
    existing_work: Limit,
}

impl ProposalLimits {
    pub(super) fn new(max: usize) -> Self {
        Self {
            new_work: Limit::new(max),
            unknown_withdrawals: Limit::new((max / UNKNOWN_WITHDRAWALS_DIVISOR).max(1)),
            existing_work: Limit::new(usize::MAX),
        }
    }

    pub(super) fn try_acquire(&self, class: ProposalClass) -> Option<ProposalPermit> {
        let limit = match class {
            ProposalClass::NewWork => &self.new_work,
            ProposalClass::UnknownWithdrawal => &self.unknown_withdrawals,
            ProposalClass::ExistingWork => &self.existing_work,
        };
        limit.try_acquire().map(Arc::new)
    }

    pub(super) fn in_flight(&self) -> usize {
        self.new_work.in_use() + self.unknown_withdrawals.in_use() + self.existing_work.in_use()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fencepost_core::resource::ResourceName;
    use fencepost_issuer::{Expire, Promote, RaiseFloor, Renew, RequestKey, Withdraw, Withdrawal};

    fn class_of(command: &Command) -> ProposalClass {
        ProposalClass::classify(command, None)
    }

    fn withdraw(how: LeftHow) -> Command {
        let withdrawal = Withdrawal {
            request: RequestKey::from_bytes([1; 16]),
            attempt: 1,
        };
        Command::Withdraw(Withdraw {
            withdrawals: vec![withdrawal],
            how,
            stamped_at_ms: 0,
        })
    }

    #[test]
    fn renewals_and_completions_are_never_limited() {
        let floor = Command::RaiseFloor(RaiseFloor {
            above: 1,
            stamped_at_us: 1,
        });
        assert_eq!(class_of(&floor), ProposalClass::NewWork);
        let renew = Command::Renew(Renew {
            renewals: Vec::new(),
            stamped_at_ms: 0,
        });
        let expire = Command::Expire(Expire {
            leases: Vec::new(),
            stamped_at_ms: 0,
        });
        let promote = Command::Promote(Promote {
            resource: ResourceName::new("r").expect("a name"),
            stamped_at_ms: 0,
        });
        for command in [renew, expire, promote, withdraw(LeftHow::Detached)] {
            assert_eq!(class_of(&command), ProposalClass::ExistingWork);
        }
        let limits = ProposalLimits::new(1);
        let first = limits
            .try_acquire(ProposalClass::NewWork)
            .expect("one is allowed");
        assert!(limits.try_acquire(ProposalClass::NewWork).is_none());
        let others = [(); 4].map(|()| limits.try_acquire(ProposalClass::ExistingWork));
        assert!(others.iter().all(Option::is_some));
        assert_eq!(limits.in_flight(), 5, "the refused proposal is not counted");
        drop(first);
        assert!(
            limits.try_acquire(ProposalClass::NewWork).is_some(),
            "existing work does not use up the limit of new work"
        );
    }

    #[test]
    fn withdrawals_of_unknown_requests_have_a_small_separate_limit() {
        assert_eq!(
            class_of(&withdraw(LeftHow::Withdrawn)),
            ProposalClass::UnknownWithdrawal
        );
        let limits = ProposalLimits::new(128);
        let permits: Vec<_> = (0..10)
            .map(|_| limits.try_acquire(ProposalClass::UnknownWithdrawal))
            .collect();
        assert_eq!(permits.iter().flatten().count(), 2);
        assert!(limits.try_acquire(ProposalClass::NewWork).is_some());
    }
}
