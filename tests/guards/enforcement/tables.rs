//! Triggers protect the tables of marks and of grants.

use fencepost_guards::{
    enforcement::{Dialect, GuardTableScript, IssuerTableScript, TriggerRefusal},
    sql::GuardTable,
};

use super::{TestDatabase, on_each_database, refused::stale};

on_each_database! {
    async fn a_mark_never_falls_disappears_or_changes_its_issuer(dialect) {
        let database = TestDatabase::fresh(dialect, "marks").await;
        let mut session = database.session().await;
        let table = GuardTableScript::new(dialect, "fencing_marks").unwrap();
        session.apply(&table.apply()).await.unwrap();
        let insert = |values: &str| match dialect {
            Dialect::MariaDb => format!("INSERT INTO fencing_marks (resource, issuer, token, admissions) VALUES ({values}, 0)"),
            _ => format!("INSERT INTO fencing_marks (resource, issuer, token) VALUES ({values})"),
        };
        session.all(&[&insert("'a', 'bank', 7")]).await;
        for (sql, expected) in [
            ("UPDATE fencing_marks SET token = 6", stale(6, 7)),
            ("UPDATE fencing_marks SET token = 8, issuer = 'other'", TriggerRefusal::IssuerChange),
            ("UPDATE fencing_marks SET token = 8, resource = 'b'", TriggerRefusal::KeyChange),
            ("DELETE FROM fencing_marks", TriggerRefusal::Delete),
        ] {
            assert_eq!(session.refused(sql).await, expected, "{sql}");
        }
        if dialect == Dialect::Sqlite {
            let replace = "REPLACE INTO fencing_marks VALUES ('a', 'other', 9)";
            assert_eq!(session.refused(replace).await, TriggerRefusal::IssuerChange);
        }
        session.all(&["UPDATE fencing_marks SET token = 8", &insert("'A', 'bank', 1")]).await;
        session.run(&insert("'b', 'bank', -1")).await.unwrap_err();
        session.apply(&table.undo_and_drop()).await.unwrap();
        session.all(&["CREATE TABLE fencing_marks (id BIGINT)"]).await;
        // A table of that name with other columns is not changed.
        session.apply(&table.apply()).await.unwrap_err();
        session.apply(&table.undo()).await.unwrap();
        session.all(&["INSERT INTO fencing_marks VALUES (1)", "DELETE FROM fencing_marks"]).await;
    }

    async fn an_existing_table_gets_the_triggers_and_keeps_its_marks(dialect) {
        let database = TestDatabase::fresh(dialect, "kept").await;
        let mut session = database.session().await;
        let marks = match dialect {
            Dialect::Postgres => GuardTable::<sqlx::Postgres>::create_sql("fencing_marks"),
            Dialect::MariaDb | Dialect::MySql => GuardTable::<sqlx::MySql>::create_sql("fencing_marks"),
            Dialect::Sqlite => GuardTable::<sqlx::Sqlite>::create_sql("fencing_marks"),
        };
        let (columns, admissions) = match dialect {
            Dialect::MariaDb => ("resource, issuer, token, admissions", ", 0"),
            _ => ("resource, issuer, token", ""),
        };
        let grants = "INSERT INTO lock_grants (resource, holder, token, expires_at_us) VALUES ('a', 'x', 7, 0)";
        let issuer = IssuerTableScript::new(dialect, "lock_grants").unwrap();
        session.all(&[
            &marks.unwrap(),
            &format!("INSERT INTO fencing_marks ({columns}) VALUES ('a', 'bank', 7{admissions})"),
            &issuer.table_if_missing(),
            grants,
        ]).await;
        let table = GuardTableScript::new(dialect, "fencing_marks").unwrap();
        // Twice: the triggers can be dropped and created again.
        for _ in 0..2 {
            for script in [table.apply(), issuer.apply()] {
                session.apply(&script).await.unwrap();
            }
            assert_eq!(session.refused("UPDATE fencing_marks SET token = 6").await, stale(6, 7));
            assert_eq!(session.refused("UPDATE lock_grants SET token = 6").await, stale(6, 7));
            for script in [table.undo(), issuer.undo()] {
                session.apply(&script).await.unwrap();
            }
            assert_eq!(session.rows("SELECT token FROM fencing_marks").await, ["7"]);
            assert_eq!(session.rows("SELECT token FROM lock_grants").await, ["7"]);
            session.all(&["UPDATE fencing_marks SET token = 6", "UPDATE fencing_marks SET token = 7"]).await;
        }
    }

    async fn a_resources_last_token_never_falls_or_disappears(dialect) {
        let database = TestDatabase::fresh(dialect, "grants").await;
        let mut session = database.session().await;
        let table = IssuerTableScript::new(dialect, "lock_grants").unwrap();
        session.apply(&table.apply()).await.unwrap();
        session.all(&[
            "INSERT INTO lock_grants (resource, holder, token, expires_at_us) VALUES ('a', 'x', 7, 0)",
            "UPDATE lock_grants SET expires_at_us = 5",
            "UPDATE lock_grants SET holder = 'y', token = token + 1",
        ]).await;
        assert_eq!(session.refused("UPDATE lock_grants SET token = 7").await, stale(7, 8));
        assert_eq!(session.refused("DELETE FROM lock_grants").await, TriggerRefusal::Delete);
        session.apply(&table.undo_and_drop()).await.unwrap();
        session.all(&["CREATE TABLE lock_grants (id BIGINT)"]).await;
    }
}
