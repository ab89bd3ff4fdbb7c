//! The databases for the tests of the SQL guards, with a table that has a number for each resource.

use fencepost_conformance::{BoxError, Write};
use fencepost_guards::{
    resource::ResourceName,
    sequencer::Sequencer,
    sql::{GuardedTable, SqlDatabase, SqlError},
    token::TokenValue,
};
use fencepost_testing::{databases, scratch};
use sqlx::{Connection as _, Executor as _, MySql, Pool, Postgres, Row as _, Sqlite};

/// The URL of a new database, and its directory if it is a file.
pub(super) struct DatabaseLocation {
    url: String,
    directory: Option<tempfile::TempDir>,
}

impl DatabaseLocation {
    pub(super) fn at(url: String) -> Self {
        Self {
            url,
            directory: None,
        }
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }
}

type SqlResult<T> = Result<T, SqlError>;

/// A database with a table `documents` that has the columns resource, value and fencing_token.
pub(super) trait ConformanceDatabase: SqlDatabase<Connection: Sync> {
    const BACKED_UP: bool;

    fn create_database() -> impl Future<Output = DatabaseLocation> + Send;
    fn connect(
        location: &DatabaseLocation,
    ) -> impl Future<Output = SqlResult<Self::Connection>> + Send;
    fn pool(location: &DatabaseLocation) -> Pool<Self>;
    fn create_table(
        connection: &mut Self::Connection,
    ) -> impl Future<Output = SqlResult<()>> + Send;
    fn execute_sql(
        connection: &mut Self::Connection,
        what: &'static str,
    ) -> impl Future<Output = SqlResult<()>> + Send;

    /// Writes a row with its token.
    fn upsert(
        rows: &GuardedTable<Self>,
        connection: &mut Self::Connection,
        write: &Write,
        sequencer: &Sequencer,
    ) -> impl Future<Output = SqlResult<()>> + Send;

    /// Writes a row without a token.
    fn write_value(
        connection: &mut Self::Connection,
        write: &Write,
    ) -> impl Future<Output = SqlResult<()>> + Send;

    /// Returns the value and the token of a row.
    fn read_row(
        connection: &mut Self::Connection,
        resource: &ResourceName,
    ) -> impl Future<Output = Result<(Option<u32>, Option<TokenValue>), BoxError>> + Send;

    fn back_up(location: &DatabaseLocation) -> impl Future<Output = Result<(), BoxError>> + Send;
    fn restore(
        location: &mut DatabaseLocation,
    ) -> impl Future<Output = Result<(), BoxError>> + Send;
}

macro_rules! server {
    (
        $database:ident, fresh: $fresh:expr, backed_up: $backed_up:literal,
        make: $make:literal, put: $put:literal, row: $row:literal,
        back_up: $back_up:path, restore: $restore:path
    ) => {
        impl ConformanceDatabase for $database {
            const BACKED_UP: bool = $backed_up;

            async fn create_database() -> DatabaseLocation {
                $fresh.await
            }

            async fn connect(location: &DatabaseLocation) -> SqlResult<Self::Connection> {
                Ok(Self::Connection::connect(&location.url).await?)
            }

            fn pool(location: &DatabaseLocation) -> Pool<Self> {
                Pool::connect_lazy(&location.url).unwrap()
            }

            async fn create_table(connection: &mut Self::Connection) -> SqlResult<()> {
                connection.execute($make).await?;
                Ok(())
            }

            async fn execute_sql(
                connection: &mut Self::Connection,
                what: &'static str,
            ) -> SqlResult<()> {
                connection.execute(what).await?;
                Ok(())
            }

            async fn upsert(
                rows: &GuardedTable<Self>,
                connection: &mut Self::Connection,
                write: &Write,
                sequencer: &Sequencer,
            ) -> SqlResult<()> {
                let row = rows.write(&write.resource, sequencer);
                let row = row.key(write.resource.as_str());
                row.set("value", i64::from(write.value))
                    .upsert(connection)
                    .await
            }

            async fn write_value(
                connection: &mut Self::Connection,
                write: &Write,
            ) -> SqlResult<()> {
                sqlx::query($put)
                    .bind(write.resource.as_str())
                    .bind(i64::from(write.value))
                    .execute(connection)
                    .await?;
                Ok(())
            }

            async fn read_row(
                connection: &mut Self::Connection,
                resource: &ResourceName,
            ) -> Result<(Option<u32>, Option<TokenValue>), BoxError> {
                let row = sqlx::query($row).bind(resource.as_str());
                let Some(row) = row.fetch_optional(connection).await? else {
                    return Ok((None, None));
                };
                let (value, token): (i64, i64) = (row.try_get(0)?, row.try_get(1)?);
                let token = u64::try_from(token)?;
                Ok((Some(u32::try_from(value)?), TokenValue::new(token).ok()))
            }

            async fn back_up(location: &DatabaseLocation) -> Result<(), BoxError> {
                $back_up(location).await
            }

            async fn restore(location: &mut DatabaseLocation) -> Result<(), BoxError> {
                $restore(location).await
            }
        }
    };
}

server!(
    Sqlite,
    fresh: create_file(),
    backed_up: true,
    make: "CREATE TABLE documents (resource TEXT NOT NULL PRIMARY KEY, value INTEGER NOT NULL,
           fencing_token INTEGER NOT NULL DEFAULT 0) STRICT",
    put: "INSERT INTO documents (resource, value) VALUES (?1, ?2)
          ON CONFLICT (resource) DO UPDATE SET value = excluded.value",
    row: "SELECT value, fencing_token FROM documents WHERE resource = ?1",
    back_up: vacuum_into, restore: restore_file
);

server!(
    Postgres,
    fresh: async {
        DatabaseLocation::at(databases::postgres().fresh_schema("conformance").await)
    },
    backed_up: false,
    make: "CREATE TABLE documents (resource TEXT NOT NULL PRIMARY KEY, value BIGINT NOT NULL,
           fencing_token BIGINT NOT NULL DEFAULT 0)",
    put: "INSERT INTO documents (resource, value) VALUES ($1, $2)
          ON CONFLICT (resource) DO UPDATE SET value = excluded.value",
    row: "SELECT value, fencing_token FROM documents WHERE resource = $1",
    back_up: no_backup, restore: no_restore
);

server!(
    MySql,
    fresh: async {
        DatabaseLocation::at(databases::mariadb().fresh("conformance").await)
    },
    backed_up: false,
    make: "CREATE TABLE documents (
           resource VARCHAR(160) CHARACTER SET utf8mb4 COLLATE /*M! utf8mb4_nopad_bin */ /*!80017 utf8mb4_0900_bin */ NOT NULL PRIMARY KEY,
           value BIGINT NOT NULL, fencing_token BIGINT NOT NULL DEFAULT 0) ENGINE=InnoDB",
    put: "INSERT INTO documents (resource, value) VALUES (?, ?)
          ON DUPLICATE KEY UPDATE value = VALUES(value)",
    row: "SELECT value, fencing_token FROM documents WHERE resource = ?",
    back_up: no_backup, restore: no_restore
);

async fn create_file() -> DatabaseLocation {
    let directory = scratch::in_memory();
    let url = url_of(&directory);
    let mut connection = sqlx::SqliteConnection::connect(&url).await.unwrap();
    connection
        .execute("PRAGMA journal_mode = WAL")
        .await
        .unwrap();
    DatabaseLocation {
        url,
        directory: Some(directory),
    }
}

/// The method that SQLite recommends for a database in use.
async fn vacuum_into(location: &DatabaseLocation) -> Result<(), BoxError> {
    let mut connection = Sqlite::connect(location).await?;
    let directory = location
        .directory
        .as_ref()
        .ok_or("the database is not a file")?;
    let backup = directory.path().join("backup.db");
    let sql = sqlx::query("VACUUM INTO ?").bind(backup.display().to_string());
    sql.execute(&mut connection).await?;
    connection.close().await?;
    Ok(())
}

/// Uses a new directory, because a dropped connection may still be closing, and removes files in the old one.
async fn restore_file(location: &mut DatabaseLocation) -> Result<(), BoxError> {
    let old = location
        .directory
        .take()
        .ok_or("the database is not a file")?;
    let new = scratch::in_memory();
    std::fs::copy(old.path().join("backup.db"), new.path().join("data.db"))?;
    *location = DatabaseLocation {
        url: url_of(&new),
        directory: Some(new),
    };
    Ok(())
}

fn url_of(directory: &tempfile::TempDir) -> String {
    format!("sqlite://{}/data.db?mode=rwc", directory.path().display())
}

/// Other tests use the shared server at the same time. `server_restarts` uses dedicated servers instead.
async fn no_backup(_: &DatabaseLocation) -> Result<(), BoxError> {
    Err("the shared server has no backup".into())
}

async fn no_restore(_: &mut DatabaseLocation) -> Result<(), BoxError> {
    Err("the shared server has no backup".into())
}
