//! A bundle is a tar archive with the five files of one node.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use fencepost_core::input_file;
use fencepost_server::config::{Config, Sources};
use fencepost_tls::pem;
use rustls::pki_types::CertificateDer;

use crate::os::unit::CONFIG_DIR;
use crate::output::console;
use crate::output::exit::{Failure, USAGE};

// The paths are relative to `CONFIG_DIR`.
pub(super) const SETTINGS: &str = "node.toml";
pub(super) const CA: &str = "node/ca.pem";
pub(super) const CERTIFICATE: &str = "node/node.pem";
pub(super) const KEY: &str = "node/node-key.pem";
pub(super) const ACCESS: &str = "node/access.toml";

/// In the order of their installation. The settings are last, so a machine that has them has all files.
pub(super) const FILES: [&str; 5] = [CA, KEY, CERTIFICATE, ACCESS, SETTINGS];

/// The settings that name the other files.
pub(super) const FILE_SETTINGS: [(&str, &str); 4] = [
    ("tls-ca", CA),
    ("tls-cert", CERTIFICATE),
    ("tls-key", KEY),
    ("access-file", ACCESS),
];

/// More than a node accepts for all five files together.
pub(super) const BYTES_MAX: u64 = 64 << 20;

/// The group name in the archive's headers. Without it, a machine that still has 0.2.0 would form a cluster unasked.
const NEVER_FORMS: &str = "fencepost-formed";

pub(super) fn installed_path(file: &str) -> PathBuf {
    Path::new(CONFIG_DIR).join(file)
}

#[derive(Clone)]
pub(super) struct Bundle {
    /// The text of each of [`FILES`].
    pub(super) files: BTreeMap<&'static str, String>,
    /// When the bundle was made, in seconds since 1970.
    pub(super) created: u64,
}

impl Bundle {
    /// Reads the bundle that a new one is compared with, if there is one. Warns if it is unreadable.
    pub(super) fn read_earlier(path: &Path) -> io::Result<Option<Self>> {
        match path.exists().then(|| Self::read(path)).transpose() {
            Ok(earlier) => Ok(earlier),
            Err(failure) => {
                let why = failure.message();
                let warning = format!("the new bundle is not compared with the last one: {why}");
                console::warn([warning]).map(|()| None)
            }
        }
    }

    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let fail = |why: String| {
            Failure::new(USAGE, format_args!("{} {why}", path.display()))
                .hint("Copy the file HOST.tar that `fencepost cluster init` has written for this machine.")
        };
        let bytes = input_file::read(path, BYTES_MAX);
        let bytes = bytes.map_err(|error| fail(format!("cannot be read: {error}")))?;
        // The errors of the library quote the input, which may be a key.
        Self::from_tar(&bytes).ok_or_else(|| fail("is not a complete bundle".to_owned()))
    }

    /// Whether the bundle in this file has the mark [`NEVER_FORMS`]. The first bundles of 0.2.0 lack it.
    pub(super) fn never_forms(path: &Path) -> bool {
        let read_mark = || {
            let mut archive = tar::Archive::new(std::fs::File::open(path).ok()?);
            let first = archive.entries().ok()?.next()?.ok()?;
            Some(first.header().groupname_bytes()? == NEVER_FORMS.as_bytes())
        };
        read_mark().unwrap_or(false)
    }

    /// Accepts only the known names, and unpacks nothing to the disk.
    fn from_tar(bytes: &[u8]) -> Option<Self> {
        let (mut files, mut created) = (BTreeMap::new(), 0);
        for entry in tar::Archive::new(bytes).entries().ok()? {
            let entry = entry.ok()?;
            let is_named = |name: &&str| *entry.path_bytes() == *name.as_bytes();
            let (name, size) = (FILES.into_iter().find(is_named)?, entry.size());
            created = entry.header().mtime().ok()?;
            let text = io::read_to_string(entry).ok();
            files.insert(name, text.filter(|text| text.len() as u64 == size)?);
        }
        (files.len() == FILES.len()).then_some(Self { files, created })
    }

    pub(super) fn to_tar(&self) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, text) in &self.files {
            let mut header = tar::Header::new_ustar();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(self.created);
            header.set_groupname(NEVER_FORMS)?;
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        archive.into_inner()
    }

    /// The contents of [`SETTINGS`] or [`ACCESS`]. [`Self::check`] reports invalid ones.
    pub(super) fn table(&self, file: &str) -> toml::Table {
        self.files[file].parse().unwrap_or_default()
    }

    pub(super) fn setting(&self, key: &str) -> Option<String> {
        Some(self.table(SETTINGS).get(key)?.as_str()?.to_owned())
    }

    /// The certificates in [`CA`] or [`CERTIFICATE`]. [`Self::check`] reports malformed ones.
    pub(super) fn certificates(&self, file: &str) -> Vec<CertificateDer<'static>> {
        pem::certificates(self.files[file].as_bytes()).unwrap_or_default()
    }

    /// Validates the files as a starting node does. Returns the configuration and its warnings. Errors call the file
    /// with the settings `settings_name`.
    pub(super) fn check(&self, settings_name: &str) -> Result<(Config, Vec<String>), Failure> {
        let copies = tempfile::tempdir()?;
        let prefix = format!("{}/", copies.path().display());
        let mut sources = Sources {
            file: Some((settings_name.to_owned(), self.files[SETTINGS].clone())),
            ..Sources::default()
        };
        for (setting, file) in FILE_SETTINGS {
            let copy = file.replace("node/", &prefix);
            std::fs::write(&copy, &self.files[file])?;
            sources.flags.insert(setting.to_owned(), copy);
        }
        let shorten = |text: String| text.replace(&prefix, "");
        let config = Config::from_sources(&sources).map_err(|errors| {
            let failure = Failure::new(USAGE, "a node would not start with these files");
            let errors = errors.0.iter().map(|error| shorten(error.to_string()));
            errors.fold(failure, Failure::hint)
        })?;
        let warnings = config.warnings().into_iter().map(shorten).collect();
        Ok((config, warnings))
    }
}
