//! The responses to revocations. Their headers have the index of their own entries.
//!
//! A leader sets `already` from the state that it has when the call arrives. So the flag must be true if it is set, but a
//! concurrent call or a new leader may leave it out.

use fencepost_proto::v1::{self, EndedHow, begin_revocation_response, revoke_response};

use super::{View, same};
use crate::checks::protocol::{Verdict, require};

impl View<'_> {
    pub(super) fn revoke(&self, sent: &v1::RevokeRequest, got: &v1::RevokeResponse) -> Verdict {
        use revoke_response::Outcome;
        require(
            self.state.grant(sent.token).is_none(),
            "the grant is still live",
        )?;
        let before = self.history.model.end_by(sent.token, self.index - 1);
        let already = matches!(got.outcome, Some(Outcome::Revoked(it)) if it.already)
            && before == Some(EndedHow::Revoked);
        let expected = match self.ended_by_value(sent.token) {
            Some(ended) if ended.how() == EndedHow::Revoked => {
                Outcome::Revoked(v1::Revoked { already })
            }
            Some(ended) => Outcome::Ended(ended),
            None => Outcome::Unknown(v1::Unknown {}),
        };
        same(&got.outcome, &Some(expected))
    }

    pub(super) fn begin_revocation(
        &self,
        sent: &v1::BeginRevocationRequest,
        got: &v1::BeginRevocationResponse,
    ) -> Verdict {
        use begin_revocation_response::Outcome;
        let (model, token) = (&self.history.model, sent.token);
        let is_revoked = |index| model.loss_by(token, index) == Some(EndedHow::Revoked);
        let check_flags = |already: bool| {
            require(is_revoked(self.index), "the grant is not revoked")?;
            require(
                !already || is_revoked(self.index - 1),
                "no earlier call had revoked the grant",
            )
        };
        match got.outcome.as_ref().ok_or("no outcome")? {
            Outcome::Pending(got) => {
                check_flags(got.already)?;
                let live = self.state.grant(token).ok_or("the grant has ended")?;
                same(&got.holder, &live.message.holder)?;
                self.remaining(got.remaining_ms, live.leased_at, live.lease_ms())
            }
            // The node looks up the grant a moment after the entry.
            Outcome::Revoked(got) => {
                check_flags(got.already)?;
                let has_ended = self
                    .later_states()
                    .any(|state| state.grant(token).is_none());
                require(has_ended, "the grant is still live")
            }
            Outcome::Ended(got) => {
                require(!is_revoked(self.index), "the grant is revoked")?;
                same(&Some(*got), &self.ended_by_value(token))
            }
            Outcome::Unknown(_) => {
                require(!model.grants.contains_key(&token), "the token is known")
            }
        }
    }
}
