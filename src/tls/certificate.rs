//! Reads the dates, the names and the signature of an X.509 certificate (RFC 5280, section 4.1).
//!
//! webpki drops the dates of a trusted CA, and a complete parser would add to the build of every client. What is read here
//! only leads to warnings: it never decides who is accepted.

use tokio_rustls::rustls::pki_types::SubjectPublicKeyInfoDer;
use webpki::RawPublicKeyEntity;

use crate::provider;

/// The DER tags of the optional version and extensions, of the serial number in an authority key identifier, and of a time
/// with two digits for the year.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const ISSUER_SERIAL: u8 = 0x82;
const UTC_TIME: u8 = 0x17;

/// The object identifier of the common name (2.5.4.3).
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// The object identifier of the authority key identifier (2.5.29.35).
const AUTHORITY_KEY: &[u8] = &[0x55, 0x1d, 0x23];

/// The object identifier of the key usage (2.5.29.15).
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];

/// A certificate of any version. Times are in seconds since 1970.
pub(crate) struct Certificate<'a> {
    pub(crate) not_before: u64,
    pub(crate) not_after: u64,
    serial: &'a [u8],
    issuer: &'a [u8],
    extensions: &'a [u8],
    subject: &'a [u8],
    key: &'a [u8],
    signed: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut parts = elements(elements(der).next()?.contents);
        let (signed, signature) = (parts.next()?, parts.nth(1)?);
        let mut fields = elements(signed.contents).skip_while(|field| field.tag == VERSION);
        let serial = fields.next()?.contents;
        // The algorithm comes between them.
        let issuer = fields.nth(1)?.contents;
        let mut validity = elements(fields.next()?.contents);
        Some(Self {
            not_before: parse_time(&validity.next()?)?,
            not_after: parse_time(&validity.next()?)?,
            serial,
            issuer,
            subject: fields.next()?.contents,
            key: fields.next()?.whole,
            extensions: fields
                .find(|field| field.tag == EXTENSIONS)
                .map_or(&[], |extensions| extensions.contents),
            signed: signed.whole,
            // The first byte counts the unused bits.
            signature: signature.contents.get(1..)?,
        })
    }

    /// Whether `child` names this certificate as its issuer, and was signed with its key.
    pub(crate) fn has_signed(&self, child: &Certificate<'_>) -> bool {
        let key = SubjectPublicKeyInfoDer::from(self.key);
        let verify = |key: RawPublicKeyEntity<'_>| {
            let mut algorithms = provider().signature_verification_algorithms.all.iter();
            algorithms.any(|algorithm| {
                let verified = key.verify_signature(*algorithm, child.signed, child.signature);
                verified.is_ok()
            })
        };
        self.subject == child.issuer
            && child
                .issuer_serial()
                .is_none_or(|serial| serial == self.serial)
            && RawPublicKeyEntity::try_from(&key).is_ok_and(verify)
    }

    /// With this, OpenSSL accepts no renewed issuer.
    fn issuer_serial(&self) -> Option<&[u8]> {
        let mut fields = elements(extension(self.extensions, AUTHORITY_KEY)?);
        Some(fields.find(|field| field.tag == ISSUER_SERIAL)?.contents)
    }

    /// The key usage that this certificate needs but excludes. webpki does not check it, even if it is critical.
    pub(crate) fn missing_key_usage(&self, is_ca: bool) -> Option<&'static str> {
        let (bit, name) = match is_ca {
            true => (0x04, "keyCertSign"),
            false => (0x80, "digitalSignature"),
        };
        // The first byte counts the unused bits.
        let usages = extension(self.extensions, KEY_USAGE)?.get(1);
        usages
            .is_none_or(|usages| usages & bit == 0)
            .then_some(name)
    }

    pub(crate) fn is_root(&self) -> bool {
        self.has_signed(self)
    }

    /// The common name of the subject, or else its last attribute.
    pub(crate) fn name(&self) -> String {
        let attributes = elements(self.subject).flat_map(|set| elements(set.contents));
        let attributes = attributes.filter_map(|attribute| {
            let mut parts = elements(attribute.contents);
            Some((parts.next()?.contents, parts.next()?.contents))
        });
        let name = attributes.max_by_key(|(kind, _)| *kind == COMMON_NAME);
        String::from_utf8_lossy(name.unwrap_or_default().1).into_owned()
    }
}

/// Returns the contents of the extension with this identifier.
fn extension<'a>(extensions: &'a [u8], identifier: &[u8]) -> Option<&'a [u8]> {
    let value = elements(elements(extensions).next()?.contents).find_map(|extension| {
        let mut parts = elements(extension.contents);
        (parts.next()?.contents == identifier).then(|| parts.last())?
    })?;
    Some(elements(value.contents).next()?.contents)
}

struct Element<'a> {
    tag: u8,
    contents: &'a [u8],
    /// With the tag and the length.
    whole: &'a [u8],
}

/// The DER elements in `bytes`, up to the first malformed one.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::from_fn(move || {
        let (&[tag, first], rest) = bytes.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x83 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let append = |length, digit: &u8| length * 256 + usize::from(*digit);
                (digits.iter().fold(0, append), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        let whole = &bytes[..bytes.len() - rest.len()];
        bytes = rest;
        Some(Element {
            tag,
            contents,
            whole,
        })
    })
}

/// Parses `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`. A time before 1970 is 0.
fn parse_time(time: &Element<'_>) -> Option<u64> {
    let digits = time.contents.strip_suffix(b"Z")?;
    let pairs = digits.chunks(2).map(|pair| match *pair {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => {
            Some(u64::from((tens - b'0') * 10 + (ones - b'0')))
        }
        _ => None,
    });
    let mut pairs = pairs.collect::<Option<Vec<_>>>()?;
    if time.tag == UTC_TIME {
        pairs.insert(0, if *pairs.first()? < 50 { 20 } else { 19 });
    }
    let [
        century,
        year,
        month @ 1..=12,
        day @ 1..=31,
        hour,
        minute,
        second,
    ] = pairs[..]
    else {
        return None;
    };
    let year = century * 100 + year;
    if year < 1970 {
        return Some(0);
    }
    let leap_days = |until: u64| until / 4 - until / 100 + until / 400;
    let months = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let earlier_months = (1..month).zip(months).map(|(_, days)| days).sum::<u64>();
    let leap_days = leap_days(year - u64::from(month <= 2)) - leap_days(1969);
    let days = (year - 1970) * 365 + leap_days + earlier_months + day - 1;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_times_are_read() {
        for (text, expected) in [
            ("700101000000Z", Some(0)),
            ("500101000000Z", Some(0)),
            ("240229235959Z", Some(1_709_251_199)),
            ("240301000000Z", Some(1_709_251_200)),
            ("491231235959Z", Some(2_524_607_999)),
            ("21000301000000Z", Some(4_107_542_400)),
            ("99991231235959Z", Some(253_402_300_799)),
            ("241301000000Z", None),
            ("240100000000Z", None),
            ("2401010000Z", None),
            ("Z", None),
        ] {
            let time = Element {
                tag: if text.len() == 15 { 0x18 } else { UTC_TIME },
                contents: text.as_bytes(),
                whole: &[],
            };
            assert_eq!(parse_time(&time), expected, "{text}");
        }
    }

    #[test]
    fn an_element_that_is_cut_off_is_not_read() {
        let element = [&[0x30, 0x82, 0x01, 0x00][..], &[0; 256]].concat();
        assert_eq!(elements(&element).count(), 1);
        for length in 0..element.len() {
            assert_eq!(elements(&element[..length]).count(), 0, "{length}");
        }
    }
}
