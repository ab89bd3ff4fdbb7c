//! The check of `docs/guards/required-fence-mysql.md`, and the backup that uses it.

use std::{fs, process::Command};

use fencepost_testing::{databases::Durability, markdown::blocks_in};
use sqlx::mysql::MySqlConnectOptions;

use super::*;

pub(super) const CHECK: &str =
    include_str!("../../../../../examples/recipes/check_fences.mysql.sql");
const PAGE: &str = include_str!("../../../../../docs/guards/required-fence-mysql.md");

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn it_fails_without_any_one_trigger_until_the_script_is_applied_again() {
    let (database, mut session) = database(&accounts().apply()).await;
    let names = triggers(&mut session).await;
    assert_eq!(names.len(), 6);
    for name in names {
        session.all(&[&format!("DROP TRIGGER {name}")]).await;
        assert_stops(&database, CHECK, "triggers are missing");
        run_script(&database, &accounts().apply()).unwrap();
        run_script(&database, CHECK).unwrap();
    }
    run_script(&database, &accounts().exempt_inserts().apply()).unwrap();
    assert_stops(&database, CHECK, "accounts: triggers are missing");
    run_script(&database, &CHECK.replace(": false", ": true")).unwrap();
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn it_names_what_a_migration_has_broken() {
    for (migration, cause) in [
        // The triggers are on another table, as after a failed swap of pt-online-schema-change.
        (
            "RENAME TABLE accounts TO _accounts_new; CREATE TABLE accounts LIKE _accounts_new;
             CREATE TRIGGER audit BEFORE UPDATE ON accounts FOR EACH ROW SET @changed = 1",
            "accounts: triggers are missing",
        ),
        ("DROP TABLE accounts", "accounts: it is missing"),
        ("DROP TABLE fencing_marks", "fencing_marks: it is missing"),
        ("DROP TABLE fencepost_notes", "fencepost_notes: it is missing"),
        ("ALTER TABLE accounts ENGINE = MyISAM", "not InnoDB"),
        (
            "CREATE TABLE owners (id int PRIMARY KEY);
             ALTER TABLE accounts ADD owner int, ADD FOREIGN KEY (owner) REFERENCES owners (id) ON DELETE CASCADE",
            "accounts: a foreign key",
        ),
    ] {
        let (database, _) = database(&format!("{}{migration};", accounts().apply())).await;
        assert_stops(&database, CHECK, cause);
    }
}

/// Runs the page's backup, and returns the dump or the errors.
fn back_up(database: &TestDatabase, user: &str) -> Result<String, String> {
    let url: MySqlConnectOptions = database.url.parse().unwrap();
    let socket = url.get_socket().unwrap().display();
    let [block] = blocks_in(PAGE, "sh").try_into().unwrap();
    let programs = ["mysql", "mysqldump"].map(|name| {
        format!("{name}() {{ command {name} --no-defaults -S '{socket}' -u {user} \"$@\"; }}\n")
    });
    let script = programs.concat() + &block.replace("DATABASE", url.get_database().unwrap());
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("check_fences.mysql.sql"), CHECK).unwrap();
    let mut shell = Command::new("sh");
    let output = shell
        .args(["-c", &script])
        .current_dir(&directory)
        .output()
        .unwrap();
    match output.status.success() {
        true => Ok(fs::read_to_string(directory.path().join("dump.sql")).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

#[tokio::test]
#[ignore = "needs .ci/run mysql"]
async fn neither_the_backup_nor_its_restore_drops_the_fence_silently() {
    let server = Mariadb::start(Durability::None);
    let (database, mut root) = database_in(&server, &accounts().apply()).await;
    root.all(&[
        "CREATE USER backup; GRANT SELECT, LOCK TABLES, SHOW VIEW, PROCESS ON *.* TO backup",
    ])
    .await;
    let error = back_up(&database, "backup").unwrap_err();
    assert!(error.contains("lacks the privilege TRIGGER"), "{error}");

    root.all(&["GRANT TRIGGER ON *.* TO backup"]).await;
    let dump = back_up(&database, "backup").unwrap();
    let copy = at(server.fresh("restored").await);
    run_script(&copy, &dump).unwrap();
    let mut session = copy.session().await;
    session.lacks_fence(&[WRITE]).await;
    session.commits(&[FENCE, WRITE]).await;

    // The dump has its triggers between these lines, which some tools remove.
    let parts = dump.split("DELIMITER ;;").map(|part| {
        part.split_once("DELIMITER ;\n")
            .map_or(part, |(_, rest)| rest)
    });
    assert_stops(&copy, &parts.collect::<String>(), "triggers are missing");
}
