//! Reads and writes PEM files.

use std::{
    fs::{self, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use fencepost_core::{input_file, limits::PEM_FILE_BYTES_MAX};
use fencepost_tls::pem;
use rustls::pki_types::CertificateDer;

use super::gitignore;
use crate::output::exit::{Failure, UNEXPECTED, USAGE};

/// A certificate and its key: `NAME.pem` and `NAME-key.pem`.
pub(crate) struct Pair {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

impl Pair {
    pub(crate) fn new(directory: &Path, name: &str) -> Self {
        Self {
            certificate: directory.join(format!("{name}.pem")),
            key: directory.join(format!("{name}-key.pem")),
        }
    }

    /// The pair that has this certificate.
    pub(crate) fn of_certificate(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?.strip_suffix(".pem")?;
        Some(Self::new(path.parent()?, name))
    }

    /// Writes both files, and makes Git ignore the key. Replaces existing ones only if `force` is set.
    pub(crate) fn write(&self, certificate: &str, key: &str, force: bool) -> Result<(), Failure> {
        if !force
            && let Some(existing) = [&self.key, &self.certificate]
                .into_iter()
                .find(|p| p.exists())
        {
            return Err(exists(existing));
        }
        write(&self.key, key, 0o600, force)?;
        gitignore::add(&self.key);
        write(&self.certificate, certificate, 0o644, force)
    }
}

fn exists(path: &Path) -> Failure {
    Failure::new(USAGE, format_args!("{} exists already", path.display())).hint(
        "Choose another name with --out, or replace the certificate and its key with --force.",
    )
}

/// Writes a complete file or none, because nodes read their files at any time.
pub(crate) fn write(
    path: &Path,
    content: impl AsRef<[u8]>,
    mode: u32,
    force: bool,
) -> Result<(), Failure> {
    write_as(None, path, content.as_ref(), mode, force)
}

/// Like [`write()`]. `owner` is the user and the group of the file.
pub(crate) fn write_as(
    owner: Option<(u32, u32)>,
    path: &Path,
    content: &[u8],
    mode: u32,
    force: bool,
) -> Result<(), Failure> {
    let directory = path.parent().unwrap_or(Path::new("."));
    let fail = |error: std::io::Error| {
        Failure::new(
            UNEXPECTED,
            format_args!("cannot write {}: {error}", path.display()),
        )
    };
    fs::create_dir_all(directory).map_err(fail)?;
    let file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(directory);
    let mut file = file.map_err(fail)?;
    if let Some((user, group)) = owner {
        std::os::unix::fs::fchown(&file, Some(user), Some(group)).map_err(fail)?;
    }
    file.write_all(content).map_err(fail)?;
    file.as_file().sync_all().map_err(fail)?;
    let saved = match force {
        true => file.persist(path),
        false => file.persist_noclobber(path),
    };
    match saved {
        Ok(_) => {
            // Not every directory can be opened and synced.
            let _ = fs::File::open(directory).and_then(|directory| directory.sync_all());
            Ok(())
        }
        Err(error) if error.error.kind() == std::io::ErrorKind::AlreadyExists => Err(exists(path)),
        Err(error) => Err(fail(error.error)),
    }
}

/// Reads a PEM file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    input_file::read(path, PEM_FILE_BYTES_MAX).map_err(|error| {
        Failure::new(
            USAGE,
            format_args!("{}: it cannot be read: {error}", path.display()),
        )
    })
}

/// Reads at least one certificate.
pub(crate) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    pem::certificates(&read(path)?)
        .map_err(|why| Failure::new(USAGE, format_args!("{}: {why}", path.display())))
}
