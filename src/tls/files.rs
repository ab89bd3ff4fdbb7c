//! Reads certificates and keys from PEM files.

use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use fencepost_core::{input_file, limits::PEM_FILE_BYTES_MAX, secrets};
use tokio_rustls::rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer},
};

use crate::{causes, keys, pem};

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
    preloaded: Option<Preloaded>,
}

/// The result of [`TlsFiles::preload`].
#[derive(Clone, PartialEq, Eq)]
struct Preloaded(Contents, Pipes);

impl fmt::Debug for Preloaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Preloaded").finish_non_exhaustive()
    }
}

/// A file cannot be used. The message says which one, why, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct TlsError {
    message: String,
    file: Option<PathBuf>,
}

impl TlsError {
    pub(crate) fn new(message: impl AsRef<str>) -> Self {
        Self {
            message: secrets::hide(message.as_ref()),
            file: None,
        }
    }

    fn about(file: &Path, message: String) -> Self {
        Self {
            file: Some(file.to_owned()),
            ..Self::new(message)
        }
    }

    /// Returns whether the error is about this file.
    #[must_use]
    pub fn is_about(&self, file: &Path) -> bool {
        self.file.as_deref() == Some(file)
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
            preloaded: None,
        }
    }

    /// Adds this program's certificate and its key.
    #[must_use]
    pub fn certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.certificate = Some((certificate.into(), key.into()));
        self
    }

    /// Reads and checks the files now. Whatever is opened with the result starts with these contents if the files cannot be
    /// used at that time: a pipe is empty by then, and a forked child may have given up its privileges.
    ///
    /// # Errors
    ///
    /// Which file cannot be used, and why.
    pub fn preload(mut self) -> Result<Self, TlsError> {
        let (contents, pipes) = self.read_first()?;
        self.parse(&contents)?;
        self.preloaded = Some(Preloaded(contents, pipes));
        Ok(self)
    }

    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        self.read_with(read)
    }

    /// Like [`Self::read`], and also returns what can be read only once.
    pub(crate) fn read_first(&self) -> Result<(Contents, Pipes), TlsError> {
        if let Some(Preloaded(earlier, pipes)) = &self.preloaded {
            let current = self.read_again(pipes).ok();
            let usable = current.filter(|contents| self.parse(contents).is_ok());
            return Ok((usable.unwrap_or_else(|| earlier.clone()), pipes.clone()));
        }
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
        let cas = pem::certificates(&contents.ca).map_err(|why| unusable(&self.ca, &why))?;
        let mut roots = RootCertStore::empty();
        for ca in &cas {
            roots.add(ca.clone()).map_err(|error| {
                let why = causes::describe_converted(&error).unwrap_or_else(|| error.to_string());
                unusable(&self.ca, &format!("one of its CAs: {why}"))
            })?;
        }
        let certificate = match (&self.certificate, &contents.certificate) {
            (Some(paths), Some((chain, key))) => Some(parse_own(paths, chain, key)?),
            _ => None,
        };
        Ok(Credentials {
            roots: Arc::new(roots),
            cas,
            certificate,
        })
    }

    /// The error for a certificate that cannot be used.
    pub(crate) fn certificate_error(&self, why: &str) -> TlsError {
        let path = self.certificate.as_ref().map_or(&self.ca, |(path, _)| path);
        unusable(path, why)
    }
}

fn parse_own(
    (path, key_path): &(PathBuf, PathBuf),
    chain: &[u8],
    key: &[u8],
) -> Result<OwnCertificate, TlsError> {
    let chain = pem::certificates(chain).map_err(|why| unusable(path, &why))?;
    let (key, signer) = keys::parse(key).map_err(|why| unusable(key_path, &why))?;
    keys::check_chain(&chain, &*signer).map_err(|why| unusable(path, &why))?;
    Ok(OwnCertificate { chain, key })
}

fn unusable(path: &Path, why: &str) -> TlsError {
    TlsError::about(path, format!("cannot use {}: {why}", path.display()))
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    if path.as_os_str().is_empty() {
        return Err(TlsError::new(
            "a certificate and its key need each other: name both files",
        ));
    }
    input_file::read(path, PEM_FILE_BYTES_MAX).map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &io::Error) -> TlsError {
    TlsError::about(path, format!("cannot read {}: {error}", path.display()))
}
