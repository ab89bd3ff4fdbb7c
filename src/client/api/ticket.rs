//! Tickets, which move a lock to another process, and the calls that take one.

use std::fmt;
use std::str::FromStr;

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::Sequencer;
use fencepost_proto::v1;
use serde::Deserialize;
use serde_json::Value;

use super::holder::{owner_of, parse_owner};
use super::{Client, convert};
use crate::base::error::Error;
use crate::base::outcome::{ReleaseOutcome, Renewal};
use crate::call::attempts::Attempts;
use crate::transport::method::{Inspect, Release};

/// The longest ticket that the client reads. One with the longest names has about 1 KiB.
const BYTES_MAX: usize = 4096;

/// The parts of a ticket. Its text is one line of JSON, the same in all languages.
///
/// [`HeldLock::detach`](crate::HeldLock::detach) and [`Client::resume`] use the text. Parse it to see which resource a
/// ticket is for. It contains no credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ticket {
    /// The issuer, the resource and the token of the grant.
    pub sequencer: Sequencer,
    /// The holder of the grant.
    pub holder: Holder,
}

/// The text is not a ticket.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}; pass the whole text that detach has returned")]
pub struct TicketError(String);

impl Ticket {
    /// The ticket of a grant that the caller renews itself. It is valid until the lease of the last renewal ends.
    #[must_use]
    pub fn new(sequencer: Sequencer, holder: Holder) -> Self {
        Self { sequencer, holder }
    }

    /// Names the grant, and keeps its TTL.
    pub(crate) fn renewal(&self) -> Renewal {
        Renewal {
            resource: self.sequencer.resource.clone(),
            holder: self.holder.clone(),
            token: self.sequencer.token,
            ttl: None,
        }
    }

    /// Parses the argument of `operation`.
    pub(crate) fn from_argument(operation: &'static str, text: &str) -> Result<Self, Error> {
        text.parse()
            .map_err(|error: TicketError| Error::invalid(operation, "ticket", error.to_string()))
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            r#"{{"resource":{},"holder":{},"token":"{}","issuer":{}}}"#,
            Value::from(self.sequencer.resource.as_str()),
            Value::from(self.holder.as_str()),
            self.sequencer.token,
            Value::from(self.sequencer.issuer.as_str()),
        )
    }
}

impl FromStr for Ticket {
    type Err = TicketError;

    /// Ignores white space around the ticket, a byte order mark, and further fields.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        if text.len() > BYTES_MAX {
            let why = format!("it has {} bytes, and may have {BYTES_MAX}", text.len());
            return Err(TicketError(why));
        }
        // serde would also read the fields from an array.
        let fields = serde_json::from_str::<Fields>(text).ok();
        let fields = fields.filter(|_| text.starts_with('{'));
        let fields = fields.ok_or_else(|| TicketError("it is not a JSON object".to_owned()))?;
        let resource = field(&fields.resource, "resource")?;
        let holder = field(&fields.holder, "holder")?;
        let sequencer = Sequencer {
            resource,
            token: field(&fields.token, "token")?,
            issuer: field(&fields.issuer, "issuer")?,
        };
        Ok(Self { sequencer, holder })
    }
}

/// Further fields are skipped without being parsed, so they may have numbers that no float can hold.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    resource: Value,
    holder: Value,
    token: Value,
    issuer: Value,
}

fn field<T: FromStr<Err: fmt::Display>>(value: &Value, name: &str) -> Result<T, TicketError> {
    let text = value.as_str();
    let text = text.ok_or_else(|| TicketError(format!("it has no string `{name}`")))?;
    text.parse()
        .map_err(|error| TicketError(format!("its `{name}` is damaged: {error}")))
}

impl Client {
    /// Returns a ticket for the lock on `resource` if it has this [owner](crate::Hold::owner). Returns `None` if the
    /// resource is free or has another holder.
    ///
    /// Use it to [renew](Self::renew_ticket) or [release](Self::release_ticket) the lock of a job, or to recover a lost
    /// ticket. It also finds the lock of a running worker, and **resuming that ticket evicts the worker**. Use a new owner
    /// for each job: otherwise, a repeated release could free the lock of a later one.
    ///
    /// # Errors
    ///
    /// If `owner` is not valid, or if the resource cannot be [inspected](Self::inspect). A failed call had no effect.
    pub async fn ticket_of(
        &self,
        resource: &ResourceName,
        owner: &str,
    ) -> Result<Option<String>, Error> {
        parse_owner("ticket_of", owner)?;
        let request = v1::InspectRequest {
            resource: resource.to_string(),
            ..v1::InspectRequest::default()
        };
        let decode = |response: v1::InspectResponse| {
            let grant = response.grant.map(convert::grant).transpose()?;
            let Some(grant) = grant.filter(|it| owner_of(&it.holder) == Some(owner)) else {
                return Ok(None);
            };
            let sequencer = Sequencer {
                issuer: convert::required(self.issuer(), "issuer")?,
                resource: grant.resource,
                token: grant.token.value(),
            };
            Ok(Some(Ticket::new(sequencer, grant.holder).to_string()))
        };
        self.call::<Inspect, _>(request, decode).await
    }

    /// Gives a [ticket](crate::HeldLock::detach) up, so that the resource is free before the ticket expires. Returns
    /// whether the ticket is released, by this call or an earlier one. A ticket that was resumed or has expired gives
    /// false, and the current holder keeps its lock.
    ///
    /// # Errors
    ///
    /// If the ticket is damaged or from another issuer, or if no node answers. The call is safe to repeat.
    pub async fn release_ticket(&self, ticket: &str) -> Result<bool, Error> {
        Ok(self.release_ticket_with_outcome(ticket).await? == ReleaseOutcome::Released)
    }

    /// For the command line, which says how a ticket has ended.
    #[doc(hidden)]
    pub async fn release_ticket_with_outcome(&self, ticket: &str) -> Result<ReleaseOutcome, Error> {
        let mut attempts = self.attempts::<Release>();
        let ticket = Ticket::from_argument(attempts.operation, ticket)?;
        self.check_issuer(&ticket, &mut attempts).await?;
        self.release_within(&ticket.renewal(), attempts.remaining(self.now()))
            .await
    }

    /// Refuses a ticket of another issuer, whose token could by chance be that of a grant here.
    pub(crate) async fn check_issuer(
        &self,
        ticket: &Ticket,
        attempts: &mut Attempts,
    ) -> Result<(), Error> {
        self.state.verify(attempts).await?;
        let theirs = &ticket.sequencer.issuer;
        match self.issuer() {
            Some(ours) if ours != *theirs => {
                let limit = format!(
                    "its issuer is `{theirs}`, not `{ours}`; send it to the cluster that it is from"
                );
                Err(Error::invalid(attempts.operation, "ticket", limit))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"{"resource":"a \"b\"/é","holder":"me","token":"7","issuer":"dev"}"#;

    #[test]
    fn a_ticket_is_printed_without_what_surrounded_it() {
        let extended = TEXT.replace('{', r#"{ "ttl_ms": 5, "#);
        for text in [TEXT.to_owned(), format!("\u{feff} {extended}\r\n")] {
            assert_eq!(text.parse::<Ticket>().unwrap().to_string(), TEXT);
        }
    }

    #[test]
    fn a_damaged_ticket_is_refused_with_the_cause() {
        let long = format!(r#"{{"more":"{}","#, "x".repeat(BYTES_MAX));
        for (from, to, cause) in [
            ("}", "", "JSON"),
            (TEXT, r#"["a","me","7","dev"]"#, "JSON"),
            ("{", &long, "4096"),
            ("holder", "owner", "`holder`"),
            ("\"me\"", "\"\"", "`holder`"),
            ("\"7\"", "7", "`token`"),
            ("7", "+7", "`token`"),
            ("7", "0", "`token`"),
            ("7", "9223372036854775808", "`token`"),
        ] {
            let error = TEXT.replace(from, to).parse::<Ticket>().unwrap_err();
            assert!(error.to_string().contains(cause), "{to}: {error}");
        }
    }
}
