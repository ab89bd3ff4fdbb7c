//! The driver of the Rust client. `driver.rs` has the protocol. `benches/clients` builds this file as a program.

#[path = "rust_driver_memory.rs"]
mod memory;

use std::{
    collections::{BTreeMap, HashMap},
    env,
    fmt::Display,
    future::pending,
    io, slice,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use fencepost::{
    Client, DetachError, Error, ErrorKind, Event, HeldExclusive, HeldLock, HeldLocks, Hold,
    HoldAll, HoldError, HoldSlot, LockLost, LossReason, NotAcquiredReason, Options, ResumeError,
    RunError, grant::Ttl, resource::ResourceName, sequencer::Sequencer,
};
use futures_util::{
    FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _,
    future::{BoxFuture, select_all, try_join_all},
    stream::{self, FuturesUnordered},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    runtime::Handle,
    sync::{
        mpsc::{self, UnboundedReceiver, UnboundedSender},
        oneshot,
    },
    task::{JoinHandle, JoinSet, block_in_place},
};

use memory::Memory;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Command {
    op: String,
    id: String,
    resource: String,
    resources: Vec<String>,
    slots: u32,
    prefix: String,
    ttl_ms: Option<u64>,
    wait_ms: u64,
    at_least_ms: Option<u64>,
    at_most_ms: Option<u64>,
    ignores_close: bool,
    keep_after_failure: bool,
    release_on_mark_failed: bool,
    handle: bool,
    failed: bool,
    timeout_ms: Option<u64>,
    owner: Option<String>,
    ticket: String,
    keep_ms: u64,
    notice_ms: i64,
    duration_ms: u64,
    count: u32,
    holders: u32,
    shared: bool,
    endpoints: String,
    cluster_id: Option<String>,
    follow_members: Option<bool>,
    detect_proxies: bool,
    single_calls: Option<bool>,
    events: bool,
}

/// The error is the event that reports it.
type Outcome<T = Value> = Result<T, Value>;

pub(super) async fn run() {
    let endpoints = env::var("FENCEPOST_ENDPOINTS").unwrap();
    let memory = has_argument("--memory").then(Memory::new);
    let mut client = match &memory {
        Some(memory) => memory.cluster.client(options()).unwrap(),
        None => Client::connect(endpoints.split(','), options()).unwrap(),
    };
    let (sender, mut lines) = mpsc::unbounded_channel();
    thread::spawn(move || {
        io::stdin()
            .lines()
            .try_for_each(|line| sender.send(line.unwrap()))
    });
    println!("{}", json!({"event": "ready"}));

    // Each command is a task. It receives the later commands with its id, and a hold ends when their sender is dropped.
    let (mut tasks, mut senders) = (JoinSet::new(), HashMap::new());
    while let Some(line) = lines.recv().await {
        let command: Command = serde_json::from_str(&line).unwrap();
        let id = command.id.clone();
        match command.op.as_str() {
            "connect" => {
                client = connect(&command);
                print(&id, json!({"event": "connected"}));
            }
            op if memory::OPS.contains(&op) => {
                let memory = memory.clone().expect("the driver has --memory");
                tasks.spawn(async move {
                    let (Ok(event) | Err(event)) = memory.execute(&command).await;
                    print(&id, event);
                });
            }
            "hold" | "hold_slot" | "hold_all" | "elect" | "hold_many" | "inspect" | "cycle"
            | "follow" | "resume" | "release_ticket" | "renew_ticket" | "ticket_of"
            | "hold_shared" | "hold_exclusive" | "list" | "close" => {
                let (sender, ops) = mpsc::unbounded_channel();
                senders.insert(id, sender);
                tasks.spawn(execute(client.clone(), command, ops));
            }
            // Closing the client ends holds by itself.
            _ => match senders[&id].send(command) {
                Err(unsent) if unsent.0.op == "check" => {
                    print(&id, json!({"event": "checked", "ok": false}));
                }
                _ => {}
            },
        }
    }
    drop(senders);
    tasks.join_all().await;
    client.close().await;
}

fn has_argument(name: &str) -> bool {
    env::args().any(|argument| argument == name)
}

fn connect(command: &Command) -> Client {
    let mut options = Options::from_env().detect_proxies(command.detect_proxies);
    if let Some(timeout) = command.timeout_ms {
        options = options.timeout(Duration::from_millis(timeout));
    }
    if let Some(id) = &command.cluster_id {
        options = options.cluster(id.parse().unwrap());
    }
    if let Some(follow) = command.follow_members {
        options = options.follow_members(follow);
    }
    if let Some(single_calls) = command.single_calls {
        options = options.single_calls(single_calls);
    }
    if command.events {
        let id = command.id.clone();
        options = options.listener(move |event| print_heard(&id, event));
    }
    Client::connect(command.endpoints.split(','), options).unwrap()
}

fn options() -> Options {
    let mut options = Options::from_env().detect_proxies(has_argument("--detect-proxies"));
    // Unlike the other libraries, this one does not read the variable.
    if let Ok(timeout) = env::var("FENCEPOST_TIMEOUT") {
        options = options
            .timeout(humantime::parse_duration(&timeout).expect("FENCEPOST_TIMEOUT is a duration"));
    }
    match env::args().next_back().as_deref() {
        Some("--events") => options.listener(|event| print_heard("listener", event)),
        Some("--stuck-listener") => options.listener(|_| {
            static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
            assert!(HAS_PANICKED.swap(true, Ordering::Relaxed), "on purpose");
            loop {
                thread::park();
            }
        }),
        _ => options,
    }
}

fn print_heard(id: &str, event: Event) {
    let reason = event.reason().map(NotAcquiredReason::as_str);
    let heard = json!({
        "event": "heard",
        "kind": event.kind.as_str(),
        "resource": event.resource.map(|resource| resource.as_str().to_owned()),
        "token": event.token.map(|token| token.value().to_string()),
        "duration_ms": event.duration.as_millis(),
        "ttl_ms": event.ttl.as_millis(),
        "node": event.node.map(|node| node.to_string()),
        "error": event.error.is_some(),
        "reason": reason,
    });
    print(id, heard);
}

async fn execute(client: Client, command: Command, ops: UnboundedReceiver<Command>) {
    let (Ok(event) | Err(event)) = match command.op.as_str() {
        "close" => {
            client.close().await;
            Ok(json!({"event": "closed"}))
        }
        "inspect" => inspect(&client, &command).await,
        "list" => list(&client, &command).await,
        "release_ticket" => release_ticket(&client, &command).await,
        "renew_ticket" => renew_ticket(&client, &command).await,
        "ticket_of" => ticket_of(&client, &command).await,
        "cycle" => cycle(&client, &command).await,
        "follow" => follow(&client, &command, ops).await,
        _ => hold(&client, &command, ops).await,
    };
    print(&command.id, event);
}

/// Sets the times of a command. Each kind of hold has these methods, but no trait has them.
macro_rules! with_times {
    ($hold:expr, $command:expr) => {{
        let mut hold = $hold;
        if let Some(ttl) = parse_ttl("ttl", $command.ttl_ms)? {
            hold = hold.ttl(ttl);
        }
        if let Some(ms) = $command.at_most_ms {
            hold = hold.at_most(Duration::from_millis(ms));
        }
        if let Some(ms) = $command.timeout_ms {
            hold = hold.timeout(Duration::from_millis(ms));
        }
        hold
    }};
}

/// Returns the last event of the hold.
async fn hold(client: &Client, command: &Command, ops: UnboundedReceiver<Command>) -> Outcome {
    refuse_missing_options(command)?;
    let wait = Duration::from_millis(command.wait_ms);
    let minimum = parse_ttl("at_least", command.at_least_ms)?;
    let owner = command.owner.as_deref().into_iter();

    // Each kind of hold that can have a minimum has these methods.
    macro_rules! with_options {
        ($hold:expr) => {{
            let mut hold = with_times!($hold, command);
            hold = minimum.into_iter().fold(hold, |hold, it| hold.at_least(it));
            if command.keep_after_failure {
                hold = hold.keep_after_failure();
            }
            if command.release_on_mark_failed {
                hold = hold.release_on_mark_failed();
            }
            hold
        }};
    }
    macro_rules! start {
        ($hold:expr, $not_held:expr) => {
            if minimum.is_some() && !command.handle {
                let (work, control) = Work::new(command);
                let job = $hold.run(async |held| work.run(held.announce(), held.locks()).await);
                let job = job.map(|result| end_of_job(result, $not_held));
                control.follow(tokio::spawn(job), ops).await
            } else {
                let held = IntoFuture::into_future($hold)
                    .map_ok(|held| (held.announce(), held.into_locks()));
                hold_handle(command, held.map_err($not_held).boxed(), ops).await
            }
        };
    }
    match command.op.as_str() {
        "hold_many" => hold_handle(command, hold_many(client, command).boxed(), ops).await,
        "resume" => start!(with_options!(client.resume(&command.ticket)), not_resumed),
        "hold_all" => {
            let resources = command.resources.iter().map(|resource| parse(resource));
            let hold = with_options!(client.hold_all(&resources.collect::<Outcome<Vec<_>>>()?));
            start!(owner.fold(hold, HoldAll::owner).wait(wait), not_held)
        }
        "hold_shared" => {
            let hold = with_times!(client.hold_shared(&parse(&command.resource)?), command);
            let held = hold.wait(wait).into_future();
            let held = held.map_ok(|lock| (lock.announce(), vec![lock]));
            hold_handle(command, held.map_err(lost_or_not_held).boxed(), ops).await
        }
        "hold_exclusive" => {
            let hold = with_options!(client.hold_exclusive(&parse(&command.resource)?));
            start!(hold.wait(wait), lost_or_not_held)
        }
        "hold_slot" => {
            let hold = with_options!(client.hold_slot(&parse(&command.resource)?, command.slots));
            start!(owner.fold(hold, HoldSlot::owner).wait(wait), not_held)
        }
        op => {
            let hold = with_options!(client.hold(&parse(&command.resource)?));
            let hold = owner.fold(hold, Hold::owner);
            match op {
                "elect" => start!(hold.until_held(), failed),
                _ => start!(hold.wait(wait), not_held),
            }
        }
    }
}

/// What a hold returns. [`HeldLocks`] has the other methods by itself.
trait Announce {
    /// The event for the start of the work.
    fn announce(&self) -> Value;
}

trait OneLock {
    fn locks(&self) -> &[HeldLock];
    fn into_locks(self) -> Vec<HeldLock>;
}

impl Announce for HeldLock {
    fn announce(&self) -> Value {
        json!({
            "event": "held",
            "resource": self.resource().as_str(),
            "token": self.token().value().to_string(),
            "holder": self.holder().as_str(),
            "headers": BTreeMap::from(self.sequencer().to_headers()),
        })
    }
}

impl Announce for HeldLocks {
    fn announce(&self) -> Value {
        held_all(self.locks().iter().map(HeldLock::sequencer))
    }
}

impl Announce for HeldExclusive {
    fn announce(&self) -> Value {
        held_all(self.sequencers())
    }
}

impl OneLock for HeldLock {
    fn locks(&self) -> &[HeldLock] {
        slice::from_ref(self)
    }

    fn into_locks(self) -> Vec<HeldLock> {
        vec![self]
    }
}

impl OneLock for HeldExclusive {
    fn locks(&self) -> &[HeldLock] {
        self.as_lock().locks()
    }

    fn into_locks(self) -> Vec<HeldLock> {
        vec![self.into_parts().0]
    }
}

/// Reports on the locks of a hold while its work runs.
struct Observer<'a> {
    id: &'a str,
    losses: FuturesUnordered<BoxFuture<'static, LockLost>>,
    /// Whether the first loss stands for all.
    is_group: bool,
    ignores_close: bool,
    notices: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl<'a> Observer<'a> {
    fn start(id: &'a str, ignores_close: bool, announcement: Value, locks: &[HeldLock]) -> Self {
        let is_group = announcement["event"] == "held_all";
        print(id, announcement);
        Self {
            id,
            losses: locks.iter().map(|lock| lock.lost().boxed()).collect(),
            is_group,
            ignores_close,
            notices: FuturesUnordered::new(),
        }
    }

    /// Answers the commands that only borrow the locks, and returns the next other one. When the client closes, that is a
    /// `release`.
    async fn next(
        &mut self,
        locks: &[HeldLock],
        ops: &mut UnboundedReceiver<Command>,
    ) -> Option<Command> {
        loop {
            let op = tokio::select! {
                op = ops.recv() => op?,
                Some(()) = self.notices.next() => {
                    print(self.id, json!({"event": "running_out"}));
                    continue;
                }
                Some(loss) = self.losses.next() => {
                    print(self.id, lost(&loss));
                    if self.is_group {
                        self.losses.clear();
                    }
                    if loss.reason() == LossReason::Closed && !self.ignores_close && self.losses.is_empty() {
                        return Some(Command { op: "release".to_owned(), ..Command::default() });
                    }
                    continue;
                }
            };
            match op.op.as_str() {
                "check" => {
                    let ok = loss_of(locks).is_none();
                    let remaining = locks.iter().map(|lock| lock.remaining().as_millis()).min();
                    let checked = json!({"event": "checked", "ok": ok, "remaining_ms": remaining});
                    print(self.id, checked);
                }
                "running_out" => {
                    let (Ok(event) | Err(event)) = self.ask_for_notice(locks, op.notice_ms);
                    print(self.id, event);
                }
                "move_at_most" => {
                    let at_most = Duration::from_millis(op.at_most_ms.unwrap());
                    let moved = locks.iter().try_for_each(|lock| lock.move_at_most(at_most));
                    let lost = |loss: LockLost| lost_error(&loss, loss.is_temporary());
                    print(
                        self.id,
                        moved.map_or_else(lost, |()| json!({"event": "moved"})),
                    );
                }
                _ => return Some(op),
            }
        }
    }

    fn ask_for_notice(&mut self, locks: &[HeldLock], notice_ms: i64) -> Outcome {
        let notice = u64::try_from(notice_ms).map_err(|error| invalid("notice", error))?;
        let notice = Duration::from_millis(notice);
        if locks.iter().any(|lock| notice > lock.notice_max()) {
            return Err(invalid("notice", "a healthy lease would reach it"));
        }
        let each = locks.iter().map(|lock| Box::pin(lock.running_out(notice)));
        self.notices.push(select_all(each).map(drop).boxed());
        Ok(json!({"event": "watching"}))
    }
}

/// Returns the last event of an awaited hold.
async fn hold_handle(
    command: &Command,
    acquisition: BoxFuture<'_, Outcome<(Value, Vec<HeldLock>)>>,
    mut ops: UnboundedReceiver<Command>,
) -> Outcome {
    let (announcement, mut locks) = tokio::select! {
        held = acquisition => held?,
        op = ops.recv() => return op.map(|_| cancelled()).ok_or_else(closed),
    };
    let mut observer = Observer::start(&command.id, command.ignores_close, announcement, &locks);
    let mut has_ended = false;
    while let Some(op) = observer.next(&locks, &mut ops).await {
        match op.op.as_str() {
            "detach" => {
                let was_held = loss_of(&locks).is_none();
                let (Ok(event) | Err(event)) = detach(&mut locks[0], op.keep_ms).await;
                // The library reports the end of a hold like a loss.
                if was_held && event["kind"] != "lost" && locks[0].check().is_err() {
                    has_ended = true;
                    observer.losses.clear();
                }
                print(&command.id, event);
            }
            "release" => {
                let held = HeldLocks::from_locks(locks);
                if op.failed {
                    held.mark_failed();
                }
                // A release that has failed continues in the background.
                return Ok(released(
                    held.release().await.err().as_ref().and_then(loss_in),
                ));
            }
            "cancel" => return Ok(cancelled()),
            op => panic!("unknown op {op}"),
        }
    }
    if has_ended {
        return Ok(released(None));
    }
    let loss = loss_of(&locks);
    drop(HeldLocks::from_locks(locks));
    let loss = observer.losses.next().await.or(loss);
    Ok(lost(&loss.expect("a dropped lock is lost")))
}

/// The closure of a hold.
struct Work {
    id: String,
    ignores_close: bool,
    ops: UnboundedReceiver<Command>,
    /// Gets the end of the first lock, when the work starts.
    started: oneshot::Sender<BoxFuture<'static, LockLost>>,
}

/// The other end of a [`Work`].
struct Control {
    ops: UnboundedSender<Command>,
    started: oneshot::Receiver<BoxFuture<'static, LockLost>>,
}

/// The error of a [`Work`], with the loss that it has seen.
struct WorkFailed(Option<LockLost>);

impl Work {
    fn new(command: &Command) -> (Self, Control) {
        let ((sender, ops), (started, has_started)) =
            (mpsc::unbounded_channel(), oneshot::channel());
        let (id, ignores_close) = (command.id.clone(), command.ignores_close);
        let control = Control {
            ops: sender,
            started: has_started,
        };
        (
            Self {
                id,
                ignores_close,
                ops,
                started,
            },
            control,
        )
    }

    /// The library drops the work at a loss, but the suite needs work that is slow to stop. So this does not yield.
    async fn run(mut self, announcement: Value, locks: &[HeldLock]) -> Result<(), WorkFailed> {
        let _ = self.started.send(locks[0].lost().boxed());
        let mut observer = Observer::start(&self.id, self.ignores_close, announcement, locks);
        let mut next = || Handle::current().block_on(observer.next(locks, &mut self.ops));
        while let Some(op) = block_in_place(&mut next) {
            match op.op.as_str() {
                "detach" => print(
                    &self.id,
                    invalid("lease", "a closure only borrows its lock"),
                ),
                "release" if op.failed => return Err(WorkFailed(loss_of(locks))),
                "release" => return Ok(()),
                op => panic!("unknown op {op}"),
            }
        }
        pending().await
    }
}

impl Control {
    /// Passes `ops` on to the work of `job`, and returns the last event.
    async fn follow(
        mut self,
        mut job: JoinHandle<Outcome>,
        mut ops: UnboundedReceiver<Command>,
    ) -> Outcome {
        let cancel = loop {
            let op = tokio::select! {
                outcome = &mut job => return outcome.unwrap(),
                op = ops.recv() => op,
            };
            match op {
                Some(op) if op.op != "cancel" => {
                    let is_last = op.op == "release";
                    let _ = self.ops.send(op);
                    if is_last {
                        return job.await.unwrap();
                    }
                }
                cancel => break cancel,
            }
        };
        job.abort();
        drop(self.ops);
        let _ = job.await;
        match (cancel, self.started.try_recv()) {
            (Some(_), _) => Ok(cancelled()),
            (None, Ok(end)) => Ok(lost(&end.await)),
            (None, Err(_)) => Err(closed()),
        }
    }
}

fn end_of_job<A>(result: Result<(), RunError<WorkFailed, A>>, not_held: fn(A) -> Value) -> Outcome {
    let loss = match result {
        Ok(()) => None,
        Err(RunError::NotAcquired(error)) => return Err(not_held(error)),
        Err(RunError::Lost(loss)) => Some(loss),
        Err(RunError::Work(WorkFailed(loss))) => loss,
    };
    Ok(released(loss.map(|loss| name_of(loss.reason()))))
}

fn loss_of(locks: &[HeldLock]) -> Option<LockLost> {
    locks.iter().find_map(|lock| lock.check().err())
}

fn released(reason: Option<&str>) -> Value {
    json!({"event": "released", "lost": reason.is_some(), "reason": reason})
}

fn cancelled() -> Value {
    json!({"event": "cancelled"})
}

fn lost(loss: &LockLost) -> Value {
    json!({"event": "lost", "reason": name_of(loss.reason()), "message": loss.to_string()})
}

fn name_of(reason: LossReason) -> &'static str {
    match reason {
        LossReason::NotRenewed => "not_renewed",
        LossReason::Ended(how) => how.as_str(),
        LossReason::Unknown => "unknown",
        LossReason::Released => "released",
        LossReason::MaximumHold => "maximum_hold",
        LossReason::Closed => "closed",
        _ => "failed",
    }
}

fn loss_in(error: &Error) -> Option<&'static str> {
    match error.kind() {
        ErrorKind::Lost { reason, .. } => Some(name_of(*reason)),
        _ => None,
    }
}

/// Refuses the options that the library does not have for this kind of hold.
fn refuse_missing_options(command: &Command) -> Outcome<()> {
    match command.op.as_str() {
        "hold_shared" | "hold_exclusive" if command.owner.is_some() => {
            Err(invalid("owner", "a new token would break the order"))
        }
        "hold_shared" if command.at_least_ms.is_some() => {
            Err(invalid("at_least", "cannot be used with a shared hold"))
        }
        "resume" if command.owner.is_some() => Err(invalid("owner", "a ticket keeps its owner")),
        _ => Ok(()),
    }
}

async fn hold_many(client: &Client, command: &Command) -> Outcome<(Value, Vec<HeldLock>)> {
    let ttl = parse_ttl("ttl", command.ttl_ms)?.unwrap_or_default();
    let holds = stream::iter(0..command.count).map(|number| async move {
        let resource = parse(&format!("{}{number}", command.prefix))?;
        client.hold(&resource).ttl(ttl).await.map_err(not_held)
    });
    let locks = holds.buffer_unordered(64).try_collect().await?;
    Ok((json!({"event": "held_many"}), locks))
}

fn held_all<'a>(sequencers: impl IntoIterator<Item = &'a Sequencer>) -> Value {
    let lease =
        |it: &Sequencer| json!({"resource": it.resource.as_str(), "token": it.token.to_string()});
    let leases: Vec<_> = sequencers.into_iter().map(lease).collect();
    json!({"event": "held_all", "leases": leases})
}

async fn detach(lock: &mut HeldLock, keep_ms: u64) -> Outcome {
    let keep = Ttl::from_ms(keep_ms).map_err(|error| invalid("keep", error))?;
    match lock.detach(keep).await {
        Ok(ticket) => Ok(json!({"event": "detached", "ticket": ticket})),
        Err(DetachError::Failed(error)) => Err(failed(error)),
        Err(lost) => Err(lost_error(&lost, lost.is_temporary())),
    }
}

async fn release_ticket(client: &Client, command: &Command) -> Outcome {
    let ok = client.release_ticket(&command.ticket).await;
    Ok(json!({"event": "ticket_released", "ok": ok.map_err(failed)?}))
}

async fn renew_ticket(client: &Client, command: &Command) -> Outcome {
    let renewed = client.renew_ticket(&command.ticket).await;
    renewed.map_err(not_resumed)?;
    Ok(json!({"event": "ticket_renewed"}))
}

async fn ticket_of(client: &Client, command: &Command) -> Outcome {
    let owner = command.owner.as_deref().unwrap_or_default();
    let ticket = client.ticket_of(&parse(&command.resource)?, owner).await;
    Ok(json!({"event": "ticket_found", "ticket": ticket.map_err(failed)?}))
}

async fn inspect(client: &Client, command: &Command) -> Outcome {
    let state = client
        .inspect(&parse(&command.resource)?)
        .await
        .map_err(failed)?;
    let grant = state.grant.as_ref();
    Ok(json!({
        "event": "inspected",
        "token": grant.map(|grant| grant.token.value().to_string()),
        "holder": grant.map(|grant| grant.holder.as_str()),
        "waiters": state.queue,
    }))
}

async fn list(client: &Client, command: &Command) -> Outcome {
    let (mut grants, mut next) = (Vec::new(), None);
    loop {
        let page = client.list_page(&command.prefix, next.as_deref());
        let page = page.await.map_err(failed)?;
        grants.extend(page.grants.iter().map(|grant| {
            let (resource, holder) = (grant.resource.as_str(), grant.holder.as_str());
            json!({"resource": resource, "holder": holder, "token": grant.token.value().to_string()})
        }));
        next = page.next;
        if next.is_none() {
            return Ok(json!({"event": "listed", "grants": grants}));
        }
    }
}

async fn follow(
    client: &Client,
    command: &Command,
    mut ops: UnboundedReceiver<Command>,
) -> Outcome {
    let mut holders = client.holders(&parse(&command.resource)?);
    loop {
        let current = tokio::select! {
            current = holders.next() => current.map_err(failed)?,
            op = ops.recv() => return op.map(|_| cancelled()).ok_or_else(closed),
        };
        let token = current.as_ref().map(|it| it.token.value().to_string());
        let holder = current.as_ref().map(|it| it.holder.as_str());
        print(
            &command.id,
            json!({"event": "holder", "token": token, "holder": holder}),
        );
    }
}

async fn cycle(client: &Client, command: &Command) -> Outcome {
    let started = Instant::now();
    let wait = Duration::from_millis(command.wait_ms);
    let holders = (0..command.holders).map(|number| async move {
        let resource = match command.shared {
            true => parse(&command.prefix)?,
            false => parse(&format!("{}{number}", command.prefix))?,
        };
        let mut count = 0;
        while started.elapsed() < Duration::from_millis(command.duration_ms) {
            let lock = client.hold(&resource).wait(wait).await.map_err(not_held)?;
            let _outcome = lock.release().await.map_err(failed)?;
            count += 1;
        }
        Outcome::<u64>::Ok(count)
    });
    let count: u64 = try_join_all(holders).await?.iter().sum();
    Ok(json!({"event": "cycled", "count": count, "elapsed_ms": started.elapsed().as_millis()}))
}

fn print(id: &str, mut event: Value) {
    event["id"] = id.into();
    println!("{event}");
}

fn parse(resource: &str) -> Outcome<ResourceName> {
    ResourceName::new(resource).map_err(|error| invalid("resource", error))
}

fn parse_ttl(field: &str, ms: Option<u64>) -> Outcome<Option<Ttl>> {
    let ttl = ms.map(Ttl::from_ms).transpose();
    ttl.map_err(|error| invalid(field, error))
}

fn not_held(error: HoldError) -> Value {
    match error {
        HoldError::Failed(error) => failed(error),
        _ if error.has_missed_turn() => outage(&error),
        _ => {
            json!({"event": "not_acquired", "temporary": error.is_temporary(), "message": error.to_string()})
        }
    }
}

fn outage(error: &HoldError) -> Value {
    json!({"event": "error", "kind": "failed", "temporary": error.is_temporary(), "message": error.to_string()})
}

/// The library reports a loss during the wait for a shared lock as a grant that has ended.
fn lost_or_not_held(error: HoldError) -> Value {
    match error {
        HoldError::Ended { .. } => lost_error(&error, error.is_temporary()),
        _ => not_held(error),
    }
}

fn lost_error(error: &impl Display, is_temporary: bool) -> Value {
    json!({"event": "error", "kind": "lost", "temporary": is_temporary, "message": error.to_string()})
}

fn not_resumed(error: ResumeError) -> Value {
    let temporary = error.is_temporary();
    match error {
        ResumeError::Refused(refusal) => {
            json!({"event": "refused", "reason": refusal.reason.as_str(), "temporary": temporary, "message": refusal.to_string()})
        }
        ResumeError::Failed(error) => failed(error),
        _ => panic!("unknown error: {error}"),
    }
}

fn failed(error: Error) -> Value {
    let (kind, code) = match error.kind() {
        ErrorKind::Invalid { field, .. } => return invalid(field, &error),
        ErrorKind::Closed => ("closed", None),
        _ => ("failed", error.grpc_code()),
    };
    let (effect, temporary) = (error.can_have_had_effect(), error.is_temporary());
    json!({"event": "error", "kind": kind, "code": code, "effect": effect, "temporary": temporary, "message": error.to_string()})
}

fn invalid(field: &str, error: impl Display) -> Value {
    json!({"event": "error", "kind": "invalid", "field": field, "temporary": false, "message": error.to_string()})
}

fn closed() -> Value {
    json!({"event": "error", "kind": "closed", "temporary": false, "message": "the input has ended"})
}
