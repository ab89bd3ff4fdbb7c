//! The responses of the guard register.

use fencepost_proto::v1::{self, admit_response, report_response};

use super::{ISSUER, View, same};
use crate::checks::protocol::{Verdict, model::number, require};

impl View<'_> {
    pub(super) fn admit(&self, sent: &v1::AdmitRequest, got: &v1::AdmitResponse) -> Verdict {
        use admit_response::Outcome;
        let mut got = got.outcome.clone().ok_or("no outcome")?;
        if let Outcome::Ahead(ahead) = &mut got {
            ahead.advice.clear();
        }
        if sent.issuer != ISSUER {
            return same(&got, &Outcome::Foreign(foreign()));
        }
        if let Outcome::Admitted(_) = got {
            let mark = self.state.marks.get(&sent.resource);
            require(mark == Some(&sent.token), "the mark is not at the token")?;
            if self.is_raised_by(sent) {
                return Ok(());
            }
        }
        same(
            &got,
            &self.state.admission(&sent.resource, sent.token, sent.once),
        )
    }

    /// Whether the entry has admitted this request, after it was sent.
    fn is_raised_by(&self, sent: &v1::AdmitRequest) -> bool {
        self.history.line(self.index).is_some_and(|line| {
            self.history.step(self.index).result == "admitted"
                && (&line.command.resource, number(&line.command.token))
                    == (&sent.resource, sent.token)
                && line.seen_at > self.call.sent_at
        })
    }

    pub(super) fn report(&self, sent: &v1::ReportRequest, got: &v1::ReportResponse) -> Verdict {
        use report_response::Outcome;
        let mut got = got.outcome.clone().ok_or("no outcome")?;
        if let Outcome::Ahead(ahead) = &mut got {
            ahead.advice.clear();
        }
        let last_token = self.state.last_token;
        let expected = if sent.issuer != ISSUER {
            Outcome::Foreign(foreign())
        } else if sent.token <= last_token.max(self.state.raised_above) {
            Outcome::Fine(v1::FineToken { last_token })
        } else {
            Outcome::Ahead(self.state.ahead(sent.token))
        };
        same(&got, &expected)
    }
}

fn foreign() -> v1::ForeignToken {
    v1::ForeignToken {
        expected_issuer: ISSUER.into(),
    }
}
