//! Objects that are replaced only if they are unchanged.

use bytes::Bytes;
use fencepost_core::guard::{
    Mark,
    fenced::{
        CompareAndSwap, ConditionalStore as _, Put, SwapError, Update, Versioned, VersionedStore,
    },
};
use fencepost_core::{resource::ResourceName, sequencer::Sequencer};
use object_store::{Error, PutMode, PutOptions, PutPayload, UpdateVersion, path::Path};

use crate::frame::{NewValue, encode_header};

use super::{
    ObjectError, PrefixedStore,
    history::{Attempts, History},
};

/// Writes by compare-and-swap. Returns false only if the value was certainly not written.
pub(super) async fn update(
    objects: &PrefixedStore,
    update: &Update<'_, NewValue<Bytes>>,
) -> Result<bool, SwapError<ObjectError>> {
    let attempts = &Attempts::new(update.sequencer.token);
    let swap = CompareAndSwap::new(VersionedObjects { objects, attempts });
    let result = swap.conditional_update(update).await;
    if matches!(result, Ok(true) | Err(SwapError::Store(_))) || !attempts.is_in_doubt() {
        return result;
    }
    if let Some(head) = objects.read_header(update.resource).await?
        && attempts.resolve(head.header.sequencer.token, &head.history)
    {
        return Ok(true);
    }
    // A raise writes no value, and its mark has been replaced.
    if !attempts.is_in_doubt() || matches!(update.mutation, NewValue::Keep) {
        return result;
    }
    let message = format!(
        "other writers have changed \"{}\" meanwhile, and it is unknown whether this write was stored \
         before theirs",
        update.resource
    );
    let unknown = Error::Generic {
        store: "conditional put",
        source: message.into(),
    };
    Err(ObjectError::Store(unknown).into())
}

/// The objects as a store with compare-and-swap, for one call.
#[derive(Debug)]
struct VersionedObjects<'a> {
    objects: &'a PrefixedStore,
    attempts: &'a Attempts,
}

/// An object as it was read.
#[derive(Debug)]
struct Revision {
    version: UpdateVersion,
    history: History,
    /// An earlier put of this call was applied.
    has_this_write: bool,
}

impl VersionedStore for VersionedObjects<'_> {
    type Mutation = NewValue<Bytes>;
    type Version = Revision;
    type Error = ObjectError;

    async fn read(
        &self,
        resource: &ResourceName,
    ) -> Result<Option<Versioned<Revision>>, ObjectError> {
        let head = self.objects.read_header(resource).await?;
        Ok(head.map(|head| {
            let mark = head.header.mark();
            Versioned {
                version: Revision {
                    has_this_write: self.attempts.resolve(mark.token, &head.history),
                    version: head.version,
                    history: head.history,
                },
                mark: Some(mark),
            }
        }))
    }

    async fn put_if_version(
        &self,
        put: &Put<'_, NewValue<Bytes>, Revision>,
    ) -> Result<bool, ObjectError> {
        if put.expected.is_some_and(|read| read.has_this_write) {
            return Ok(true);
        }
        let location = self.objects.location(put.resource)?;
        let expected = put.expected.map(|read| &read.version);
        let value = match put.mutation {
            NewValue::Replace(value) => value.clone(),
            NewValue::Keep => match self.objects.value(put.resource).await? {
                // This is not the version that was checked, even if the mark is the same: if each token
                // passes only once, another caller used it.
                Some((_, _, version)) if Some(&version) != expected => return Ok(false),
                Some((_, mark, _)) if mark == *put.mark => return Ok(true),
                Some((value, ..)) => value,
                None => Bytes::new(),
            },
        };
        let replaced = put.expected.map(|read| (&read.version, &read.history));
        let options = PutOptions {
            mode: expected.cloned().map_or(PutMode::Create, PutMode::Update),
            attributes: self.attempts.attributes(replaced),
            ..PutOptions::default()
        };
        let payload = payload(put.resource, put.mark, value);
        match self.put(&location, payload, options).await {
            Ok(()) => Ok(true),
            Err(Error::Precondition { .. } | Error::AlreadyExists { .. }) => {
                self.attempts.record_refusal(expected);
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl VersionedObjects<'_> {
    /// Omits the metadata if the store has none.
    async fn put(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<(), Error> {
        let (store, mode) = (&self.objects.store, options.mode.clone());
        match store.put_opts(location, payload.clone(), options).await {
            Err(Error::NotImplemented { .. } | Error::NotSupported { .. }) => {
                store.put_opts(location, payload, mode.into()).await
            }
            result => result,
        }
        .map(drop)
    }
}

/// The header and the value, as one body of two pieces.
pub(super) fn payload(resource: &ResourceName, mark: &Mark, value: Bytes) -> PutPayload {
    let sequencer = Sequencer {
        issuer: mark.issuer.clone(),
        resource: resource.clone(),
        token: mark.token,
    };
    let header = Bytes::from(encode_header(&sequencer, &value));
    [header, value].into_iter().collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_store::memory::InMemory;

    use super::*;
    use fencepost_core::{resource::IssuerName, token::TokenValue};

    /// Two callers have checked the same mark, and both want to raise it to the same token. The second must
    /// check again, since each token may pass only once.
    #[tokio::test]
    async fn a_mark_that_another_raised_to_the_same_token_is_not_taken_for_ones_own() {
        let objects = PrefixedStore::new(Arc::new(InMemory::new()), "").unwrap();
        let resource = ResourceName::new("account/1").unwrap();
        let mut version = None;
        for token in [5, 6] {
            let mark = Mark {
                issuer: IssuerName::new("bank").unwrap(),
                token: TokenValue::new(token).unwrap(),
            };
            let put = Put {
                resource: &resource,
                mutation: &NewValue::Keep,
                mark: &mark,
                expected: version.as_ref(),
            };
            let attempts = [(); 2].map(|()| Attempts::new(mark.token));
            let [store, other] = attempts.each_ref().map(|attempts| VersionedObjects {
                objects: &objects,
                attempts,
            });
            assert!(store.put_if_version(&put).await.unwrap());
            assert!(!other.put_if_version(&put).await.unwrap());
            version = store
                .read(&resource)
                .await
                .unwrap()
                .map(|object| object.version);
        }
    }
}
