//! Semaphores: one of N slots, built from exclusive locks.
//!
//! The names and steps are those of `clients/SPECIFICATION.md`, so that clients in all languages share a semaphore.
//! Only the locks of the slots limit the holders. The queue lock makes the order fair. A caller leaves the lowest
//! free slots to the callers ahead of it, one for each. The others are its spare slots.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_core::limits::{RESOURCE_NAME_CHARS_MAX, WAIT_MS_MAX};
use fencepost_core::parts::SEMAPHORE_SLOTS_MAX;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_proto::failure::Reason;
use tokio::sync::oneshot;
use tracing::warn;

use super::queue::claim;
use super::reads::{list_all, retry_until, slot_number};
use super::slot_watch::SlotWatch;
use super::{HeldLock, Hold, HoldError};
use crate::api::Client;
use crate::base::clock::BootInstant;
use crate::base::cursor::Cursor;
use crate::base::error::Error;
use crate::base::outcome::LiveGrant;
use crate::leases::slot_callers::SlotCaller;

/// The page size for that list.
const PAGE_SIZE: u32 = 100;

const INFIX: &str = "/slots/";
const QUEUE: &str = "queue";
const NAME_CHARS_MAX: usize = RESOURCE_NAME_CHARS_MAX - INFIX.len() - QUEUE.len();

/// How long a crashed first waiter stops the queue.
const QUEUE_TTL_MS: u64 = 5_000;

/// How often the first waiter lists the slots without a watch.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The same while its watch works. The node of the watch may lag behind.
const WATCHED_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How many races a caller may lose before it queues, where it cannot starve.
const ARRIVAL_TRIES: u32 = 4;

/// If a client has more callers than this for each slot, they queue after the first lost race.
const RACERS_PER_SLOT_MAX: u32 = 16;

/// The longest pause of a waiter, for each caller ahead of it.
const PAUSE_PER_CALLER_MAX: Duration = Duration::from_secs(1);

/// How long a hold without a slot waits for the release of the queue lock, which then continues in the background.
const QUEUE_RELEASE_WAIT: Duration = Duration::from_secs(1);

type ExcessSlotHandler = Arc<dyn Fn(&ResourceName) + Send + Sync>;

/// A request to hold one slot of a semaphore; see [`Client::hold_slot`]. Await it.
#[derive(Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct HoldSlot {
    /// Has the name of the semaphore as its resource.
    pub(super) hold: Hold,
    slots: u32,
    on_excess_slot: Option<ExcessSlotHandler>,
}

impl Client {
    /// Holds one of `slots` slots (1 to 64) of the semaphore `name` (at most 148 characters), so that at most this
    /// many holders work at once. The result is an ordinary lock on one of the resources `NAME/slots/0`,
    /// `NAME/slots/1` and so on.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(client: fencepost::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let name = "encoders".parse()?;
    /// let slot = client.hold_slot(&name, 3).wait(Duration::from_secs(60)).await?;
    /// println!("holding {} with token {}", slot.resource(), slot.token());
    /// slot.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **The token fences earlier holders of the same slot**, and does not protect data from the holders of other
    /// slots. Give each slot its own mark.
    ///
    /// Without a wait, a refusal is [`HoldError::HeldByOther`]. It names one of the slots, or `NAME/slots/queue` if
    /// others are waiting. A wait that ends is [`HoldError::LeftQueue`], and names the semaphore.
    pub fn hold_slot(&self, name: &ResourceName, slots: u32) -> HoldSlot {
        HoldSlot {
            hold: self.hold(name),
            slots,
            on_excess_slot: None,
        }
    }
}

impl HoldSlot {
    /// The duration of the slot's lease; see [`Hold::ttl`].
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.hold = self.hold.ttl(ttl);
        self
    }

    /// Waits for at most `wait` if no slot is free, up to 24 h. Waiters are served in order, but a caller can pass
    /// them while there is a free slot for each. Zero, the default, does not wait.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.hold = self.hold.wait(wait);
        self
    }

    /// Keeps the slot for at least this time; see [`Hold::at_least`].
    pub fn at_least(mut self, minimum: Ttl) -> Self {
        self.hold = self.hold.at_least(minimum);
        self
    }

    /// Loses the slot after this time; see [`Hold::at_most`].
    pub fn at_most(mut self, maximum: Duration) -> Self {
        self.hold = self.hold.at_most(maximum);
        self
    }

    /// Keeps the minimum hold after a failure too; see [`Hold::keep_after_failure`].
    pub fn keep_after_failure(mut self) -> Self {
        self.hold = self.hold.keep_after_failure();
        self
    }

    /// Allows an awaited hold to have a minimum; see [`Hold::release_on_mark_failed`].
    pub fn release_on_mark_failed(mut self) -> Self {
        self.hold = self.hold.release_on_mark_failed();
        self
    }

    /// Replaces the timeout of the client for this hold; see [`Hold::timeout`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.hold = self.hold.timeout(timeout);
        self
    }

    /// Begins the holder name with `name`; see [`Hold::named`].
    pub fn named(mut self, name: &Holder) -> Self {
        self.hold = self.hold.named(name);
        self
    }

    /// Names the owner of the slot's lock; see [`Hold::owner`].
    pub fn owner(mut self, owner: &str) -> Self {
        self.hold = self.hold.owner(owner);
        self
    }

    /// Calls `handler` in place of logging a warning if a slot beyond this hold's number of slots is held. Clients
    /// then disagree about the number, and the largest is the limit. It is called at most once.
    pub fn on_excess_slot(
        mut self,
        handler: impl Fn(&ResourceName) + Send + Sync + 'static,
    ) -> Self {
        self.on_excess_slot = Some(Arc::new(handler));
        self
    }

    async fn acquire(mut self) -> Result<HeldLock, HoldError> {
        self.validate()?;
        self.hold.begin_if_scheduled();
        let search = SlotSearch::new(self.clone(), self.hold.prepare()?);
        let prefix = search.prefix();
        self.hold
            .wait_for_previous_run(|it| it.as_str().starts_with(&prefix))
            .await?;
        let pending = self.hold.begin();
        let result = search
            .client()
            .unless_in_outage(search.deadline, search.run())
            .await;
        let is_held_here = |slot| search.hold(slot).is_held_here(&search.holder);
        self.hold
            .warn_if_nested(&result, || (0..self.slots).all(is_held_here));
        pending.end(&result);
        let mut lock = result?;
        lock.start_work(self.hold.limits);
        Ok(lock)
    }

    fn validate(&self) -> Result<(), Error> {
        let invalid = |field, limit| Err(Error::invalid("hold_slot", field, limit));
        if !(1..=SEMAPHORE_SLOTS_MAX).contains(&self.slots) {
            return invalid("slots", format!("it must be 1 to {SEMAPHORE_SLOTS_MAX}"));
        }
        if self.hold.resource.as_str().chars().count() > NAME_CHARS_MAX {
            let limit = format!("the name of a semaphore has at most {NAME_CHARS_MAX} characters");
            return invalid("resource", limit);
        }
        if self.hold.wait > Duration::from_millis(WAIT_MS_MAX) {
            return invalid("wait_ms", format!("it must be at most {WAIT_MS_MAX}"));
        }
        Ok(())
    }
}

impl IntoFuture for HoldSlot {
    type Output = Result<HeldLock, HoldError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Dropping the future is safe: the client leaves the queue, and releases what it has acquired.
    fn into_future(self) -> Self::IntoFuture {
        let client = self.hold.client.clone();
        Box::pin(async move {
            client
                .unless_closed("acquire", Box::pin(self.acquire()))
                .await
        })
    }
}

impl fmt::Debug for HoldSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HoldSlot")
            .field("hold", &self.hold)
            .field("slots", &self.slots)
            .finish_non_exhaustive()
    }
}

/// A running [`HoldSlot`], whose input is valid.
struct SlotSearch {
    request: HoldSlot,
    holder: Holder,
    deadline: BootInstant,
    has_warned: AtomicBool,
    /// Whether the caller has got the queue lock.
    is_first: AtomicBool,
}

/// The outcome of the request for the queue lock. `None` if it was granted and is already lost, which only affects the
/// order.
type Turn = Result<Option<HeldLock>, HoldError>;

/// The held locks of a semaphore.
struct Occupancy {
    /// The position of the first page, which is the oldest.
    cursor: Cursor,
    queue: Option<LiveGrant>,
    slots: BTreeMap<u32, LiveGrant>,
}

impl SlotSearch {
    fn new(request: HoldSlot, holder: Holder) -> Self {
        Self {
            holder,
            deadline: request.hold.client.now().plus(request.hold.wait),
            has_warned: AtomicBool::new(false),
            is_first: AtomicBool::new(false),
            request,
        }
    }

    async fn run(&self) -> Result<HeldLock, HoldError> {
        if self.request.hold.wait.is_zero() {
            return self.try_without_wait().await;
        }
        let callers = &self.client().state.slot_callers;
        let mut caller = callers.enter(&self.request.hold.resource);
        if let Some(slot) = self.try_on_arrival(&caller).await? {
            return Ok(slot);
        }
        caller.join_queue();
        // The end of this request must not cancel an Acquire of a slot. Dropping it leaves the queue.
        let (sender, turn) = oneshot::channel();
        let request = async {
            let turn = self.wait_for_turn().await;
            self.is_first.store(turn.is_ok(), Ordering::Relaxed);
            let _ = sender.send(turn);
            std::future::pending::<!>().await
        };
        let slot = tokio::select! {
            biased;
            never = request => never,
            slot = self.poll(caller, turn) => slot?,
        };
        // A short lease may have ended meanwhile.
        Ok(claim(self.client(), slot).await?)
    }

    /// Tries the free slots in order, unless others wait.
    async fn try_without_wait(&self) -> Result<HeldLock, HoldError> {
        let occupancy = self.list().await?;
        if let Some(first_waiter) = &occupancy.queue {
            return Err(HoldError::held_by(first_waiter));
        }
        let mut refusal = None;
        for slot in 0..self.request.slots {
            let result = match occupancy.slots.get(&slot) {
                Some(grant) => Err(HoldError::held_by(grant)),
                None => self.hold(slot).acquire(&self.holder).await,
            };
            match result {
                Err(error @ HoldError::HeldByOther { .. }) => refusal = refusal.or(Some(error)),
                result => return result,
            }
        }
        Err(refusal.expect("a semaphore has at least one slot"))
    }

    /// Tries the lowest spare slot, and random ones after it has lost a race or while the client is congested.
    async fn try_on_arrival(&self, caller: &SlotCaller<'_>) -> Result<Option<HeldLock>, HoldError> {
        for lost in 0..ARRIVAL_TRIES {
            let is_crowded = caller.searching() > RACERS_PER_SLOT_MAX * self.request.slots;
            if caller.ahead() >= self.request.slots || (lost > 0 && is_crowded) {
                break;
            }
            let occupancy = self.list().await?;
            let mut spare = self.spare(&occupancy, 0);
            if occupancy.queue.is_some() && !spare.is_empty() {
                spare = self.look(self.count_ahead().await?).await?;
            }
            if spare.is_empty() {
                break;
            }
            // The longer a call takes, the more callers race for the lowest slot.
            let state = &self.client().state;
            let index = match lost {
                0 if !state.view().window.has_queue() => 0,
                _ => state.rng.below(spare.len()),
            };
            if let Some(slot) = self.try_slots(&spare[index..=index]).await? {
                return Ok(Some(slot));
            }
        }
        Ok(None)
    }

    async fn wait_for_turn(&self) -> Turn {
        let ttl = Ttl::from_ms(QUEUE_TTL_MS).expect("5 s is a valid TTL");
        let hold = self.hold(QUEUE).ttl(ttl).wait(self.remaining());
        match hold.acquire(&self.holder).await {
            Ok(queue) => Ok(Some(queue)),
            Err(HoldError::Ended { .. }) => Ok(None),
            Err(HoldError::HeldByOther { .. }) => Err(self.left(LeftHow::WaitedOut)),
            Err(HoldError::LeftQueue { how, .. }) => Err(self.left(how)),
            Err(failed @ HoldError::Failed(_)) => Err(failed),
        }
    }

    /// Looks for a spare slot until the request for the queue lock has ended, and then continues as the first waiter.
    async fn poll(
        &self,
        caller: SlotCaller<'_>,
        mut turn: oneshot::Receiver<Turn>,
    ) -> Result<HeldLock, HoldError> {
        let shortest_pause = |ahead: u32| POLL_INTERVAL * (ahead / self.request.slots).max(1);
        let (joined, mut most_ahead) = (self.client().now(), 1);
        let mut pause = shortest_pause(caller.ahead());
        let queue = loop {
            if let Ok(turn) = tokio::time::timeout(pause, &mut turn).await {
                break turn.expect("the request runs until it has sent its outcome")?;
            }
            let ahead = match caller.ahead() {
                own if own >= self.request.slots => own,
                _ => self.count_ahead().await?,
            };
            match self.try_slots(&self.look(ahead).await?).await {
                Ok(Some(slot)) => return Ok(slot),
                Ok(None) => {}
                // A caller's limit of grants counts this try and the position in the queue. Waiting needs only the latter.
                Err(HoldError::Failed(error))
                    if error.has_reason(Reason::Limit) && !error.can_have_had_effect() => {}
                Err(error) => return Err(error),
            }
            most_ahead = most_ahead.max(ahead);
            pause = self.client().now().since(joined) / 2 * ahead / most_ahead;
            pause = pause.clamp(shortest_pause(ahead), PAUSE_PER_CALLER_MAX * ahead);
        };
        let result = self.poll_as_first().await;
        // The program may end with an error. Otherwise, dropping the lock releases it in the background.
        if let (Err(_), Some(queue)) = (&result, queue) {
            let _ = tokio::time::timeout(QUEUE_RELEASE_WAIT, queue.release()).await;
        }
        result
    }

    /// Looks for a free slot until the wait ends, at least once.
    async fn poll_as_first(&self) -> Result<HeldLock, HoldError> {
        let (state, mut watch) = (&self.client().state, None);
        loop {
            let listed_at = self.client().now();
            let occupancy = self.list().await?;
            if let Some(slot) = self.try_slots(&self.spare(&occupancy, 0)).await? {
                return Ok(slot);
            }
            if self.remaining().is_zero() {
                return Err(self.left(LeftHow::WaitedOut));
            }
            let cursor = occupancy.cursor;
            let watch = watch.get_or_insert_with(|| SlotWatch::new(state, self.prefix(), cursor));
            let freed = self.wait_for_freed(watch, cursor, listed_at).await;
            if let Some(slot) = self.try_slots(freed.as_slice()).await? {
                return Ok(slot);
            }
        }
    }

    /// Returns a slot that has become free since the last list, or `None` when the next list is due.
    async fn wait_for_freed(
        &self,
        watch: &mut SlotWatch<'_>,
        listed: Cursor,
        listed_at: BootInstant,
    ) -> Option<u32> {
        let (clock, prefix) = (&self.client().state.clock, self.prefix());
        let number = |name: &ResourceName| {
            slot_number(name.as_str().strip_prefix(&prefix)?, SEMAPHORE_SLOTS_MAX)
        };
        loop {
            let interval = match watch.is_working() {
                true => WATCHED_POLL_INTERVAL,
                false => POLL_INTERVAL,
            };
            let freed = tokio::select! {
                // On a slow link the list is always due, and the watch must still make progress.
                biased;
                freed = watch.next(listed) => freed,
                () = clock.sleep_until(listed_at.plus(interval).min(self.deadline)) => return None,
            };
            let lowest = freed.iter().filter_map(number).min();
            let slot = lowest.filter(|slot| *slot < self.request.slots);
            if slot.is_some() || self.remaining().is_zero() {
                return slot;
            }
        }
    }

    /// Acquires the first of `slots` that is still free. After a failure it tries no other: the request may still be
    /// granted, and this hold would have two slots.
    async fn try_slots(&self, slots: &[u32]) -> Result<Option<HeldLock>, HoldError> {
        for slot in slots {
            match self.hold(slot).acquire(&self.holder).await {
                Err(HoldError::HeldByOther { .. }) => {}
                Err(error) if error.is_refusal() => break,
                result => return result.map(Some),
            }
        }
        Ok(None)
    }

    /// Lists the spare slots. The count of the callers ahead must be older than this call.
    async fn look(&self, ahead: u32) -> Result<Vec<u32>, Error> {
        if ahead >= self.request.slots {
            return Ok(Vec::new());
        }
        Ok(self.spare(&self.list().await?, ahead))
    }

    /// The spare slots in ascending order.
    fn spare(&self, occupancy: &Occupancy, ahead: u32) -> Vec<u32> {
        let others_wait = occupancy.queue.is_some() && !self.is_first.load(Ordering::Relaxed);
        let reserved = if others_wait { ahead.max(1) } else { 0 };
        let free = (0..self.request.slots).filter(|slot| !occupancy.slots.contains_key(slot));
        free.skip(reserved as usize).collect()
    }

    /// Counts the holder of the queue lock, and the waiters before this caller.
    async fn count_ahead(&self) -> Result<u32, Error> {
        let queue = self.hold(QUEUE).resource;
        let inspect = || self.client().position(&queue, &self.holder);
        let state = retry_until(self.client(), self.deadline, inspect).await?;
        Ok(state.position.unwrap_or(state.queue + 1))
    }

    async fn list(&self) -> Result<Occupancy, Error> {
        let occupancy = retry_until(self.client(), self.deadline, || self.list_once()).await?;
        if let Some((_, excess)) = occupancy.slots.range(self.request.slots..).next_back()
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            match &self.request.on_excess_slot {
                Some(handler) => handler(&excess.resource),
                None => {
                    let (resource, slots) = (excess.resource.clone(), self.request.slots);
                    self.client().state.log.write(move || {
                        warn!(
                            resource = resource.as_str(),
                            slots,
                            "another client uses more slots of this semaphore; the largest number is the limit"
                        );
                    });
                }
            }
        }
        Ok(occupancy)
    }

    async fn list_once(&self) -> Result<Occupancy, Error> {
        let prefix = self.prefix();
        let (grants, cursor) = list_all(self.client(), &prefix, PAGE_SIZE, None).await?;
        let mut occupancy = Occupancy {
            cursor,
            queue: None,
            slots: BTreeMap::new(),
        };
        for grant in grants {
            let rest = grant.resource.as_str().strip_prefix(&prefix);
            if rest == Some(QUEUE) {
                occupancy.queue = Some(grant);
            } else if let Some(slot) = rest.and_then(|rest| slot_number(rest, SEMAPHORE_SLOTS_MAX))
            {
                occupancy.slots.insert(slot, grant);
            }
        }
        Ok(occupancy)
    }

    fn prefix(&self) -> String {
        format!("{}{INFIX}", self.request.hold.resource.as_str())
    }

    /// A hold of a slot or of the queue lock, without a wait.
    fn hold(&self, part: impl fmt::Display) -> Hold {
        let semaphore = &self.request.hold;
        let name = format!("{}{INFIX}{part}", semaphore.resource.as_str());
        let resource = ResourceName::new(name).expect("the name leaves room for its longest part");
        let client = semaphore.client.continuing();
        client.hold(&resource).ttl(semaphore.limits.lease())
    }

    fn left(&self, how: LeftHow) -> HoldError {
        let resource = self.request.hold.resource.clone();
        HoldError::LeftQueue { resource, how }
    }

    fn remaining(&self) -> Duration {
        self.deadline.since(self.client().now())
    }

    fn client(&self) -> &Client {
        &self.request.hold.client
    }
}
