//! The guard register of the cluster, and reports of tokens to their issuer.
//!
//! The register is for resources that cannot store a mark. If there is a store, keep the high-water mark
//! there: an `admit` at the cluster and a write elsewhere are two steps, and a newer holder can write between
//! them.

use fencepost_core::guard::{EqualTokens, Foreign, Guard, GuardError, Mark, Refusal};
use fencepost_core::resource::{IssuerName, ResourceName};
use fencepost_core::sequencer::Sequencer;
use fencepost_core::token::TokenValue;
use fencepost_proto::v1::{self, admit_response, report_response};

use super::Client;
use super::convert::{DecodeError, required};
use crate::base::error::Error;
use crate::transport::method::{Admit, AdmitOnce, HighWater, Method, Report};

/// The issuer's answer to a reported token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReportOutcome {
    /// The token was issued, or can no longer be issued, because all later tokens are greater.
    Fine {
        /// The last token that the answering node knows; `None` before the first one.
        last_token: Option<TokenValue>,
    },
    /// The token was never issued. The cluster has logged it as an error.
    Ahead(AheadToken),
    /// The token comes from another issuer.
    Foreign {
        /// The issuer of this cluster.
        expected: IssuerName,
    },
}

/// A token that is greater than every token of its issuer. The cluster was restored incorrectly, or the token
/// is forged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("token {presented} was never issued ({}): {advice}", last_issued(.last_token))]
pub struct AheadToken {
    /// The token.
    pub presented: TokenValue,
    /// The last token that was issued; `None` before the first one.
    pub last_token: Option<TokenValue>,
    /// What the cluster says about the cause, and what to do.
    pub advice: String,
}

fn last_issued(token: &Option<TokenValue>) -> String {
    match token {
        Some(token) => format!("the last one was {token}"),
        None => "there is none yet".to_owned(),
    }
}

impl Client {
    /// Presents a token to the guard register, and fails unless the register admits it. The mark of its resource
    /// is then at this token, and the register refuses all lower ones.
    ///
    /// ```no_run
    /// # use fencepost::{Client, guard::EqualTokens, sequencer::Sequencer};
    /// # fn open_door() {}
    /// # async fn example(client: Client, sequencer: Sequencer) -> Result<(), Box<dyn std::error::Error>> {
    /// client.admit(&sequencer, EqualTokens::MayWriteAgain).await?;
    /// open_door();
    /// # Ok(()) }
    /// ```
    ///
    /// There is no outcome to inspect:
    ///
    /// ```compile_fail,E0432
    /// use fencepost::AdmitOutcome;
    /// ```
    ///
    /// # Errors
    ///
    /// [`GuardError::Refused`] for a stale or foreign token, and otherwise a [`GuardRegisterError`]. The caller must
    /// not act after any of them.
    ///
    /// With [`EqualTokens::MayWriteAgain`] the call is safe to repeat, and the client retries it until its timeout.
    /// With [`EqualTokens::Once`] a lost response is an [`UnknownOutcome`](crate::ErrorKind::UnknownOutcome):
    /// this call may have used up the token, and a second one would then report [`Stale`](Refusal::Stale).
    pub async fn admit(
        &self,
        sequencer: &Sequencer,
        equal: EqualTokens,
    ) -> Result<(), GuardError<GuardRegisterError>> {
        let answered = match equal {
            EqualTokens::MayWriteAgain => self.admit_as::<Admit>(sequencer, false).await,
            EqualTokens::Once => self.admit_as::<AdmitOnce>(sequencer, true).await,
        };
        answered.map_err(|error| GuardError::Failed(error.into()))?
    }

    async fn admit_as<M>(&self, sequencer: &Sequencer, once: bool) -> Result<Admission, Error>
    where
        M: Method<Request = v1::AdmitRequest, Response = v1::AdmitResponse>,
    {
        let request = v1::AdmitRequest {
            issuer: sequencer.issuer.to_string(),
            resource: sequencer.resource.to_string(),
            token: sequencer.token.get(),
            once,
        };
        self.call::<M, _>(request, |response| {
            decode_admit(response.outcome, sequencer)
        })
        .await
    }

    /// Returns the high-water mark of a resource, for monitoring. The read is linearizable, but the mark can
    /// increase before you act on it, so do not base decisions on it.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn high_water(&self, resource: &ResourceName) -> Result<Option<Mark>, Error> {
        let request = v1::HighWaterRequest {
            resource: resource.to_string(),
        };
        self.call::<HighWater, _>(request, decode_mark).await
    }

    /// Reports a token that some guard has admitted to its issuer. This changes nothing, except that the
    /// cluster raises an alarm if the token was never issued.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn report(&self, sequencer: &Sequencer) -> Result<ReportOutcome, Error> {
        let request = v1::ReportRequest {
            issuer: sequencer.issuer.to_string(),
            resource: sequencer.resource.to_string(),
            token: sequencer.token.get(),
        };
        self.call::<Report, _>(request, |response| decode_report(response.outcome))
            .await
    }

    /// The guard register as a [`Guard`].
    #[must_use]
    pub fn guard_register(&self, equal: EqualTokens) -> GuardRegister {
        GuardRegister {
            client: self.clone(),
            equal,
        }
    }
}

/// The register's answer to a presented token.
type Admission = Result<(), GuardError<GuardRegisterError>>;

fn decode_admit(
    outcome: Option<admit_response::Outcome>,
    sequencer: &Sequencer,
) -> Result<Admission, DecodeError> {
    use admit_response::Outcome;
    let error = match required(outcome, "outcome")? {
        Outcome::Admitted(_) => return Ok(Ok(())),
        Outcome::Stale(stale) => GuardError::Refused(Refusal::Stale {
            presented: TokenValue::new(stale.presented)?,
            required: TokenValue::new(stale.required)?,
        }),
        Outcome::Foreign(foreign) => GuardError::Refused(Refusal::Foreign(Foreign::Issuer {
            presented: sequencer.issuer.clone(),
            expected: IssuerName::new(foreign.expected_issuer)?,
        })),
        Outcome::Ahead(wire) => GuardError::Failed(decode_ahead(wire)?.into()),
    };
    Ok(Err(error))
}

fn decode_report(outcome: Option<report_response::Outcome>) -> Result<ReportOutcome, DecodeError> {
    use report_response::Outcome;
    Ok(match required(outcome, "outcome")? {
        Outcome::Fine(fine) => ReportOutcome::Fine {
            last_token: TokenValue::new(fine.last_token).ok(),
        },
        Outcome::Ahead(wire) => ReportOutcome::Ahead(decode_ahead(wire)?),
        Outcome::Foreign(foreign) => ReportOutcome::Foreign {
            expected: IssuerName::new(foreign.expected_issuer)?,
        },
    })
}

fn decode_ahead(wire: v1::AheadToken) -> Result<AheadToken, DecodeError> {
    Ok(AheadToken {
        presented: TokenValue::new(wire.presented)?,
        last_token: TokenValue::new(wire.last_token).ok(),
        advice: wire.advice,
    })
}

fn decode_mark(response: v1::HighWaterResponse) -> Result<Option<Mark>, DecodeError> {
    let Some(token) = response.mark else {
        return Ok(None);
    };
    Ok(Some(Mark {
        issuer: IssuerName::new(required(response.header, "header")?.issuer)?,
        token: TokenValue::new(token)?,
    }))
}

/// The guard register of the cluster as a [`Guard`], with one policy for equal tokens.
#[derive(Clone)]
pub struct GuardRegister {
    client: Client,
    equal: EqualTokens,
}

/// Why the register gave no verdict.
#[derive(Debug, thiserror::Error)]
pub enum GuardRegisterError {
    /// The call failed.
    #[error(transparent)]
    Call(#[from] Error),
    /// The token was never issued. This is not a verdict about the holder: the issuer, or the source of the
    /// token, is faulty.
    #[error(transparent)]
    Ahead(#[from] AheadToken),
}

impl Guard for GuardRegister {
    type Error = GuardRegisterError;

    async fn admit(&self, sequencer: &Sequencer) -> Result<(), GuardError<GuardRegisterError>> {
        self.client.admit(sequencer, self.equal).await
    }

    async fn high_water(
        &self,
        resource: &ResourceName,
    ) -> Result<Option<Mark>, GuardRegisterError> {
        Ok(self.client.high_water(resource).await?)
    }
}
