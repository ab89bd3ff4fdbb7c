//! The server ends the transaction of a paused holder, by closing its connection.

use fencepost_guards::enforcement::Dialect;
use fencepost_testing::{
    stacks::{Application, Stack},
    waiting::TIMEOUT,
};
use tokio::time::timeout;

use crate::languages::reserve_core;

use super::{
    database::Database,
    scenario::{Write, fence, fenced, raise},
};

/// How the transaction is fenced.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Form {
    Block,
    JoinedBlock,
    OnlyTheMark,
}

impl Form {
    /// JDBC's block refuses to join the application's transaction.
    pub(super) fn exists_in(self, stack: Stack) -> bool {
        self != Self::JoinedBlock || stack.name != Stack::JDBC.name
    }
}

/// This takes no time, so it tries all cases.
pub(super) async fn by_an_operator(app: &mut Application, database: &Database, stack: Stack) {
    for form in [Form::Block, Form::JoinedBlock, Form::OnlyTheMark] {
        if !form.exists_in(stack) {
            continue;
        }
        for late_writes in [0, 3] {
            let pause = database.end_idle_transaction();
            resume_after(pause, app, database, form, late_writes).await;
        }
    }
}

pub(super) async fn by_the_idle_timeout(stack: Stack, database: &Database) {
    if database.dialect == Dialect::Sqlite {
        return;
    }
    database.migrate().await;
    let core = reserve_core().await;
    let app = &mut Application::start(stack, &database.url).await;
    // A program's first transaction can be slower than the limit.
    commits(app, database, "first").await;
    drop(core);
    database.limit_idle_time().await;
    for (form, late_writes) in [(Form::Block, 0), (Form::Block, 3), (Form::OnlyTheMark, 3)] {
        let errors = resume_after(async {}, app, database, form, late_writes).await;
        // MySQL and MariaDB may close the connection without a message.
        if database.dialect == Dialect::Postgres && form == Form::Block {
            let names_cause = errors.contains("idle-in-transaction timeout");
            // Prisma and lib/pq can discard the server's message.
            let hides_cause = [Stack::PRISMA.name, Stack::SQL.name].contains(&stack.name);
            assert!(names_cause || hides_cause, "{errors}");
        }
    }
}

/// The holder writes, and is paused until a newer one has committed. It then swallows the errors of further writes,
/// which a stack that reconnects would run in a new transaction, and tries to commit. Returns its errors.
async fn resume_after(
    pause: impl Future<Output = ()>,
    app: &mut Application,
    database: &Database,
    form: Form,
    late_writes: i64,
) -> String {
    let resource = &format!("ended {form:?} {late_writes}");
    let ours = fence(resource, 5);
    match form {
        Form::Block => app.all(&[&fenced(&ours)]).await,
        Form::JoinedBlock => app.all(&["begin", &fenced(&ours)]).await,
        Form::OnlyTheMark => app.all(&["begin", &raise(&ours)]).await,
    }
    let before = database.balance().await;
    let mut writes = vec![Write::increment(app).await];
    pause.await;
    let newer = fence(resource, 6);
    let balance = timeout(TIMEOUT, database.deposit(&newer)).await;
    assert_eq!(balance.expect("the next holder proceeds"), before + 10);

    let mut errors = Vec::new();
    for more in 0..late_writes {
        let write = Write::new(before + 2 + more);
        errors.extend(app.run(&write.command).await.err());
        writes.push(write);
    }
    let swallowed = errors.len();
    if form == Form::JoinedBlock {
        errors.extend(app.run("end").await.err());
    }
    errors.extend(app.run("end").await.err());
    // After a swallowed error, a stack's own transaction may roll back in silence.
    let is_excused = form == Form::OnlyTheMark && swallowed > 0;
    assert!(errors.len() > swallowed || is_excused, "the end reports it");
    for write in &writes {
        assert!(!write.arrived(database).await);
    }
    assert_eq!(database.balance().await, before + 10);
    commits(app, database, resource).await;
    format!("{errors:?}")
}

async fn commits(app: &mut Application, database: &Database, resource: &str) {
    app.all(&[&fenced(&fence(resource, 7))]).await;
    let write = Write::increment(app).await;
    app.all(&["end"]).await;
    assert!(write.arrived(database).await);
}
