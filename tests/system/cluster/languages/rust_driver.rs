//! The driver of the Rust client. `driver.rs` has the protocol. `benches/clients` builds this file as a program.
//!
//! The library has no `close`: a program drops its locks and futures, and awaits `Client::finish`. So does this driver,
//! and the errors of kind `closed` are its own.

use std::{
    collections::{BTreeMap, HashMap},
    env,
    fmt::Display,
    io,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use fencepost::{
    Client, DetachError, Error, ErrorKind, Event, HeldLock, Hold, HoldAll, HoldError,
    HoldExclusive, HoldShared, HoldSlot, LockLost, LossReason, NotAcquiredReason, Options, Resume,
    ResumeError,
    grant::{EndedHow, LeftHow, Ttl},
    resource::ResourceName,
    sequencer::Sequencer,
};
use futures_util::{
    StreamExt as _, TryStreamExt as _,
    future::{join_all, select_all, try_join_all},
    stream::{self, FuturesUnordered},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    sync::mpsc::{self, UnboundedReceiver},
    task::JoinSet,
};

/// The gRPC status codes.
const PERMISSION_DENIED: u8 = 7;
const UNIMPLEMENTED: u8 = 12;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Command {
    op: String,
    id: String,
    resource: String,
    resources: Vec<String>,
    slots: u32,
    prefix: String,
    ttl_ms: u64,
    wait_ms: u64,
    at_least_ms: Option<u64>,
    keep_after_failure: bool,
    failed: bool,
    timeout_ms: Option<u64>,
    owner: Option<String>,
    ticket: String,
    keep_ms: u64,
    notice_ms: u64,
    duration_ms: u64,
    count: u32,
    holders: u32,
    shared: bool,
}

/// The error is the event that reports it.
type Outcome<T = Value> = Result<T, Value>;

pub(super) async fn run() {
    let endpoints = env::var("FENCEPOST_ENDPOINTS").unwrap();
    let client = Client::connect(endpoints.split(','), options()).unwrap();
    let (sender, mut lines) = mpsc::unbounded_channel();
    thread::spawn(move || {
        io::stdin()
            .lines()
            .try_for_each(|line| sender.send(line.unwrap()))
    });
    println!("{}", json!({"event": "ready"}));

    // Each command is a task. It receives the later commands with its id, and a hold ends when their sender is dropped.
    let (mut tasks, mut senders) = (JoinSet::new(), HashMap::new());
    let mut is_closed = false;
    while let Some(line) = lines.recv().await {
        let command: Command = serde_json::from_str(&line).unwrap();
        let id = command.id.clone();
        match command.op.as_str() {
            "check" if is_closed => print(&id, json!({"event": "checked", "ok": false})),
            _ if is_closed => print(&id, closed()),
            "hold" | "hold_slot" | "hold_all" | "elect" | "hold_many" | "inspect" | "cycle"
            | "follow" | "resume" | "release_ticket" | "renew_ticket" | "ticket_of"
            | "hold_shared" | "hold_exclusive" | "list" => {
                let (sender, ops) = mpsc::unbounded_channel();
                senders.insert(id, sender);
                tasks.spawn(execute(client.clone(), command, ops));
            }
            "close" => {
                is_closed = true;
                senders.clear();
                std::mem::take(&mut tasks).join_all().await;
                client.finish().await;
                print(&id, json!({"event": "closed"}));
            }
            _ => assert!(senders[&id].send(command).is_ok(), "the hold is open"),
        }
    }
    drop(senders);
    tasks.join_all().await;
    client.finish().await;
}

fn options() -> Options {
    let mut options = Options::from_env();
    // Unlike the other libraries, this one does not read the variable.
    if let Ok(timeout) = env::var("FENCEPOST_TIMEOUT") {
        options = options
            .timeout(humantime::parse_duration(&timeout).expect("FENCEPOST_TIMEOUT is a duration"));
    }
    match env::args().next_back().as_deref() {
        Some("--events") => options.listener(print_heard),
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

fn print_heard(event: Event) {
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
    print("listener", heard);
}

async fn execute(client: Client, command: Command, ops: UnboundedReceiver<Command>) {
    let (Ok(event) | Err(event)) = match command.op.as_str() {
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

/// Returns the last event of the hold.
async fn hold(client: &Client, command: &Command, mut ops: UnboundedReceiver<Command>) -> Outcome {
    let cancelled = json!({"event": "cancelled"});
    let mut locks = tokio::select! {
        locks = acquire(client, command) => locks?,
        op = ops.recv() => return op.map(|_| cancelled).ok_or_else(closed),
    };
    let mut losses: FuturesUnordered<_> = locks.iter().map(HeldLock::lost).collect();
    let (mut notices, mut has_ended) = (FuturesUnordered::new(), false);
    loop {
        let op = tokio::select! {
            op = ops.recv() => op,
            Some(_) = notices.next() => {
                print(&command.id, json!({"event": "running_out"}));
                continue;
            }
            Some(loss) = losses.next() => {
                print(&command.id, lost(&loss));
                if command.op == "hold_all" {
                    losses.clear();
                }
                continue;
            }
        };
        let loss = locks.iter().find_map(|lock| lock.check().err());
        let ok = loss.is_none();
        let (keep_ms, notice_ms) = op.as_ref().map_or((0, 0), |op| (op.keep_ms, op.notice_ms));
        match op.as_ref().map(|op| op.op.as_str()) {
            Some("detach") => {
                let (Ok(event) | Err(event)) = detach(&mut locks[0], keep_ms).await;
                // The library reports the end of a hold like a loss.
                if ok && event["kind"] != "lost" && locks[0].check().is_err() {
                    has_ended = true;
                    losses.clear();
                }
                print(&command.id, event);
            }
            Some("check") => {
                let remaining = locks.iter().map(|lock| lock.remaining().as_millis()).min();
                let checked = json!({"event": "checked", "ok": ok, "remaining_ms": remaining});
                print(&command.id, checked);
            }
            Some("running_out") => {
                let notice = Duration::from_millis(notice_ms);
                let each = locks.iter().map(|lock| Box::pin(lock.running_out(notice)));
                notices.push(select_all(each));
                print(&command.id, json!({"event": "watching"}));
            }
            Some("release") => {
                if op.is_some_and(|op| op.failed) {
                    locks.iter().for_each(HeldLock::mark_failed);
                }
                // A release that has failed continues in the background.
                let results = join_all(locks.into_iter().map(HeldLock::release)).await;
                let reason = results
                    .iter()
                    .find_map(|result| loss_in(result.as_ref().err()?));
                return Ok(
                    json!({"event": "released", "lost": reason.is_some(), "reason": reason}),
                );
            }
            Some("cancel") => return Ok(cancelled),
            Some(op) => panic!("unknown op {op}"),
            None if has_ended => return Ok(json!({"event": "released", "lost": false})),
            None => {
                drop(locks);
                let loss = losses.next().await.or(loss);
                return Ok(lost(&loss.expect("a dropped lock is lost")));
            }
        }
    }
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
        _ => "failed",
    }
}

fn loss_in(error: &Error) -> Option<&'static str> {
    match error.kind() {
        ErrorKind::Lost { reason, .. } => Some(name_of(*reason)),
        _ => None,
    }
}

/// Applies an option without a value if `is_set`.
fn with_flag<H>(hold: H, is_set: bool, option: fn(H) -> H) -> H {
    if is_set { option(hold) } else { hold }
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

async fn acquire(client: &Client, command: &Command) -> Outcome<Vec<HeldLock>> {
    let ttl = Ttl::from_ms(command.ttl_ms).map_err(|error| invalid("ttl", error))?;
    if command.op == "hold_many" {
        return hold_many(client, command, ttl).await;
    }
    refuse_missing_options(command)?;
    let wait = Duration::from_millis(command.wait_ms);
    let minimum = command.at_least_ms.map(Ttl::from_ms).transpose();
    let minimum = minimum.map_err(|error| invalid("at_least", error))?;
    let timeout = command.timeout_ms.map(Duration::from_millis);
    let (owner, keeps) = (command.owner.as_deref(), command.keep_after_failure);
    if command.op == "hold_all" {
        let resources = command.resources.iter().map(|resource| parse(resource));
        let hold = client.hold_all(&resources.collect::<Outcome<Vec<_>>>()?);
        let hold = minimum.into_iter().fold(hold, HoldAll::at_least);
        let hold = with_flag(hold, keeps, HoldAll::keep_after_failure);
        let hold = timeout.into_iter().fold(hold, HoldAll::timeout);
        let hold = owner.into_iter().fold(hold, HoldAll::owner);
        let held = hold.ttl(ttl).wait(wait).await.map_err(not_held)?;
        print_held_all(&command.id, held.locks().iter().map(HeldLock::sequencer));
        return Ok(held.into_locks());
    }
    let lock = match command.op.as_str() {
        "resume" => {
            let hold = client.resume(&command.ticket).ttl(ttl);
            let hold = minimum.into_iter().fold(hold, Resume::at_least);
            let hold = with_flag(hold, keeps, Resume::keep_after_failure);
            let hold = timeout.into_iter().fold(hold, Resume::timeout);
            hold.await.map_err(not_resumed)?
        }
        "hold_shared" => {
            let hold = client.hold_shared(&parse(&command.resource)?);
            let hold = timeout.into_iter().fold(hold, HoldShared::timeout);
            hold.ttl(ttl).wait(wait).await.map_err(lost_or_not_held)?
        }
        "hold_exclusive" => {
            let hold = client.hold_exclusive(&parse(&command.resource)?);
            let hold = minimum.into_iter().fold(hold, HoldExclusive::at_least);
            let hold = with_flag(hold, keeps, HoldExclusive::keep_after_failure);
            let hold = timeout.into_iter().fold(hold, HoldExclusive::timeout);
            let held = hold.ttl(ttl).wait(wait).await.map_err(lost_or_not_held)?;
            print_held_all(&command.id, held.sequencers());
            return Ok(vec![held.into_parts().0]);
        }
        "hold_slot" => {
            let hold = client.hold_slot(&parse(&command.resource)?, command.slots);
            let hold = minimum.into_iter().fold(hold, HoldSlot::at_least);
            let hold = with_flag(hold, keeps, HoldSlot::keep_after_failure);
            let hold = timeout.into_iter().fold(hold, HoldSlot::timeout);
            let hold = owner.into_iter().fold(hold, HoldSlot::owner);
            hold.ttl(ttl).wait(wait).await.map_err(not_held)?
        }
        op => {
            let hold = client.hold(&parse(&command.resource)?).ttl(ttl);
            let hold = minimum.into_iter().fold(hold, Hold::at_least);
            let hold = with_flag(hold, keeps, Hold::keep_after_failure);
            let hold = timeout.into_iter().fold(hold, Hold::timeout);
            let hold = owner.into_iter().fold(hold, Hold::owner);
            match op {
                "elect" => hold.until_held().await.map_err(failed)?,
                _ => hold.wait(wait).await.map_err(not_held)?,
            }
        }
    };
    print_held(&command.id, &lock);
    Ok(vec![lock])
}

async fn hold_many(client: &Client, command: &Command, ttl: Ttl) -> Outcome<Vec<HeldLock>> {
    let holds = stream::iter(0..command.count).map(|number| async move {
        let resource = parse(&format!("{}{number}", command.prefix))?;
        client.hold(&resource).ttl(ttl).await.map_err(not_held)
    });
    let locks = holds.buffer_unordered(64).try_collect().await?;
    print(&command.id, json!({"event": "held_many"}));
    Ok(locks)
}

fn print_held(id: &str, lock: &HeldLock) {
    let held = json!({
        "event": "held",
        "resource": lock.resource().as_str(),
        "token": lock.token().value().to_string(),
        "holder": lock.holder().as_str(),
        "headers": BTreeMap::from(lock.sequencer().to_headers()),
    });
    print(id, held);
}

fn print_held_all<'a>(id: &str, sequencers: impl IntoIterator<Item = &'a Sequencer>) {
    let lease =
        |it: &Sequencer| json!({"resource": it.resource.as_str(), "token": it.token.to_string()});
    let leases: Vec<_> = sequencers.into_iter().map(lease).collect();
    print(id, json!({"event": "held_all", "leases": leases}));
}

async fn detach(lock: &mut HeldLock, keep_ms: u64) -> Outcome {
    let keep = Ttl::from_ms(keep_ms).map_err(|error| invalid("keep", error))?;
    match lock.detach(keep).await {
        Ok(ticket) => Ok(json!({"event": "detached", "ticket": ticket})),
        Err(DetachError::Failed(error)) => Err(failed(error)),
        Err(lost) => Err(
            json!({"event": "error", "kind": "lost", "temporary": lost.is_temporary(), "message": lost.to_string()}),
        ),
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
        let page = client.list(&command.prefix, 100, next.as_deref());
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
            op = ops.recv() => return op.map(|_| json!({"event": "cancelled"})).ok_or_else(closed),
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

fn not_held(error: HoldError) -> Value {
    match error {
        HoldError::Failed(error) => failed(error),
        // These are the library's reports of an outage that has outlasted the wait.
        HoldError::LeftQueue {
            how: LeftHow::Detached,
            ..
        } => outage(&error),
        HoldError::Ended { ref grant, .. } if grant.how == EndedHow::Expired => outage(&error),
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
        HoldError::Ended { .. } => {
            json!({"event": "error", "kind": "lost", "temporary": error.is_temporary(), "message": error.to_string()})
        }
        _ => not_held(error),
    }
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
    let code = match error.kind() {
        ErrorKind::Invalid { field, .. } => return invalid(field, &error),
        ErrorKind::Denied => Some(PERMISSION_DENIED),
        _ => error.is_unsupported().then_some(UNIMPLEMENTED),
    };
    let (effect, temporary) = (error.can_have_had_effect(), error.is_temporary());
    json!({"event": "error", "kind": "failed", "code": code, "effect": effect, "temporary": temporary, "message": error.to_string()})
}

fn invalid(field: &str, error: impl Display) -> Value {
    json!({"event": "error", "kind": "invalid", "field": field, "temporary": false, "message": error.to_string()})
}

fn closed() -> Value {
    json!({"event": "error", "kind": "closed", "temporary": false, "message": "the client is closed"})
}
