//! The script of `--idle-timeout`, and which transactions it limits. [`crate::frozen`] lets the timeout expire.

use std::time::Duration;

use fencepost_guards::enforcement::IdleTimeoutScript;
use fencepost_testing::releases::recorded;

use super::*;

const SHOW: &str = "SHOW idle_in_transaction_session_timeout";

fn idle(marks: &str, minutes: u64) -> IdleTimeoutScript {
    IdleTimeoutScript::new(Dialect::Postgres, marks, Duration::from_secs(60 * minutes)).unwrap()
}

impl Session {
    async fn timeout_after(&mut self, sql: &str) -> String {
        self.all(&["BEGIN", sql]).await;
        let timeout = self.rows(SHOW).await.concat();
        self.all(&["COMMIT"]).await;
        timeout
    }
}

#[tokio::test]
async fn only_transactions_that_present_a_token_are_limited() {
    let (_database, mut session) = database(&[&idle(MARKS, 5).apply(), &accounts().apply()]).await;
    let undone = format!("SAVEPOINT s; {FENCE}; ROLLBACK TO s");
    for (sql, timeout) in [
        (FENCE, "5min"),
        (&fence("accounts/1"), "5min"),
        (&raise(MARKS, "accounts/1", 6), "5min"),
        ("UPDATE fencing_marks SET token = 7", "0"),
        (&format!("SAVEPOINT s; {FENCE}; RELEASE s"), "5min"),
        (&format!("{FENCE}; {undone}"), "5min"),
        (&format!("{undone}; {FENCE}"), "5min"),
        (&undone, "0"),
        (&format!("{ALLOW}; {WRITE}"), "0"),
        ("SELECT FROM fencing_marks FOR UPDATE", "0"),
        (
            &format!("{FENCE}; SET LOCAL idle_in_transaction_session_timeout = '10min'"),
            "10min",
        ),
    ] {
        assert_eq!(session.timeout_after(sql).await, timeout, "{sql}");
        assert_eq!(session.rows(SHOW).await, ["0"], "{sql}");
    }
    session.assert_requires_fence().await;
}

#[tokio::test]
async fn the_shorter_timeout_wins() {
    let (_database, mut session) = database(&[&idle(MARKS, 5).apply()]).await;
    for (own, timeout) in [
        ("1d", "5min"),
        ("2h", "5min"),
        ("300001ms", "5min"),
        ("2147483647ms", "5min"),
        ("299s", "299s"),
        ("4min", "4min"),
    ] {
        session
            .all(&[&format!(
                "SET idle_in_transaction_session_timeout = '{own}'"
            )])
            .await;
        assert_eq!(session.timeout_after(&fence("a")).await, timeout);
        assert_eq!(session.rows(SHOW).await, [own]);
    }
}

#[tokio::test]
async fn only_its_own_script_adds_changes_and_removes_the_timeout() {
    let (_database, mut session) = database(&[&fence("kept")]).await;
    let page = include_str!("../../../../docs/reference/sql.md");
    let list = fencepost_testing::markdown::blocks_in(page, "sql list-timeouts postgresql")[0];
    for (script, minutes) in [
        (idle(MARKS, 5).create_table().apply(), 5),
        (marks(MARKS).apply().to_string() + &accounts().apply(), 5),
        (accounts().undo() + &function(MARKS).undo(), 5),
        (marks(MARKS).undo().to_string(), 5),
        (idle(MARKS, 7).apply(), 7),
        (
            "ALTER TABLE fencing_marks DISABLE TRIGGER USER".to_owned(),
            0,
        ),
        (idle(MARKS, 7).apply(), 7),
        (idle(MARKS, 5).create_table().undo(), 0),
        (idle(MARKS, 5).undo(), 0),
    ] {
        session.all(&[&script]).await;
        let timeout = session.timeout_after(&fence("a")).await;
        assert_eq!(
            timeout.trim_end_matches("min"),
            minutes.to_string(),
            "{script}"
        );
        let listed = (minutes > 0).then(|| format!("fencing_marks,00:0{minutes}:00"));
        assert_eq!(session.rows(list).await.pop(), listed);
    }
    assert!(session.objects().await.is_empty());
    assert_eq!(
        session.rows("SELECT count(*) FROM fencing_marks").await,
        ["2"]
    );
}

#[tokio::test]
async fn only_adding_and_removing_wait_for_a_holder_and_they_give_up() {
    let (database, mut session) = database(&[]).await;
    let mut holder = database.session().await;
    holder.all(&["BEGIN", &fence("a")]).await;
    session
        .fails_with(&idle(MARKS, 5).apply(), "fencepost: lock timeout")
        .await;
    assert!(session.objects().await.is_empty());
    holder
        .all(&["COMMIT", &idle(MARKS, 5).apply(), "BEGIN", &fence("a")])
        .await;
    session.all(&[&idle(MARKS, 4).create_table().apply()]).await;
    session
        .fails_with(&idle(MARKS, 4).undo(), "fencepost: lock timeout")
        .await;
    holder.all(&["COMMIT"]).await;
    assert_eq!(holder.timeout_after(&fence("a")).await, "4min");
}

#[tokio::test]
async fn a_new_table_follows_the_search_path_but_hides_no_marks() {
    let (_database, mut session) =
        database(&[r#"CREATE SCHEMA "A b"; SET search_path = "A b", public"#]).await;
    let script = idle(MARKS, 5).create_table();
    session
        .fails_with(
            &script.apply(),
            "in the schema public, but this script is for A b",
        )
        .await;
    session
        .all(&[r#"SET search_path = "A b""#, &script.apply()])
        .await;
    assert_eq!(session.timeout_after(&fence("a")).await, "5min");
    assert_eq!(
        session
            .timeout_after(&raise("public.fencing_marks", "a", 7))
            .await,
        "0"
    );
    session
        .fails_with(&idle(MARKS, 5).apply(), "this script is for public")
        .await;
    for wrong in ["public.accounts", "public.missing"] {
        session
            .fails_with(&idle(wrong, 5).apply(), "is not a table of marks")
            .await;
    }
    session.all(&[&script.undo()]).await;
    assert!(session.objects().await.is_empty());
}

#[tokio::test]
async fn odd_names_have_their_own_timeouts() {
    let (_database, mut session) = database(&[r#"CREATE SCHEMA "it's""#]).await;
    let long = "m".repeat(62);
    let names = [
        r#""it's"."a""b.c""#,
        r#""$fencepost$ */ \ ü""#,
        r#""%s :name ?""#,
        &format!("{long}1"),
        &format!("{long}2"),
    ];
    for (minutes, name) in (1..).zip(names) {
        session
            .all(&[&idle(name, minutes).create_table().apply()])
            .await;
    }
    for (minutes, name) in (1..).zip(names) {
        assert_eq!(
            session.timeout_after(&raise(name, "a", 7)).await,
            format!("{minutes}min")
        );
        session.all(&[&idle(name, minutes).undo()]).await;
    }
    assert!(session.objects().await.is_empty());
}

#[tokio::test]
async fn the_owner_of_the_marks_changes_the_timeout_and_writers_need_no_privilege() {
    let roles = "CREATE ROLE idle_owner; CREATE ROLE idle_writer; GRANT CREATE ON SCHEMA public TO idle_owner;
        ALTER TABLE fencing_marks OWNER TO idle_owner; GRANT SELECT, INSERT, UPDATE ON fencing_marks TO idle_writer";
    let (first, second) = (idle(MARKS, 5).apply(), idle(MARKS, 7).apply());
    let (_database, mut session) = database(&[
        roles,
        &first,
        "SET ROLE idle_owner",
        &second,
        "SET ROLE idle_writer",
    ])
    .await;
    assert_eq!(session.timeout_after(&fence("a")).await, "7min");
    session
        .all(&["RESET ROLE; ALTER FUNCTION fencepost_fencing_marks_idle OWNER TO idle_writer"])
        .await;
    session
        .fails_with(&first, "another role owns the function")
        .await;
}

#[tokio::test]
async fn todays_scripts_change_and_remove_the_timeout_of_each_release() {
    for path in recorded("idle-timeout.sql") {
        let released = std::fs::read_to_string(path).unwrap();
        let (_database, mut session) = database(&[&fence("kept")]).await;
        for (script, timeout) in [
            (&released, "5min"),
            // A trigger that is left from the release would keep its shorter timeout.
            (&idle(MARKS, 7).apply(), "7min"),
            (&released, "5min"),
            (&idle(MARKS, 5).undo(), "0"),
        ] {
            session.all(&[script]).await;
            assert_eq!(session.timeout_after(&fence("a")).await, timeout);
        }
        assert!(session.objects().await.is_empty());
        let marks = session.rows("SELECT count(*) FROM fencing_marks").await;
        assert_eq!(marks, ["2"]);
    }
}
