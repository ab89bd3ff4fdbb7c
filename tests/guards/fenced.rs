//! How the code that all stores share handles stores that behave unexpectedly.

use std::{
    collections::VecDeque,
    convert::Infallible,
    sync::{
        Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

use fencepost_guards::{
    EqualTokens, Foreign, GuardError, Mark, Refusal,
    fenced::{
        ApplyError, CompareAndSwap, ConditionalStore, FencedResource, Put, SwapError, Update,
        Versioned, VersionedStore,
    },
    resource::ResourceName,
};

use crate::fixtures::{Judged as _, issuer, resource, rules, sequencer, token};

fn mark(by: &str, value: u64) -> Mark {
    Mark {
        issuer: issuer(by),
        token: token(value),
    }
}

/// Updates nothing and returns this mark.
struct RefusingStore(Option<Mark>);

impl ConditionalStore for RefusingStore {
    type Mutation = ();
    type Error = Infallible;

    async fn conditional_update(&self, _: &Update<'_, ()>) -> Result<bool, Infallible> {
        Ok(false)
    }

    async fn read_mark(&self, _: &ResourceName) -> Result<Option<Mark>, Infallible> {
        Ok(self.0.clone())
    }
}

#[tokio::test]
async fn an_unexplained_refusal_is_an_error_and_never_accepted() {
    let account = resource("account/1");
    for (found, named) in [
        (None, "none"),
        (Some(mark("bank", 5)), "token 5 of issuer \"bank\""),
        (Some(mark("bank", 4)), "token 4"),
    ] {
        let fenced = FencedResource::new(RefusingStore(found), rules());
        let failed = fenced
            .apply(&account, &(), &sequencer(5))
            .await
            .unwrap_err();
        assert!(matches!(
            failed,
            GuardError::Failed(ApplyError::Unexplained { .. })
        ));
        let message = failed.to_string();
        assert!(
            message.contains(named) && message.contains("bank:account/1:5"),
            "{message}"
        );
    }
    // A mark that explains the refusal gives a verdict.
    let once = rules().equal_tokens(EqualTokens::Once);
    let fenced = FencedResource::new(RefusingStore(Some(mark("bank", 5))), once);
    let stale = Err(Refusal::Stale {
        presented: token(5),
        required: token(6),
    });
    assert_eq!(
        fenced.apply(&account, &(), &sequencer(5)).await.verdict(),
        stale
    );
    let fenced = FencedResource::new(RefusingStore(Some(mark("casino", 1))), rules());
    let foreign = fenced.apply(&account, &(), &sequencer(5)).await.verdict();
    assert!(matches!(
        foreign,
        Err(Refusal::Foreign(Foreign::Issuer { .. }))
    ));
    assert!(
        foreign
            .unwrap_err()
            .to_string()
            .starts_with("foreign fencing token")
    );
}

/// A store with compare-and-swap, in which other writers store these marks before each of our writes.
#[derive(Default)]
struct ContendedStore {
    others: Mutex<VecDeque<u64>>,
    now: Mutex<Option<(u64, Mark)>>,
    reads: AtomicU32,
}

impl VersionedStore for ContendedStore {
    type Mutation = ();
    type Version = u64;
    type Error = Infallible;

    async fn read(&self, _: &ResourceName) -> Result<Option<Versioned<u64>>, Infallible> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let now = self.now.lock().unwrap().clone();
        Ok(now.map(|(version, mark)| Versioned {
            mark: Some(mark),
            version,
        }))
    }

    async fn put_if_version(&self, put: &Put<'_, (), u64>) -> Result<bool, Infallible> {
        let mut now = self.now.lock().unwrap();
        let version = now.as_ref().map_or(0, |(version, _)| version + 1);
        if let Some(other) = self.others.lock().unwrap().pop_front() {
            *now = Some((version, mark("bank", other)));
        }
        if now.as_ref().map(|(version, _)| version) != put.expected {
            return Ok(false);
        }
        *now = Some((version + 1, put.mark.clone()));
        Ok(true)
    }
}

fn contended_store(others: impl IntoIterator<Item = u64>) -> ContendedStore {
    ContendedStore {
        others: Mutex::new(others.into_iter().collect()),
        ..ContendedStore::default()
    }
}

#[tokio::test]
async fn compare_and_swap_reads_again_after_a_concurrent_write() {
    let account = resource("account/1");
    let fenced = FencedResource::new(CompareAndSwap::new(contended_store([3, 4, 5])), rules());
    let applied = fenced.apply(&account, &(), &sequencer(5)).await.verdict();
    assert_eq!(applied, Ok(()));
    assert_eq!(fenced.store().store().reads.load(Ordering::Relaxed), 4);
    // It is refused as soon as one of those marks is newer.
    let fenced = FencedResource::new(CompareAndSwap::new(contended_store([3, 9, 4])), rules());
    let applied = fenced.apply(&account, &(), &sequencer(5)).await.verdict();
    let stale = Err(Refusal::Stale {
        presented: token(5),
        required: token(9),
    });
    assert_eq!(applied, stale);
}

#[tokio::test]
async fn compare_and_swap_gives_up_after_so_many_attempts() {
    let swap = CompareAndSwap::new(contended_store([1; 100])).attempts_max(3);
    let fenced = FencedResource::new(swap, rules());
    let account = resource("account/1");
    let failed = fenced
        .apply(&account, &(), &sequencer(5))
        .await
        .unwrap_err();
    let GuardError::Failed(ApplyError::Store(SwapError::Contended { attempts: 3, .. })) = failed
    else {
        panic!("{failed}");
    };
    let mark = fenced.mark(&account).await.unwrap().unwrap();
    assert_eq!(mark.token, token(1), "its own token was not written");
}
