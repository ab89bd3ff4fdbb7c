//! The rules that all guards share: the accepted issuer and resource, and the treatment of equal tokens.
//!
//! All functions are pure. A guard checks [`Rules::foreign`] first, which needs no mark. It then compares the
//! token within the store's atomic step, with [`Rules::judge`] or the same rule in SQL.

use crate::{
    resource::{IssuerName, ResourceName},
    sequencer::Sequencer,
    token::TokenValue,
};

use super::{Foreign, Mark, Refusal};

/// How a guard treats a token that equals the mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EqualTokens {
    /// Admit it. The usual choice: a holder writes several times under one lease, and retries.
    #[default]
    MayWriteAgain,
    /// Reject it. For resources where one grant means exactly one effect, such as starting a nightly job. A
    /// retry after a lost response is then rejected too.
    Once,
}

/// The sequencers that a guard accepts, and how it compares them.
///
/// By default, a guard accepts any issuer and binds each resource to the first one that it sees. Prefer
/// [`Rules::issued_by`], with which the first caller cannot choose the issuer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rules {
    issuer: Option<IssuerName>,
    only: Option<ResourceName>,
    equal: EqualTokens,
}

impl Rules {
    /// Accepts tokens of this issuer only.
    #[must_use]
    pub fn issued_by(issuer: IssuerName) -> Self {
        Self {
            issuer: Some(issuer),
            ..Self::default()
        }
    }

    /// Accepts tokens for this resource only.
    #[must_use]
    pub fn only(mut self, resource: ResourceName) -> Self {
        self.only = Some(resource);
        self
    }

    /// Sets the treatment of a token that equals the mark.
    #[must_use]
    pub fn equal_tokens(mut self, equal: EqualTokens) -> Self {
        self.equal = equal;
        self
    }

    /// Returns the accepted issuer, if it is configured.
    #[must_use]
    pub fn issuer(&self) -> Option<&IssuerName> {
        self.issuer.as_ref()
    }

    /// Returns the treatment of a token that equals the mark.
    #[must_use]
    pub fn equal(&self) -> EqualTokens {
        self.equal
    }

    /// Returns why a sequencer is foreign regardless of the mark; `None` if it is not.
    #[must_use]
    pub fn foreign(&self, sequencer: &Sequencer) -> Option<Foreign> {
        if let Some(expected) = &self.only
            && *expected != sequencer.resource
        {
            return Some(Foreign::Resource {
                presented: sequencer.resource.clone(),
                expected: expected.clone(),
            });
        }
        let expected = self.issuer.as_ref()?;
        foreign_issuer(&sequencer.issuer, expected)
    }

    /// Compares a sequencer with the mark of its resource, and fails unless it may write.
    pub fn judge(&self, sequencer: &Sequencer, mark: Option<&Mark>) -> Result<(), Refusal> {
        if let Some(foreign) = self.foreign(sequencer) {
            return Err(foreign.into());
        }
        let Some(mark) = mark else {
            return Ok(());
        };
        if let Some(foreign) = foreign_issuer(&sequencer.issuer, &mark.issuer) {
            return Err(foreign.into());
        }
        match self.required(sequencer.token, mark.token) {
            None => Ok(()),
            Some(required) => Err(Refusal::Stale {
                presented: sequencer.token,
                required,
            }),
        }
    }

    /// Returns the lowest token that `mark` admits, or `None` if it admits `presented`.
    ///
    /// With [`EqualTokens::Once`] and a mark at the highest token, no token is admitted. The result is the
    /// highest token then.
    #[must_use]
    pub fn required(&self, presented: TokenValue, mark: TokenValue) -> Option<TokenValue> {
        let lowest = match self.equal {
            EqualTokens::MayWriteAgain if presented >= mark => return None,
            EqualTokens::Once if presented > mark => return None,
            EqualTokens::MayWriteAgain => mark,
            EqualTokens::Once => TokenValue::new(mark.get() + 1).unwrap_or(mark),
        };
        Some(lowest)
    }
}

fn foreign_issuer(presented: &IssuerName, expected: &IssuerName) -> Option<Foreign> {
    (presented != expected).then(|| Foreign::Issuer {
        presented: presented.clone(),
        expected: expected.clone(),
    })
}
