//! Applying, interrupting and undoing the script.

use super::*;

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn it_stops_with_the_cause_at_tables_that_do_not_fit() {
    let (database, mut session) = database(
        "CREATE TABLE plain (id int) ENGINE = MyISAM; CREATE VIEW v AS SELECT 1;
         CREATE TABLE t (at timestamp, bytes binary(16), n int, g int AS (n));
         CREATE TABLE a (id int, CONSTRAINT deletes FOREIGN KEY (id) REFERENCES accounts (id) ON DELETE CASCADE);
         CREATE TABLE b (id int, CONSTRAINT clears FOREIGN KEY (id) REFERENCES accounts (id) ON UPDATE SET NULL);",
    ).await;
    let with_marks = |marks| RequiredFenceScript::new(Dialect::MySql, marks, "t", "t").unwrap();
    for (plan, cause) in [
        (with_marks("marks"), "--guard-table does not exist"),
        (with_marks("accounts"), "needs the columns"),
        (require("plain", "a"), "not InnoDB: plain"),
        (require("v", "a"), "not InnoDB: v"),
        (require("t", "{id}"), "does not exist: id"),
        (require("t", "{at}"), "must be an integer"),
        (require("t", "{bytes}"), "must be an integer"),
        (require("t", "{g}"), "not generated: g"),
        (require("a", "a"), "foreign key: deletes"),
        (require("b", "b"), "foreign key: clears"),
        (accounts().observe(), "cannot observe"),
    ] {
        assert_stops(&database, &plan.apply(), cause);
    }
    assert_eq!(triggers(&mut session).await, [""; 0]);
    run_script(&database, &accounts().apply()).unwrap();
    session.all(&["CREATE TABLE marks LIKE fencing_marks; RENAME TABLE accounts TO old; CREATE TABLE accounts LIKE old"]).await;
    assert_stops(
        &database,
        &with_marks("marks").apply(),
        "another table of marks",
    );
    assert_stops(&database, &accounts().apply(), "a renamed table");
    session
        .all(&["RENAME TABLE fencing_marks TO renamed"])
        .await;
    assert_stops(
        &database,
        &with_marks("renamed").apply(),
        "drop the procedure",
    );
}

/// Splits the script as the manual says.
#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn after_any_statement_the_table_is_protected_and_the_script_can_run_again() {
    let script = accounts().apply();
    let (database, mut session) = database(&script).await;
    let complete = triggers(&mut session).await;
    let lines = script.split_inclusive('\n');
    let text: String = lines
        .filter(|line| !line.starts_with("DELIMITER") && !line.starts_with("//"))
        .collect();
    let statements: Vec<_> = text.split("\n\n").collect();
    for count in 1..=statements.len() {
        database.session().await.all(&statements[..count]).await;
        for write in [
            WRITE,
            "DELETE FROM accounts WHERE id = 1",
            "INSERT INTO accounts VALUES (1, 0)",
        ] {
            session.lacks_fence(&[write]).await;
            session.commits(&[FENCE, write]).await;
        }
        session.refused("DELETE FROM fencing_marks").await;
    }
    assert_eq!(triggers(&mut session).await, complete);
    session.all(&["BEGIN", FENCE]).await;
    assert_stops(&database, &script, "Lock wait timeout");
    session.all(&[WRITE, "COMMIT"]).await;
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn no_undo_breaks_another_table() {
    let (other, marks) = (
        require("t", "t"),
        GuardTableScript::new(Dialect::MySql, MARKS).unwrap(),
    );
    let scripts = [
        marks.apply().to_string(),
        accounts().apply(),
        other.apply(),
        other.undo(),
        marks.undo().to_string(),
    ];
    let (database, mut session) =
        database(&format!("CREATE TABLE t (id int);\n{}", scripts.concat())).await;
    session.all(&["INSERT INTO t VALUES (1)"]).await;
    assert_stops(&database, &function().undo(), "undo that first: accounts");
    assert_requires_fence(&mut session).await;
    run_script(&database, &(accounts().undo() + &function().undo())).unwrap();
    assert_eq!(triggers(&mut session).await, [""; 0]);
    assert_eq!(session.rows("SELECT token FROM fencing_marks").await, ["7"]);
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn a_wider_key_works_and_a_renamed_one_is_reported() {
    let (database, mut session) = database(&accounts().apply()).await;
    assert_requires_fence(&mut session).await;
    run_script(
        &database,
        "ALTER TABLE accounts MODIFY id bigint; DELETE FROM fencepost_notes",
    )
    .unwrap();
    assert_requires_fence(&mut session).await;
    run_script(&database, "ALTER TABLE accounts RENAME COLUMN id TO n").unwrap();
    session
        .fails_with("DELETE FROM accounts", "has changed")
        .await;
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn names_stay_text_and_resources_compare_exactly() {
    let name = "a'; -- `ä // /* %s";
    let quoted = format!("`{}`", name.replace('`', "``"));
    let plan = require(name, &format!("\\'🔒{{{name}}}"));
    let table =
        format!("SET NAMES utf8mb4; CREATE TABLE {quoted} ({quoted} text CHARACTER SET latin1);\n");
    let (_database, mut session) = database(&(table + &plan.apply())).await;
    let longest = "ä".repeat(157);
    let fence = format!(r"CALL fencepost_fence('\\''🔒{longest}', 'prod', 7)");
    let insert = |value: &str| format!("INSERT INTO {quoted} VALUES (nullif('{value}', ''))");
    for other in [
        longest.to_uppercase(),
        longest.repeat(9),
        longest.clone() + " ",
        String::new(),
    ] {
        session.lacks_fence(&[&fence, &insert(&other)]).await;
    }
    session.commits(&[&fence, &insert(&longest)]).await;
}
