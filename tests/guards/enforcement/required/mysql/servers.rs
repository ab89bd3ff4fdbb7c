//! Settings, privileges, restarts and replicas. Each test has its own servers.

use fencepost_testing::{
    databases::Durability,
    ports,
    waiting::{TIMEOUT, eventually},
};

use super::*;

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn it_stops_at_settings_that_do_not_fit() {
    let script = accounts().apply();
    let server = Mariadb::start_with(Durability::None, &["--performance-schema=OFF"]);
    assert_stops(
        &database_in(&server, "").await.0,
        &script,
        "performance_schema = ON",
    );

    let server = Mariadb::start(Durability::None);
    let (database, mut session) = database_in(&server, &script).await;
    for (table, name) in [
        ("instruments", "transaction"),
        ("consumers", "events_transactions_current"),
        ("consumers", "thread_instrumentation"),
    ] {
        let switch = |to| {
            format!(
                "UPDATE performance_schema.setup_{table} SET ENABLED = '{to}' WHERE NAME = '{name}'"
            )
        };
        // The last recorded transaction must not stay the current one.
        session.all(&["BEGIN", FENCE]).await;
        run_script(&database, &switch("NO")).unwrap();
        session.all(&["COMMIT"]).await;
        assert!(
            session
                .lacks_fence(&[WRITE])
                .await
                .contains("records no transaction")
        );
        assert_stops(&database, &script, "enable the instrument");
        session.all(&[&switch("YES")]).await;
    }
    session.all(&["SET GLOBAL binlog_format = STATEMENT"]).await;
    assert_stops(&database, &script, "use ROW or MIXED");
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn the_documented_privileges_suffice_and_writers_need_none() {
    let server = Mariadb::start(Durability::None);
    let users = "CREATE USER keeper, teller; GRANT SELECT, INSERT, UPDATE, CREATE, CREATE ROUTINE, ALTER ROUTINE, EXECUTE ON * TO keeper;
        GRANT SELECT, INSERT, UPDATE ON accounts TO teller; GRANT SELECT, INSERT, UPDATE ON fencing_marks TO teller";
    let (database, mut root) = database_in(&server, users).await;
    let [keeper, teller] =
        ["keeper@", "teller@"].map(|user| at(database.url.replace("root@", user)));
    for (cause, remedy) in [
        (
            "grant SELECT on performance_schema",
            "GRANT SELECT ON performance_schema.events_transactions_current TO keeper",
        ),
        ("DELETE command denied", "GRANT DELETE ON * TO keeper"),
        (
            "log_bin_trust_function_creators",
            "SET GLOBAL log_bin_trust_function_creators = 1",
        ),
        ("TRIGGER command denied", "GRANT TRIGGER ON * TO keeper"),
    ] {
        assert_stops(&keeper, &accounts().apply(), cause);
        assert_eq!(triggers(&mut root).await, [""; 0]);
        root.all(&[remedy]).await;
    }
    run_script(&keeper, &accounts().apply()).unwrap();
    let mut session = teller.session().await;
    assert_requires_fence(&mut session).await;
    session.fails_with("TRUNCATE accounts", "denied").await;
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn a_replica_and_a_restored_dump_require_the_fence() {
    let port = ports::free();
    let options = [
        "--skip-networking=0",
        "--bind-address=127.0.0.1",
        &format!("--port={port}"),
    ];
    let source = Mariadb::start_with(Durability::ServerCrash, &options);
    let replica = Mariadb::start_with(Durability::None, &["--server-id=2"]);
    let (database, mut session) = database_in(&source, &accounts().apply()).await;
    for format in ["ROW", "MIXED"] {
        session
            .all(&[&format!("SET binlog_format = {format}")])
            .await;
        assert_requires_fence(&mut session).await;
        session.commits(&[FENCE, WRITE]).await;
        session
            .commits(&["CALL fencepost_allow_unfenced()", WRITE])
            .await;
    }
    session.all(&["CREATE DATABASE last"]).await;
    let (_, mut copy) = database_in(&replica, "").await;
    let follow = format!(
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'root'"
    );
    copy.all(&[&follow, "START REPLICA"]).await;
    eventually("the replica has all", TIMEOUT, async || {
        copy.rows("SHOW DATABASES LIKE 'last'").await.pop()
    })
    .await;
    let name = session.rows("SELECT DATABASE()").await.concat();
    copy.all(&["STOP REPLICA", &format!("USE {name}")]).await;

    source.back_up(&database.url);
    source.crash();
    source.restore();
    for mut session in [copy, database.session().await] {
        assert_requires_fence(&mut session).await;
        assert_eq!(session.balances().await, ["7", "0"]);
    }
}
