//! The SQLite dialect of the SQL guards.
//!
//! SQLite has one writer at a time, so the guards are serializable at every isolation level. A
//! transaction that has read cannot write once another has committed: it fails (`SQLITE_BUSY_SNAPSHOT`), and
//! may run again. `BEGIN IMMEDIATE` takes the write lock immediately.

use fencepost_core::sequencer::Sequencer;
use sqlx::{Arguments as _, Sqlite, SqliteConnection, error::BoxDynError, sqlite::SqliteArguments};

use crate::enforcement;
use crate::sql::{
    Cells, Column, ColumnClass, Driver, Identifier, MarksTable, REFUSES, SqlDatabase, SqlError,
    Statement, Syntax, TableInfo, TableName, TriggerCheck, Upsert, by_index, impl_statements,
    is_refusal_of_mark, query, quoted, raise_on_conflict,
};

impl SqlDatabase for Sqlite {}

impl Syntax for Sqlite {
    const CLOCK_US: &'static str =
        "(CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) * 1000)";
    const QUOTE: char = '"';
    const HAS_SCHEMAS: bool = false;
    // Only a transaction with a current snapshot can get the write lock.
    const READ_NEWEST: &'static str = "";

    fn add_text(arguments: &mut SqliteArguments, value: &str) -> Result<(), BoxDynError> {
        arguments.add(value)
    }

    fn add_integer(arguments: &mut SqliteArguments, value: i64) -> Result<(), BoxDynError> {
        arguments.add(value)
    }

    /// INTEGER affinity keeps what it cannot convert, so that a text or a float may be stored as a mark. It
    /// is shown in a form that does not parse as an integer.
    fn number_as_text(column: &str) -> String {
        format!(
            "CASE typeof({column}) WHEN 'integer' THEN CAST({column} AS TEXT) \
             WHEN 'null' THEN NULL ELSE typeof({column}) || ' ' || substr(quote({column}), 1, 80) END"
        )
    }
}

impl Driver for Sqlite {
    const KIND: enforcement::Dialect = enforcement::Dialect::Sqlite;
    const UPSERT: Upsert = Upsert::OnConflict;
    const MAY_COUNT_CHANGED_ROWS: bool = false;
    // A renamed table keeps the names of its triggers.
    const TRIGGER_CHECK: Option<TriggerCheck<Self>> = Some(TriggerCheck {
        push_condition: |sql, table| {
            sql.push("EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND tbl_name = ")
                .bind_text(table.table.name())
                .push(" COLLATE NOCASE AND name GLOB 'fencepost_*_update')");
        },
        dialect: "sqlite",
    });

    impl_statements!(SqliteConnection);

    async fn table_info(
        connection: &mut SqliteConnection,
        table: &TableName,
        key: &[Identifier],
    ) -> Result<TableInfo, SqlError> {
        let columns = columns(connection, table).await?;
        let mut table_info = TableInfo {
            unfit: table_kind(connection, table).await?,
            unique: unique_indexes(connection, table).await?,
            ..TableInfo::default()
        };
        let primary = columns.iter().filter(|column| column.primary);
        table_info
            .unique
            .push(primary.map(|column| column.name.clone()).collect());
        for found in columns {
            let is_key = key
                .iter()
                .any(|name| Self::matches_column(&found.name, name.name()));
            let unfit_for_keys = match is_key {
                true => unfit_for_keys(connection, table, &found).await?,
                false => None,
            };
            table_info.columns.push(Column {
                class: ColumnClass::Other,
                unfit_for_tokens: unfit_for_tokens(&found),
                unfit_for_keys,
                name: found.name,
            });
        }
        Ok(table_info)
    }

    async fn raise(
        connection: &mut SqliteConnection,
        marks: &MarksTable,
        sequencer: &Sequencer,
    ) -> Result<bool, SqlError> {
        // The text is not a JSON path. With a column in it, SQLite cannot evaluate it in advance.
        let failure = format!("json_extract('{{}}', '{REFUSES} ' || quote(mark.\"token\"))");
        match raise_on_conflict::<Self>(connection, marks, sequencer, &failure).await {
            Err(error) if is_refusal_of_mark(&error) => Ok(false),
            raised => raised,
        }
    }

    fn create_marks_sql(table: &TableName) -> String {
        // STRICT keeps other tools from storing a text as a token. The default collation, BINARY, compares
        // byte for byte: two names must never share a mark.
        format!(
            "CREATE TABLE IF NOT EXISTS {} (\n    \
                 \"resource\" TEXT NOT NULL PRIMARY KEY,\n    \
                 \"issuer\" TEXT NOT NULL,\n    \
                 \"token\" INTEGER NOT NULL CHECK (\"token\" > 0)\n\
             ) STRICT, WITHOUT ROWID",
            table.quoted::<Self>()
        )
    }
}

/// A column in SQLite's catalogue.
struct CatalogueColumn {
    name: String,
    declared: String,
    not_null: bool,
    primary: bool,
    generated: bool,
}

async fn columns(
    connection: &mut SqliteConnection,
    table: &TableName,
) -> Result<Vec<CatalogueColumn>, SqlError> {
    let mut sql = Statement::<Sqlite>::new(
        "SELECT name, type, \"notnull\" || '', (pk > 0) || '', (hidden > 1) || '' \
         FROM pragma_table_xinfo(",
    );
    sql.bind_text(table.table.name()).push(")");
    let rows = query(connection, sql).await?;
    let found = |cells: Cells| {
        let mut cells = cells.into_iter().map(Option::unwrap_or_default);
        let mut next = || cells.next().unwrap_or_default();
        CatalogueColumn {
            name: next(),
            declared: next(),
            not_null: next() == "1",
            primary: next() == "1",
            generated: next() == "1",
        }
    };
    Ok(rows.into_iter().map(found).collect())
}

/// Why a table of this kind cannot be guarded, if so. A view would accept the write, and run its triggers
/// instead.
async fn table_kind(
    connection: &mut SqliteConnection,
    table: &TableName,
) -> Result<Option<String>, SqlError> {
    let mut sql = Statement::<Sqlite>::new(
        "SELECT type FROM sqlite_schema WHERE type IN ('table', 'view') AND name = ",
    );
    sql.bind_text(table.table.name()).push(" COLLATE NOCASE");
    let rows = query(connection, sql).await?;
    let kind = rows.into_iter().flatten().flatten().next();
    Ok(match kind.as_deref() {
        Some("table") => None,
        Some(kind) => Some(format!("it is a {kind}")),
        None => Some(
            "it is not in the main database, so that other connections do not see it".to_owned(),
        ),
    })
}

/// The unique indexes over whole columns and all rows, as far as they compare byte for byte.
async fn unique_indexes(
    connection: &mut SqliteConnection,
    table: &TableName,
) -> Result<Vec<Vec<String>>, SqlError> {
    let mut sql = Statement::<Sqlite>::new("SELECT list.name, info.name FROM pragma_index_list(");
    sql.bind_text(table.table.name()).push(
        ") AS list JOIN pragma_index_xinfo(list.name) AS info \
         WHERE list.\"unique\" = 1 AND list.partial = 0 AND info.key = 1 \
         ORDER BY list.seq, info.seqno",
    );
    let rows = query(connection, sql).await?.into_iter();
    let pair = |cells: Cells| {
        let mut cells = cells.into_iter();
        let index = cells.next().flatten().unwrap_or_default();
        (index, cells.next().flatten())
    };
    Ok(by_index(rows.map(pair)))
}

/// Checks whether the column treats different texts as equal. It asks SQLite itself, by a compound SELECT,
/// which uses the collation of the leftmost column, as documented. A unique index may have its own collation,
/// which decides on conflicts.
async fn unfit_for_keys(
    connection: &mut SqliteConnection,
    table: &TableName,
    column: &CatalogueColumn,
) -> Result<Option<String>, SqlError> {
    let mut sql = Statement::<Sqlite>::new("SELECT count(*) || '' FROM (SELECT ");
    sql.push_name(&column.name)
        .push(" FROM ")
        .push(&quoted::<Sqlite>(table.table.name()));
    sql.push(" WHERE 0 UNION SELECT 'a' UNION SELECT 'A' UNION SELECT 'a ' UNION SELECT 'á')");
    let distinct = query(&mut *connection, sql)
        .await?
        .into_iter()
        .flatten()
        .flatten()
        .next();
    let mut sql = Statement::<Sqlite>::new("SELECT coll FROM pragma_index_list(");
    sql.bind_text(table.table.name()).push(
        ") AS list JOIN pragma_index_xinfo(list.name) AS info \
         WHERE list.\"unique\" = 1 AND info.key = 1 AND coll <> 'BINARY' AND info.name = ",
    );
    sql.bind_text(&column.name).push(" COLLATE NOCASE");
    let indexed = query(connection, sql).await?;
    let exact = distinct.as_deref() == Some("4") && indexed.is_empty();
    Ok((!exact).then(|| {
        "has a collation (NOCASE, say) under which different names are equal; declare it and its \
         index COLLATE BINARY"
            .to_owned()
    }))
}

fn unfit_for_tokens(column: &CatalogueColumn) -> Option<String> {
    // SQLite's rule for INTEGER affinity (datatype3.html, section 3.1). Any other compares tokens as text, or
    // rounds them.
    let CatalogueColumn { declared, .. } = column;
    if !declared.to_ascii_uppercase().contains("INT") {
        return Some(format!(
            "is declared \"{declared}\"; declare it INTEGER NOT NULL DEFAULT 0, since tokens must \
             compare as whole numbers"
        ));
    }
    if column.generated {
        return Some("is generated from other columns, and cannot be written".to_owned());
    }
    (!column.not_null).then(|| {
        "may be NULL, and a row with a NULL mark refuses every write; declare it INTEGER NOT NULL \
         DEFAULT 0"
            .to_owned()
    })
}
