//! When clients begin to refuse a node's certificate, and the warnings about it.

use std::path::Path;

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use crate::{
    chain::{Chain, ChainCa, EXPIRY_WARNING_S},
    files::TlsFiles,
};

const DAY_S: u64 = 24 * 60 * 60;

/// The end of a certificate and of its CAs. All times are in seconds since 1970.
pub(crate) struct Expiry {
    sent: Vec<CertificateDer<'static>>,
    trusted: Vec<CertificateDer<'static>>,
    own_end: u64,
    first_ca: Option<ChainCa>,
}

impl Expiry {
    pub(crate) fn new(
        sent: Vec<CertificateDer<'static>>,
        trusted: Vec<CertificateDer<'static>>,
    ) -> Self {
        let chain = Chain::new(&sent, &trusted);
        let own_end = chain.not_after().unwrap_or(u64::MAX);
        let first_ca = chain.first_ca_to_expire(UnixTime::now().as_secs());
        Self {
            sent,
            trusted,
            own_end,
            first_ca,
        }
    }

    fn first_ca(&self) -> Option<ChainCa> {
        let now = UnixTime::now().as_secs();
        match &self.first_ca {
            // Its successor may have become valid since the files were read.
            Some(ca) if ca.not_after < now => {
                Chain::new(&self.sent, &self.trusted).first_ca_to_expire(now)
            }
            ca => ca.clone(),
        }
    }

    /// The earliest end among the CAs in use.
    pub(crate) fn ca_end(&self) -> u64 {
        self.first_ca().map_or(self.own_end, |ca| ca.not_after)
    }

    /// The earliest end in the whole chain.
    pub(crate) fn end(&self) -> u64 {
        self.ca_end().min(self.own_end)
    }
}

/// Logs once a day what expires soon or has expired, and at once when that changes.
pub(crate) struct ExpiryLog {
    files: TlsFiles,
    /// When the last warning was logged, for which end, and whether that had passed.
    last: Option<(u64, (u64, bool))>,
}

impl ExpiryLog {
    pub(crate) fn new(files: TlsFiles) -> Self {
        Self { files, last: None }
    }

    pub(crate) fn check(&mut self, expiry: &Expiry) {
        let (now, end) = (UnixTime::now().as_secs(), expiry.end());
        let subject = (end, end < now);
        let is_logged = |(at, logged)| logged == subject && now < at + DAY_S;
        if end > now + EXPIRY_WARNING_S || self.last.is_some_and(is_logged) {
            return;
        }
        self.last = Some((now, subject));
        let days = end.checked_sub(now).map(|left| left / DAY_S);
        // If both end together, a new certificate of the same CA does not help.
        match (expiry.first_ca().filter(|ca| ca.not_after == end), days) {
            (None, Some(days)) => {
                tracing::warn!(days, "this node's TLS certificate expires soon: replace it");
            }
            (None, None) => tracing::error!(
                "this node's TLS certificate has expired: clients refuse this node. Replace the certificate"
            ),
            (Some(ca), Some(days)) => tracing::warn!(
                days,
                ca = ca.name,
                file = %self.file_of(&ca).display(),
                place = ca.place,
                "a CA of this node's TLS certificate expires soon: replace the CA"
            ),
            (Some(ca), None) => tracing::error!(
                ca = ca.name,
                file = %self.file_of(&ca).display(),
                place = ca.place,
                "a CA of this node's TLS certificate has expired: clients that check its dates refuse this node. \
                 Replace the CA"
            ),
        }
    }

    fn file_of(&self, ca: &ChainCa) -> &Path {
        match &self.files.certificate {
            Some((chain, _)) if !ca.is_trusted => chain,
            _ => &self.files.ca,
        }
    }
}
