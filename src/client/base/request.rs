//! Requests to acquire a resource.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use fencepost_core::grant::{AskedAt, RequestId, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_proto::v1;

use super::clock::BootInstant;

/// A request to acquire a resource: holder, TTL, wait and request id.
///
/// All attempts of one request have a single effect and a single answer. If a call fails and [can have had an
/// effect](crate::Error::can_have_had_effect), call [`Client::acquire_with`](crate::Client::acquire_with) again
/// with the same request, so that only one of the attempts takes effect. After a refusal, the next call uses a
/// new request id.
#[derive(Debug, Clone)]
pub struct AcquireRequest {
    pub(crate) resource: ResourceName,
    pub(crate) holder: Holder,
    pub(crate) ttl: Ttl,
    /// The longest wait in the queue.
    pub(crate) wait: Duration,
    /// The wait that all attempts under the current request id carry. It is shorter than `wait` if the cluster
    /// had forgotten an earlier id.
    pub(crate) sent_wait: Duration,
    pub(crate) key: RequestKey,
    /// When this process sent the first attempt.
    pub(super) first_sent: Option<BootInstant>,
    /// An earlier process has sent attempts, at an unknown time.
    pub(super) resumed: bool,
    /// The id is not new, and its earlier attempts were not counted.
    is_uncounted: bool,
    /// An earlier attempt may have taken effect.
    pub(crate) outcome_unknown: bool,
    /// The client claims a grant that is not committed yet, and returns it only after that. Only holds set this.
    pub(crate) accepts_uncommitted: bool,
}

impl AcquireRequest {
    pub(crate) fn new(
        resource: ResourceName,
        holder: Holder,
        ttl: Ttl,
        request_id: RequestId,
    ) -> Self {
        Self {
            resource,
            holder,
            ttl,
            wait: Duration::ZERO,
            sent_wait: Duration::ZERO,
            key: RequestKey::new(request_id),
            first_sent: None,
            resumed: false,
            is_uncounted: false,
            outcome_unknown: false,
            accepts_uncommitted: false,
        }
    }

    /// Waits in the queue for at most `wait` if the resource is not free, up to 24 h. The time counts from the
    /// arrival of the first attempt, and continues through lost connections and elections. Zero, the default,
    /// does not wait.
    ///
    /// Set it before the first attempt: the cluster rejects a request id that it knows with another wait.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        (self.wait, self.sent_wait) = (wait, wait);
        self
    }

    /// Continues a request that another process began. Resource, holder, TTL and [wait](Self::wait) must be the
    /// same, or the cluster rejects the request id.
    #[must_use]
    pub fn resume(resource: ResourceName, holder: Holder, ttl: Ttl, key: RequestKey) -> Self {
        Self {
            resource,
            holder,
            ttl,
            wait: Duration::ZERO,
            sent_wait: Duration::ZERO,
            resumed: key.attempts > 0,
            is_uncounted: key.attempts == 0,
            outcome_unknown: key.attempts > 0,
            accepts_uncommitted: false,
            key,
            first_sent: None,
        }
    }

    /// The wait that attempts of this request carry: the configured one, or the rest of it if the cluster had
    /// forgotten an earlier request id.
    #[must_use]
    pub fn sent_wait(&self) -> Duration {
        self.sent_wait
    }

    /// The key with which another process can [resume](Self::resume) this request.
    #[must_use]
    pub fn key(&self) -> &RequestKey {
        &self.key
    }

    pub(crate) fn reset(&mut self, request_id: RequestId, asked_at: Option<AskedAt>) {
        self.key = RequestKey::new(request_id);
        self.key.asked_at = asked_at;
        self.sent_wait = self.wait;
        self.first_sent = None;
        self.resumed = false;
        self.is_uncounted = false;
    }

    pub(crate) fn to_message(&self) -> v1::AcquireRequest {
        v1::AcquireRequest {
            resource: self.resource.to_string(),
            holder: self.holder.to_string(),
            ttl_ms: self.ttl.as_ms(),
            request_id: self.key.request_id.as_bytes().to_vec().into(),
            attempt: match self.key.attempts {
                // It counts as 1, but does not promise that this is the first copy.
                1 if self.is_uncounted => 0,
                attempts => attempts,
            },
            asked_at: self.key.asked_at(),
            // Rounded up, so that the wait is never shorter than requested.
            wait_ms: u64::try_from(self.sent_wait.as_nanos().div_ceil(1_000_000))
                .unwrap_or(u64::MAX),
            accepts_uncommitted: self.accepts_uncommitted,
        }
    }

    pub(crate) fn withdrawal(&self) -> Withdrawal {
        Withdrawal {
            resource: self.resource.clone(),
            holder: self.holder.clone(),
            key: self.key.clone(),
        }
    }

    /// Counts an attempt that is sent at `now`.
    pub(crate) fn count_send(&mut self, now: BootInstant) {
        self.key.attempts = self.key.attempts.saturating_add(1);
        self.first_sent.get_or_insert(now);
    }

    /// When the first attempt was sent; `None` if that is not known here.
    pub(crate) fn known_start(&self) -> Option<BootInstant> {
        self.first_sent.filter(|_| !self.resumed)
    }
}

#[derive(Clone)]
pub(crate) struct Withdrawal {
    pub(crate) resource: ResourceName,
    pub(crate) holder: Holder,
    key: RequestKey,
}

impl Withdrawal {
    pub(crate) fn to_message(&self) -> v1::WithdrawRequest {
        v1::WithdrawRequest {
            resource: self.resource.to_string(),
            holder: self.holder.to_string(),
            request_id: self.key.request_id.as_bytes().to_vec().into(),
            attempt: self.key.attempts,
            asked_at: self.key.asked_at(),
        }
    }
}

/// Identifies a request across processes: its request id, the cluster state seen before the first attempt, and
/// the number of attempts. The text form is `id/cluster/index/sends`, or only the hexadecimal id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestKey {
    pub(crate) request_id: RequestId,
    pub(crate) asked_at: Option<AskedAt>,
    pub(crate) attempts: u32,
}

impl RequestKey {
    fn new(request_id: RequestId) -> Self {
        Self {
            request_id,
            asked_at: None,
            attempts: 0,
        }
    }

    fn asked_at(&self) -> Option<v1::AskedAt> {
        self.asked_at
            .map(|AskedAt { cluster, applied }| v1::AskedAt {
                cluster_id: cluster.to_string(),
                applied_index: applied,
            })
    }

    /// The request id.
    #[must_use]
    pub fn request_id(&self) -> &RequestId {
        &self.request_id
    }
}

impl fmt::Display for RequestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.request_id)?;
        if let Some(asked_at) = self.asked_at {
            write!(
                f,
                "/{}/{}/{}",
                asked_at.cluster, asked_at.applied, self.attempts
            )?;
        }
        Ok(())
    }
}

/// The text is not a request key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a request id: give 1 to 64 bytes as hexadecimal digits, or the key that an earlier failure printed (id/cluster/index/sends)"
)]
pub struct RequestKeyError;

impl FromStr for RequestKey {
    type Err = RequestKeyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split('/');
        let id = hex::decode(parts.next().unwrap_or_default()).map_err(|_| RequestKeyError)?;
        let mut key = Self::new(RequestId::new(id).map_err(|_| RequestKeyError)?);
        let Some(cluster) = parts.next() else {
            return Ok(key);
        };
        let (applied, attempts) = (parts.next(), parts.next());
        if parts.next().is_some() {
            return Err(RequestKeyError);
        }
        key.asked_at = Some(AskedAt {
            cluster: cluster.parse().map_err(|_| RequestKeyError)?,
            applied: parse_number(applied)?,
        });
        key.attempts = parse_number(attempts)?;
        Ok(key)
    }
}

fn parse_number<T: FromStr>(text: Option<&str>) -> Result<T, RequestKeyError> {
    text.and_then(|text| text.parse().ok())
        .ok_or(RequestKeyError)
}

#[cfg(test)]
mod tests {
    use super::*;
    use fencepost_core::grant::ClusterId;

    #[test]
    fn a_printed_key_can_be_parsed() {
        let mut key = RequestKey::new(RequestId::from([0xab; 16]));
        assert_eq!(key.to_string().parse(), Ok(key.clone()));
        key.asked_at = Some(AskedAt {
            cluster: ClusterId::new(7),
            applied: 42,
        });
        key.attempts = 3;
        assert_eq!(key.to_string().parse(), Ok(key));
    }

    #[test]
    fn other_text_is_rejected() {
        for text in [
            "",
            "abc",
            "zz",
            "é1",
            "ab/",
            "ab/1/2/3",
            "ab/00000000000000000000000000000007/1",
        ] {
            assert_eq!(text.parse::<RequestKey>(), Err(RequestKeyError), "{text:?}");
        }
        assert!("ab".repeat(64).parse::<RequestKey>().is_ok());
        assert!("ab".repeat(65).parse::<RequestKey>().is_err());
    }

    #[test]
    fn a_bare_request_id_does_not_claim_to_be_the_first_copy() {
        let (resource, holder) = ("r".parse().unwrap(), "h".parse().unwrap());
        let key = "ab".parse().unwrap();
        let mut request = AcquireRequest::resume(resource, holder, Ttl::default(), key);
        let send = |request: &mut AcquireRequest| {
            request.count_send(BootInstant::from_boot(Duration::ZERO));
            request.to_message().attempt
        };
        assert_eq!([send(&mut request), send(&mut request)], [0, 2]);
        request.reset(RequestId::from([1; 16]), None);
        assert_eq!(send(&mut request), 1);
    }

    #[test]
    fn a_resumed_request_has_no_known_start() {
        let (resource, holder) = ("r".parse().unwrap(), "h".parse().unwrap());
        let now = BootInstant::from_boot(std::time::Duration::from_secs(9));
        let id = RequestId::from([1; 16]);
        let mut request = AcquireRequest::new(resource, holder, Ttl::default(), id);
        request.count_send(now);
        request.count_send(now.plus(std::time::Duration::from_secs(1)));
        assert_eq!(
            (request.known_start(), request.key.attempts),
            (Some(now), 2)
        );
        let mut resumed =
            AcquireRequest::resume(request.resource, request.holder, request.ttl, request.key);
        resumed.count_send(now);
        assert_eq!((resumed.known_start(), resumed.key.attempts), (None, 3));
    }
}
