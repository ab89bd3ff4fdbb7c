//! One hold, from its request to its release. Python's threads and the client's task share its [`Stage`].

use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use fencepost::resource::ResourceName;
use fencepost::token::Token;
use fencepost::{BootClock, BootInstant, Clock as _, HeldLock, HeldLocks};
use pyo3::prelude::*;
use tokio::sync::SetOnce;
use tokio::time::{sleep, timeout};

use crate::call::{Call, Completer};
use crate::engine::{BRIEF_WAIT, Engine};
use crate::failure::{Failure, Loss};
use crate::locked;
use crate::message::Message;
use crate::process::Local;
use crate::terms::{Request, Terms, parse, ttl};

/// How long a grant from the queue waits for an interpreter that hangs, for example in a call that keeps the GIL. The cluster
/// gives a frozen process the same time.
const COLLECTION_WAIT: Duration = Duration::from_secs(2);

/// An earlier grant needs no such limit: the interpreter ran a moment ago, so it is like a holder that hangs.
const LONG_WAIT: Duration = Duration::from_millis(250);

thread_local! {
    /// The number of holds whose work has started in this thread. It stands still while the thread's event loop hangs.
    static STARTED_HOLDS: Arc<AtomicU64> = Arc::default();
}

enum Stage {
    Acquiring,
    /// Python has not collected the locks yet.
    Granted(Work),
    /// Python has not collected them in time, so they are released.
    Missed,
    Working(Work),
    /// With the end of each lease. It is empty if the work has never started.
    Ended(Vec<Loss>),
}

struct Work {
    engine: Arc<Engine>,
    locks: HeldLocks,
}

impl Work {
    fn loss(&self, lock: &HeldLock) -> Option<Loss> {
        match self.engine.has_failed() {
            true => Some(Loss::PANICKED),
            false => lock.check().err().map(|lost| Loss::from(&lost)),
        }
    }

    /// Returns the lock with this index, or all.
    fn selected(&self, index: Option<usize>) -> &[HeldLock] {
        let locks = self.locks.locks();
        index.map_or(locks, |index| &locks[index..=index])
    }

    /// Releases locks that no work has used.
    fn give_back(self) -> Call {
        self.locks.cancel_work();
        self.engine.call(async {
            let _ = timeout(BRIEF_WAIT, self.locks.release()).await;
            Ok(())
        })
    }

    /// Renews locks that the program can no longer release. Their work may still run, so only a loss ends them.
    fn keep(self) {
        Arc::clone(&self.engine).spawn(async move {
            let work = self;
            for lock in work.locks.locks() {
                lock.lost().await;
            }
            // A revoked lock must outlast the lease of its work.
            let leases = work.locks.locks().iter().map(|lock| lock.notice_max() * 2);
            sleep(leases.max().unwrap_or_default()).await;
        });
    }
}

struct Shared {
    stage: Mutex<Stage>,
    cancelled: SetOnce<()>,
    /// [`STARTED_HOLDS`] of the thread that has made the request.
    started_in_thread: Arc<AtomicU64>,
}

impl Shared {
    fn stage(&self) -> MutexGuard<'_, Stage> {
        locked(&self.stage)
    }

    async fn acquire(self: Arc<Self>, request: Request, engine: Arc<Engine>, mut call: Completer) {
        let (subject, began, mut has_begun) = (request.subject, BootClock.now(), false);
        let acquisition = async {
            has_begun = true;
            request.acquisition.await
        };
        let result = tokio::select! {
            biased;
            () = self.cancellation() => Err(Failure::cancelled_hold(subject.name())),
            result = acquisition => result.map_err(|refusal| subject.failure(refusal)),
        };
        let failure = match result.map(|locks| self.grant(locks, &engine)) {
            Ok(true) => {
                let is_in_loop = call.has_port();
                call.finish(Ok(()));
                drop(engine);
                if request.can_queue && BootClock.now().since(began) > LONG_WAIT {
                    self.give_back_unless_collected(is_in_loop).await;
                }
                return;
            }
            Ok(false) if self.cancelled.initialized() => Failure::cancelled_hold(subject.name()),
            Ok(false) => Failure::Closed { has_effect: true },
            Err(_) if !has_begun => {
                if let Some(events) = &engine.events {
                    events.add(Message::never_started(subject.name()));
                }
                Failure::never_started(subject.name())
            }
            Err(failure) => failure,
        };
        if failure.may_need_cleanup() {
            engine.await_cleanup(|it| subject.includes(it)).await;
        }
        call.finish(Err::<(), _>(failure));
    }

    async fn cancellation(&self) {
        self.cancelled.wait().await;
    }

    /// Offers the locks to Python. Returns false, and releases them, if it has abandoned the hold.
    fn grant(&self, locks: HeldLocks, engine: &Arc<Engine>) -> bool {
        let mut stage = self.stage();
        let is_wanted = matches!(*stage, Stage::Acquiring);
        if is_wanted {
            let engine = Arc::clone(engine);
            *stage = Stage::Granted(Work { engine, locks });
        } else {
            locks.cancel_work();
        }
        is_wanted
    }

    /// An event loop or an interpreter that starts other work is only busy, and keeps the grant.
    async fn give_back_unless_collected(&self, is_in_loop: bool) {
        let mut earlier = None;
        loop {
            {
                let mut stage = self.stage();
                let Stage::Granted(work) = &*stage else {
                    return;
                };
                let started = match is_in_loop {
                    true => self.started_in_thread.load(Ordering::Relaxed),
                    false => work.engine.started_holds.load(Ordering::Relaxed),
                };
                if earlier.replace(started) == Some(started)
                    && let Stage::Granted(work) = mem::replace(&mut *stage, Stage::Missed)
                {
                    work.give_back();
                    return;
                }
            }
            sleep(COLLECTION_WAIT).await;
        }
    }

    /// Ends a hold whose work does not run.
    fn abandon(&self) -> Option<Call> {
        let _ = self.cancelled.set(());
        let mut stage = self.stage();
        match mem::replace(&mut *stage, Stage::Ended(Vec::new())) {
            Stage::Granted(work) | Stage::Working(work) => Some(work.give_back()),
            _ => None,
        }
    }

    /// Takes the locks of running work, and records how each lease has ended.
    fn end(&self, own_end: &Loss) -> Option<Work> {
        let mut stage = self.stage();
        let Stage::Working(work) = &*stage else {
            return None;
        };
        let end_of = |lock| work.loss(lock).unwrap_or_else(|| own_end.clone());
        let ends = work.locks.locks().iter().map(end_of).collect();
        match mem::replace(&mut *stage, Stage::Ended(ends)) {
            Stage::Working(work) => Some(work),
            _ => None,
        }
    }
}

/// Python's reference to a hold.
struct Owner(Arc<Shared>);

impl Drop for Owner {
    fn drop(&mut self) {
        if let Some(work) = self.0.end(&Loss::RELEASED) {
            return work.keep();
        }
        self.0.abandon();
    }
}

/// A hold. An `index` selects one of its leases, and `None` all of them.
#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Held {
    owner: Local<Owner>,
    began: BootInstant,
    frees_retry: bool,
    /// Set when the work starts. Unlike the stage, a forked child can read it.
    resources: OnceLock<Vec<ResourceName>>,
}

/// The token, the resource, the issuer and the holder.
type Grant = (u64, String, String, String);

impl Held {
    pub(crate) fn request(
        engine: &Arc<Engine>,
        request: Request,
        terms: &Terms,
        is_cancelled: bool,
    ) -> (Self, Call) {
        let shared = Arc::new(Shared {
            stage: Mutex::new(Stage::Acquiring),
            cancelled: SetOnce::new_with(is_cancelled.then_some(())),
            started_in_thread: STARTED_HOLDS.with(Arc::clone),
        });
        let held = Self::new(Arc::clone(&shared), terms.frees_retry());
        let call = engine.task(|engine, completer| shared.acquire(request, engine, completer));
        (held, call)
    }

    fn new(shared: Arc<Shared>, frees_retry: bool) -> Self {
        Self {
            owner: Local::new(Owner(shared)),
            began: BootClock.now(),
            frees_retry,
            resources: OnceLock::new(),
        }
    }

    fn shared(&self) -> Option<&Arc<Shared>> {
        self.owner.get().map(|owner| &owner.0)
    }

    /// Returns `None` unless the work runs in this process.
    fn with_work<T>(&self, action: impl FnOnce(&Work) -> T) -> Option<T> {
        match &*self.shared()?.stage() {
            Stage::Working(work) => Some(action(work)),
            _ => None,
        }
    }

    /// Returns the first end of the selected leases that `counts`.
    fn first_end(&self, index: Option<usize>, counts: fn(&Loss) -> bool) -> Option<Failure> {
        let resources = self.resources.get()?;
        let stage = self.shared().map(|shared| shared.stage());
        let end_of = |index: usize| match stage.as_deref() {
            None => Some(Loss::FORKED),
            Some(Stage::Working(work)) => work.loss(&work.locks.locks()[index]),
            Some(Stage::Ended(ends)) => Some(ends.get(index).cloned().unwrap_or(Loss::RELEASED)),
            Some(_) => None,
        };
        index
            .map_or(0..resources.len(), |index| index..index + 1)
            .find_map(|index| Some(end_of(index).filter(counts)?.of(&resources[index])))
    }

    /// For a caller of `close`: returns the tokens of its running work. If that has not started, it never will.
    pub(crate) fn spare(&self) -> Vec<Token> {
        let Some(shared) = self.shared() else {
            return Vec::new();
        };
        let mut stage = shared.stage();
        match mem::replace(&mut *stage, Stage::Ended(Vec::new())) {
            Stage::Acquiring | Stage::Missed => {}
            Stage::Granted(work) => drop(work.give_back()),
            other => *stage = other,
        }
        match &*stage {
            Stage::Working(work) => work.locks.locks().iter().map(HeldLock::token).collect(),
            _ => Vec::new(),
        }
    }

    /// Starts a call that completes with the future of `watch`, or at once if the work has ended.
    fn notice<W>(&self, watch: impl FnOnce(&Work) -> W) -> Call
    where
        W: Future<Output: Send> + Send + 'static,
    {
        let call = self.with_work(|work| {
            let notice = watch(work);
            work.engine.call(async {
                notice.await;
                Ok(())
            })
        });
        call.unwrap_or_else(|| Call::finished(()))
    }
}

#[pymethods]
impl Held {
    #[staticmethod]
    fn unpickled(resource: &str) -> Result<Self, Failure> {
        let shared = Shared {
            stage: Mutex::new(Stage::Ended(vec![Loss::UNPICKLED])),
            cancelled: SetOnce::new(),
            started_in_thread: Arc::default(),
        };
        Ok(Self {
            resources: OnceLock::from(vec![parse("resource", resource)?]),
            ..Self::new(Arc::new(shared), false)
        })
    }

    /// Returns the seconds since the request, on a clock that no library for tests replaces.
    fn elapsed(&self) -> f64 {
        BootClock.now().since(self.began).as_secs_f64()
    }

    /// Starts the work, after the call of the request has succeeded. Returns `None` if it comes too late for its grant.
    fn start(&self) -> Result<Option<Vec<Grant>>, Failure> {
        let mut stage = self.shared().ok_or_else(Failure::inherited)?.stage();
        let mut work = match mem::replace(&mut *stage, Stage::Ended(Vec::new())) {
            Stage::Granted(work) => work,
            Stage::Missed => return Ok(None),
            _ => return Err(Failure::Closed { has_effect: true }),
        };
        work.engine.started_holds.fetch_add(1, Ordering::Relaxed);
        STARTED_HOLDS.with(|count| count.fetch_add(1, Ordering::Relaxed));
        work.locks.restart_work();
        let locks = work.locks.locks();
        self.resources
            .get_or_init(|| locks.iter().map(|lock| lock.resource().clone()).collect());
        let grants = locks.iter().map(|lock| {
            (
                lock.token().value().get(),
                lock.resource().to_string(),
                lock.sequencer().issuer.to_string(),
                lock.holder().to_string(),
            )
        });
        let grants = grants.collect();
        *stage = Stage::Working(work);
        Ok(Some(grants))
    }

    /// Ends the wait for the locks, and shortens that for their release. It does nothing to running work.
    fn cancel(&self) {
        if let Some(shared) = self.shared() {
            let _ = shared.cancelled.set(());
        }
    }

    /// Ends a hold whose work does not run. Without a new call, that of the request waits for the cleanup.
    fn abandon(&self) -> Option<Call> {
        self.shared()?.abandon()
    }

    /// Ends the work. The call fails only if a lease was lost: the client logs and repeats a release that has failed.
    fn release(&self, has_failed: bool) -> Option<Call> {
        let shared = Arc::clone(self.shared()?);
        let Work { engine, locks } = shared.end(&Loss::RELEASED)?;
        if has_failed {
            locks.mark_failed();
        }
        let may_hurry = !self.frees_retry;
        Some(engine.call(async move {
            let hurry = async {
                shared.cancellation().await;
                sleep(BRIEF_WAIT).await;
            };
            let failure = tokio::select! {
                biased;
                result = locks.release() => result.err().map(Failure::from),
                () = hurry, if may_hurry => None,
            };
            let eviction = failure.filter(|it| matches!(it, Failure::Lost { .. }));
            eviction.map_or(Ok(()), Err)
        }))
    }

    /// Ends the work, and keeps the lock under a ticket. Cancelling the call releases the lock, even if it has finished.
    fn detach(&self, keep: f64) -> Result<Call, Failure> {
        let keep = ttl("keep", keep)?;
        self.check(None)?;
        self.with_work(|work| work.locks.locks()[0].check_detachable())
            .transpose()?;
        let Some(Work { engine, locks }) = self.shared().and_then(|it| it.end(&Loss::DETACHED))
        else {
            // Another thread has ended the work since the check.
            return Err(self
                .first_end(None, |_| true)
                .unwrap_or_else(Failure::stopped));
        };
        let mut lock = locks.into_locks().swap_remove(0);
        let call = engine.task(async move |engine, mut call| {
            let detach = async { Ok(lock.detach(keep).await?) };
            let result = call.unless_cancelled(detach).await;
            let resource = lock.resource().clone();
            drop(lock);
            if result.is_err() {
                engine.await_cleanup(|it| *it == resource).await;
            }
            call.finish(result.clone());
            if let Ok(ticket) = result
                && !call.is_wanted().await
                && let Err(error) = engine.client.release_ticket(&ticket).await
            {
                tracing::warn!(%resource, %error, "the resource may stay locked until its ticket expires");
            }
        });
        Ok(call.cancelled_by_drop())
    }

    /// Raises an error if a lease has ended.
    fn check(&self, index: Option<usize>) -> Result<(), Failure> {
        self.first_end(index, |_| true).map_or(Ok(()), Err)
    }

    /// Returns the error of a lease that has ended, unless its holder has ended it.
    fn loss(&self, index: Option<usize>) -> Option<Failure> {
        self.first_end(index, Loss::is_unwanted)
    }

    /// Returns false once the holder has ended the work, and in a forked child.
    fn is_working(&self) -> bool {
        self.with_work(|_| ()).is_some()
    }

    fn remaining(&self, index: Option<usize>) -> f64 {
        let least = self.with_work(|work| {
            let locks = work.selected(index).iter();
            let least = locks.map(HeldLock::until_lost).min();
            least.filter(|_| !work.engine.has_failed())
        });
        least.flatten().unwrap_or_default().as_secs_f64()
    }

    fn notice_max(&self) -> Option<f64> {
        self.with_work(|work| work.locks.notice_max().as_secs_f64())
    }

    /// The call finishes when a lease has ended.
    fn ended(&self, index: Option<usize>) -> Call {
        match index {
            Some(index) => self.notice(|work| work.locks.locks()[index].lost()),
            None => self.notice(|work| work.locks.lost()),
        }
    }

    /// The call finishes when less than `notice` is left of a lease, or it has ended.
    fn running_out(&self, index: Option<usize>, notice: f64) -> Call {
        let notice = Duration::from_secs_f64(notice);
        match index {
            Some(index) => self.notice(|work| work.locks.locks()[index].running_out(notice)),
            None => self.notice(|work| work.locks.running_out(notice)),
        }
    }

    /// Moves the maximum of all leases that are not lost.
    fn move_at_most(&self, at_most: f64) {
        self.with_work(|work| {
            for lock in work.locks.locks() {
                let _ = lock.move_at_most(Duration::from_secs_f64(at_most));
            }
        });
    }

    fn mark_failed(&self) {
        self.with_work(|work| work.locks.mark_failed());
    }
}
