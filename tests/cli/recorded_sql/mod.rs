//! This folder has scripts as `fencepost guard sql` prints them, so that a change of their text shows in review.

use std::{env, fs, path::Path};

use crate::guard_sql::printed;

const REGENERATE: &str = "FENCEPOST_REGENERATE";
const FENCE: &str = "--guard-table fencing_marks --require-fence accounts --resource accounts/{id}";
const LOGIN: &str = "--guard-table fencing.marks --login nightly --issuer prod --member-of app";
const COLUMN: &str = "--table accounts --unique email --deletes keep-mark";
const MARKS: &str = "--guard-table fencing_marks --no-triggers --idle-timeout 30s";

/// Each file, with its options.
const SCRIPTS: [(&str, &str, &str); 11] = [
    ("postgres.sql", FENCE, "--dialect postgres"),
    (
        "postgres-options.sql",
        FENCE,
        "--dialect postgres --observe --exempt-inserts --exempt-columns last_login",
    ),
    ("postgres-undo.sql", FENCE, "--dialect postgres --undo"),
    ("mysql.sql", FENCE, "--dialect mysql"),
    ("mysql-undo.sql", FENCE, "--dialect mysql --undo"),
    ("login.sql", LOGIN, "--dialect postgres"),
    ("login-undo.sql", LOGIN, "--dialect postgres --undo"),
    ("idle-timeout.sql", MARKS, "--dialect postgres"),
    ("postgres-column.sql", COLUMN, "--dialect postgres"),
    ("mysql-column.sql", COLUMN, "--dialect mysql"),
    ("sqlite-column.sql", COLUMN, "--dialect sqlite"),
];

#[tokio::test]
async fn the_committed_scripts_are_what_the_command_prints() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/recorded_sql");
    for (name, kind, options) in SCRIPTS {
        let args: Vec<_> = kind.split(' ').chain(options.split(' ')).collect();
        let (sql, file) = (printed(&args).await, folder.join(name));
        if env::var_os(REGENERATE).is_some() {
            fs::write(&file, &sql).unwrap();
        }
        assert!(
            fs::read_to_string(file).unwrap() == sql,
            "{name} has changed; run `{REGENERATE}=1 cargo test --test cli recorded_sql::`, and read the difference"
        );
    }
}
