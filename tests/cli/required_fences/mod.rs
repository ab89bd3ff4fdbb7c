//! The SQL of a required fence is built from many fragments. This folder has the result, so that a change shows in review.

use std::{env, fs, path::Path};

use crate::guard_sql::printed;

const REGENERATE: &str = "FENCEPOST_REGENERATE";
const FENCE: &str = "--guard-table fencing_marks --require-fence accounts --resource accounts/{id}";

/// Each file, with its further options.
const SCRIPTS: [(&str, &str); 5] = [
    ("postgres.sql", "--dialect postgres"),
    (
        "postgres-options.sql",
        "--dialect postgres --observe --exempt-inserts --exempt-columns last_login",
    ),
    ("postgres-undo.sql", "--dialect postgres --undo"),
    ("mysql.sql", "--dialect mysql"),
    ("mysql-undo.sql", "--dialect mysql --undo"),
];

#[tokio::test]
async fn the_committed_scripts_are_what_the_command_prints() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/required_fences");
    for (name, options) in SCRIPTS {
        let args: Vec<_> = FENCE.split(' ').chain(options.split(' ')).collect();
        let (sql, file) = (printed(&args).await, folder.join(name));
        if env::var_os(REGENERATE).is_some() {
            fs::write(&file, &sql).unwrap();
        }
        assert!(
            fs::read_to_string(file).unwrap() == sql,
            "{name} has changed; run `{REGENERATE}=1 cargo test --test cli required_fences::`, and read the difference"
        );
    }
}
