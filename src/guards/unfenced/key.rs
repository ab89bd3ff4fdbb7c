//! Idempotency keys, which identify calls at a service that cannot compare tokens.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use fencepost_core::sequencer::Sequencer;

use super::operation::Operation;

/// Most services accept this; Stripe, for example, accepts keys of up to 255 characters.
const BYTES_DEFAULT: usize = 255;

/// The longest key that is recorded, in bytes, even if the service accepts longer ones.
pub const KEY_BYTES_MAX: usize = 1_024;

/// The prefix of a shortened key. A readable one contains no equals sign.
const SHORTENED: &str = "blake3=";

/// A key under which a service does a call at most once: `issuer@resource:token`, or
/// `issuer@resource:token:operation`.
///
/// Names are percent-encoded except for ASCII letters and digits and `- . _ ~` (and `/` in a resource). So a
/// key is visible ASCII, has no `@` or `:` except between its parts, and differs for any two calls. If it would be
/// longer than the service accepts, the key is `blake3=` and the 64 hexadecimal digits of the BLAKE3 hash of
/// the readable one.
///
/// Calls that were recorded before version 0.3 keep their keys, which lack `issuer@`, and so never equal a new one.
/// Take the key of a recorded call from its [`Call`](super::Call), instead of computing it again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IdempotencyKey(Arc<str>);

/// The format in which a service accepts keys. Do not change it while calls may be open; recorded calls keep
/// their keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyFormat(FormatKind);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FormatKind {
    UpTo { bytes_max: usize },
    Uuid,
}

/// The limit is too low for any text key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "keys of at most {bytes_max} bytes are too short for a hash, which takes {}: use `KeyFormat::uuid`, which takes 36",
    KeyFormat::BYTES_MIN
)]
pub struct KeyTooShort {
    /// The limit that was given.
    pub bytes_max: usize,
}

impl KeyFormat {
    /// The lowest limit for [`KeyFormat::up_to`]: a shortened key has this many bytes.
    pub const BYTES_MIN: usize = SHORTENED.len() + 64;

    /// Readable keys, shortened if they would have more than `bytes_max` bytes, or more than
    /// [`KEY_BYTES_MAX`].
    ///
    /// # Errors
    ///
    /// [`KeyTooShort`] below [`KeyFormat::BYTES_MIN`].
    pub const fn up_to(bytes_max: usize) -> Result<Self, KeyTooShort> {
        if bytes_max < Self::BYTES_MIN {
            return Err(KeyTooShort { bytes_max });
        }
        Ok(Self(FormatKind::UpTo { bytes_max }))
    }

    /// UUIDs (RFC 9562, version 8) with 122 bits of the hash, for services that accept nothing else, or at
    /// most 36 bytes.
    #[must_use]
    pub const fn uuid() -> Self {
        Self(FormatKind::Uuid)
    }
}

impl Default for KeyFormat {
    /// Readable keys of at most 255 bytes.
    fn default() -> Self {
        let bytes_max = BYTES_DEFAULT;
        Self(FormatKind::UpTo { bytes_max })
    }
}

impl IdempotencyKey {
    /// The key of a new call. It is the same for the same grant and operation, and for no other.
    #[must_use]
    pub fn new(sequencer: &Sequencer, operation: &Operation, format: KeyFormat) -> Self {
        let (resource, token) = (sequencer.resource.line_encoded(), sequencer.token);
        let issuer = sequencer.issuer.line_encoded();
        let readable = match operation {
            Operation::Only => format!("{issuer}@{resource}:{token}"),
            Operation::Named(name) => format!("{issuer}@{resource}:{token}:{}", name.encoded()),
        };
        let hash = || blake3::hash(readable.as_bytes());
        Self(match format.0 {
            FormatKind::UpTo { bytes_max } if readable.len() <= bytes_max.min(KEY_BYTES_MAX) => {
                readable.into()
            }
            FormatKind::UpTo { .. } => format!("{SHORTENED}{}", hash().to_hex()).into(),
            FormatKind::Uuid => uuid(hash().as_bytes()).into(),
        })
    }

    /// A key from a stored record.
    pub(super) fn from_stored(text: &str) -> Self {
        Self(text.into())
    }

    /// The key as it is sent: visible ASCII.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The text is not a valid idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an idempotency key must have 1 to {KEY_BYTES_MAX} bytes of visible ASCII")]
pub struct KeyError;

impl FromStr for IdempotencyKey {
    type Err = KeyError;

    /// Accepts a key that the program has stored itself, to find its call again.
    fn from_str(text: &str) -> Result<Self, KeyError> {
        let fits = (1..=KEY_BYTES_MAX).contains(&text.len());
        match fits && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            true => Ok(Self::from_stored(text)),
            false => Err(KeyError),
        }
    }
}

/// Formats sixteen bytes of a hash as a UUID of version 8, the one for custom formats.
fn uuid(hash: &[u8; 32]) -> String {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&hash[..16]);
    bytes[6] = (bytes[6] & 0x0f) | 0x80;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    [0..4, 4..6, 6..8, 8..10, 10..16]
        .map(|group| hex::encode(&bytes[group]))
        .join("-")
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(resource: &str, token: u64, operation: &Operation, format: KeyFormat) -> String {
        let sequencer = Sequencer {
            issuer: "prod".parse().unwrap(),
            resource: resource.parse().unwrap(),
            token: token.try_into().unwrap(),
        };
        let key = IdempotencyKey::new(&sequencer, operation, format);
        assert!(key.as_str().bytes().all(|byte| byte.is_ascii_graphic()));
        key.to_string()
    }

    #[test]
    fn a_key_is_issuer_resource_token_operation() {
        let format = KeyFormat::default();
        let capture = Operation::named("capture").unwrap();
        assert_eq!(
            key("accounts/1", 7, &Operation::Only, format),
            "prod@accounts/1:7"
        );
        assert_eq!(
            key("accounts/1", 7, &capture, format),
            "prod@accounts/1:7:capture"
        );
        let odd = Operation::named("a:b %").unwrap();
        assert_eq!(key("ä:1", 7, &odd, format), "prod@%C3%A4%3A1:7:a%3Ab%20%25");
    }

    #[test]
    fn different_calls_never_share_a_key() {
        let named = |name| Operation::named(name).unwrap();
        let calls = [
            ("a", 7, Operation::Only),
            ("a:7", 7, Operation::Only),
            ("a%3A7", 7, Operation::Only),
            ("a", 77, Operation::Only),
            ("a", 7, named("7")),
            ("a", 7, named("7:7")),
            ("a:7", 7, named("7")),
            ("A", 7, Operation::Only),
            ("blake3=a", 7, Operation::Only),
        ];
        for format in [KeyFormat::default(), KeyFormat::uuid()] {
            let keys = calls
                .iter()
                .map(|(resource, token, operation)| key(resource, *token, operation, format));
            let keys: std::collections::BTreeSet<_> = keys.collect();
            assert_eq!(keys.len(), calls.len(), "{keys:?}");
        }
    }

    #[test]
    fn two_issuers_never_share_a_key() {
        let long = "a".repeat(160);
        let short = KeyFormat::up_to(KeyFormat::BYTES_MIN).unwrap();
        for format in [KeyFormat::default(), short, KeyFormat::uuid()] {
            let key = |grant: &str| {
                let sequencer = format!("{grant}{long}:7").parse().unwrap();
                IdempotencyKey::new(&sequencer, &Operation::Only, format)
            };
            assert_ne!(key("prod:"), key("staging:"));
        }
        let key = |grant: &str| {
            IdempotencyKey::new(
                &grant.parse().unwrap(),
                &Operation::Only,
                KeyFormat::default(),
            )
        };
        assert_ne!(key("a%40b:c:7"), key("a:b%40c:7"));
    }

    #[test]
    fn a_key_beyond_the_services_limit_is_a_hash() {
        let long = "日".repeat(160);
        let hashed = key(&long, 7, &Operation::Only, KeyFormat::default());
        assert_eq!(hashed.len(), KeyFormat::BYTES_MIN);
        assert!(hashed.starts_with("blake3="), "{hashed}");
        let other = key(&long, 8, &Operation::Only, KeyFormat::default());
        assert_ne!(hashed, other);
        // At the limit it is still readable.
        let format = KeyFormat::up_to(KeyFormat::BYTES_MIN).unwrap();
        let name = "a".repeat(KeyFormat::BYTES_MIN - "prod@:7".len());
        assert_eq!(
            key(&name, 7, &Operation::Only, format),
            format!("prod@{name}:7")
        );
        assert!(key(&format!("{name}a"), 7, &Operation::Only, format).starts_with("blake3="));
        assert!(KeyFormat::up_to(KeyFormat::BYTES_MIN - 1).is_err());
    }

    /// Programs look up keys years after they stored them.
    #[test]
    fn keys_never_change() {
        let long = "日".repeat(160);
        let format = KeyFormat::default();
        assert_eq!(
            key(&long, 7, &Operation::Only, format),
            "blake3=41e96e601cf7cc7ead1155fa7b3e8799a582c56adea9892546d5a4260bc3bf56"
        );
        assert_eq!(
            key("accounts/1", 7, &Operation::Only, KeyFormat::uuid()),
            "86399595-efa7-8106-95f6-f56d3d8e3571"
        );
    }
}
