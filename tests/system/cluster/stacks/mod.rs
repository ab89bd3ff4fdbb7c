//! One scenario for the fenced transactions of all ORMs and drivers, on real databases.
//!
//! The tests need `.ci/clients/LANGUAGE build`.
//! [`fencepost_testing::stacks`] describes the programs. The other holder in each step is Rust's `GuardTable`, so the
//! scenario also shows that the languages can share a table.

mod blocks;
mod contention;
mod database;
mod ended;
mod groups;
mod holds;
mod pauses;
mod refusals;
mod round_trips;
mod scenario;
mod shared_locks;
mod topologies;

use fencepost_testing::stacks::Stack;

use self::database::Database;

/// Declares a module for each stack, with a test for each of its databases. Those in brackets are for the long step.
macro_rules! scenarios {
    ($($module:ident = $stack:ident: $($database:ident)* [$($long:ident)*],)+) => {$(
        mod $module {
            $(scenarios!($stack $database);)*
            $(scenarios!($stack $long #[ignore = "needs .ci/run stacks"]);)*

            #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
            #[ignore = "needs .ci/run stacks"]
            async fn idle_timeout() {
                use super::{Database, Stack, ended};
                for database in [$(Database::$database().await,)* $(Database::$long().await,)*] {
                    ended::by_the_idle_timeout(Stack::$stack, &database).await;
                }
            }
        }
    )+};
    ($stack:ident $database:ident $(#[$attribute:meta])?) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
        $(#[$attribute])?
        async fn $database() {
            super::scenario::run(super::Stack::$stack, super::Database::$database().await).await;
        }
    };
}

// The stacks of a language share their SQL, so the ordinary run tries that for MySQL with one of each.
scenarios! {
    sql = SQL: postgres mariadb [sqlite],
    pgx = PGX: postgres [],
    gorm = GORM: postgres [mariadb sqlite],
    jdbc = JDBC: postgres mariadb [sqlite],
    jpa = JPA: postgres [mariadb sqlite],
    spring = SPRING: postgres [mariadb sqlite],
    django = DJANGO: postgres mariadb sqlite [],
    sqlalchemy_session = SQLALCHEMY_SESSION: postgres [mariadb sqlite],
    sqlalchemy_core = SQLALCHEMY_CORE: postgres [mariadb sqlite],
    sqlalchemy_async_session = SQLALCHEMY_ASYNC_SESSION: postgres [mariadb sqlite],
    sqlalchemy_async_core = SQLALCHEMY_ASYNC_CORE: postgres [mariadb sqlite],
    dbapi = DBAPI: postgres [mariadb sqlite],
    asyncpg = ASYNCPG: postgres [],
    prisma = PRISMA: postgres [mariadb sqlite],
    drizzle = DRIZZLE: postgres [mariadb sqlite],
    knex = KNEX: postgres mariadb [sqlite],
    pg = PG: postgres [],
    mysql2 = MYSQL2: [mariadb],
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn five_languages_lose_no_increment() {
    let stacks = [Stack::SQL, Stack::JDBC, Stack::DJANGO, Stack::KNEX];
    contention::among(&stacks, Database::postgres().await).await;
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
