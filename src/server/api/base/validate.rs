//! Validates requests. Each error names the field as the proto file spells it, and the limit that the value
//! exceeds.

use fencepost_core::{
    grant::{AskedAt, RequestId, Revocation, Ttl},
    limits::{
        LIST_PAGE_DEFAULT, LIST_PAGE_MAX, RENEWALS_PER_COMMAND_MAX, RESOURCE_NAME_CHARS_MAX,
        TTL_MS_MAX, TTL_MS_MIN, WAIT_MS_MAX,
    },
    resource::{Holder, IssuerName, NameError, ResourceName, RevokeReason},
    token::TokenValue,
};
use fencepost_issuer::{Acquire, Renewal, RequestKey, Revoke, Withdrawal};
use fencepost_proto::{failure::Failure, v1};

#[derive(Debug)]
pub(in crate::api) struct ValidatedInspect {
    pub(in crate::api) resource: ResourceName,
    pub(in crate::api) holder: Option<Holder>,
    pub(in crate::api) after_token: Option<TokenValue>,
}

#[derive(Debug)]
pub(in crate::api) struct ValidatedWithdraw {
    pub(in crate::api) leaving: Withdrawal,
    pub(in crate::api) resource: ResourceName,
    pub(in crate::api) id: RequestId,
}

/// Identifies a grant. All three parts must match.
#[derive(Clone, Debug)]
pub(in crate::api) struct GrantKey {
    pub(in crate::api) resource: ResourceName,
    pub(in crate::api) holder: Holder,
    pub(in crate::api) token: TokenValue,
}

#[derive(Clone, Debug)]
pub(in crate::api) struct ValidatedRenewal {
    pub(in crate::api) key: GrantKey,
    pub(in crate::api) renewal: Renewal,
    /// Only a minimum hold remains.
    pub(in crate::api) is_finished: bool,
}

#[derive(Debug)]
pub(in crate::api) struct ValidatedList {
    pub(in crate::api) prefix: String,
    pub(in crate::api) page_size: usize,
    pub(in crate::api) after: Option<ResourceName>,
    pub(in crate::api) after_token: Option<TokenValue>,
}

/// The leader sets the timestamp.
pub(in crate::api) fn acquire(request: &v1::AcquireRequest) -> Result<Acquire, Failure> {
    let resource = resource("", &request.resource)?;
    let holder = holder("", &request.holder)?;
    Ok(Acquire {
        request: RequestKey::new(&request_id(&request.request_id)?, &resource, &holder),
        ttl: ttl("ttl_ms", request.ttl_ms)?,
        attempt: request.attempt.max(1),
        asked_at: request.asked_at.as_ref().map(asked_at).transpose()?,
        wait_ms: wait_ms(request.wait_ms)?,
        resource,
        holder,
        stamped_at_ms: 0,
    })
}

pub(in crate::api) fn withdraw(
    request: &v1::WithdrawRequest,
) -> Result<ValidatedWithdraw, Failure> {
    let resource = resource("", &request.resource)?;
    let holder = holder("", &request.holder)?;
    // `asked_at` is only validated. A forgotten request is in no queue, so an old withdrawal has
    // nothing to remove.
    request.asked_at.as_ref().map(asked_at).transpose()?;
    let id = request_id(&request.request_id)?;
    Ok(ValidatedWithdraw {
        leaving: Withdrawal {
            request: RequestKey::new(&id, &resource, &holder),
            attempt: request.attempt.max(1),
        },
        resource,
        id,
    })
}

pub(in crate::api) fn renew(request: &v1::RenewRequest) -> Result<Vec<ValidatedRenewal>, Failure> {
    let count = request.items.len();
    if !(1..=RENEWALS_PER_COMMAND_MAX).contains(&count) {
        let limit = format!("1 to {RENEWALS_PER_COMMAND_MAX} grants, not {count}");
        return Err(Failure::invalid("items", limit));
    }
    let items = request.items.iter().enumerate();
    items.map(|(n, item)| renewal(n, item)).collect()
}

fn renewal(n: usize, item: &v1::RenewItem) -> Result<ValidatedRenewal, Failure> {
    let at = |field: &str| format!("items[{n}].{field}");
    let key = grant_key(&at(""), &item.resource, &item.holder, item.token)?;
    let ttl = match item.ttl_ms {
        0 => None,
        ms => Some(ttl(&at("ttl_ms"), ms)?),
    };
    let token = key.token;
    Ok(ValidatedRenewal {
        key,
        renewal: Renewal { token, ttl },
        is_finished: item.finished,
    })
}

pub(in crate::api) fn release(request: &v1::ReleaseRequest) -> Result<GrantKey, Failure> {
    grant_key("", &request.resource, &request.holder, request.token)
}

pub(in crate::api) fn inspect(request: &v1::InspectRequest) -> Result<ValidatedInspect, Failure> {
    Ok(ValidatedInspect {
        resource: resource("", &request.resource)?,
        holder: match request.holder.as_str() {
            "" => None,
            name => Some(holder("", name)?),
        },
        after_token: after_token(request.after_token)?,
    })
}

pub(in crate::api) fn list(request: &v1::ListRequest) -> Result<ValidatedList, Failure> {
    Ok(ValidatedList {
        after_token: after_token(request.after_token)?,
        ..list_by_name(&request.prefix, request.page_size, &request.page_token)?
    })
}

fn after_token(value: u64) -> Result<Option<TokenValue>, Failure> {
    let token = (value != 0).then(|| TokenValue::new(value)).transpose();
    let limit = || format!("1 to 2^63 - 1, or 0 for none, not {value}");
    token.map_err(|_| Failure::invalid("after_token", limit()))
}

pub(in crate::api) fn list_by_name(
    text: &str,
    size: u32,
    token: &str,
) -> Result<ValidatedList, Failure> {
    Ok(ValidatedList {
        prefix: prefix(text)?.to_owned(),
        page_size: page_size(size)?,
        after: page_token(token, "prefix", |token| last_name(token, text))?,
        after_token: None,
    })
}

pub(in crate::api) fn page_size(size: u32) -> Result<usize, Failure> {
    match usize::try_from(size).unwrap_or(usize::MAX) {
        0 => Ok(LIST_PAGE_DEFAULT),
        size if size <= LIST_PAGE_MAX => Ok(size),
        size => {
            let limit = format!("1 to {LIST_PAGE_MAX}, or 0 for {LIST_PAGE_DEFAULT}, not {size}");
            Err(Failure::invalid("page_size", limit))
        }
    }
}

/// Unlike a name, a prefix may be empty or end with a blank.
pub(in crate::api) fn prefix(text: &str) -> Result<&str, Failure> {
    if text.chars().nth(RESOURCE_NAME_CHARS_MAX).is_none() {
        return Ok(text);
    }
    let limit = format!("at most {RESOURCE_NAME_CHARS_MAX} Unicode scalars");
    Err(Failure::invalid("prefix", limit))
}

/// Returns `None` for the first page. All pages must have the same value in the field `same`.
pub(in crate::api) fn page_token<T>(
    token: &str,
    same: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, Failure> {
    if token.is_empty() {
        return Ok(None);
    }
    parse(token).map(Some).ok_or_else(|| {
        let limit = format!("must be the next_page_token of the page before, with the same {same}");
        Failure::invalid("page_token", limit)
    })
}

/// Reads the last name of the previous page, see [`ResourceName::percent_encoded`].
pub(in crate::api) fn last_name(encoded: &str, prefix: &str) -> Option<ResourceName> {
    let name = ResourceName::from_percent_encoded(encoded).ok();
    name.filter(|name| name.as_str().starts_with(prefix))
}

/// The leader sets the timestamp.
pub(in crate::api) fn revoke(
    resource_: &str,
    token_: u64,
    reason: &str,
) -> Result<Revoke, Failure> {
    let reason = match reason {
        "" => None,
        text => Some(RevokeReason::new(text).map_err(|error| invalid_name("", &error))?),
    };
    Ok(Revoke {
        resource: resource("", resource_)?,
        token: token("token", token_)?,
        revocation: Revocation {
            reason,
            operator: None,
        },
        stamped_at_ms: 0,
    })
}

pub(in crate::api) fn node_id(id: u64) -> Result<u64, Failure> {
    match id {
        0 => Err(Failure::invalid("node_id", "must be at least 1")),
        id => Ok(id),
    }
}

fn grant_key(at: &str, resource_: &str, holder_: &str, token_: u64) -> Result<GrantKey, Failure> {
    Ok(GrantKey {
        resource: resource(at, resource_)?,
        holder: holder(at, holder_)?,
        token: token(&format!("{at}token"), token_)?,
    })
}

pub(in crate::api) fn resource(at: &str, text: &str) -> Result<ResourceName, Failure> {
    ResourceName::new(text).map_err(|error| invalid_name(at, &error))
}

pub(in crate::api) fn issuer(text: &str) -> Result<IssuerName, Failure> {
    IssuerName::new(text).map_err(|error| invalid_name("", &error))
}

pub(in crate::api) fn holder(at: &str, text: &str) -> Result<Holder, Failure> {
    Holder::new(text).map_err(|error| invalid_name(at, &error))
}

pub(in crate::api) fn token(field: &str, value: u64) -> Result<TokenValue, Failure> {
    TokenValue::new(value).map_err(|error| invalid(field, "1 to 2^63 - 1", error))
}

pub(in crate::api) fn request_id(bytes: &[u8]) -> Result<RequestId, Failure> {
    RequestId::new(bytes).map_err(|error| invalid("request_id", "1 to 64 bytes", error))
}

/// 0 means that the request does not wait.
fn wait_ms(ms: u64) -> Result<u32, Failure> {
    let fits = u32::try_from(ms).ok().filter(|_| ms <= WAIT_MS_MAX);
    fits.ok_or_else(|| Failure {
        message: format!(
            "wait_ms of {ms} is out of range: it must lie between 0 ms and {WAIT_MS_MAX} ms (24 h)"
        ),
        ..Failure::invalid("wait_ms", format!("0 to {WAIT_MS_MAX}"))
    })
}

fn ttl(field: &str, ms: u64) -> Result<Ttl, Failure> {
    Ttl::from_ms(ms)
        .map_err(|error| invalid(field, &format!("{TTL_MS_MIN} to {TTL_MS_MAX}"), error))
}

fn asked_at(message: &v1::AskedAt) -> Result<AskedAt, Failure> {
    let cluster = message.cluster_id.parse();
    let cluster =
        cluster.map_err(|error| invalid("asked_at.cluster_id", "32 hexadecimal digits", error))?;
    Ok(AskedAt {
        cluster,
        applied: message.applied_index,
    })
}

/// `at` is the path of the message that contains the name, such as `items[3].`.
fn invalid_name(at: &str, error: &NameError) -> Failure {
    let (NameError::Empty { field, .. }
    | NameError::TooLong { field, .. }
    | NameError::Control { field, .. }
    | NameError::Blank { field }
    | NameError::Encoding { field }) = error;
    let limit = match error {
        NameError::Empty { limit, .. } => format!("at least 1 and at most {limit} Unicode scalars"),
        NameError::TooLong { limit, .. } => format!("at most {limit} Unicode scalars"),
        NameError::Control { .. } => "no control characters".to_owned(),
        NameError::Blank { .. } => "no blank at either end".to_owned(),
        NameError::Encoding { .. } => "UTF-8".to_owned(),
    };
    invalid(&format!("{at}{field}"), &limit, error)
}

/// Keeps the message of `error`, and adds field and limit for programs.
fn invalid(field: &str, limit: &str, error: impl std::fmt::Display) -> Failure {
    Failure {
        message: error.to_string(),
        ..Failure::invalid(field, limit)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fencepost_proto::failure::Reason as FailureReason;

    use super::*;

    fn valid() -> v1::AcquireRequest {
        v1::AcquireRequest {
            resource: "resource".to_owned(),
            holder: "holder".to_owned(),
            ttl_ms: 30_000,
            request_id: Bytes::from_static(b"id"),
            ..v1::AcquireRequest::default()
        }
    }

    fn field_and_limit<T: std::fmt::Debug>(result: Result<T, Failure>) -> (String, String) {
        let failure = result.unwrap_err();
        assert_eq!(failure.reason, FailureReason::InvalidField);
        (failure.field.unwrap(), failure.limit.unwrap())
    }

    #[test]
    fn a_ttl_out_of_range_names_its_limits_and_never_wraps() {
        for ttl_ms in [
            0,
            1,
            99,
            86_400_001,
            86_400_000_000_000,
            1 << 53,
            1 << 63,
            u64::MAX,
        ] {
            let (field, limit) =
                field_and_limit(acquire(&v1::AcquireRequest { ttl_ms, ..valid() }));
            assert_eq!(
                (field.as_str(), limit.as_str()),
                ("ttl_ms", "100 to 86400000")
            );
        }
        for ttl_ms in [100, 86_400_000] {
            assert!(acquire(&v1::AcquireRequest { ttl_ms, ..valid() }).is_ok());
        }
    }

    #[test]
    fn odd_names_are_refused_by_field_and_limit() {
        for (odd, limit) in [
            (String::new(), "at least 1 and at most 160 Unicode scalars"),
            ("a".repeat(161), "at most 160 Unicode scalars"),
            ("a".repeat(1 << 20), "at most 160 Unicode scalars"),
            ("a\0b".to_owned(), "no control characters"),
            (" a".to_owned(), "no blank at either end"),
        ] {
            let found = field_and_limit(acquire(&v1::AcquireRequest {
                resource: odd,
                ..valid()
            }));
            assert_eq!((found.0.as_str(), found.1.as_str()), ("resource", limit));
        }
        let (field, _) = field_and_limit(acquire(&v1::AcquireRequest {
            holder: "h".repeat(81),
            ..valid()
        }));
        assert_eq!(field, "holder");
    }

    #[test]
    fn a_wait_out_of_range_names_its_limits_and_never_wraps() {
        for wait_ms in [86_400_001, 1 << 32, (1 << 32) + 1, 1 << 63, u64::MAX] {
            let (field, limit) =
                field_and_limit(acquire(&v1::AcquireRequest { wait_ms, ..valid() }));
            assert_eq!(
                (field.as_str(), limit.as_str()),
                ("wait_ms", "0 to 86400000")
            );
        }
        for wait_ms in [0, 1, 86_400_000] {
            let validated = acquire(&v1::AcquireRequest { wait_ms, ..valid() });
            assert_eq!(u64::from(validated.unwrap().wait_ms), wait_ms);
        }
    }

    #[test]
    fn a_withdrawal_names_the_same_request_as_its_acquire() {
        let validated = withdraw(&v1::WithdrawRequest {
            resource: "resource".to_owned(),
            holder: "holder".to_owned(),
            request_id: Bytes::from_static(b"id"),
            ..v1::WithdrawRequest::default()
        });
        let validated = validated.unwrap().leaving;
        assert_eq!(validated.request, acquire(&valid()).unwrap().request);
        assert_eq!(validated.attempt, 1);
        let (field, _) = field_and_limit(withdraw(&v1::WithdrawRequest {
            resource: "resource".to_owned(),
            holder: "holder".to_owned(),
            ..v1::WithdrawRequest::default()
        }));
        assert_eq!(
            field, "request_id",
            "a withdrawal must name the id of its Acquire"
        );
    }

    #[test]
    fn a_request_id_has_one_to_sixty_four_bytes() {
        for length in [0, 65, 1 << 20] {
            let request_id = Bytes::from(vec![7; length]);
            let (field, _) = field_and_limit(acquire(&v1::AcquireRequest {
                request_id,
                ..valid()
            }));
            assert_eq!(field, "request_id");
        }
    }

    #[test]
    fn asked_at_names_a_cluster() {
        let asked_at = Some(v1::AskedAt {
            cluster_id: "nobody".to_owned(),
            applied_index: 1,
        });
        let (field, _) = field_and_limit(acquire(&v1::AcquireRequest {
            asked_at,
            ..valid()
        }));
        assert_eq!(field, "asked_at.cluster_id");
    }

    #[test]
    fn the_item_at_fault_is_named() {
        let good = v1::RenewItem {
            resource: "r".to_owned(),
            holder: "h".to_owned(),
            token: 1,
            ..v1::RenewItem::default()
        };
        let with = |bad: v1::RenewItem| {
            renew(&v1::RenewRequest {
                items: vec![good.clone(), bad],
            })
        };
        assert_eq!(
            field_and_limit(with(v1::RenewItem {
                token: 0,
                ..good.clone()
            }))
            .0,
            "items[1].token"
        );
        assert_eq!(
            field_and_limit(with(v1::RenewItem {
                ttl_ms: 99,
                ..good.clone()
            }))
            .0,
            "items[1].ttl_ms"
        );
        let holder = String::new();
        assert_eq!(
            field_and_limit(with(v1::RenewItem {
                holder,
                ..good.clone()
            }))
            .0,
            "items[1].holder"
        );
        assert_eq!(
            field_and_limit(renew(&v1::RenewRequest { items: vec![] })).0,
            "items"
        );
        assert_eq!(
            field_and_limit(renew(&v1::RenewRequest {
                items: vec![good.clone(); 401]
            }))
            .0,
            "items"
        );
        assert_eq!(
            renew(&v1::RenewRequest {
                items: vec![good; 400]
            })
            .unwrap()
            .len(),
            400
        );
    }

    #[test]
    fn the_next_page_starts_after_the_last_name() {
        let request = |prefix: &str, page_size, page_token: &str| v1::ListRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.to_owned(),
            after_token: 0,
        };
        let validated = list(&request("jobs/", 0, "jobs%2F1")).unwrap();
        assert_eq!(validated.page_size, LIST_PAGE_DEFAULT);
        assert_eq!(validated.after.unwrap().as_str(), "jobs/1");
        assert_eq!(
            field_and_limit(list(&request("jobs/", 0, "other"))).0,
            "page_token"
        );
        assert_eq!(
            field_and_limit(list(&request("", 0, "%00"))).0,
            "page_token"
        );
        assert_eq!(
            field_and_limit(list(&request("", 1_001, ""))).0,
            "page_size"
        );
        assert_eq!(
            field_and_limit(list(&request(&"é".repeat(161), 0, ""))).0,
            "prefix"
        );
        assert!(list(&request(&"é".repeat(160), 1_000, "")).is_ok());
    }
}
