//! The text and the JSON of a semaphore and of a shared lock.

use std::time::Duration;

use fencepost_core::resource::ResourceName;
use serde::Serialize;

use super::WaiterJson;
use crate::output::json::GrantJson;
use crate::output::stage;
use crate::output::table::{Align, Columns};
use crate::session::parts::{Parts, Semaphore, SharedCaller, SharedLock};
use crate::session::queue::slot_held_by;
use crate::text::duration;
use crate::text::shell::quote;

/// Returns a section for the shared lock and one for the semaphore, if they are in use.
pub(super) fn sections(name: &ResourceName, parts: &Parts) -> Vec<String> {
    let name = quote(name.as_str());
    let shared = parts.shared_lock.iter().map(|it| shared_text(&name, it));
    let semaphore = parts.semaphore.iter().map(|it| semaphore_text(&name, it));
    shared.chain(semaphore).collect()
}

fn shared_text(name: &str, lock: &SharedLock) -> String {
    let cells = |caller: SharedCaller<'_>| {
        [
            caller.state.to_owned(),
            caller.side,
            duration::short(Duration::from_millis(caller.age_ms)),
            caller
                .grant
                .map_or("-".to_owned(), |it| it.token.to_string()),
            format!(
                "{}{}",
                caller.holder,
                caller.grant.map(stage::remark).unwrap_or_default()
            ),
        ]
    };
    let mut rows = vec![["STATE", "SIDE", "AGE", "TOKEN", "HOLDER"].map(str::to_owned)];
    rows.extend(lock.callers().map(cells));
    let (left, right) = (Align::Left, Align::Right);
    let columns = Columns::fit([left, left, right, left, left], &rows);
    let lines: Vec<_> = rows.iter().map(|row| columns.row(row)).collect();
    let table = lines.join("\n  ");
    format!("{name} is in use as a shared lock:\n\n  {table}")
}

fn semaphore_text(name: &str, semaphore: &Semaphore) -> String {
    let holders = semaphore.holders.iter();
    let mut lines: Vec<_> = holders
        .map(|grant| format!("{}, with token {}", slot_held_by(grant), grant.token))
        .collect();
    if semaphore.waiting > 0 {
        lines.push(format!(
            "{} waiting; to see who, run: fencepost inspect {}",
            semaphore.waiting,
            quote(semaphore.queue_lock.as_str())
        ));
    }
    let lines = lines.join("\n  ");
    format!("{name} is in use as a semaphore:\n\n  {lines}")
}

#[derive(Serialize)]
pub(super) struct SemaphoreJson<'a> {
    holders: Vec<GrantJson<'a>>,
    waiting: u32,
}

impl<'a> SemaphoreJson<'a> {
    pub(super) fn new(semaphore: &'a Semaphore) -> Self {
        Self {
            holders: semaphore.holders.iter().map(GrantJson::new).collect(),
            waiting: semaphore.waiting,
        }
    }
}

#[derive(Serialize)]
pub(super) struct SharedLockJson<'a> {
    working: Vec<SideJson<GrantJson<'a>>>,
    waiting: Vec<SideJson<GrantJson<'a>>>,
    queued: Vec<SideJson<WaiterJson<'a>>>,
}

impl<'a> SharedLockJson<'a> {
    pub(super) fn new(lock: &'a SharedLock) -> Self {
        let grants = |is_waiting: bool| {
            lock.grants()
                .filter(|(_, grant)| lock.is_waiting(grant) == is_waiting)
                .map(|(side, grant)| SideJson {
                    side: side.as_str(),
                    fields: GrantJson::new(grant),
                })
                .collect()
        };
        let queued = lock.queued().map(|(side, waiter)| SideJson {
            side: side.as_str(),
            fields: WaiterJson::new(waiter),
        });
        Self {
            working: grants(false),
            waiting: grants(true),
            queued: queued.collect(),
        }
    }
}

#[derive(Serialize)]
struct SideJson<T> {
    side: &'static str,
    #[serde(flatten)]
    fields: T,
}
