//! Values in object stores: stores without conditional puts, stores that ignore conditions, and invalid
//! objects, and puts that are sent twice.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use fencepost_guards::{
    EqualTokens, GuardError, Refusal,
    fenced::{ApplyError, FencedResource, SwapError},
    object::{GuardedObjects, ObjectError},
};
use fencepost_testing::scratch;
use futures_util::stream::BoxStream;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt as _, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    local::LocalFileSystem, memory::InMemory, path::Path,
};

use crate::fixtures::{Judged as _, Verdict, resource, rules, sequencer, sequencer_for};

async fn opened(store: Arc<dyn ObjectStore>) -> FencedResource<GuardedObjects> {
    let objects = GuardedObjects::open(store, "app").await.unwrap();
    FencedResource::new(objects, rules())
}

/// A store in memory whose puts have a fault.
#[derive(Debug)]
struct FaultyStore {
    inner: Arc<InMemory>,
    fault: Fault,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Accepts the header of a condition, but ignores it: for creating an object, or else for updating it.
    Unconditional { creating: bool },
    /// Refuses metadata.
    NoMetadata,
    /// Meanwhile, another client writes "other" with the tokens `from..to`. If `is_repeated`, it does so between
    /// a put and its repetition, which `object_store` sends after a lost response.
    Overtaken {
        from: u64,
        to: u64,
        is_repeated: bool,
    },
}

impl std::fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Heedless")
    }
}

#[async_trait::async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        mut options: PutOptions,
    ) -> Result<PutResult> {
        match self.fault {
            Fault::Unconditional { creating } if creating == (options.mode == PutMode::Create) => {
                options.mode = PutMode::Overwrite;
            }
            Fault::NoMetadata if !options.attributes.is_empty() => {
                let source = "metadata".into();
                return Err(object_store::Error::NotSupported { source });
            }
            Fault::Overtaken {
                from,
                to,
                is_repeated,
            } if location.extension() == Some("value") => {
                if is_repeated {
                    self.inner
                        .put_opts(location, payload.clone(), options.clone())
                        .await?;
                }
                let other = opened(self.inner.clone()).await;
                for token in (from..to).map(sequencer) {
                    let applied = other.apply(&token.resource, b"other", &token).await;
                    assert_eq!(applied.verdict(), Ok(()));
                }
            }
            _ => {}
        }
        self.inner.put_opts(location, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(location, options).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.inner.get_opts(location, options).await
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.inner.get_ranges(location, ranges).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

fn faulty(fault: Fault) -> Arc<FaultyStore> {
    let inner = Arc::new(InMemory::new());
    Arc::new(FaultyStore { inner, fault })
}

/// Writes "other" with the token 5 while another client uses these tokens, with each rule for equal tokens, to a
/// new and to an existing object. Returns the results, and checks that the highest token wrote last.
async fn overtaken(tokens: Range<u64>, is_repeated: bool) -> Vec<Result<Verdict, String>> {
    let mut results = Vec::new();
    for equal in [EqualTokens::MayWriteAgain, EqualTokens::Once] {
        for exists in [false, true] {
            let (from, to) = (tokens.start, tokens.end);
            let store = faulty(Fault::Overtaken {
                from,
                to,
                is_repeated,
            });
            let (direct, five) = (opened(store.inner.clone()).await, sequencer(5));
            if exists {
                let raised = direct.raise(&five.resource, &sequencer(4)).await;
                assert_eq!(raised.verdict(), Ok(()));
            }
            let objects = GuardedObjects::open(store, "app").await.unwrap();
            let fenced = FencedResource::new(objects, rules().equal_tokens(equal));
            let applied = fenced.apply(&five.resource, b"other", &five).await;
            results.push(match applied {
                Err(GuardError::Failed(error)) => Err(error.to_string()),
                decided => Ok(decided.verdict()),
            });
            let mark = direct.mark(&five.resource).await.unwrap().unwrap();
            assert_eq!(mark.token.get(), tokens.clone().last().unwrap_or(5));
        }
    }
    results
}

#[tokio::test]
async fn a_put_that_is_refused_because_it_was_repeated_is_admitted() {
    for others in [6..6, 5..6, 6..7, 6..69] {
        for result in overtaken(others.clone(), true).await {
            assert_eq!(result, Ok(Ok(())), "{others:?}");
        }
    }
}

#[tokio::test]
async fn a_put_that_lost_a_race_is_stale() {
    for others in [6..7, 6..70] {
        for result in overtaken(others, false).await {
            assert!(
                matches!(result, Ok(Err(Refusal::Stale { .. }))),
                "{result:?}"
            );
        }
    }
    // Another caller has used the token, with the same bytes. The last two results are for `Once`.
    for result in &overtaken(5..6, false).await[2..] {
        assert!(
            matches!(result, Ok(Err(Refusal::Stale { .. }))),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn a_put_that_may_have_been_applied_is_not_reported_as_stale() {
    for result in overtaken(6..70, true).await {
        let error = result.unwrap_err();
        assert!(error.contains("unknown whether"), "{error}");
    }
}

#[tokio::test]
async fn a_store_without_metadata_still_fences() {
    let fenced = opened(faulty(Fault::NoMetadata)).await;
    for (token, is_admitted) in [(5, true), (6, true), (5, false)] {
        let token = sequencer(token);
        let verdict = fenced.apply(&token.resource, b"x", &token).await.verdict();
        assert_eq!(verdict.is_ok(), is_admitted);
    }
}

#[tokio::test]
async fn a_store_that_ignores_conditions_is_refused() {
    for (creating, complaint) in [(true, "If-None-Match"), (false, "If-Match")] {
        let store = faulty(Fault::Unconditional { creating });
        let refused = GuardedObjects::open(store, "app").await.unwrap_err();
        assert!(matches!(refused, ObjectError::Unfit { .. }), "{refused}");
        let message = refused.to_string();
        assert!(
            message.contains("Heedless") && message.contains(complaint),
            "{message}"
        );
    }
}

#[tokio::test]
async fn a_store_without_conditions_is_refused_and_the_error_names_the_alternative() {
    let directory = scratch::in_memory();
    let store = LocalFileSystem::new_with_prefix(directory.path()).unwrap();
    let refused = GuardedObjects::open(Arc::new(store), "").await.unwrap_err();
    assert!(
        refused.to_string().contains("GuardedObjects::local"),
        "{refused}"
    );
}

#[tokio::test]
async fn odd_prefixes_and_names_are_refused_by_name_and_limit() {
    let store = || Arc::new(InMemory::new());
    let odd = GuardedObjects::open(store(), "a//b").await.unwrap_err();
    assert!(matches!(odd, ObjectError::Location { .. }), "{odd}");
    let fenced = opened(store()).await;
    let longest = "🦀".repeat(160);
    let sequencer = sequencer_for("bank", &longest, 1);
    let odd = fenced
        .apply(&sequencer.resource, b"x", &sequencer)
        .await
        .unwrap_err();
    assert!(odd.to_string().contains("more than 1024 bytes"), "{odd}");
}

#[tokio::test]
async fn an_object_without_a_mark_refuses_every_write() {
    let store = Arc::new(InMemory::new());
    let fenced = opened(store.clone()).await;
    let account = resource("account/1");
    let location = Path::parse("app/account%2F1.value").unwrap();
    assert_eq!(
        fenced
            .apply(&account, b"five", &sequencer(5))
            .await
            .verdict(),
        Ok(())
    );
    let good = store.get(&location).await.unwrap().bytes().await.unwrap();
    for damaged in [&b""[..], b"plain", &good[..good.len() - 1], &good[1..]] {
        store.put(&location, damaged.to_vec().into()).await.unwrap();
        let failed = fenced
            .apply(&account, b"x", &sequencer(9))
            .await
            .unwrap_err();
        assert!(
            matches!(
                failed,
                GuardError::Failed(ApplyError::Store(SwapError::Store(
                    ObjectError::Damaged { .. }
                )))
            ),
            "{failed}"
        );
        assert!(fenced.mark(&account).await.is_err());
        assert!(fenced.store().read(&account).await.is_err());
    }
}

#[tokio::test]
async fn the_same_bytes_under_a_higher_token_are_another_object() {
    // An ETag that is a hash of the bytes relies on this.
    let store = Arc::new(InMemory::new());
    let fenced = opened(store.clone()).await;
    let account = resource("account/1");
    let location = Path::parse("app/account%2F1.value").unwrap();
    let mut bodies = Vec::new();
    for token in [5, 6] {
        let applied = fenced.apply(&account, b"same", &sequencer(token)).await;
        assert_eq!(applied.verdict(), Ok(()));
        bodies.push(store.get(&location).await.unwrap().bytes().await.unwrap());
    }
    assert_ne!(bodies[0], bodies[1]);
    assert!(bodies.iter().all(|body| body.ends_with(b"\nsame")));
}

#[tokio::test]
async fn a_caller_that_gives_up_on_a_local_write_keeps_its_turn_to_the_end() {
    let directory = scratch::in_memory();
    let objects = GuardedObjects::local(directory.path()).unwrap();
    let fenced = FencedResource::new(objects, rules());
    let account = resource("account/1");
    for token in 1..60 {
        let older = sequencer(2 * token);
        let write = fenced.apply(&account, b"older", &older);
        // Dropped after its first steps, with the rest in progress.
        tokio::select! {
            biased;
            _ = write => {}
            () = tokio::task::yield_now() => {}
        }
        let newer = sequencer(2 * token + 1);
        let applied = fenced.apply(&account, b"newer", &newer).await.verdict();
        assert_eq!(applied, Ok(()));
        let (value, mark) = fenced.store().read(&account).await.unwrap().unwrap();
        assert_eq!((&value[..], mark.token), (&b"newer"[..], newer.token));
    }
}
