//! Processes increment one balance, under a lock service whose leases all expire too early.

use std::cell::Cell;

use fencepost_testing::stacks::{Application, Stack};
use futures_util::future::join_all;

use crate::languages::reserve_core;

use super::{
    database::Database,
    scenario::{Write, fence, fenced},
};

const RESOURCE: &str = "contended";
/// Of each process.
const INCREMENTS: i64 = 20;

/// Runs the contention with one process of each stack.
pub(super) async fn among(stacks: &[Stack], database: Database) {
    let _core = reserve_core().await;
    database.migrate().await;
    let start = |stack: &Stack| Application::start(*stack, &database.url);
    let mut apps = join_all(stacks.iter().map(start)).await;
    run(&mut apps, &database).await;
}

pub(super) async fn run(apps: &mut [Application], database: &Database) {
    let last_token = Cell::new(0);
    let grant = || {
        last_token.set(last_token.get() + 1);
        fence(RESOURCE, last_token.get())
    };
    let count = i64::try_from(apps.len()).unwrap();

    let before = database.balance().await;
    let acknowledged = all_read_then_all_write(apps, || "begin".to_owned()).await;
    assert_eq!(acknowledged, count);
    let kept = database.balance().await - before;
    assert_eq!(kept, 1, "without the call, increments are lost");

    // Each process has the highest token once.
    for _ in 0..count {
        let before = database.balance().await;
        let acknowledged = all_read_then_all_write(apps, || fenced(&grant())).await;
        assert_eq!(acknowledged, 1);
        assert_eq!(database.balance().await, before + 1);
        apps.rotate_left(1);
    }

    let before = database.balance().await;
    let processes = apps.iter_mut().map(async |app| {
        for _ in 0..INCREMENTS {
            while !is_admitted(app, &fenced(&grant())).await {}
            Write::increment(app).await;
            app.all(&["end"]).await;
        }
    });
    let rust = async {
        let add = async |balance| Some(balance + 1);
        for _ in 0..INCREMENTS {
            while database.fenced(&grant(), add).await.is_none() {}
        }
    };
    tokio::join!(join_all(processes), rust);
    let kept = database.balance().await - before;
    assert_eq!(kept, (count + 1) * INCREMENTS);
}

/// Each process reads in one transaction, and writes in a later one. Returns how many writes were acknowledged.
async fn all_read_then_all_write(apps: &mut [Application], begin: impl Fn() -> String) -> i64 {
    let mut paused = Vec::new();
    for app in apps {
        let begin = begin();
        app.all(&[&begin]).await;
        let write = Write::new(app.read().await + 1);
        app.all(&["end"]).await;
        paused.push((app, begin, write));
    }
    let mut acknowledged = 0;
    for (app, begin, write) in paused {
        if is_admitted(app, &begin).await {
            app.all(&[&write.command, "end"]).await;
            acknowledged += 1;
        }
    }
    acknowledged
}

async fn is_admitted(app: &mut Application, begin: &str) -> bool {
    let Err(failure) = app.run(begin).await else {
        return true;
    };
    assert_eq!(failure.kind, "stale", "{}", failure.message);
    false
}
