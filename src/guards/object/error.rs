//! Errors of guarded objects.

use fencepost_core::resource::ResourceName;

use super::{
    super::{file::FileError, frame::Damage},
    VALUE_BYTES_MAX,
};

/// A failure of guarded objects, as opposed to a [`Refusal`](crate::Refusal).
///
/// After [`ObjectError::Store`] from a write, the value may have been stored, complete and with its mark.
/// Repeating the call with the same sequencer is always safe.
#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    /// The store failed, or was unreachable.
    #[error("the object store failed: {0}")]
    Store(#[from] object_store::Error),
    /// The store does not support conditional puts.
    #[error("{store} cannot fence: {reason}")]
    Unfit {
        /// The name of the store.
        store: String,
        /// What is missing, and what to do.
        reason: &'static str,
    },
    /// This guard did not write the object, or it is damaged. The guard leaves it alone and admits nothing
    /// for its resource, because the mark is unknown.
    #[error("object {location} is damaged: {damage}")]
    Damaged {
        /// The location of the object.
        location: String,
        /// What is wrong with it.
        damage: Damage,
    },
    /// A prefix or a resource name does not give a valid location.
    #[error("\"{location}\" cannot be the location of an object: {reason}")]
    Location {
        /// The location, cut to 80 characters.
        location: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The value exceeds the size limit.
    #[error("the value for \"{resource}\" has {found} bytes, and the limit is {VALUE_BYTES_MAX}")]
    TooLong {
        /// The resource.
        resource: ResourceName,
        /// Its length in bytes.
        found: usize,
    },
    /// The lock of a local directory failed; see [`FileError::may_retry`].
    #[error(transparent)]
    Lock(#[from] FileError),
}
