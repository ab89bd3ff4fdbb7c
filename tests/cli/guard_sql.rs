//! `fencepost guard sql` prints SQL, or explains invalid names.

use std::time::Duration;

use fencepost_guards::enforcement::{
    Dialect, FenceFunctionScript, IdleTimeoutScript, RequiredFenceScript,
};

use crate::fencepost;

pub(crate) async fn printed(args: &[&str]) -> String {
    let run = fencepost(&[&["guard", "sql"], args].concat()).await;
    assert_eq!(run.code, Some(0), "{args:?}: {}", run.stderr);
    assert_eq!(run.stderr, "");
    run.stdout
}

async fn refuses(line: &str, part: &str) {
    let line = format!("guard sql --dialect {line}");
    let run = fencepost(&line.split(' ').collect::<Vec<_>>()).await;
    assert_eq!((run.code, &*run.stdout), (Some(2), ""), "{line}");
    let message = run.stderr.split("Usage:").next().unwrap();
    assert!(message.contains(part), "{line}: {message}");
}

#[tokio::test]
async fn every_dialect_has_sql_to_apply_and_undo() {
    for dialect in ["postgres", "mariadb", "mysql", "sqlite"] {
        let args = ["--dialect", dialect, "--table", "accounts", "--add-column"];
        let apply = printed(&args).await;
        for part in [
            "-- Apply: ",
            "ADD COLUMN",
            "CREATE TRIGGER",
            "fencepost: delete refused",
        ] {
            assert!(apply.contains(part), "{dialect}: {part}: {apply}");
        }
        let undo = printed(&[&args[..], &["--undo"]].concat()).await;
        assert!(undo.contains("DROP TRIGGER IF EXISTS"), "{dialect}: {undo}");
        for part in ["CREATE", "DROP COLUMN"] {
            assert!(!undo.contains(part), "{dialect}: {part}: {undo}");
        }
        let dropping = printed(&[&args[..], &["--undo", "--drop-marks"]].concat()).await;
        assert!(dropping.contains("DROP COLUMN"), "{dialect}: {dropping}");
    }
}

/// For readers who have not built the program.
#[tokio::test]
async fn the_example_is_what_the_command_prints() {
    let args = ["--dialect", "postgres", "--table", "accounts"];
    let sql = printed(&[&args[..], &["--add-column"]].concat()).await;
    assert_eq!(
        sql,
        include_str!("../../examples/guard_accounts.postgres.sql")
    );
}

#[tokio::test]
async fn the_migration_is_one_statement_that_names_a_schema_only_on_request() {
    for (dialect, table, quoted) in [
        ("postgres", "fencing_marks", r#""fencing_marks""#),
        ("postgres", "bank.marks", r#""bank"."marks""#),
        ("postgres", r#""a.b""#, r#""a.b""#),
        ("mysql", "fencing_marks", "`fencing_marks`"),
        ("sqlite", "fencing_marks", r#""fencing_marks""#),
    ] {
        let args = ["--dialect", dialect, "--guard-table", table];
        let sql = printed(&[&args[..], &["--no-triggers"]].concat()).await;
        let start = format!("CREATE TABLE IF NOT EXISTS {quoted} (");
        assert!(sql.starts_with(&start) && sql.ends_with(";\n"), "{sql}");
        assert_eq!(sql.matches(';').count(), 1, "{sql}");
    }
    for others in [
        &["--table=accounts"][..],
        &["--guard-table=marks", "--table=accounts"],
        &["--guard-table=marks", "--undo"],
    ] {
        let args = ["guard", "sql", "--dialect=postgres", "--no-triggers"];
        let run = fencepost(&[&args[..], others].concat()).await;
        assert_eq!((run.code, &*run.stdout), (Some(2), ""), "{others:?}");
    }
}

#[tokio::test]
async fn tables_of_marks_and_of_grants_are_created_and_dropped() {
    for dialect in ["postgres", "mariadb", "sqlite"] {
        let tables = [
            "--guard-table",
            "fencing_marks",
            "--issuer-table",
            "lock_grants",
        ];
        let sql = printed(&[&["--dialect", dialect], &tables[..]].concat()).await;
        assert_eq!(
            sql.matches("CREATE TABLE ").count(),
            2 + usize::from(dialect == "sqlite"),
            "{sql}"
        );
        let undo = [&["--dialect", dialect, "--undo"], &tables[..]].concat();
        for (more, dropped) in [(&[][..], 0), (&["--drop-marks"][..], 2)] {
            let sql = printed(&[&undo[..], more].concat()).await;
            // At the start of a line. SQLite's note holds no marks, and is dropped with DROP TABLE IF EXISTS.
            let tables = sql
                .lines()
                .filter(|line| line.starts_with("DROP TABLE") && !line.contains("IF EXISTS"));
            assert_eq!(tables.count(), dropped, "{dialect}: {sql}");
        }
    }
}

#[tokio::test]
async fn policies_change_the_sql() {
    let once = printed(&[
        "--dialect",
        "sqlite",
        "--table",
        "t",
        "--equal-tokens",
        "refuse",
    ])
    .await;
    assert!(
        once.contains("NEW.\"fencing_token\" <= OLD.\"fencing_token\""),
        "{once}"
    );
    let kept = printed(&[
        "--dialect",
        "postgres",
        "--table",
        "t",
        "--deletes",
        "keep-mark",
    ])
    .await;
    assert!(kept.contains("fencepost_t_marks"), "{kept}");
}

#[tokio::test]
async fn invalid_options_are_usage_errors_and_print_nothing() {
    let long = "x".repeat(64);
    let cases: [(&[&str], &str); 12] = [
        (&[], "--dialect"),
        (
            &["--dialect", "oracle", "--table", "t"],
            "postgres, mariadb, mysql, sqlite",
        ),
        (&["--dialect", "sqlite"], "--table"),
        (
            &["--dialect", "sqlite", "--table", "t", "--drop-marks"],
            "--undo",
        ),
        (&["--dialect", "sqlite", "--table", ""], "it is empty"),
        (
            &["--dialect", "sqlite", "--table", "a\nb"],
            "control character",
        ),
        (
            &["--dialect", "sqlite", "--table", "a\"; DROP TABLE b; --"],
            "double quote is misplaced",
        ),
        (
            &["--dialect", "postgres", "--table", &long],
            "longer than 63 bytes",
        ),
        (
            &["--dialect", "postgres", "--table", "a.b.c"],
            "more than one dot",
        ),
        (
            &[
                "--dialect",
                "postgres",
                "--table",
                "t",
                "--key",
                "fencing_token",
            ],
            "cannot be part of a key",
        ),
        (
            &["--dialect", "postgres", "--table", "t", "--key", "a,a"],
            "named twice",
        ),
        (
            &[
                "--dialect",
                "mysql",
                "--table",
                "t",
                "--unnamed-token",
                "refuse",
            ],
            "refuse equal tokens",
        ),
    ];
    for (args, part) in cases {
        let run = fencepost(&[&["guard", "sql"], args].concat()).await;
        assert_eq!(run.code, Some(2), "{args:?}: {}", run.stderr);
        run.assert_reports(part);
        assert!(run.stdout.is_empty(), "{args:?}: {}", run.stdout);
    }
}

#[tokio::test]
async fn a_required_fence_has_the_options_of_the_library() {
    let plan = RequiredFenceScript::new(Dialect::Postgres, "marks", "t", "t/{id}").unwrap();
    let function = FenceFunctionScript::new(Dialect::Postgres, "marks").unwrap();
    let required = "--require-fence t --resource t/{id}";
    for (what, options, sql) in [
        (required, "", plan.apply()),
        (required, "--observe", plan.clone().observe().apply()),
        (
            required,
            "--exempt-inserts",
            plan.clone().exempt_inserts().apply(),
        ),
        (required, "--observe --undo", plan.undo()),
        ("--fence-function", "", function.apply()),
        ("--fence-function", "--undo", function.undo()),
    ] {
        let line = format!("--dialect postgres --guard-table marks {what} {options}");
        let args: Vec<_> = line.split_whitespace().collect();
        assert_eq!(printed(&args).await, sql, "{line}");
    }
    let line = format!(
        "--dialect postgres --guard-table marks {required} --exempt-columns a --exempt-columns"
    );
    let args: Vec<_> = line.split(' ').chain(["b , \" c,\"\"\", a"]).collect();
    let exempting = plan.exempt_columns(&["a", "b", " c,\""]).unwrap();
    assert_eq!(printed(&args).await, exempting.apply());
}

#[tokio::test]
async fn a_required_fence_refuses_options_that_do_not_fit() {
    for what in ["--require-fence t --resource t", "--fence-function"] {
        refuses(&format!("postgres {what}"), "--guard-table").await;
        for dialect in ["mariadb", "sqlite"] {
            refuses(
                &format!("{dialect} --guard-table m {what}"),
                "need PostgreSQL",
            )
            .await;
        }
        for option in [
            "--table t",
            "--token-column c",
            "--key id",
            "--unique c",
            "--add-column",
            "--equal-tokens allow",
            "--unnamed-token allow",
            "--deletes refuse",
            "--no-triggers",
            "--issuer-table i",
            "--drop-marks --undo",
        ] {
            let name = option.split(' ').next().unwrap();
            refuses(&format!("postgres --guard-table m {what} {option}"), name).await;
        }
    }
    for (options, part) in [
        ("--require-fence t", "--resource"),
        ("--resource t", "--require-fence"),
        ("--observe", "--require-fence"),
        ("--exempt-inserts", "--require-fence"),
        ("--observe --table t", "--observe"),
        ("--observe --fence-function", "--observe"),
        ("--exempt-columns a", "--require-fence"),
        (
            "--require-fence t --resource {a} --exempt-columns b,a",
            "part of the resource",
        ),
        (
            "--require-fence t --resource t --exempt-columns a,",
            "it is empty",
        ),
        ("--require-fence public.m --resource t", "itself"),
    ] {
        refuses(&format!("postgres --guard-table m {options}"), part).await;
    }
    for (options, part) in [
        ("t --observe", "--observe needs"),
        ("t --exempt-columns a", "--exempt-columns needs"),
        ("d.t", "one database"),
    ] {
        refuses(
            &format!("mysql --guard-table m --resource t --require-fence {options}"),
            part,
        )
        .await;
    }
}

#[tokio::test]
async fn the_help_has_examples_and_no_connection_options() {
    let run = fencepost(&["guard", "sql", "--help"]).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    for part in [
        "  fencepost guard sql --dialect postgres",
        "--undo",
        "--drop-marks",
        "ZF001",
    ] {
        assert!(run.stdout.contains(part), "{part}: {}", run.stdout);
    }
    assert!(!run.stdout.contains("--endpoints"), "{}", run.stdout);
    let wide = run.stdout.lines().find(|line| line.chars().count() > 100);
    assert_eq!(wide, None);
    let run = fencepost(&["guard", "sql", "--endpoints", "127.0.0.1:1"]).await;
    run.assert_reports("does not connect to a cluster");
}

#[tokio::test]
async fn an_idle_timeout_joins_each_script_for_marks() {
    let sql = async |options: String| {
        let line = format!("--dialect postgres --guard-table m {options}");
        printed(&line.split_whitespace().collect::<Vec<_>>()).await
    };
    let script = IdleTimeoutScript::new(Dialect::Postgres, "m", Duration::from_secs(90)).unwrap();
    let flag = "--idle-timeout 1m30s";
    for what in ["", "--fence-function", "--require-fence t --resource t"] {
        let (apply, undo) = (
            sql(what.to_owned()).await,
            sql(format!("{what} --undo")).await,
        );
        assert_eq!(
            sql(format!("{what} {flag}")).await,
            apply + "\n" + &script.apply()
        );
        let expected = match what {
            "" => script.undo() + "\n" + &undo,
            _ => undo,
        };
        assert_eq!(sql(format!("{what} {flag} --undo")).await, expected);
    }
    let script = script.create_table();
    assert_eq!(sql(format!("--no-triggers {flag}")).await, script.apply());
    assert_eq!(
        sql(format!("--no-triggers {flag} --undo")).await,
        script.undo()
    );
}

#[tokio::test]
async fn an_idle_timeout_that_does_not_fit_names_the_limit_or_the_setting() {
    for (options, time, part) in [
        ("postgres --guard-table m", "0s", "--undo"),
        ("postgres --guard-table m", "99ms", "100ms and 24h"),
        ("postgres --guard-table m", "25h", "100ms and 24h"),
        ("postgres --guard-table m", "30", "unit"),
        ("postgres --table t", "30s", "idle_in_transaction"),
        ("postgres --issuer-table t", "30s", "idle_in_transaction"),
        ("mariadb --guard-table m", "30s", "idle_transaction_timeout"),
        ("mysql --guard-table m", "30s", "wait_timeout"),
        ("sqlite --guard-table m", "30s", "busy_timeout"),
    ] {
        refuses(&format!("{options} --idle-timeout {time}"), part).await;
    }
}

#[tokio::test]
async fn a_login_is_refused_with_the_reason_where_it_does_not_fit() {
    let options = "--guard-table=marks --issuer=prod --member-of=app";
    let long = format!("postgres --login={}", "n".repeat(44));
    for (start, reason) in [
        ("mysql --login=job", "renaming a user breaks"),
        ("mariadb --login=job", "renaming a user breaks"),
        ("sqlite --login=job", "has no logins"),
        ("postgres --login=job --resource=jobs/{id}", "one resource"),
        ("postgres --login=job --resource=a/exclusive", "shared lock"),
        ("postgres --login=job --resource=a/shared/0", "shared lock"),
        (
            "postgres --login=nightly-report",
            "name the lock with --resource",
        ),
        ("postgres --login=pg_job", "reserves"),
        (&long, "43 characters"),
        ("postgres --login=job --table=t", "cannot be used with"),
        (
            "postgres --login=job --fence-function",
            "cannot be used with",
        ),
        (
            "postgres --login=job --undo --drop-marks",
            "cannot be used with",
        ),
        ("postgres", "--login"),
    ] {
        refuses(&format!("{start} {options}"), reason).await;
    }
    refuses(
        "postgres --guard-table=marks --login=job --issuer=prod",
        "--member-of",
    )
    .await;
}
