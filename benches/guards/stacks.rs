//! A transaction that reads and updates a row, in the usual stack of each language: plain, fenced, and with a required
//! fence. It runs in PostgreSQL, and in MariaDB or the MySQL of `FENCEPOST_MYSQL_PROGRAMS`.
//!
//! It needs the programs that `.ci/run build_clients` builds. They have one writer, and reach the database over TCP:
//! first directly, and then through a proxy that delays each packet.

use std::{
    pin::Pin,
    time::{Duration, Instant},
};

use fencepost_guards::{
    enforcement::{Dialect, IdleTimeoutScript, RequiredFenceScript},
    sql::GuardTable,
    token::TokenValue,
};
use fencepost_testing::{
    databases::{Durability, Mariadb, Postgres},
    proxy::Proxy,
    stacks::{Application, SCHEMA, Stack, with_fences},
};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, PgConnection};

use crate::{
    rounds::{self, Variant, Writes},
    rules, sequencer,
};

const STACKS: [Stack; 5] = [
    Stack::DJANGO,
    Stack::SQLALCHEMY_SESSION,
    Stack::JDBC,
    Stack::SQL,
    Stack::PRISMA,
];

/// The name of a variant, and whether it is fenced and has a required fence.
const VARIANTS: [(&str, bool, bool); 3] = [
    ("plain", false, false),
    ("fenced", true, false),
    ("required", true, true),
];

/// Transactions before the measurement, in which a JVM compiles its code.
const WARM_UP: u64 = 2000;

const MARKS: &str = "fencing_marks";

/// The proxy's timer rounds this up to a millisecond, so the benchmark prints the round trip that results.
const ONE_WAY: Duration = Duration::from_micros(500);

/// The way from the application to the database.
#[derive(Clone, Copy)]
struct Route {
    name: &'static str,
    is_delayed: bool,
    /// Transactions for each command, so that the pipe to the program does not count.
    batch: u64,
}

const ROUTES: [Route; 2] = [
    Route {
        name: "loopback",
        is_delayed: false,
        batch: 20,
    },
    Route {
        name: "network",
        is_delayed: true,
        batch: 1,
    },
];

enum Server {
    Postgres(Postgres),
    MySql(Mariadb),
}

pub(crate) async fn measure() {
    let servers = [
        Server::Postgres(Postgres::start_on_tcp(Durability::PowerLoss)),
        Server::MySql(Mariadb::start_on_tcp(Durability::PowerLoss)),
    ];
    for server in &servers {
        for route in ROUTES {
            measure_route(server, route).await;
        }
    }
}

async fn measure_route(server: &Server, route: Route) {
    let url = server.fresh(false).await;
    let address = url.split(['@', '/']).nth(3).unwrap();
    let proxy = Proxy::start(address);
    proxy.set_delay(ONE_WAY);
    let routed = |url: &str| match route.is_delayed {
        true => url.replace(address, &proxy.address().to_string()),
        false => url.to_owned(),
    };
    let round_trip = server.round_trip(&routed(&url)).await;
    for stack in STACKS {
        proxy.set_delay(Duration::ZERO);
        let mut variants = Vec::new();
        // Each has its own database, because the requirement also adds triggers to the marks.
        for (name, is_fenced, is_required) in VARIANTS {
            let url = routed(&server.fresh(is_required).await);
            let mut writer = Writer {
                app: Application::start(stack, &url).await,
                next_token: is_fenced.then_some(1 << 50),
            };
            writer.writes(0, WARM_UP).await;
            variants.push(Variant::new(name, 0, vec![Box::new(writer)]));
        }
        proxy.set_delay(ONE_WAY);
        let (dialect, Stack { language, name }) = (server.dialect(), stack);
        println!("{language} {name} in {dialect:?}, with round trips of {round_trip:.2?}:");
        rounds::measure(route.name, route.batch, variants).await;
    }
}

impl Server {
    fn dialect(&self) -> Dialect {
        match self {
            Self::Postgres(_) => Dialect::Postgres,
            Self::MySql(_) if Mariadb::is_mysql() => Dialect::MySql,
            Self::MySql(_) => Dialect::MariaDb,
        }
    }

    /// Returns the URL of a new database that is set up as in the guide.
    async fn fresh(&self, is_required: bool) -> String {
        let mut schema = SCHEMA.to_owned();
        if is_required {
            let script =
                RequiredFenceScript::new(self.dialect(), MARKS, "accounts", "accounts/{id}");
            schema += &Mariadb::without_delimiters(&script.unwrap().apply());
        }
        match self {
            Self::Postgres(server) => {
                let timeout =
                    IdleTimeoutScript::new(Dialect::Postgres, MARKS, Duration::from_secs(30));
                schema += &timeout.unwrap().apply();
                let url = server.fresh("stack").await;
                let mut connection = PgConnection::connect(&url).await.unwrap();
                let marks = GuardTable::<sqlx::Postgres>::create(&mut connection, MARKS, rules());
                marks.await.unwrap();
                connection.execute(AssertSqlSafe(schema)).await.unwrap();
                url
            }
            Self::MySql(server) => {
                let url = server.fresh("stack").await;
                let mut connection = MySqlConnection::connect(&url).await.unwrap();
                let marks = GuardTable::<sqlx::MySql>::create(&mut connection, MARKS, rules());
                marks.await.unwrap();
                connection.execute(AssertSqlSafe(schema)).await.unwrap();
                url
            }
        }
    }

    async fn round_trip(&self, url: &str) -> Duration {
        match self {
            Self::Postgres(_) => median_ping::<PgConnection>(url).await,
            Self::MySql(_) => median_ping::<MySqlConnection>(url).await,
        }
    }
}

async fn median_ping<C: sqlx::Connection>(url: &str) -> Duration {
    let mut connection = C::connect(url).await.unwrap();
    let mut times = Vec::new();
    for _ in 0..101 {
        let begun = Instant::now();
        connection.ping().await.unwrap();
        times.push(begun.elapsed());
    }
    times.sort();
    times[times.len() / 2]
}

struct Writer {
    app: Application,
    /// `None` without the guard.
    next_token: Option<u64>,
}

impl Writes for Writer {
    fn writes(&mut self, _: u64, count: u64) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        let mut command = format!("repeat\t{count}");
        if let Some(token) = &mut self.next_token {
            let mut fence = sequencer(1);
            fence.token = TokenValue::new(*token).unwrap();
            command = with_fences(&command, &[&fence]);
            *token += count;
        }
        Box::pin(async move { self.app.all(&[&command]).await })
    }
}
