//! One scenario for the fenced transactions of all ORMs and drivers, on real databases.
//!
//! The tests in `quick` need `.ci/clients/LANGUAGE build`, and those in `all` need `.ci/run stacks`.
//! [`fencepost_testing::stacks`] describes the programs. The other holder in each step is Rust's `GuardTable`, so the
//! scenario also shows that the languages can share a table.

mod blocks;
mod contention;
mod database;
mod pauses;
mod refusals;
mod scenario;

/// Declares a module for each stack, with a test for each of its databases.
macro_rules! scenarios {
    (#[$attribute:meta] $($module:ident = $stack:ident: $($database:ident)+,)+) => {$(
        mod $module {$(
            #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
            #[$attribute]
            async fn $database() {
                let database = crate::stacks::database::Database::$database().await;
                crate::stacks::scenario::run(fencepost_testing::stacks::Stack::$stack, database).await;
            }
        )+}
    )+};
}

mod quick {
    use fencepost_testing::stacks::Stack;

    use super::{contention, database::Database};

    scenarios! {
        #[ignore = "needs .ci/clients/LANGUAGE build"]
        sql = SQL: postgres mariadb,
        jdbc = JDBC: postgres mariadb,
        django = DJANGO: postgres mariadb sqlite,
        knex = KNEX: postgres mariadb,
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    #[ignore = "needs .ci/clients/LANGUAGE build for all languages"]
    async fn five_languages_lose_no_increment() {
        contention::among(&Stack::QUICK, Database::postgres().await).await;
    }
}

mod all {
    use fencepost_testing::stacks::Stack;

    use super::{contention, database::Database};

    scenarios! {
        #[ignore = "needs .ci/run stacks"]
        sql = SQL: postgres mariadb sqlite,
        pgx = PGX: postgres,
        gorm = GORM: postgres mariadb sqlite,
        jdbc = JDBC: postgres mariadb sqlite,
        jpa = JPA: postgres mariadb sqlite,
        spring = SPRING: postgres mariadb sqlite,
        django = DJANGO: postgres mariadb sqlite,
        sqlalchemy_session = SQLALCHEMY_SESSION: postgres mariadb sqlite,
        sqlalchemy_core = SQLALCHEMY_CORE: postgres mariadb sqlite,
        sqlalchemy_async_session = SQLALCHEMY_ASYNC_SESSION: postgres mariadb sqlite,
        sqlalchemy_async_core = SQLALCHEMY_ASYNC_CORE: postgres mariadb sqlite,
        dbapi = DBAPI: postgres mariadb sqlite,
        asyncpg = ASYNCPG: postgres,
        prisma = PRISMA: postgres mariadb sqlite,
        drizzle = DRIZZLE: postgres mariadb sqlite,
        knex = KNEX: postgres mariadb sqlite,
        pg = PG: postgres,
        mysql2 = MYSQL2: mariadb,
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    #[ignore = "needs .ci/run stacks"]
    async fn the_orms_of_five_languages_lose_no_increment() {
        let orms = [
            Stack::GORM,
            Stack::SPRING,
            Stack::SQLALCHEMY_SESSION,
            Stack::PRISMA,
        ];
        contention::among(&orms, Database::postgres().await).await;
        contention::among(&orms, Database::mariadb().await).await;
        contention::among(&orms, Database::sqlite().await).await;
    }
}
