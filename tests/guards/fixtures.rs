//! Sequencers and rules for the tests.

use std::fmt::Debug;

use fencepost_guards::{
    GuardError, Refusal, Rules,
    resource::{IssuerName, ResourceName},
    sequencer::Sequencer,
    sql::{GuardTable, SqlDatabase, SqlError},
    token::TokenValue,
};
use sqlx::Transaction;

/// The resource whose holder may write account 1.
pub(crate) const ACCOUNT: &str = "account/1";

pub(crate) fn token(value: u64) -> TokenValue {
    TokenValue::new(value).unwrap()
}

pub(crate) fn resource(name: &str) -> ResourceName {
    ResourceName::new(name).unwrap()
}

pub(crate) fn issuer(name: &str) -> IssuerName {
    IssuerName::new(name).unwrap()
}

pub(crate) fn sequencer(value: u64) -> Sequencer {
    sequencer_for("bank", ACCOUNT, value)
}

pub(crate) fn sequencer_for(by: &str, of: &str, value: u64) -> Sequencer {
    Sequencer {
        issuer: issuer(by),
        resource: resource(of),
        token: token(value),
    }
}

pub(crate) fn rules() -> Rules {
    Rules::issued_by(issuer("bank"))
}

pub(crate) fn stale(presented: u64, required: u64) -> Verdict {
    Err(Refusal::Stale {
        presented: token(presented),
        required: token(required),
    })
}

/// What a guard has decided about a token.
pub(crate) type Verdict = Result<(), Refusal>;

/// The result of a guard.
pub(crate) trait Judged {
    /// Returns the guard's decision, and panics if it has failed instead.
    #[track_caller]
    fn verdict(self) -> Verdict;
}

impl<E: Debug> Judged for Result<(), GuardError<E>> {
    fn verdict(self) -> Verdict {
        match self {
            Ok(()) => Ok(()),
            Err(GuardError::Refused(refusal)) => Err(refusal),
            Err(failure) => panic!("{failure:?}"),
        }
    }
}

impl Judged for Result<(), SqlError> {
    fn verdict(self) -> Verdict {
        verdict_or_failure(self).unwrap()
    }
}

/// Separates the decision of an SQL guard from its other errors.
pub(crate) fn verdict_or_failure(result: Result<(), SqlError>) -> Result<Verdict, SqlError> {
    match result {
        Ok(()) => Ok(Ok(())),
        Err(SqlError::Refused(refusal)) => Ok(Err(refusal)),
        Err(failure) => Err(failure),
    }
}

/// Returns the resource and the refusal of a group, and panics after any other error.
pub(crate) fn refused_resource(error: SqlError) -> (String, Refusal) {
    let SqlError::GroupRefused(refused) = &error else {
        panic!("{error:?}");
    };
    assert_eq!(error.refusal(), Some(&refused.refusal));
    (refused.resource.to_string(), refused.refusal.clone())
}

/// Fences a transaction, and commits it if the token is admitted.
pub(crate) async fn fence_and_commit<DB: SqlDatabase>(
    guard: &GuardTable<DB>,
    transaction: Transaction<'_, DB>,
    sequencer: &Sequencer,
) -> Result<Verdict, SqlError> {
    let committed = async {
        let transaction = guard.fenced(transaction, sequencer).await?;
        Ok(transaction.commit().await?)
    };
    verdict_or_failure(committed.await)
}
