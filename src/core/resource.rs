//! Names of resources, holders and issuers, and the reason for a revocation.
//!
//! A name has a bounded length, no control characters and no whitespace at either end. Names are compared
//! exactly: there is no case folding and no Unicode normalisation, so the NFC and NFD spellings of a word are
//! two names. HTTP headers and gRPC metadata allow only ASCII and carry names percent-encoded.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use percent_encoding::{
    AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::limits::{
    CALLER_CHARS_MAX, HOLDER_CHARS_MAX, ISSUER_NAME_CHARS_MAX, REASON_CHARS_MAX,
    RESOURCE_NAME_CHARS_MAX,
};

/// Percent-encodes everything but the unreserved characters of RFC 3986, section 2.3.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Percent-encodes all but visible ASCII, `%`, and the characters that separate or quote in header lists (RFC
/// 9110, section 5.6).
const IN_HEADERS: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'%')
    .add(b',')
    .add(b';')
    .add(b'"')
    .add(b'\\');

/// As [`ENCODED`], but keeps the slash, which is common in names and separates nothing in a sequencer's line.
const IN_LINES: &AsciiSet = &ENCODED.remove(b'/');

/// Why text is not a valid name. The message names the field and never repeats the text, which may be huge.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The text is empty.
    #[error("{field} is empty: it needs 1 to {limit} characters")]
    Empty {
        /// The rejected field.
        field: &'static str,
        /// The limit, in Unicode scalar values.
        limit: usize,
    },
    /// The text has too many Unicode scalar values.
    #[error("{field} is too long: it may have at most {limit} characters (Unicode scalar values)")]
    TooLong {
        /// The rejected field.
        field: &'static str,
        /// The limit, in Unicode scalar values.
        limit: usize,
    },
    /// The text contains a control character, such as a line break or a tab.
    #[error(
        "{field} has the control character U+{code:04X} at character {position}: control characters are not allowed"
    )]
    Control {
        /// The rejected field.
        field: &'static str,
        /// The code point of the control character.
        code: u32,
        /// The position of the character, from 1.
        position: usize,
    },
    /// The text begins or ends with whitespace.
    #[error("{field} begins or ends with a blank: remove it, or quote the name differently")]
    Blank {
        /// The rejected field.
        field: &'static str,
    },
    /// A `%` without two hexadecimal digits, or bytes that are not UTF-8.
    #[error("{field} is not percent-encoded UTF-8")]
    Encoding {
        /// The rejected field.
        field: &'static str,
    },
}

/// Applies the rules that all names share.
fn check(field: &'static str, text: &str, limit: usize) -> Result<(), NameError> {
    if text.is_empty() {
        return Err(NameError::Empty { field, limit });
    }
    // Stops at the limit, so that a megabyte of text costs no more than a long name.
    if text.chars().nth(limit).is_some() {
        return Err(NameError::TooLong { field, limit });
    }
    if let Some((at, control)) = text.chars().enumerate().find(|(_, c)| c.is_control()) {
        return Err(NameError::Control {
            field,
            code: u32::from(control),
            position: at + 1,
        });
    }
    if text.starts_with(char::is_whitespace) || text.ends_with(char::is_whitespace) {
        return Err(NameError::Blank { field });
    }
    Ok(())
}

/// Whether each `%` has two hexadecimal digits. Decoders accept others unchanged, which would give a name two
/// spellings.
fn is_well_escaped(text: &str) -> bool {
    text.split('%').skip(1).all(|escape| {
        let digits = escape.as_bytes();
        digits.len() >= 2 && digits[..2].iter().all(u8::is_ascii_hexdigit)
    })
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $field:literal, $limit:ident) => {
        $(#[$doc])*
        ///
        /// Clones share the text. Names are ordered by their UTF-8 bytes.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Validates the text.
            pub fn new(text: impl AsRef<str> + Into<Arc<str>>) -> Result<Self, NameError> {
                check($field, text.as_ref(), $limit)?;
                Ok(Self(text.into()))
            }

            /// Returns the text unchanged.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// Percent-encodes the name for the path or query of a URL (RFC 3986).
            #[must_use]
            pub fn percent_encoded(&self) -> String {
                utf8_percent_encode(&self.0, ENCODED).to_string()
            }

            /// Encodes the name for HTTP headers and gRPC metadata: only what a header cannot carry is
            /// percent-encoded.
            #[must_use]
            pub fn header_encoded(&self) -> String {
                utf8_percent_encode(&self.0, IN_HEADERS).to_string()
            }

            /// Encodes the name for a line whose parts are separated by colons.
            #[must_use]
            pub fn line_encoded(&self) -> String {
                utf8_percent_encode(&self.0, IN_LINES).to_string()
            }

            /// Decodes any of the percent-encoded forms.
            pub fn from_percent_encoded(text: &str) -> Result<Self, NameError> {
                let error = NameError::Encoding { field: $field };
                if !is_well_escaped(text) {
                    return Err(error);
                }
                match percent_decode_str(text).decode_utf8() {
                    Ok(decoded) => Self::new(&*decoded),
                    Err(_) => Err(error),
                }
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)
                    .and_then(|text| Self::new(text).map_err(de::Error::custom))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&*self.0, f)
            }
        }

        impl FromStr for $name {
            type Err = NameError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Self::new(text)
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    };
}

name! {
    /// The name of a locked resource: 1 to 160 Unicode scalar values.
    ResourceName, "resource", RESOURCE_NAME_CHARS_MAX
}

name! {
    /// The name of a lock holder: 1 to 80 Unicode scalar values.
    Holder, "holder", HOLDER_CHARS_MAX
}

name! {
    /// The configured name of a token issuer: 1 to 80 Unicode scalar values.
    ///
    /// Unlike the cluster id it survives a restore. Tokens are comparable only within one issuer and
    /// resource.
    IssuerName, "issuer", ISSUER_NAME_CHARS_MAX
}

name! {
    /// Why an operator revoked a grant: 1 to 200 Unicode scalar values. For display only.
    RevokeReason, "reason", REASON_CHARS_MAX
}

name! {
    /// The name of a caller in the access file: 1 to 24 Unicode scalar values.
    CallerName, "caller", CALLER_CHARS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_at_the_limit_passes_and_one_more_does_not() {
        for unit in ["a", "é", "🦀"] {
            assert!(ResourceName::new(unit.repeat(160)).is_ok());
            let error = ResourceName::new(unit.repeat(161)).unwrap_err();
            assert_eq!(
                error,
                NameError::TooLong {
                    field: "resource",
                    limit: 160
                }
            );
            assert!(Holder::new(unit.repeat(80)).is_ok());
            assert_eq!(
                Holder::new(unit.repeat(81)),
                Err(NameError::TooLong {
                    field: "holder",
                    limit: 80
                })
            );
        }
        assert!(ResourceName::new("x".repeat(1 << 20)).is_err());
    }

    #[test]
    fn odd_texts_are_refused_by_name_of_field_and_limit() {
        assert_eq!(
            ResourceName::new("").unwrap_err().to_string(),
            "resource is empty: it needs 1 to 160 characters"
        );
        let control = Holder::new("a\0b").unwrap_err().to_string();
        assert_eq!(
            control,
            "holder has the control character U+0000 at character 2: control characters are not allowed"
        );
        for text in ["a\nb", "\ta", "a\u{7f}", "a\u{85}b"] {
            assert!(
                matches!(ResourceName::new(text), Err(NameError::Control { .. })),
                "{text:?}"
            );
        }
        for text in [" a", "a ", " ", "\u{a0}a", "a\u{2003}"] {
            assert_eq!(
                ResourceName::new(text),
                Err(NameError::Blank { field: "resource" }),
                "{text:?}"
            );
        }
    }

    #[test]
    fn names_are_otherwise_exact() {
        for text in ["a b", "/jobs/1", "日本語", "שלום", "🦀", "A", "100%"] {
            assert_eq!(ResourceName::new(text).unwrap().as_str(), text);
        }
        let (nfc, nfd) = ("caf\u{e9}", "cafe\u{301}");
        assert_ne!(
            ResourceName::new(nfc).unwrap(),
            ResourceName::new(nfd).unwrap()
        );
    }

    #[test]
    fn percent_encoding_goes_both_ways() {
        let name = ResourceName::new("jobs/nächtlich 100%").unwrap();
        assert_eq!(name.percent_encoded(), "jobs%2Fn%C3%A4chtlich%20100%25");
        assert_eq!(
            ResourceName::from_percent_encoded(&name.percent_encoded()).unwrap(),
            name
        );
        assert_eq!(
            ResourceName::from_percent_encoded("%ff"),
            Err(NameError::Encoding { field: "resource" })
        );
        for text in ["%", "100%", "%4", "%zz", "a%4ä"] {
            let read = ResourceName::from_percent_encoded(text);
            assert!(matches!(read, Err(NameError::Encoding { .. })), "{text}");
        }
        let odd = ResourceName::new("a,b;\"c\"\\ d%/e:f ü").unwrap();
        for encoded in [
            odd.header_encoded(),
            odd.line_encoded(),
            odd.percent_encoded(),
        ] {
            assert_eq!(ResourceName::from_percent_encoded(&encoded).unwrap(), odd);
        }
        assert!(matches!(
            ResourceName::from_percent_encoded("a%0Ab"),
            Err(NameError::Control { .. })
        ));
    }
}
