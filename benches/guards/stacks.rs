//! A transaction that reads and updates a row in each ORM and driver, with and without the guard.
//!
//! It needs the programs that `.ci/run stacks` builds. They reach PostgreSQL over TCP, and have one writer.

use std::{pin::Pin, rc::Rc};

use fencepost_guards::{sql::GuardTable, token::TokenValue};
use fencepost_testing::{
    databases::{Durability, Postgres},
    stacks::{Application, SCHEMA, Stack, with_fences},
};
use sqlx::{Connection as _, Executor as _, PgConnection};
use tokio::sync::Mutex;

use crate::{
    rounds::{self, Variant, Writes},
    rules, sequencer,
};

/// Transactions for each command, so that the pipe to the program does not count.
const BATCH: u64 = 20;
/// Transactions before the measurement, in which a JVM compiles its code.
const WARM_UP: u64 = 2000;

pub(crate) async fn measure() {
    let synced = Postgres::start_on_tcp(Durability::PowerLoss);
    // Without a sync, the guard has its largest share.
    let unsynced = Postgres::start_on_tcp(Durability::None);
    for stack in Stack::ALL.iter().filter(|stack| stack.name != "mysql2") {
        measure_stack("synced", &synced, *stack).await;
        measure_stack("unsynced", &unsynced, *stack).await;
    }
}

async fn measure_stack(name: &str, server: &Postgres, stack: Stack) {
    let url = server.fresh("stack").await;
    let mut connection = PgConnection::connect(&url).await.unwrap();
    connection.execute(SCHEMA).await.unwrap();
    let marks = GuardTable::<sqlx::Postgres>::create(&mut connection, "fencing_marks", rules());
    marks.await.unwrap();
    let app = Rc::new(Mutex::new(Application::start(stack, &url).await));
    let mut variants = Vec::new();
    for (variant, next_token) in [("without the call", None), (stack.name, Some(1 << 50))] {
        let app = Rc::clone(&app);
        let mut writer = Writer { app, next_token };
        writer.writes(0, WARM_UP).await;
        variants.push(Variant::new(variant, 0, vec![Box::new(writer)]));
    }
    rounds::measure(name, BATCH, variants).await;
}

struct Writer {
    app: Rc<Mutex<Application>>,
    /// `None` without the guard.
    next_token: Option<u64>,
}

impl Writes for Writer {
    fn writes(&mut self, _: u64, count: u64) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        let mut command = format!("repeat\t{count}");
        if let Some(token) = &mut self.next_token {
            let mut fence = sequencer(1);
            fence.token = TokenValue::new(*token).unwrap();
            command = with_fences(&command, &[&fence]);
            *token += count;
        }
        Box::pin(async move { self.app.lock().await.all(&[&command]).await })
    }
}
