//! The location of a resource's object, and how to read it.

use std::sync::Arc;

use bytes::Bytes;
use fencepost_core::guard::Mark;
use fencepost_core::resource::ResourceName;
use object_store::{
    Error, GetOptions, GetRange, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt as _,
    UpdateVersion, path::Path,
};

use crate::{
    frame::{Damage, HEADER_BYTES_MAX, Header},
    naming::path_segments,
};

use super::{Head, ObjectError, PrefixedStore, history::History};

/// The longest key in bytes that S3, GCS and Azure all accept.
const KEY_BYTES_MAX: usize = 1024;

impl PrefixedStore {
    pub(super) fn new(store: Arc<dyn ObjectStore>, prefix: &str) -> Result<Self, ObjectError> {
        let prefix = parse_path(prefix)?;
        Ok(Self { store, prefix })
    }

    /// Prefix, percent-encoded name, `.value`.
    pub(super) fn location(&self, resource: &ResourceName) -> Result<Path, ObjectError> {
        self.object_path(&path_segments(resource).join("/"))
    }

    /// A location below the prefix.
    pub(super) fn object_path(&self, name: &str) -> Result<Path, ObjectError> {
        let location = parse_path(&format!("{}/{name}", self.prefix))?;
        if location.as_ref().len() > KEY_BYTES_MAX {
            return Err(invalid_location(
                location.as_ref(),
                format!("it has more than {KEY_BYTES_MAX} bytes, percent-encoded"),
            ));
        }
        Ok(location)
    }

    /// Reads the header and the version of an object, atomically, from its first bytes.
    pub(super) async fn read_header(
        &self,
        resource: &ResourceName,
    ) -> Result<Option<Head>, ObjectError> {
        let location = self.location(resource)?;
        let options = GetOptions {
            range: Some(GetRange::Bounded(0..HEADER_BYTES_MAX as u64)),
            ..GetOptions::default()
        };
        let got = match self.store.get_opts(&location, options).await {
            Ok(got) => got,
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(self.read_error(&location, error).await),
        };
        let (total, version) = (got.meta.size, version(&got.meta));
        let history = History::of(&got.attributes);
        let head = got.bytes().await?;
        let header = Header::parse(&head, resource).and_then(|header| {
            header.check_length(total)?;
            Ok(header)
        });
        Ok(Some(Head {
            header: header.map_err(damage_error(&location))?,
            version,
            history,
        }))
    }

    /// Stores report a range request for an empty object in different ways. An empty object has no mark.
    async fn read_error(&self, location: &Path, error: Error) -> ObjectError {
        match self.store.head(location).await {
            Ok(meta) if meta.size == 0 => damage_error(location)(Damage::NoMark),
            _ => error.into(),
        }
    }

    /// Reads the value of an object, its mark and its version, atomically.
    pub(super) async fn value(
        &self,
        resource: &ResourceName,
    ) -> Result<Option<(Bytes, Mark, UpdateVersion)>, ObjectError> {
        let location = self.location(resource)?;
        let got: GetResult = match self.store.get(&location).await {
            Ok(got) => got,
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let version = version(&got.meta);
        let mut bytes = got.bytes().await?;
        let header = Header::parse(&bytes, resource).map_err(damage_error(&location))?;
        let value = bytes.split_off(header.bytes);
        header
            .check_value(&value)
            .map_err(damage_error(&location))?;
        Ok(Some((value, header.mark(), version)))
    }
}

/// The version that a conditional put compares. Each store uses one of the two fields.
pub(super) fn version(meta: &ObjectMeta) -> UpdateVersion {
    UpdateVersion {
        e_tag: meta.e_tag.clone(),
        version: meta.version.clone(),
    }
}

fn damage_error(location: &Path) -> impl Fn(Damage) -> ObjectError {
    let location = location.to_string();
    move |damage| ObjectError::Damaged {
        location: location.clone(),
        damage,
    }
}

fn parse_path(location: &str) -> Result<Path, ObjectError> {
    Path::parse(location).map_err(|error| invalid_location(location, error.to_string()))
}

fn invalid_location(location: &str, reason: String) -> ObjectError {
    ObjectError::Location {
        location: location.chars().take(80).collect(),
        reason,
    }
}
