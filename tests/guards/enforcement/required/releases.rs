//! Today's scripts work with the functions and triggers of every release, which `tests/compatibility/record.sh` records.

use std::fs;

use fencepost_testing::releases::recorded;

use super::*;

/// The script of each release for [`accounts`].
fn recorded_scripts() -> Vec<String> {
    let paths = recorded("required-fence.sql").into_iter();
    paths
        .map(|path| fs::read_to_string(path).unwrap())
        .collect()
}

#[tokio::test]
async fn todays_script_replaces_the_requirement_and_keeps_the_marks() {
    for script in recorded_scripts() {
        let (_database, mut session) = database(&[&script]).await;
        session.assert_requires_fence().await;
        // A trigger that is left from the release would refuse this write.
        session.all(&[&accounts().observe().apply(), WRITE]).await;
        session.all(&[&accounts().apply()]).await;
        let stale = "SELECT fencepost_fence('accounts/1', 'prod', 6)";
        session.fails_with(stale, "stale fencing token").await;
        session.assert_requires_fence().await;
    }
}

/// Each script replaces the functions that all tables share.
#[tokio::test]
async fn tables_with_the_scripts_of_two_releases_share_their_marks() {
    let (today, insert) = (require("t", "t").apply(), "INSERT INTO t VALUES (1)");
    for script in recorded_scripts() {
        for (first, second) in [(&script, &today), (&today, &script)] {
            let (_database, mut session) =
                database(&["CREATE TABLE t (id int)", first, second]).await;
            session.assert_requires_fence().await;
            session.lacks_fence(&[FENCE, insert]).await;
            session.commits(&[&fence("t"), insert]).await;
            session.commits(&[ALLOW, WRITE, insert]).await;
            session.lacks_fence(&[ALLOW, END, WRITE]).await;
            let list = "SELECT table_name, mode, works::text FROM fencepost_required_fences()";
            assert_eq!(
                session.rows(list).await,
                ["public.accounts,refuse,true", "public.t,refuse,true"]
            );
        }
    }
}

#[tokio::test]
async fn todays_undo_scripts_remove_all_objects_and_keep_the_marks() {
    for script in recorded_scripts() {
        let (_database, mut session) = database(&[&script, FENCE]).await;
        let undo_function = function(MARKS).undo();
        session
            .fails_with(&undo_function, "public.accounts still requires")
            .await;
        session.all(&[&accounts().undo(), &undo_function]).await;
        assert_eq!(session.objects().await, [""; 0]);
        assert_eq!(
            session.rows("TABLE fencing_marks").await,
            ["accounts/1,prod,7"]
        );
    }
}
