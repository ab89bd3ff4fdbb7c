//! Migrations while other sessions use the tables.

use super::*;

#[tokio::test]
async fn it_passes_a_dump_and_gives_up_behind_other_locks() {
    let dump = "LOCK accounts, fencing_marks IN ACCESS SHARE MODE";
    let (database, mut other) = database(&["BEGIN", dump]).await;
    let mut session = database.session().await;
    session
        .all(&[
            "SET statement_timeout = '60s'",
            &accounts().apply(),
            &accounts().apply(),
        ])
        .await;
    session
        .fails_with(&accounts().undo(), "fencepost: lock timeout")
        .await;
    session.assert_requires_fence().await;

    // Its mark has no note, so it would lose a valid write.
    other
        .all(&[
            "COMMIT",
            &accounts().undo(),
            &function(MARKS).undo(),
            "BEGIN",
            &fence("accounts/1"),
        ])
        .await;
    session.all(&["SET lock_timeout = '10ms'"]).await;
    session
        .fails_with(&accounts().apply(), "fencepost: lock timeout")
        .await;
    other.all(&[WRITE, "COMMIT"]).await;
}

/// In a deadlock, the migration must be the one that fails.
#[tokio::test]
async fn it_waits_for_writers_for_less_than_the_deadlock_timeout() {
    let record = "CREATE TABLE timeouts (length interval);
        CREATE FUNCTION record_timeout() RETURNS event_trigger LANGUAGE plpgsql AS
            $$ BEGIN INSERT INTO public.timeouts VALUES (current_setting('lock_timeout')::interval); END $$;
        CREATE EVENT TRIGGER record ON ddl_command_start WHEN TAG IN ('CREATE TRIGGER') EXECUTE FUNCTION record_timeout()";
    let (_database, mut session) = database(&[record, &accounts().apply()]).await;
    let is_short = "SELECT bool_and(length > '0' AND length < current_setting('deadlock_timeout')::interval)::text FROM timeouts";
    assert_eq!(session.rows(is_short).await, ["true"]);
}

#[tokio::test]
async fn it_waits_for_a_vacuum_or_another_migration_without_blocking_writers() {
    let (database, mut other) = database(&["CREATE TABLE t (id int)"]).await;
    let (mut migration, mut writer) = (database.session().await, database.session().await);
    migration.all(&["SET lock_timeout = '5min'"]).await;
    writer.all(&["SET lock_timeout = '1s'"]).await;
    let script = accounts().apply();
    for work in [
        "LOCK accounts IN SHARE UPDATE EXCLUSIVE MODE",
        &require("t", "t").apply(),
    ] {
        other.all(&["BEGIN", work]).await;
        let meanwhile = async {
            other.wait_until_it_blocks().await;
            writer.commits(&[&fence("accounts/1"), WRITE]).await;
            other.all(&["COMMIT"]).await;
        };
        tokio::join!(migration.run(&script), meanwhile).0.unwrap();
        writer.assert_requires_fence().await;
    }
}
