//! Follows the holder of a resource in the background, so that a slow reader gets only the last change.

use std::sync::{Arc, Weak};

use fencepost::CurrentHolder;
use fencepost::resource::ResourceName;
use pyo3::prelude::*;
use tokio::sync::watch;

use crate::call::Call;
use crate::engine::Engine;
use crate::failure::Failure;
use crate::process::Local;

#[derive(Clone)]
enum Latest {
    Unknown,
    Holder(Option<CurrentHolder>),
    /// Nothing follows this.
    Failed(Failure),
}

struct Follower {
    engine: Weak<Engine>,
    /// Closing and dropping end the task, by this value or its absence.
    is_closed: watch::Sender<bool>,
    latest: watch::Receiver<Latest>,
}

#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Following(Local<Follower>);

impl Following {
    pub(crate) fn start(engine: &Arc<Engine>, resource: ResourceName) -> Self {
        let (is_closed, mut closing) = watch::channel(false);
        let (sender, latest) = watch::channel(Latest::Unknown);
        let follower = Follower {
            engine: Arc::downgrade(engine),
            is_closed,
            latest,
        };
        let own = Arc::clone(engine);
        engine.spawn(async move {
            let mut holders = own.client.holders(&resource);
            let failure = loop {
                tokio::select! {
                    _ = closing.changed() => break Failure::cancelled_hold(&resource),
                    next = holders.next() => match next {
                        Ok(holder) => sender.send_replace(Latest::Holder(holder)),
                        Err(error) => break error.into(),
                    },
                };
            };
            sender.send_replace(Latest::Failed(failure));
        });
        Self(Local::new(follower))
    }
}

#[pymethods]
impl Following {
    /// The result is the holder and its token, or `None` for a free resource, once the token differs from `known`. A free
    /// resource has the token 0.
    fn change(&self, known: Option<u64>) -> Result<Call, Failure> {
        let follower = self.0.get().ok_or_else(Failure::inherited)?;
        let engine = follower.engine.upgrade();
        let engine = engine.ok_or(Failure::Closed { has_effect: false })?;
        let mut latest = follower.latest.clone();
        Ok(engine.call(async move {
            loop {
                match latest.borrow_and_update().clone() {
                    Latest::Failed(failure) => return Err(failure),
                    Latest::Holder(holder) if known != Some(holder.as_ref().map_or(0, token)) => {
                        return Ok(holder.map(|it| (it.holder.to_string(), token(&it))));
                    }
                    Latest::Holder(_) | Latest::Unknown => {}
                }
                latest.changed().await.map_err(|_| Failure::stopped())?;
            }
        }))
    }

    fn close(&self) {
        if let Some(follower) = self.0.get() {
            follower.is_closed.send_replace(true);
        }
    }
}

fn token(holder: &CurrentHolder) -> u64 {
    holder.token.value().get()
}
