//! The SQL of a required fence or a login is built from many fragments. This folder has the result, so that a change shows in review.

use std::{env, fs, path::Path};

use crate::guard_sql::printed;

const REGENERATE: &str = "FENCEPOST_REGENERATE";
const FENCE: &str = "--guard-table fencing_marks --require-fence accounts --resource accounts/{id}";
const LOGIN: &str = "--guard-table fencing.marks --login nightly --issuer prod --member-of app";

/// Each file, with its options.
const SCRIPTS: [(&str, &str, &str); 7] = [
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
