//! Reads the body of a request. Each error names the field and its limit.
//!
//! An unknown or repeated field is an error, because a misspelled `ttl_ms` must not become the default. The methods check
//! what they share with gRPC, such as the name of the resource.

use std::{fmt, ops::RangeInclusive};

use bytes::Bytes;
use fencepost_core::input_file::BYTE_ORDER_MARK;
use fencepost_core::{
    grant::ClusterId,
    limits::{
        CALLER_CHARS_MAX, HOLDER_CHARS_MAX, LIST_PAGE_MAX, TTL_MS_DEFAULT, TTL_MS_MAX, TTL_MS_MIN,
    },
    resource::Holder,
    token::TokenValue,
};
use fencepost_proto::{failure::Failure, v1};
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::Value;

use crate::api::{
    base::{no_leader, validate},
    transport::Api,
};

/// HTTP/1 has no pings, so a waiter that has died may keep its position for this long.
const WAIT_MS_MAX: u64 = 10 * 60 * 1_000;

/// A holder is the name of the caller, `/`, this name, `:` and 16 digits.
const NAME_CHARS_MAX: usize = HOLDER_CHARS_MAX - CALLER_CHARS_MAX - 18;

const DEFAULT_NAME: &str = "http";

/// The field with which any call can pin its cluster.
const CLUSTER_ID: &str = "cluster_id";

/// How much of an unknown field an error repeats.
const QUOTED_CHARS_MAX: usize = 40;

#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    Acquire,
    Renew,
    Release,
    Resume,
    Admit,
    Inspect,
    List,
}

/// The request of an [`Operation`].
#[derive(Debug)]
pub(super) enum Input {
    Acquire(v1::AcquireRequest),
    Renew(v1::RenewItem),
    Release(v1::RenewItem),
    Resume(v1::ResumeRequest),
    Admit(v1::AdmitRequest),
    Inspect(v1::InspectRequest),
    List(v1::ListRequest),
}

impl Operation {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "acquire" => Self::Acquire,
            "renew" => Self::Renew,
            "release" => Self::Release,
            "resume" => Self::Resume,
            "admit" => Self::Admit,
            "inspect" => Self::Inspect,
            "list" => Self::List,
            _ => return None,
        })
    }

    /// The fields besides [`CLUSTER_ID`].
    fn fields(self) -> &'static [&'static str] {
        match self {
            Self::Acquire => &["resource", "ttl_ms", "wait_ms", "name", "request_id"],
            Self::Renew | Self::Release => &["resource", "holder", "token", "issuer", "valid_ms"],
            Self::Resume => &[
                "resource",
                "holder",
                "token",
                "issuer",
                "valid_ms",
                "ttl_ms",
                "request_id",
            ],
            // A lease is a valid request.
            Self::Admit => &["issuer", "resource", "token", "once", "holder", "valid_ms"],
            Self::Inspect => &["resource"],
            Self::List => &["prefix", "page_size", "page_token"],
        }
    }

    pub(super) fn parse(self, body: &[u8], api: &Api) -> Result<Input, Failure> {
        let mut fields = Fields::parse(body, self.fields())?;
        if let Some(id) = fields.text(CLUSTER_ID)? {
            check_cluster(&id, api)?;
        }
        let subject = match self {
            Self::List => "prefix",
            _ => "resource",
        };
        let resource = required(subject, fields.text(subject)?)?;
        fields.number("valid_ms", 0..=i64::MAX.unsigned_abs())?;
        Ok(match self {
            Self::Acquire => Input::Acquire(acquire(resource, fields, api)?),
            Self::Renew => Input::Renew(lease(resource, fields, api)?),
            Self::Release => Input::Release(lease(resource, fields, api)?),
            Self::Resume => Input::Resume(resume(resource, fields, api)?),
            Self::Admit => {
                fields.text("holder")?;
                Input::Admit(v1::AdmitRequest {
                    resource,
                    issuer: required("issuer", fields.text("issuer")?)?,
                    token: fields.token()?,
                    once: fields.flag("once")?,
                })
            }
            Self::Inspect => Input::Inspect(v1::InspectRequest {
                resource,
                ..Default::default()
            }),
            Self::List => Input::List(list(resource, fields)?),
        })
    }
}

/// A node never leaves its cluster, and forwards calls only to it. So this check also covers the leader.
fn check_cluster(pinned: &str, api: &Api) -> Result<(), Failure> {
    let pinned: ClusterId = pinned.parse().map_err(|_| {
        let limit = "must be 32 hexadecimal digits, as `fencepost status` prints them";
        Failure::invalid(CLUSTER_ID, limit)
    })?;
    match api.node.cluster_id().parse::<ClusterId>() {
        Ok(own) if own == pinned => Ok(()),
        Ok(_) => {
            let limit = "must be the id of this node's cluster, which is a different one: check that all addresses \
                         lead to your cluster, and see \"Pinned applications\" in docs/repairing-a-cluster.md";
            Err(Failure::invalid(CLUSTER_ID, limit))
        }
        // The call must not wait for a leader, because this node may join any cluster meanwhile.
        Err(_) => {
            let why = "this node belongs to no cluster yet, so it cannot check cluster_id: retry, or use another node";
            Err(no_leader(None, Some(why.to_owned())))
        }
    }
}

/// Each request id gets its own holder, because a holder would take over its own lock.
fn acquire(resource: String, mut fields: Fields, api: &Api) -> Result<v1::AcquireRequest, Failure> {
    let name = fields.text("name")?;
    let name = name.as_deref().unwrap_or(DEFAULT_NAME);
    if name.chars().count() > NAME_CHARS_MAX || Holder::new(name).is_err() {
        let limit = format!(
            "must have 1 to {NAME_CHARS_MAX} characters, no control characters, and no blank at either end"
        );
        return Err(Failure::invalid("name", limit));
    }
    let (request_id, attempt) = request_id(&mut fields, api)?;
    let hash = blake3::hash(&request_id).to_hex();
    let ttl_ms = fields.number("ttl_ms", TTL_MS_MIN..=TTL_MS_MAX)?;
    Ok(v1::AcquireRequest {
        resource,
        holder: format!("{name}:{}", &hash[..16]),
        ttl_ms: ttl_ms.unwrap_or(TTL_MS_DEFAULT),
        wait_ms: fields.number("wait_ms", 0..=WAIT_MS_MAX)?.unwrap_or(0),
        request_id,
        attempt,
        asked_at: None,
        // The node claims each grant for the caller.
        accepts_uncommitted: true,
    })
}

/// A lease is a ticket.
fn resume(resource: String, mut fields: Fields, api: &Api) -> Result<v1::ResumeRequest, Failure> {
    let (request_id, attempt) = request_id(&mut fields, api)?;
    let ttl_ms = fields.number("ttl_ms", TTL_MS_MIN..=TTL_MS_MAX)?;
    Ok(v1::ResumeRequest {
        resource,
        holder: required("holder", fields.text("holder")?)?,
        token: fields.token()?,
        issuer: required("issuer", fields.text("issuer")?)?,
        ttl_ms: ttl_ms.unwrap_or(TTL_MS_DEFAULT),
        request_id,
        attempt,
    })
}

fn list(prefix: String, mut fields: Fields) -> Result<v1::ListRequest, Failure> {
    let page_size = fields.number("page_size", 1..=LIST_PAGE_MAX as u64)?;
    Ok(v1::ListRequest {
        prefix,
        page_size: page_size.and_then(|it| it.try_into().ok()).unwrap_or(0),
        page_token: fields.text("page_token")?.unwrap_or_default(),
        after_token: 0,
    })
}

/// Also returns the attempt: 0 says that there may be earlier copies.
fn request_id(fields: &mut Fields, api: &Api) -> Result<(Bytes, u32), Failure> {
    Ok(match fields.text("request_id")? {
        Some(id) => (parse_uuid(&id)?, 0),
        None => (api.backend.new_request_id(), 1),
    })
}

/// Two callers with the same id would share a lock. So this refuses what people make up, such as the name of a job, and
/// the zeros of an id that was never set.
fn parse_uuid(text: &str) -> Result<Bytes, Failure> {
    let groups: Vec<_> = text.split('-').collect();
    let has_lengths =
        |lengths: &[usize]| groups.iter().map(|it| it.len()).eq(lengths.iter().copied());
    let digits = groups.concat();
    let is_uuid = (has_lengths(&[8, 4, 4, 4, 12]) || has_lengths(&[32]))
        && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    match u128::from_str_radix(&digits, 16) {
        Ok(id @ 1..) if is_uuid => Ok(Bytes::copy_from_slice(&id.to_be_bytes())),
        _ => Err(Failure::invalid(
            "request_id",
            "must be a new random UUID, or 32 random hexadecimal digits",
        )),
    }
}

/// A renewal sets no TTL, so that renewals cannot shorten each other.
fn lease(resource: String, mut fields: Fields, api: &Api) -> Result<v1::RenewItem, Failure> {
    let holder = required("holder", fields.text("holder")?)?;
    // The method would report these as fields of a list.
    validate::resource("", &resource)?;
    validate::holder("", &holder)?;
    if fields
        .text("issuer")?
        .is_some_and(|issuer| issuer != api.node.issuer())
    {
        let limit =
            "must be the issuer of this cluster: send the lease to the cluster that it is from";
        return Err(Failure::invalid("issuer", limit));
    }
    Ok(v1::RenewItem {
        resource,
        holder,
        token: fields.token()?,
        ttl_ms: 0,
        finished: false,
    })
}

fn required<T>(name: &str, value: Option<T>) -> Result<T, Failure> {
    value.ok_or_else(|| Failure::invalid(name, "is required"))
}

/// The members of a JSON object, in their order. A field that is `null` counts as absent.
struct Fields(Vec<(String, Value)>);

impl Fields {
    fn parse(body: &[u8], known: &[&str]) -> Result<Self, Failure> {
        // The clients ignore the same characters around a ticket.
        let is_padding = |c: char| c.is_whitespace() || c == BYTE_ORDER_MARK;
        let trimmed = std::str::from_utf8(body).map(|text| text.trim_matches(is_padding));
        let body = trimmed.map_or(body, str::as_bytes);
        let fields: Fields = serde_json::from_slice(body).map_err(|error| {
            let mut failure = Failure::invalid("body", "must be a JSON object in UTF-8");
            // The other errors repeat the value.
            if !error.is_data() {
                failure.message = format!("{failure}: {error}");
            }
            failure
        })?;
        for (n, (name, _)) in fields.0.iter().enumerate() {
            if name != CLUSTER_ID && !known.contains(&name.as_str()) {
                let name: String = name.chars().take(QUOTED_CHARS_MAX).collect();
                let limit = format!(
                    "is not a field of this call, which has {}, {CLUSTER_ID}",
                    known.join(", ")
                );
                return Err(Failure::invalid(name, limit));
            }
            if fields.0[..n].iter().any(|(earlier, _)| earlier == name) {
                return Err(Failure::invalid(name, "must appear only once"));
            }
        }
        Ok(fields)
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        let (_, value) = self.0.iter_mut().find(|(known, _)| known == name)?;
        Some(value.take()).filter(|value| !value.is_null())
    }

    fn text(&mut self, name: &str) -> Result<Option<String>, Failure> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(Failure::invalid(name, "must be a string")),
        }
    }

    fn flag(&mut self, name: &str) -> Result<bool, Failure> {
        let flag = self.take(name).map_or(Some(false), |value| value.as_bool());
        flag.ok_or_else(|| Failure::invalid(name, "must be true or false"))
    }

    /// Accepts `1500.0`, which many languages write for 1.5 * 1000.
    fn number(&mut self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, Failure> {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        let whole = || value.as_f64()?.to_string().parse().ok();
        let number = value.as_u64().or_else(whole);
        number
            .filter(|number| range.contains(number))
            .map(Some)
            .ok_or_else(|| {
                let (min, max) = range.into_inner();
                let limit = format!("must be a whole number from {min} to {max}, without quotes");
                Failure::invalid(name, limit)
            })
    }

    fn token(&mut self) -> Result<u64, Failure> {
        let token = TokenValue::deserialize(required("token", self.take("token"))?);
        let limit = "must be a string of digits, from 1 to 2^63 - 1";
        Ok(token.map_err(|_| Failure::invalid("token", limit))?.get())
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Fields(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some(member) = members.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
