//! All cases for the built-in stores, each behind a [`FencedResource`].

use std::{
    path::{Path, PathBuf},
    pin::Pin,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use fencepost_conformance::{
    Answer, BoxError, Case, Contents, Handle, Instance, Profile, Steps, Subject, Write,
};
use fencepost_guards::{
    EqualTokens, Mark,
    fenced::{ConditionalStore, FencedResource, Update},
    file::FileStore,
    memory::{MemoryStore, TooManyResources},
    object::GuardedObjects,
    redis::RedisStore,
    resource::ResourceName,
};
use fencepost_testing::{databases, scratch};
use object_store::memory::InMemory;
use redis::aio::MultiplexedConnection;

use super::builtin_guards::{EQUAL_TOKEN_RULES, ONE_STEP, assert_conforms, profile, rules};

/// A conditional store of numbers.
pub(super) trait ValueStore:
    ConditionalStore<Mutation: Send> + Send + Sync + 'static
{
    /// The mutation that stores this number.
    fn mutation(value: u32) -> Box<Self::Mutation>;
    fn value(
        &self,
        resource: &ResourceName,
    ) -> impl Future<Output = Result<Option<u32>, BoxError>> + Send;
}

type OpenFuture<S> = Pin<Box<dyn Future<Output = Result<S, BoxError>> + Send>>;

pub(super) struct StoreInstance<S> {
    pub(super) open: Box<dyn Fn() -> OpenFuture<S> + Send + Sync>,
    pub(super) directory: Option<tempfile::TempDir>,
    pub(super) equal: EqualTokens,
}

pub(super) struct StoreSubject<S> {
    pub(super) profile: Profile,
    pub(super) create: Box<dyn Fn() -> Result<StoreInstance<S>, BoxError> + Send + Sync>,
}

pub(super) struct StoreHandle<S>(FencedResource<S>);

impl<S: ValueStore> Subject for StoreSubject<S> {
    type Instance = StoreInstance<S>;

    fn profile(&self) -> Profile {
        self.profile.clone()
    }

    async fn create_instance(&self) -> Result<StoreInstance<S>, BoxError> {
        (self.create)()
    }
}

impl<S: ValueStore> Instance for StoreInstance<S> {
    type Handle = StoreHandle<S>;

    async fn open(&self) -> Result<StoreHandle<S>, BoxError> {
        let store = (self.open)().await?;
        Ok(StoreHandle(FencedResource::new(store, rules(self.equal))))
    }

    /// Copies the directory.
    async fn back_up(&mut self) -> Result<(), BoxError> {
        let (directory, backup) = self.paths()?;
        copy(&directory, &backup)
    }

    async fn restore(&mut self) -> Result<(), BoxError> {
        let (directory, backup) = self.paths()?;
        std::fs::remove_dir_all(&directory)?;
        copy(&backup, &directory)
    }
}

impl<S> StoreInstance<S> {
    fn paths(&self) -> Result<(PathBuf, PathBuf), BoxError> {
        let directory = self.directory.as_ref().ok_or("there is no directory")?;
        Ok((data(directory), directory.path().join("backup")))
    }
}

fn copy(from: &Path, to: &Path) -> Result<(), BoxError> {
    let copied = Command::new("cp").arg("-a").args([from, to]).status()?;
    copied
        .success()
        .then_some(())
        .ok_or(BoxError::from("cp failed"))
}

fn data(directory: &tempfile::TempDir) -> PathBuf {
    directory.path().join("data")
}

impl<S: ValueStore> Handle for StoreHandle<S> {
    async fn write(&mut self, write: &Write, _: &mut Steps) -> Result<Answer, BoxError> {
        let Some(sequencer) = write.sequencer() else {
            return Ok(Answer::Invalid);
        };
        let mutation = S::mutation(write.value);
        let applied = self.0.apply(&write.resource, &mutation, &sequencer).await;
        Ok(Answer::of(applied)?)
    }

    async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
        let value = self.0.store().value(resource).await?;
        let mark = self.0.mark(resource).await?;
        Ok(Contents {
            value,
            mark: mark.map(|mark| mark.token),
        })
    }
}

/// A store in memory that all handles share.
struct SharedMemoryStore(Arc<MemoryStore<u32>>);

impl ConditionalStore for SharedMemoryStore {
    type Mutation = u32;
    type Error = TooManyResources;

    async fn conditional_update(&self, update: &Update<'_, u32>) -> Result<bool, TooManyResources> {
        self.0.conditional_update(update).await
    }

    async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, TooManyResources> {
        self.0.read_mark(resource).await
    }
}

impl ValueStore for SharedMemoryStore {
    fn mutation(value: u32) -> Box<u32> {
        Box::new(value)
    }

    async fn value(&self, resource: &ResourceName) -> Result<Option<u32>, BoxError> {
        Ok(self.0.read(resource).and_then(|(value, _)| value))
    }
}

impl ValueStore for FileStore {
    fn mutation(value: u32) -> Box<[u8]> {
        Box::new(value.to_be_bytes())
    }

    async fn value(&self, resource: &ResourceName) -> Result<Option<u32>, BoxError> {
        let Some((bytes, _)) = self.read(resource).await? else {
            return Ok(None);
        };
        Ok(Some(u32::from_be_bytes(bytes.as_slice().try_into()?)))
    }
}

impl ValueStore for GuardedObjects {
    fn mutation(value: u32) -> Box<[u8]> {
        Box::new(value.to_be_bytes())
    }

    async fn value(&self, resource: &ResourceName) -> Result<Option<u32>, BoxError> {
        let Some((bytes, _)) = self.read(resource).await? else {
            return Ok(None);
        };
        Ok(Some(u32::from_be_bytes(bytes.as_ref().try_into()?)))
    }
}

impl ValueStore for RedisStore<MultiplexedConnection> {
    fn mutation(value: u32) -> Box<[u8]> {
        Box::new(value.to_be_bytes())
    }

    async fn value(&self, resource: &ResourceName) -> Result<Option<u32>, BoxError> {
        let Some((Some(bytes), _)) = self.read(resource).await? else {
            return Ok(None);
        };
        Ok(Some(u32::from_be_bytes(bytes.as_slice().try_into()?)))
    }
}

/// The cases that do not apply to a store in memory.
const IN_MEMORY: [Case; 5] = [
    Case::MissingIssuer,
    Case::Restart,
    Case::InterleavedWrites,
    Case::CrashBetweenCheckAndWrite,
    Case::RestoredBackup,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_in_memory_conforms() {
    for equal in EQUAL_TOKEN_RULES {
        let create = move || {
            let store = Arc::new(MemoryStore::new());
            let open = move || -> OpenFuture<SharedMemoryStore> {
                let store = SharedMemoryStore(Arc::clone(&store));
                Box::pin(async move { Ok(store) })
            };
            Ok(StoreInstance {
                open: Box::new(open),
                directory: None,
                equal,
            })
        };
        let subject = StoreSubject {
            profile: profile("MemoryStore", equal).with_separate_target(),
            create: Box::new(create),
        };
        assert_conforms(&subject, &IN_MEMORY).await;
    }
}

/// A store in a new directory. Each handle opens it again.
fn in_directory<S: ValueStore>(
    name: &str,
    equal: EqualTokens,
    open: fn(PathBuf) -> Result<S, BoxError>,
) -> StoreSubject<S> {
    let create = move || {
        let directory = scratch::in_memory();
        let data = data(&directory);
        std::fs::create_dir(&data)?;
        let open = move || -> OpenFuture<S> {
            let opened = open(data.clone());
            Box::pin(async move { opened })
        };
        Ok(StoreInstance {
            open: Box::new(open),
            directory: Some(directory),
            equal,
        })
    };
    StoreSubject {
        profile: profile(name, equal)
            .with_separate_target()
            .durable()
            .with_backup(),
        create: Box::new(create),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_conform() {
    for equal in EQUAL_TOKEN_RULES {
        let subject = in_directory("FileStore", equal, |data| Ok(FileStore::open(data)?));
        assert_conforms(&subject, &ONE_STEP).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_in_a_directory_conform() {
    for equal in EQUAL_TOKEN_RULES {
        let open = |data| Ok(GuardedObjects::local(data)?);
        let subject = in_directory("GuardedObjects, local", equal, open);
        assert_conforms(&subject, &ONE_STEP).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_in_memory_conform() {
    for equal in EQUAL_TOKEN_RULES {
        let create = move || {
            let objects = Arc::new(InMemory::new());
            let open = move || -> OpenFuture<GuardedObjects> {
                let objects = Arc::clone(&objects);
                Box::pin(async move { Ok(GuardedObjects::open(objects, "fenced").await?) })
            };
            Ok(StoreInstance {
                open: Box::new(open),
                directory: None,
                equal,
            })
        };
        let subject = StoreSubject {
            profile: profile("GuardedObjects, in memory", equal).with_separate_target(),
            create: Box::new(create),
        };
        assert_conforms(&subject, &IN_MEMORY).await;
    }
}

/// Not tested as durable: even with persistence enabled, Redis can lose acknowledged writes.
#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_in_redis_conform() {
    let server = databases::redis();
    for equal in EQUAL_TOKEN_RULES {
        let url = server.fresh("conformance").await;
        let instances = AtomicU32::new(0);
        let create = move || {
            let prefix = format!("instance-{}:", instances.fetch_add(1, Ordering::Relaxed));
            let url = url.clone();
            let open = move || -> OpenFuture<RedisStore<MultiplexedConnection>> {
                let (url, prefix) = (url.clone(), prefix.clone());
                Box::pin(async move {
                    let connection = crate::stores::connect(&url).await;
                    Ok(RedisStore::open(connection, &prefix).await?)
                })
            };
            Ok(StoreInstance {
                open: Box::new(open),
                directory: None,
                equal,
            })
        };
        let subject = StoreSubject {
            profile: profile("RedisStore", equal).with_separate_target(),
            create: Box::new(create),
        };
        assert_conforms(&subject, &IN_MEMORY).await;
    }
}
