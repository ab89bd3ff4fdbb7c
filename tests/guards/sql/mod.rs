//! The SQL guards, with each scenario in SQLite, PostgreSQL and MariaDB.

pub(crate) mod database;
mod guard_table;
mod guarded_row;
mod isolation;
mod old_snapshots;
mod page;
mod races;
mod unfit;
mod versions;

/// Generates a test of each scenario for each database.
macro_rules! on_each_database {
    ($($scenario:ident),+ $(,)?) => {
        mod sqlite {
            $($crate::sql::on_database!($scenario, Sqlite, new);)+
        }
        mod postgres {
            $($crate::sql::on_database!($scenario, Postgres, new, "needs PostgreSQL");)+
        }
        mod mysql {
            $($crate::sql::on_database!($scenario, MySql, new, "needs MariaDB");)+
        }
    };
    // With `and_old`, also on a server of MySQL's dialect that does not check snapshots itself.
    (and_old; $($scenario:ident),+ $(,)?) => {
        on_each_database!($($scenario),+);
        mod old_mysql {
            $($crate::sql::on_database!($scenario, MySql, old, "needs MariaDB");)+
        }
    };
}
pub(crate) use on_each_database;

/// Generates a test of a scenario of the parent module.
macro_rules! on_database {
    ($scenario:ident, $database:ident, $create:ident $(, $needs:literal)?) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
        $(#[ignore = $needs])?
        async fn $scenario() {
            let database = $crate::sql::database::Database::<sqlx::$database>::$create();
            super::$scenario(database.await).await;
        }
    };
}
pub(crate) use on_database;
