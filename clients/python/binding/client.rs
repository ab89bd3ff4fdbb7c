//! The client of one process, and its calls.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use fencepost::guard::EqualTokens;
use fencepost::resource::{Holder, ResourceName};
use fencepost::sequencer::Sequencer;
use fencepost::token::TokenValue;
use fencepost::{Client, LiveGrant, SharedLockNames, Ticket};
use pyo3::prelude::*;

use crate::call::{Call, Value};
use crate::engine::Engine;
use crate::failure::Failure;
use crate::hold::Held;
use crate::holders::Following;
use crate::inbox::Reader;
use crate::locked;
use crate::process::Local;
use crate::settings::Settings;
use crate::terms::{Request, Target, Terms, parse};

/// How long a program that exits without closing its client waits for the cleanup.
const EXIT_WAIT: Duration = Duration::from_secs(1);

/// Checks a ticket.
#[pyfunction]
pub(crate) fn resource_of_ticket(ticket: &str) -> Result<String, Failure> {
    let ticket: Ticket = parse("ticket", ticket)?;
    Ok(ticket.sequencer.resource.to_string())
}

/// Returns all resources of a shared lock, in the order in which guards raise their marks. The exclusive one comes first.
#[pyfunction]
pub(crate) fn resources_of_shared_lock(name: &str) -> Result<Vec<String>, Failure> {
    let names = SharedLockNames::new(&parse("resource", name)?)?;
    Ok(names.all().iter().map(ToString::to_string).collect())
}

struct Engines {
    /// Empty once the client is closed.
    open: Mutex<Option<Arc<Engine>>>,
    /// A closed client runs until its last call and its last lock have ended.
    running: Weak<Engine>,
}

#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Core {
    engines: Local<Engines>,
    /// The start of the holder names. The Rust client would read its default from the environment, which Python may change
    /// at the same time.
    holder: Holder,
}

impl Core {
    fn engine(&self) -> Result<Arc<Engine>, Failure> {
        let engines = self.engines.get().ok_or_else(Failure::inherited)?;
        let engine = locked(&engines.open).clone();
        engine.ok_or(Failure::Closed { has_effect: false })
    }

    fn running_engine(&self) -> Option<Arc<Engine>> {
        self.engines.get()?.running.upgrade()
    }

    fn call<T: Value, W>(&self, work: impl FnOnce(Client) -> W) -> Result<Call, Failure>
    where
        W: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let engine = self.engine()?;
        Ok(engine.call(work(engine.client.clone())))
    }
}

#[pymethods]
impl Core {
    #[new]
    fn new(settings: &Settings, holder: &str, has_listener: bool) -> Result<Self, Failure> {
        let holder = parse("holder", holder)?;
        let engine = Engine::start(settings, has_listener)?;
        let engines = Local::new(Engines {
            running: Arc::downgrade(&engine),
            open: Mutex::new(Some(engine)),
        });
        Ok(Self { engines, holder })
    }

    /// Each message is a dictionary with the fields of an event.
    fn event_reader(&self) -> Option<Reader> {
        self.running_engine()?.events.as_ref().map(Reader::new)
    }

    fn hold(
        &self,
        target: Target,
        terms: Terms,
        wait: f64,
        is_cancelled: bool,
    ) -> Result<(Held, Call), Failure> {
        let engine = self.engine()?;
        let request = Request::new(&engine.client, &self.holder, &target, &terms, wait)?;
        Ok(Held::request(&engine, request, &terms, is_cancelled))
    }

    /// The result is the token, the holder and the number of waiters.
    fn inspect(&self, resource: &str) -> Result<Call, Failure> {
        let resource: ResourceName = parse("resource", resource)?;
        self.call(async move |client| {
            let state = client.inspect(&resource).await?;
            let grant = state.grant.map(describe);
            let (holder, token) = grant.map(|(_, holder, token)| (holder, token)).unzip();
            Ok((token, holder, state.queue))
        })
    }

    /// The result is a list of resources, holders and tokens, and the token of the next page.
    fn list_page(&self, prefix: String, page_token: Option<String>) -> Result<Call, Failure> {
        self.call(async move |client| {
            let page = client.list_page(&prefix, page_token.as_deref()).await?;
            let grants: Vec<_> = page.grants.into_iter().map(describe).collect();
            Ok((grants, page.next))
        })
    }

    fn follow(&self, resource: &str) -> Result<Following, Failure> {
        Ok(Following::start(
            &self.engine()?,
            parse("resource", resource)?,
        ))
    }

    fn admit(&self, token: u64, resource: &str, issuer: &str, once: bool) -> Result<Call, Failure> {
        let sequencer = Sequencer {
            issuer: parse("issuer", issuer)?,
            resource: parse("resource", resource)?,
            token: TokenValue::new(token).map_err(|error| Failure::invalid("token", error))?,
        };
        let equal = match once {
            true => EqualTokens::Once,
            false => EqualTokens::MayWriteAgain,
        };
        self.call(async move |client| Ok(client.admit(&sequencer, equal).await?))
    }

    fn release_ticket(&self, ticket: String) -> Result<Call, Failure> {
        self.call(async move |client| Ok(client.release_ticket(&ticket).await?))
    }

    fn renew_ticket(&self, ticket: String) -> Result<Call, Failure> {
        self.call(async move |client| Ok(client.renew_ticket(&ticket).await?))
    }

    fn ticket_of(&self, resource: &str, owner: String) -> Result<Call, Failure> {
        let resource: ResourceName = parse("resource", resource)?;
        self.call(async move |client| Ok(client.ticket_of(&resource, &owner).await?))
    }

    /// The call does not wait for the `own` holds of the caller.
    fn close(&self, own: Vec<PyRef<'_, Held>>) -> Call {
        let Some(engine) = self.running_engine() else {
            return Call::finished(());
        };
        if let Some(engines) = self.engines.get() {
            locked(&engines.open).take();
        }
        engine.close(own.iter().flat_map(|held| held.spare()).collect())
    }

    /// For the exit of the interpreter. The result lists the resources whose cleanup has not ended in time.
    fn finish(&self) -> Call {
        let Some(engine) = self.running_engine() else {
            return Call::finished(Vec::<String>::new());
        };
        engine.task(async |engine, mut call| {
            let _ = tokio::time::timeout(EXIT_WAIT, engine.client.finish()).await;
            engine.flush().await;
            let unreleased = engine.client.unreleased();
            call.finish(Ok(Vec::from_iter(
                unreleased.iter().map(ToString::to_string),
            )));
        })
    }

    /// Makes the client's thread panic, for the test of what follows.
    fn panic(&self) -> Result<Call, Failure> {
        self.call::<(), _>(async |_| panic!("a test has asked for this panic"))
    }
}

fn describe(grant: LiveGrant) -> (String, String, u64) {
    (
        grant.resource.to_string(),
        grant.holder.to_string(),
        grant.token.value().get(),
    )
}
