//! How long a certificate is accepted: until it expires, or one of the CAs in its chain.

use std::path::Path;

use fencepost_tls::chain::{Chain, ChainCa, EXPIRY_WARNING_S};
use rustls::pki_types::CertificateDer;
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;

use crate::text::time::date;

/// The start or the end of a CA.
pub(crate) struct CaDate {
    pub(crate) at: OffsetDateTime,
    /// Its name, and where it is.
    pub(crate) ca: String,
}

/// What limits the validity of the CAs in a chain.
#[derive(Default)]
pub(crate) struct CaValidity {
    /// The first one to expire, if any is known.
    pub(crate) end: Option<CaDate>,
    /// One that is not valid yet.
    start: Option<CaDate>,
}

impl CaValidity {
    /// `sent` is a certificate with its intermediate CAs, and `trusted` the CAs of the clients. Both come with their source.
    pub(crate) fn new(
        sent: (&Path, &[CertificateDer<'_>]),
        trusted: (&Path, &[CertificateDer<'_>]),
        now: OffsetDateTime,
    ) -> Self {
        let now = u64::try_from(now.unix_timestamp()).unwrap_or_default();
        let date_of = |ca: &ChainCa, seconds: u64| {
            let (source, all) = if ca.is_trusted { trusted } else { sent };
            let ca = match all.len() {
                1 => format!("{:?} ({})", ca.name, source.display()),
                _ => format!(
                    "{:?} ({}, certificate {})",
                    ca.name,
                    source.display(),
                    ca.place
                ),
            };
            let at = OffsetDateTime::from_unix_timestamp(seconds.try_into().ok()?).ok()?;
            Some(CaDate { at, ca })
        };
        let chain = Chain::new(sent.1, trusted.1);
        let early = chain.cas_at(now).into_iter().find(|ca| ca.not_before > now);
        let first = chain.first_ca_to_expire(now);
        Self {
            end: first.and_then(|ca| date_of(&ca, ca.not_after)),
            start: early.and_then(|ca| date_of(ca, ca.not_before)),
        }
    }

    /// Why the CAs are not valid at `now`.
    pub(crate) fn problem(&self, now: OffsetDateTime) -> Option<String> {
        match (&self.start, &self.end) {
            (_, Some(CaDate { at, ca })) if *at < now => {
                Some(format!("its CA {ca} has expired on {}", date(*at)))
            }
            (Some(CaDate { at, ca }), _) => {
                Some(format!("its CA {ca} becomes valid on {}", date(*at)))
            }
            _ => None,
        }
    }

    /// How long `certificate` is valid with these CAs, or why it is not.
    pub(crate) fn describe(
        &self,
        certificate: &X509Certificate<'_>,
        now: OffsetDateTime,
    ) -> Result<String, String> {
        let start = certificate.validity().not_before.to_datetime();
        let own_end = certificate.validity().not_after.to_datetime();
        let own_problem = match () {
            () if now < start => Some(format!("it becomes valid on {}", date(start))),
            () if now > own_end => Some(format!("it has expired on {}", date(own_end))),
            () => None,
        };
        let problems = Vec::from_iter(own_problem.into_iter().chain(self.problem(now)));
        if !problems.is_empty() {
            return Err(problems.join(", and "));
        }
        let until = |end| {
            format!(
                "until {}, for {} more days",
                date(end),
                (end - now).whole_days()
            )
        };
        Ok(match self.end_until(own_end) {
            Some(CaDate { at, ca }) => format!("{}: then its CA {ca} expires", until(*at)),
            None => until(own_end),
        })
    }

    /// What to replace, if the end is so near that nodes warn of it.
    pub(crate) fn warning(
        &self,
        certificate: &X509Certificate<'_>,
        now: OffsetDateTime,
    ) -> Option<&'static str> {
        let own_end = certificate.validity().not_after.to_datetime();
        let (end, warning) = match self.end_until(own_end) {
            Some(ca) => (ca.at, "its CA expires soon: replace the CA"),
            None => (own_end, "it expires soon: replace it"),
        };
        let left = u64::try_from((end - now).whole_seconds()).ok()?;
        (left <= EXPIRY_WARNING_S && end >= now).then_some(warning)
    }

    /// The CA that ends first, unless the certificate ends earlier. If both end together, a new certificate does not help.
    fn end_until(&self, own_end: OffsetDateTime) -> Option<&CaDate> {
        self.end.as_ref().filter(|ca| ca.at <= own_end)
    }
}

/// Returns the place of the trusted CA that a certificate leads to.
#[cfg(feature = "node")]
pub(crate) fn find_ca(
    sent: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
) -> Option<usize> {
    let chain = Chain::new(sent, trusted);
    let ca = chain.cas_at(0).into_iter().find(|ca| ca.is_trusted)?;
    Some(ca.place)
}
