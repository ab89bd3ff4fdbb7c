//! The text and the JSON of a semaphore and of a shared lock.

use std::time::Duration;

use serde::Serialize;

use super::WaiterJson;
use crate::output::json::GrantJson;
use crate::output::stage;
use crate::output::table::{Align, Columns};
use crate::session::parts::{CallerRow, CallerTable, Kind, Parts, Semaphore, SharedLock};
use crate::text::duration;
use crate::text::shell::quote;

/// Returns a section for the shared lock and one for the semaphore, if they are in use.
pub(super) fn sections(parts: &Parts) -> Vec<String> {
    parts.tables().map(|table| section(&table)).collect()
}

fn section(table: &CallerTable<'_>) -> String {
    let cells = |caller: &CallerRow<'_>| {
        [
            caller.state.as_str().to_owned(),
            caller.part.to_owned(),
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
    let part = match table.kind {
        Kind::Semaphore => "PART",
        Kind::SharedLock => "SIDE",
    };
    let mut rows = vec![["STATE", part, "AGE", "TOKEN", "HOLDER"].map(str::to_owned)];
    rows.extend(table.rows.iter().map(cells));
    let (left, right) = (Align::Left, Align::Right);
    let columns = Columns::fit([left, left, right, left, left], &rows);
    let lines: Vec<_> = rows.iter().map(|row| columns.row(row)).collect();
    let (name, kind) = (quote(table.name.as_str()), table.kind.as_str());
    format!("{name} is in use as a {kind}:\n\n  {}", lines.join("\n  "))
}

#[derive(Serialize)]
pub(super) struct SemaphoreJson<'a> {
    holders: Vec<GrantJson<'a>>,
    waiting: usize,
    first_waiter: Option<GrantJson<'a>>,
    queued: Vec<WaiterJson<'a>>,
}

impl<'a> SemaphoreJson<'a> {
    pub(super) fn new(semaphore: &'a Semaphore) -> Self {
        Self {
            holders: semaphore.holders.iter().map(GrantJson::new).collect(),
            waiting: semaphore.waiting(),
            first_waiter: semaphore.first_waiter().map(GrantJson::new),
            queued: semaphore.queued().iter().map(WaiterJson::new).collect(),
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
