//! The SQL files from which the scripts are made. So that each can be read alone, they spell out texts that must agree.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use fencepost_guards::enforcement::{
    Deletes, Dialect, Enforcement, FenceFunctionScript, GuardTableScript, IdleTimeoutScript,
    LoginScript, RequiredFenceScript, TriggerRefusal, UnnamedToken,
};

struct SqlFile {
    path: PathBuf,
    /// The leading comments.
    head: String,
    sql: String,
}

fn source() -> PathBuf {
    // Two packages compile this file.
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let root = folders.find(|folder| folder.join("src/guards").is_dir());
    root.unwrap().join("src/guards/enforcement")
}

fn files_in(folder: &Path) -> Vec<SqlFile> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_in(&path));
        } else if path.extension().is_some_and(|ending| ending == "sql") {
            let text = fs::read_to_string(&path).unwrap();
            let (head, sql) = text.split_once("\n\n").unwrap();
            let (head, sql) = (head.to_owned(), sql.to_owned());
            files.push(SqlFile { path, head, sql });
        }
    }
    files
}

/// Scripts with each option that chooses a file.
fn scripts() -> Vec<String> {
    let mut scripts = Vec::new();
    for dialect in [Dialect::Postgres, Dialect::MySql, Dialect::Sqlite] {
        let plain = Enforcement::of_table(dialect, "accounts").unwrap();
        let other = plain.clone().deletes(Deletes::KeepMark).unique(&["email"]);
        let other = other.unwrap().unnamed_token(UnnamedToken::Allow).unwrap();
        scripts.extend([plain, other].map(|plan| plan.apply().unwrap().to_string()));
        let marks = GuardTableScript::new(dialect, "marks").unwrap();
        scripts.push(marks.apply().to_string());
    }
    for dialect in [Dialect::Postgres, Dialect::MySql] {
        let function = FenceFunctionScript::new(dialect, "marks").unwrap();
        let fence = |resource| RequiredFenceScript::new(dialect, "marks", "accounts", resource);
        let (constant, by_row) = (fence("all").unwrap(), fence("accounts/{id}").unwrap());
        scripts.extend([function.apply(), function.undo(), constant.apply()]);
        scripts.extend([constant.undo(), by_row.exempt_inserts().observe().apply()]);
        scripts.extend(constant.exempt_columns(&["seen"]).map(|plan| plan.apply()));
    }
    let (postgres, issuer) = (Dialect::Postgres, "prod".parse().unwrap());
    let idle = IdleTimeoutScript::new(postgres, "marks", Duration::from_secs(30)).unwrap();
    let login = LoginScript::new(postgres, "marks", "job", "job", &issuer, "app").unwrap();
    scripts.extend([idle.apply(), idle.undo(), login.apply(), login.undo()]);
    scripts.push(LoginScript::check_job(true));
    scripts
}

/// A placeholder without a value would panic, but only in a script that uses its file.
#[test]
fn each_file_is_printed_without_its_leading_comments() {
    let (printed, files) = (scripts().concat(), files_in(&source()));
    assert!(files.len() > 50, "found only {} files", files.len());
    for SqlFile { path, head, sql } in files {
        let between_placeholders = sql.split(['{', '}']).step_by(2);
        for piece in between_placeholders.flat_map(str::lines).map(str::trim) {
            assert!(printed.contains(piece), "{path:?} is not printed: {piece}");
        }
        assert!(!printed.contains(&head), "the head of {path:?} is printed");
    }
}

#[test]
fn the_files_that_a_comment_names_exist() {
    let is_in_path = |c: char| c.is_ascii_alphanumeric() || "/_.".contains(c);
    for SqlFile { path, head, .. } in files_in(&source()) {
        let words = head.split(|c| !is_in_path(c));
        let words = words.map(|word| word.trim_end_matches('.'));
        for name in words.filter(|word| word.ends_with(".sql") || word.ends_with(".rs")) {
            let places = [
                path.with_file_name(name),
                source().join("../../..").join(name),
            ];
            assert!(
                places.iter().any(|place| place.exists()),
                "{path:?}: {name}"
            );
        }
    }
}

#[test]
fn the_files_that_the_introduction_lists_exist() {
    let introduction = fs::read_to_string(source().join("mod.rs")).unwrap();
    let (mut folders, mut listed) = (Vec::new(), 0);
    for row in introduction
        .lines()
        .filter(|line| line.starts_with("//! |"))
    {
        let cells = row.split('|').skip(2);
        let names: Vec<Vec<_>> = cells
            .map(|cell| cell.split('`').skip(1).step_by(2).collect())
            .collect();
        if row.contains("| in `") {
            folders = names.concat();
            continue;
        }
        for (folder, files) in folders.iter().zip(names) {
            for file in files {
                assert!(source().join(folder).join(file).exists(), "{folder}{file}");
                listed += 1;
            }
        }
    }
    assert!(listed > 20, "found only {listed} names");
}

/// The code of the refusal whose text is in a statement.
fn code_of_text(statement: &str) -> Option<&'static str> {
    let has = |text| statement.contains(text);
    // The numbers of a stale token are expressions, and the login has its own text for another resource.
    if has("'fencepost: stale fencing token: presented '") && has("', required '") {
        return Some("ZF001");
    } else if has("is for the resource") {
        return Some("ZF004");
    }
    TriggerRefusal::from_message(statement).map(|refusal| refusal.sqlstate())
}

#[test]
fn each_refusal_has_the_code_and_the_text_that_programs_recognize() {
    let mut refusals = 0;
    for SqlFile { path, sql, .. } in files_in(&source()) {
        let mut statements = sql.split(";\n");
        while let Some(statement) = statements.next() {
            let mut statement = statement.to_owned();
            // MySQL builds a message in one statement, and raises it in the next.
            if statement.contains("SET fencepost_text =") {
                statement.extend(statements.next());
            }
            let expected = code_of_text(&statement);
            refusals += usize::from(expected.is_some());
            if path.starts_with(source().join("sqlite")) {
                // SQLite has no codes, and one fixed text in place of the numbers.
                let raises = statement.contains("SELECT ") && statement.contains("'fencepost: ");
                let is_fixed = statement.contains("'fencepost: stale fencing token')");
                assert!(
                    !raises || is_fixed || expected.is_some(),
                    "{path:?}: {statement}"
                );
            } else {
                let code = statement.find("'ZF0").map(|at| &statement[at + 1..at + 6]);
                assert_eq!(code, expected, "{path:?}: {statement}");
            }
        }
    }
    assert!(refusals > 40, "found only {refusals} refusals");
}
