//! Today's guards work with the tables and triggers of every release, and keep their metrics.
//!
//! The frames of files and objects, the keys in Redis and idempotency keys have golden tests beside their code.
//! `tests/guards` has the tests of records that need a server.

use std::{
    collections::BTreeSet,
    fs::File,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use fencepost_guards::{
    Rules,
    enforcement::TriggerRefusal,
    grant::Ttl,
    issuer_table::{AcquireOutcome, IssuerTable},
    monitoring::{Mode, Monitor, openmetrics},
    sql::GuardTable,
    unfenced::{CallState, Calls, Operation, RecordOutcome, ServiceOptions},
};
use fencepost_testing::binary;
use flate2::read::GzDecoder;
use sqlx::{AssertSqlSafe, Sqlite, SqlitePool, sqlite::SqlitePoolOptions};

use crate::{read, recorded, shell::Shell};

/// The options of `guard sql` in `record.sh`.
pub(crate) const TABLES: &str =
    "--table accounts --deletes keep-mark --guard-table marks --issuer-table grants";

const ACCOUNTS: &str =
    "CREATE TABLE accounts (id INTEGER PRIMARY KEY, fencing_token INTEGER NOT NULL);";

const ROWS: &str = "
    INSERT INTO accounts VALUES (1, 7), (2, 7);
    DELETE FROM accounts WHERE id = 2;
    INSERT INTO marks VALUES ('a', 'orders', 7);
    INSERT INTO grants VALUES ('held', 'anna', 7, 8000000000000000), ('expired', 'anna', 8000000000000000, 1);";

/// Runs a script without its commands for the `sqlite3` shell.
async fn execute(pool: &SqlitePool, script: &str) -> Result<(), sqlx::Error> {
    let lines: Vec<_> = script
        .lines()
        .filter(|line| !line.starts_with('.'))
        .collect();
    sqlx::raw_sql(AssertSqlSafe(lines.join("\n")))
        .execute(pool)
        .await
        .map(drop)
}

async fn database(script: &Path) -> SqlitePool {
    println!("{}", script.display());
    let options = SqlitePoolOptions::new().max_connections(1);
    let pool = options.connect("sqlite::memory:").await.unwrap();
    for sql in [ACCOUNTS, &read(script), ROWS, include_str!("calls.sql")] {
        execute(&pool, sql).await.unwrap();
    }
    pool
}

async fn open_marks(pool: &SqlitePool) -> GuardTable<Sqlite> {
    let rules = Rules::issued_by("orders".parse().unwrap());
    let mut connection = pool.acquire().await.unwrap();
    GuardTable::open(&mut *connection, "marks", rules)
        .await
        .unwrap()
}

#[tokio::test]
async fn a_table_of_marks_still_refuses_stale_tokens() {
    for script in recorded("sqlite.sql") {
        let pool = database(&script).await;
        let marks = open_marks(&pool).await;
        let fenced = async |text: &str| {
            let transaction = pool.begin().await.unwrap();
            marks.fenced(transaction, &text.parse().unwrap()).await
        };
        let refused = fenced("orders:a:6").await.unwrap_err().to_string();
        assert!(refused.starts_with("stale fencing token"), "{refused}");
        fenced("orders:a:8").await.unwrap();
    }
}

#[tokio::test]
async fn an_issuer_table_keeps_its_grants_and_tokens() {
    for script in recorded("sqlite.sql") {
        let pool = database(&script).await;
        let issuer = IssuerTable::open(pool, "grants", "orders".parse().unwrap())
            .await
            .unwrap();
        let acquire = async |resource: &str| {
            let (resource, holder) = (resource.parse().unwrap(), "ben".parse().unwrap());
            issuer
                .acquire(&resource, &holder, Ttl::default())
                .await
                .unwrap()
        };
        assert!(matches!(
            acquire("held").await,
            AcquireOutcome::HeldByOther { .. }
        ));
        let next = "orders:expired:8000000000000001".parse().unwrap();
        assert_eq!(acquire("expired").await, AcquireOutcome::Granted(next));
    }
}

#[tokio::test]
async fn a_recorded_call_is_not_made_again() {
    let pool = database(&recorded("sqlite.sql")[0]).await;
    let (marks, service) = (
        open_marks(&pool).await,
        ServiceOptions::without_idempotency(),
    );
    let mut transaction = pool.begin().await.unwrap();
    let calls = Calls::open(&mut *transaction, "calls", marks, service)
        .await
        .unwrap();
    let (grant, named) = ("orders:a:7".parse().unwrap(), |name| {
        Operation::named(name).unwrap()
    });
    for (operation, state) in [
        (Operation::Only, CallState::Pending),
        (named("b"), CallState::Unknown),
        (named("c"), CallState::Done("paid".to_owned())),
        (named("d"), CallState::Refused("no funds".to_owned())),
    ] {
        let outcome = calls
            .record(transaction, &grant, &operation, "12 EUR", UNIX_EPOCH)
            .await;
        let Ok((fenced, RecordOutcome::Existing(call))) = outcome else {
            panic!("{outcome:?}")
        };
        transaction = fenced;
        assert_eq!(call.state, state);
        assert_eq!(call.recorded_at, UNIX_EPOCH + Duration::from_secs(1));
    }
}

#[tokio::test]
async fn todays_script_replaces_the_triggers_and_keeps_the_marks() {
    let today = Shell::new(binary::path()).text(&format!("guard sql --dialect sqlite {TABLES}"));
    for script in recorded("sqlite.sql") {
        let pool = database(&script).await;
        assert_triggers_refuse(&pool).await;
        execute(&pool, &today).await.unwrap();
        assert_triggers_refuse(&pool).await;
        execute(&pool, "UPDATE accounts SET fencing_token = 8")
            .await
            .unwrap();
    }
}

async fn assert_triggers_refuse(pool: &SqlitePool) {
    let stale = TriggerRefusal::Stale {
        presented: 6,
        required: 7,
    };
    for (sql, refusal) in [
        ("UPDATE accounts SET fencing_token = 6", stale.clone()),
        ("INSERT INTO accounts VALUES (2, 6)", stale),
        ("UPDATE accounts SET id = 1", TriggerRefusal::NoToken),
        (
            "UPDATE accounts SET id = 3, fencing_token = 7",
            TriggerRefusal::KeyChange,
        ),
        (
            "UPDATE marks SET issuer = 'other', token = 7",
            TriggerRefusal::IssuerChange,
        ),
        ("DELETE FROM marks", TriggerRefusal::Delete),
    ] {
        let message = execute(pool, sql).await.unwrap_err().to_string();
        assert_eq!(
            TriggerRefusal::from_message(&message),
            Some(refusal),
            "{sql}: {message}"
        );
    }
}

#[tokio::test]
async fn todays_undo_script_removes_all_objects() {
    let undo = format!("guard sql --dialect sqlite {TABLES} --undo --drop-marks");
    let undo = Shell::new(binary::path()).text(&undo);
    for script in recorded("sqlite.sql") {
        let pool = database(&script).await;
        execute(&pool, &undo).await.unwrap();
        let names = sqlx::query_scalar("SELECT name FROM sqlite_schema WHERE tbl_name <> 'calls'");
        let names: Vec<String> = names.fetch_all(&pool).await.unwrap();
        assert_eq!(names, ["accounts"]);
    }
}

/// Scripts find the trigger and the function of an earlier one by their names.
#[test]
fn todays_scripts_name_the_objects_of_the_idle_timeout() {
    let line =
        "guard sql --dialect postgres --guard-table fencing_marks --no-triggers --idle-timeout 5m";
    let shell = Shell::new(binary::path());
    let today = [shell.text(line), shell.text(&format!("{line} --undo"))];
    for script in recorded("idle-timeout.sql") {
        let released = read(&script);
        let words = released.split(|it: char| it != '_' && !it.is_ascii_alphanumeric());
        let names: BTreeSet<_> = words.filter(|it| it.contains("fencepost_")).collect();
        assert_eq!(names.len(), 2, "{names:?}");
        for name in names {
            assert!(today.iter().all(|it| it.contains(name)), "{name}");
        }
    }
}

#[test]
fn a_guarded_file_keeps_its_mark() {
    for archive in recorded("guarded-file.tar.gz") {
        let shell = Shell::new(binary::path());
        let archive = GzDecoder::new(File::open(archive).unwrap());
        tar::Archive::new(archive).unpack(shell.path("")).unwrap();
        for (issuer, resource, token, code, content) in [
            ("prod", "orders/42", 6, 3, "released\n"),
            ("test", "orders/42", 8, 3, "released\n"),
            ("prod", "orders/43", 8, 3, "released\n"),
            ("prod", "orders/42", 7, 0, "7\n"),
            ("prod", "orders/42", 8, 0, "8\n"),
            ("prod", "orders/42", 7, 3, "8\n"),
        ] {
            let line = format!(
                "guard write report --issuer {issuer} --resource {resource} --token {token} -- echo {token}"
            );
            let output = shell.command(&line).output().unwrap();
            assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
            assert_eq!(read(&shell.path("report")), content, "{line}");
        }
    }
}

/// The library exports them, so `record.sh` cannot list them.
#[test]
fn the_metrics_of_guards_remain() {
    let text = openmetrics([&Monitor::new("a", Mode::Enforce)]);
    let assert_has = |part: &str| assert!(text.contains(part), "no {part} in {text}");
    for name in "admitted stale foreign missing invalid errors overlooked ahead".split(' ') {
        assert_has(&format!("# TYPE fencepost_guard_{name} counter"));
        assert_has(&format!("fencepost_guard_{name}_total{{guard="));
    }
    assert_has("# TYPE fencepost_guard_enforcing gauge");
    assert_has("fencepost_guard_enforcing{guard=");
    assert_has("# TYPE fencepost_guard_highest_token gauge");
}
