//! Reads certificates and keys from PEM files.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use fencepost_core::{input_file, limits::PEM_FILE_BYTES_MAX, pem, secrets};
use tokio_rustls::rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use webpki::EndEntityCert;

use crate::{causes, certificate::Certificate, keys};

/// How often the files are compared with those in use. Notifications of the file system would miss secrets that
/// Kubernetes replaces.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The PEM files of a node or a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CAs whose certificates this program accepts.
    pub ca: PathBuf,
    /// This program's certificate, followed by its intermediate CAs if it has any, and the file with its key.
    /// A node needs them; a client may go without.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// How often the files are compared with those in use. Changed files are used once two comparisons have
    /// found the same contents, so that half of a change is never used.
    pub check_interval: Duration,
}

/// A file cannot be used. The message says which one, why, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub(crate) fn new(message: impl AsRef<str>) -> Self {
        Self(secrets::hide(message.as_ref()))
    }
}

/// The contents of all files.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Contents {
    ca: Vec<u8>,
    certificate: Option<(Vec<u8>, Vec<u8>)>,
}

/// The contents of the files that are pipes.
pub(crate) type Pipes = BTreeMap<PathBuf, Vec<u8>>;

/// What the files contain.
pub(crate) struct Credentials {
    pub(crate) roots: Arc<RootCertStore>,
    /// The same CAs, with their dates.
    pub(crate) cas: Vec<CertificateDer<'static>>,
    pub(crate) certificate: Option<OwnCertificate>,
    /// The parts of the files that have no effect.
    pub(crate) warnings: Vec<String>,
}

pub(crate) struct OwnCertificate {
    /// The certificate, followed by its intermediate CAs.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
}

impl TlsFiles {
    /// The files of a program without a certificate.
    pub fn new(ca: impl Into<PathBuf>) -> Self {
        Self {
            ca: ca.into(),
            certificate: None,
            check_interval: CHECK_INTERVAL,
        }
    }

    /// Adds this program's certificate and its key.
    #[must_use]
    pub fn certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.certificate = Some((certificate.into(), key.into()));
        self
    }

    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        self.read_with(read)
    }

    /// Like [`Self::read`], and also returns what can be read only once.
    pub(crate) fn read_first(&self) -> Result<(Contents, Pipes), TlsError> {
        let mut pipes = Pipes::new();
        let contents = self.read_with(|path| {
            let bytes = read(path)?;
            if path.metadata().is_ok_and(|file| !file.is_file()) {
                pipes.insert(path.to_owned(), bytes.clone());
            }
            Ok(bytes)
        })?;
        Ok((contents, pipes))
    }

    /// Like [`Self::read`], but refuses new pipes: waiting for one could stop all further comparisons.
    pub(crate) fn read_again(&self, pipes: &Pipes) -> Result<Contents, TlsError> {
        self.read_with(|path| {
            if let Some(bytes) = pipes.get(path) {
                return Ok(bytes.clone());
            }
            input_file::require_regular(path).map_err(|error| unreadable(path, &error))?;
            read(path)
        })
    }

    fn read_with(
        &self,
        mut read: impl FnMut(&Path) -> Result<Vec<u8>, TlsError>,
    ) -> Result<Contents, TlsError> {
        let certificate = match &self.certificate {
            Some((certificate, key)) => Some((read(certificate)?, read(key)?)),
            None => None,
        };
        let ca = read(&self.ca)?;
        Ok(Contents { ca, certificate })
    }

    pub(crate) fn parse(&self, contents: &Contents) -> Result<Credentials, TlsError> {
        let mut parsed = pem::parse_leniently(&contents.ca, |ca| self.parse_cas(ca))?;
        if let Some((paths, (chain, key))) =
            self.certificate.as_ref().zip(contents.certificate.as_ref())
        {
            let (own, warnings) = parse_own(paths, chain, key)?;
            parsed.certificate = Some(own);
            parsed.warnings.extend(warnings);
        }
        Ok(parsed)
    }

    fn parse_cas(&self, bytes: &[u8]) -> Result<Credentials, TlsError> {
        let mut roots = RootCertStore::empty();
        let mut warnings = Vec::new();
        let cas = certificates(&self.ca, bytes, &mut warnings)?;
        warn_of_key_usages(&self.ca, &cas, 1, &mut warnings);
        for (ca, place) in cas.iter().zip(1..) {
            roots.add(ca.clone()).map_err(|error| {
                let why = causes::describe_converted(&error).unwrap_or_else(|| error.to_string());
                unusable(&self.ca, &format!("one of its CAs: {why}"))
            })?;
            if let Err(webpki::Error::UnsupportedCriticalExtension) = EndEntityCert::try_from(ca) {
                warnings.push(format!(
                    "{}: CA {place} has a critical extension that fencepost cannot check; only name constraints \
                     restrict a trusted CA",
                    self.ca.display()
                ));
            }
        }
        Ok(Credentials {
            roots: Arc::new(roots),
            cas,
            warnings,
            certificate: None,
        })
    }

    /// The error for a certificate that cannot be used.
    pub(crate) fn certificate_error(&self, why: &str) -> TlsError {
        let path = self.certificate.as_ref().map_or(&self.ca, |(path, _)| path);
        unusable(path, why)
    }
}

/// Returns a certificate with its key, and the warnings about them.
fn parse_own(
    (path, key_path): &(PathBuf, PathBuf),
    chain: &[u8],
    key: &[u8],
) -> Result<(OwnCertificate, Vec<String>), TlsError> {
    let parse = |chain: &[u8], key: &[u8]| {
        let mut warnings = Vec::new();
        let chain = certificates(path, chain, &mut warnings)?;
        warn_of_key_usages(path, &chain, 2, &mut warnings);
        let (key, signer) = keys::parse(key).map_err(|why| unusable(key_path, &why))?;
        keys::check_chain(&chain, &*signer).map_err(|why| unusable(path, &why))?;
        Ok((OwnCertificate { chain, key }, warnings))
    };
    let separated = parse(&pem::separate_blocks(chain), &pem::separate_blocks(key));
    // Releases skip a block that does not start a line. It may be unusable, or a former certificate before the present one.
    let released_first = CertificateDer::from_pem_slice(chain).ok();
    match &separated {
        Ok((own, _)) if own.chain.first() == released_first.as_ref() => separated,
        _ => parse(chain, key).or(separated),
    }
}

/// Releases accept these certificates, so this is no error. `first_ca` counts from 1.
fn warn_of_key_usages(
    path: &Path,
    certificates: &[CertificateDer<'_>],
    first_ca: usize,
    warnings: &mut Vec<String>,
) {
    for (der, place) in certificates.iter().zip(1..) {
        let certificate = Certificate::parse(der);
        if let Some(usage) = certificate.and_then(|it| it.missing_key_usage(place >= first_ca)) {
            warnings.push(format!(
                "{}: the key usage of certificate {place} lacks {usage}; fencepost does not enforce this, but other \
                 clients may refuse it",
                path.display()
            ));
        }
    }
}

fn unusable(path: &Path, why: &str) -> TlsError {
    TlsError::new(format!("cannot use {}: {why}", path.display()))
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    if path.as_os_str().is_empty() {
        return Err(TlsError::new(
            "a certificate and its key need each other: name both files",
        ));
    }
    input_file::read_unmarked(path, PEM_FILE_BYTES_MAX).map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &io::Error) -> TlsError {
    TlsError::new(format!("cannot read {}: {error}", path.display()))
}

/// Returns the certificates in a file, at least one. Adds a warning if the parser has skipped any.
fn certificates(
    path: &Path,
    bytes: &[u8],
    warnings: &mut Vec<String>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let all = all.map_err(|_| unusable(path, pem::MALFORMED))?;
    if all.is_empty() {
        return Err(unusable(path, "it contains no certificate in PEM format"));
    }
    let text = String::from_utf8_lossy(bytes);
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let boundaries = lines.flat_map(|line| line.matches("CERTIFICATE-----"));
    if boundaries.count() > 2 * all.len() {
        warnings.push(format!(
            "{}: only {} of its certificates can be read; each must be complete, and start with the line \
             -----BEGIN CERTIFICATE-----",
            path.display(),
            all.len()
        ));
    }
    Ok(all)
}
