//! Finds when the CAs of a certificate stop being accepted. For the crates of fencepost only.
//!
//! rustls ignores the dates of trusted CAs, but OpenSSL checks them, and with it curl and the Python client. So the chain is
//! built as OpenSSL builds it:
//!
//! * An issuer must have the right name *and* key. Other CAs in the file do not count.
//! * A trusted CA comes before one that is sent with the certificate, even if only the latter is valid.
//! * Among several, the first one that is valid counts. So a CA that was renewed with its key takes over from the old one.
//! * The chain continues above a trusted intermediate CA, if the issuer of that one is trusted too.

use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::certificate::Certificate;

/// How long before its end a certificate causes warnings, in seconds.
pub const EXPIRY_WARNING_S: u64 = 30 * 24 * 60 * 60;

/// Ends the search among CAs that have signed each other. webpki accepts no longer chain.
const CAS_MAX: usize = 7;

/// A CA in the chain of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChainCa {
    /// Its common name.
    pub name: String,
    /// Whether it is in the file of the trusted CAs. Otherwise it follows the certificate.
    pub is_trusted: bool,
    /// Its place there, from 1.
    pub place: usize,
    /// Its first second, since 1970.
    pub not_before: u64,
    /// Its last second, since 1970.
    pub not_after: u64,
}

/// A certificate with the CAs that may have signed it.
pub struct Chain<'a> {
    own: Option<Certificate<'a>>,
    sent: Vec<Candidate<'a>>,
    trusted: Vec<Candidate<'a>>,
}

type Candidate<'a> = (Certificate<'a>, ChainCa);

impl<'a> Chain<'a> {
    /// `sent` is the certificate, followed by its intermediate CAs. Malformed certificates are left out.
    #[must_use]
    pub fn new(sent: &'a [CertificateDer<'_>], trusted: &'a [CertificateDer<'_>]) -> Self {
        let own = sent.first().and_then(|der| Certificate::parse(der));
        let mut sent = candidates(sent, false);
        // Clients use their own copy of a root.
        sent.retain(|(certificate, ca)| ca.place > 1 && !certificate.is_root());
        let trusted = candidates(trusted, true);
        Self { own, sent, trusted }
    }

    /// The last second of the certificate itself, since 1970.
    pub(crate) fn not_after(&self) -> Option<u64> {
        self.own.as_ref().map(|own| own.not_after)
    }

    /// The CAs that a client uses at `time`, in seconds since 1970, beginning with the issuer of the certificate.
    #[must_use]
    pub fn cas_at(&self, time: u64) -> Vec<&ChainCa> {
        let mut cas: Vec<&ChainCa> = Vec::new();
        let mut next = self.own.as_ref();
        while let Some(child) = next.filter(|child| cas.len() < CAS_MAX && !child.is_root()) {
            let is_trusted = cas.last().is_some_and(|ca| ca.is_trusted);
            let sent = if is_trusted { &[] } else { &self.sent[..] };
            let issuer = find_issuer(&self.trusted, child, time);
            let issuer = issuer.or_else(|| find_issuer(sent, child, time));
            cas.extend(issuer.map(|(_, ca)| ca));
            next = issuer.map(|(certificate, _)| certificate);
        }
        cas
    }

    /// The first CA to expire without another one to take over, which may have happened before `now`. `None` if no issuer
    /// is known.
    #[must_use]
    pub fn first_ca_to_expire(&self, now: u64) -> Option<ChainCa> {
        // If several end together, the highest one must be replaced first.
        let first_at = |time| {
            let from_root = self.cas_at(time).into_iter().rev();
            from_root.min_by_key(|ca| ca.not_after)
        };
        let mut first = first_at(now)?;
        while first.not_after >= now {
            match first_at(first.not_after + 1) {
                Some(next) if next.not_after > first.not_after => first = next,
                _ => break,
            }
        }
        Some(first.clone())
    }
}

fn candidates<'a>(file: &'a [CertificateDer<'_>], is_trusted: bool) -> Vec<Candidate<'a>> {
    let parsed = file.iter().zip(1..).filter_map(|(der, place)| {
        let certificate = Certificate::parse(der)?;
        let ca = ChainCa {
            name: certificate.name(),
            is_trusted,
            place,
            not_before: certificate.not_before,
            not_after: certificate.not_after,
        };
        Some((certificate, ca))
    });
    parsed.collect()
}

/// The first issuer that is valid at `time`, or else the last one to have expired, or else one that is not valid yet.
fn find_issuer<'c, 'a>(
    candidates: &'c [Candidate<'a>],
    child: &Certificate<'_>,
    time: u64,
) -> Option<&'c Candidate<'a>> {
    let issuers = candidates.iter().filter(|(it, _)| it.has_signed(child));
    // Of equal elements, the last one is the maximum.
    issuers
        .rev()
        .max_by_key(|(it, _)| (it.not_before <= time, it.not_after.min(time)))
}
