//! Today's scripts work with the objects of every release, which `tests/compatibility/record-guards.sh` records.

use std::fs;

use fencepost_testing::releases::recorded;

use super::{check::CHECK, *};

/// The script of each release for [`accounts`].
fn recorded_scripts() -> impl Iterator<Item = String> {
    let paths = recorded("required-fence-mysql.sql").into_iter();
    paths.map(|path| fs::read_to_string(path).unwrap())
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn todays_script_replaces_the_requirement_and_keeps_the_marks() {
    for script in recorded_scripts() {
        let (database, mut session) = database(&script).await;
        assert_requires_fence(&mut session).await;
        run_script(&database, CHECK).unwrap();
        // A trigger that is left from the release would refuse these writes.
        let other = require("accounts", "ledger").exempt_inserts();
        run_script(&database, &other.apply()).unwrap();
        session.all(&["INSERT INTO accounts VALUES (3, 0)"]).await;
        let delete = "DELETE FROM accounts WHERE id = 4";
        let update = "UPDATE accounts SET id = 4 WHERE id = 3";
        session
            .commits(&[&raise("ledger", 7), update, delete])
            .await;
        run_script(&database, &accounts().apply()).unwrap();
        let stale = "CALL fencepost_fence('accounts/1', 'prod', 6)";
        session.fails_with(stale, "stale fencing token").await;
        assert_requires_fence(&mut session).await;
    }
}

/// Each script replaces the triggers on the marks, and keeps the procedures.
#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn tables_with_the_scripts_of_two_releases_share_their_marks() {
    let (today, insert) = (require("t", "t").apply(), "INSERT INTO t VALUES (1)");
    let (allow, end) = (
        "CALL fencepost_allow_unfenced()",
        "CALL fencepost_end_unfenced()",
    );
    for script in recorded_scripts() {
        for (first, second) in [(&script, &today), (&today, &script)] {
            let (_database, mut session) =
                database(&format!("CREATE TABLE t (id int);\n{first}{second}")).await;
            assert_requires_fence(&mut session).await;
            session.lacks_fence(&[FENCE, insert]).await;
            session
                .commits(&[FENCE, WRITE, &raise("t", 7), insert])
                .await;
            session.commits(&[allow, WRITE, insert]).await;
            session.lacks_fence(&[allow, end, WRITE]).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn todays_undo_scripts_remove_all_objects_and_keep_the_marks() {
    for script in recorded_scripts() {
        let (database, mut session) = database(&script).await;
        session.commits(&[FENCE]).await;
        assert_stops(&database, &function().undo(), "undo that first: accounts");
        run_script(&database, &(accounts().undo() + &function().undo())).unwrap();
        assert_eq!(triggers(&mut session).await, [""; 0]);
        let others = "SELECT routine_name FROM information_schema.routines WHERE routine_schema = DATABASE()";
        assert_eq!(session.rows(others).await, [""; 0]);
        assert_eq!(session.rows("SHOW TABLES LIKE 'fencepost%'").await, [""; 0]);
        assert_eq!(session.rows("SELECT token FROM fencing_marks").await, ["7"]);
    }
}
