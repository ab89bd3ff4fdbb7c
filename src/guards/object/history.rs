//! Finds out whether a put that the store refused had already been applied.
//!
//! `object_store` repeats a put after a 5xx status or a closed connection. If the first request was applied,
//! the second fails its condition, just as if another writer had been first. The bytes cannot tell these
//! cases apart: another caller may have sent the same ones, and a newer holder may have replaced them.
//!
//! So each write has a random id, and an object's metadata lists its latest writes, each with the version
//! that it replaced. The list only explains a refusal. No token is admitted because of it, and an object
//! without one is valid.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{Mutex, MutexGuard, PoisonError},
};

use fencepost_core::token::TokenValue;
use object_store::{Attribute, Attributes, UpdateVersion};

/// Only letters: Azure allows no hyphen, and some proxies drop headers with an underscore.
const METADATA_KEY: &str = "fencepostwrites";

/// The number of writes in a list. They take 1,408 bytes, of the 2 KB that S3 allows for metadata.
const WRITES_MAX: usize = 64;

/// The length of an entry and its comma: 8 hexadecimal digits for the replaced version, a colon, and 12 for
/// the id.
const ENTRY_BYTES: usize = 22;

/// The latest writes of an object, the newest first, as they are stored.
#[derive(Debug, Clone, Default)]
pub(super) struct History(String);

impl History {
    /// Empty if the metadata has no list, as after a write of an older release.
    pub(super) fn of(attributes: &Attributes) -> Self {
        let text = attributes.get(&Attribute::Metadata(METADATA_KEY.into()));
        let text = text.filter(|text| text.is_ascii());
        Self(text.map(|text| text.to_string()).unwrap_or_default())
    }

    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split(',').filter_map(|entry| entry.split_once(':'))
    }
}

/// The puts of one call.
#[derive(Debug)]
pub(super) struct Attempts {
    id: String,
    token: TokenValue,
    /// The versions on which puts were refused that may have been applied anyway.
    in_doubt: Mutex<Vec<String>>,
}

impl Attempts {
    pub(super) fn new(token: TokenValue) -> Self {
        Self {
            // The standard library seeds it from the operating system, and changes it for each call.
            id: format!("{:012x}", RandomState::new().hash_one(token.get()) >> 16),
            token,
            in_doubt: Mutex::default(),
        }
    }

    /// The metadata of a put that replaces this version, which has this history.
    pub(super) fn attributes(&self, replaced: Option<(&UpdateVersion, &History)>) -> Attributes {
        let mut text = format!("{}:{}", digest(replaced.map(|old| old.0)), self.id);
        if let Some((_, History(older))) = replaced.filter(|(_, history)| !history.0.is_empty()) {
            text.push(',');
            text.push_str(older);
            text.truncate(WRITES_MAX * ENTRY_BYTES - 1);
        }
        Attributes::from_iter([(Attribute::Metadata(METADATA_KEY.into()), text)])
    }

    /// Records that the store refused a put on this version.
    pub(super) fn record_refusal(&self, expected: Option<&UpdateVersion>) {
        self.in_doubt().push(digest(expected));
    }

    /// Returns true if an object with this mark and history shows that one of the puts was applied. Otherwise
    /// stops doubting those that it shows were not.
    pub(super) fn resolve(&self, mark: TokenValue, history: &History) -> bool {
        let mut in_doubt = self.in_doubt();
        if in_doubt.is_empty() {
            return false;
        }
        if history.entries().any(|(_, id)| id == self.id) {
            return true;
        }
        // An applied put would have raised the mark, and only one write replaces a version.
        in_doubt.retain(|version| {
            mark >= self.token && history.entries().all(|(replaced, _)| replaced != version)
        });
        false
    }

    /// Whether a refused put may have been applied.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.in_doubt().is_empty()
    }

    fn in_doubt(&self) -> MutexGuard<'_, Vec<String>> {
        self.in_doubt.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A short name for a version, or for the absence of an object.
fn digest(version: Option<&UpdateVersion>) -> String {
    let parts = version.into_iter().flat_map(|it| [&it.e_tag, &it.version]);
    let crc = parts
        .flatten()
        .fold(0, |crc, part| crc32c::crc32c_append(crc, part.as_bytes()));
    format!("{crc:08x}")
}
