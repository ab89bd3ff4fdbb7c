//! The PostgreSQL dialect of the SQL guards.
//!
//! PostgreSQL treats READ UNCOMMITTED as READ COMMITTED. At REPEATABLE READ and SERIALIZABLE, a statement
//! fails with 40001 if a row or a mark changed since the transaction's snapshot: run the transaction again.

use std::collections::HashSet;

use fencepost_core::sequencer::Sequencer;
use sqlx::{Arguments as _, PgConnection, Postgres, error::BoxDynError, postgres::PgArguments};

use super::enforcement;
use super::sql::{
    Cells, Column, ColumnClass, Driver, Identifier, MarksTable, REFUSES, SqlDatabase, SqlError,
    Statement, Syntax, TableInfo, TableName, TokenTriggers, TriggerCheck, Upsert, by_index,
    impl_statements, query, raise_on_conflict, upsert_marks,
};

impl SqlDatabase for Postgres {}

impl Syntax for Postgres {
    const CLOCK_US: &'static str =
        "CAST(extract(epoch FROM clock_timestamp()) * 1000000 AS bigint)";
    const QUOTE: char = '"';
    const HAS_SCHEMAS: bool = true;
    // A statement sees the newest row, or fails if its snapshot is older.
    const READ_NEWEST: &'static str = "";

    fn add_text(arguments: &mut PgArguments, value: &str) -> Result<(), BoxDynError> {
        arguments.add(value)
    }

    fn add_integer(arguments: &mut PgArguments, value: i64) -> Result<(), BoxDynError> {
        arguments.add(value)
    }

    /// Quoted names are case-sensitive there: `"Id"` and `"id"` are two columns.
    fn matches_column(catalogued: &str, name: &str) -> bool {
        catalogued == name
    }

    fn number_as_text(column: &str) -> String {
        format!("CAST({column} AS text)")
    }
}

impl Driver for Postgres {
    const KIND: enforcement::Dialect = enforcement::Dialect::Postgres;
    const UPSERT: Upsert = Upsert::OnConflict;
    const MAY_COUNT_CHANGED_ROWS: bool = false;
    // `transaction_timeout` is new in version 17.
    const SUSPEND_TIMEOUTS: Option<&'static str> = Some(
        "SELECT set_config(name, '0', true) \
         FROM (VALUES ('idle_in_transaction_session_timeout'), ('tcp_user_timeout'), ('transaction_timeout')) AS timeouts (name) \
         WHERE current_setting(name, true) <> '0'",
    );
    const TRIGGER_CHECK: Option<TriggerCheck<Self>> = Some(TriggerCheck {
        push_condition: |sql, table| {
            sql.push("EXISTS (SELECT 1 FROM pg_catalog.pg_trigger WHERE tgrelid = CAST(")
                .bind_text(&table.quoted::<Self>())
                .push(" AS regclass) AND tgname = 'zz_fencepost_2_update' AND tgenabled IN ('O', 'A'))");
        },
        dialect: "postgres",
    });
    const ERRORS_FAIL_TRANSACTION: bool = true;

    impl_statements!(PgConnection);

    async fn token_triggers(
        connection: &mut PgConnection,
        table: &TableName,
    ) -> Result<TokenTriggers, SqlError> {
        let mut sql = Statement::<Self>::new(
            "SELECT 'found' FROM pg_catalog.pg_trigger WHERE tgrelid = CAST(",
        );
        sql.bind_text(&table.quoted::<Self>())
            .push(" AS regclass) AND tgname = 'zz_fencepost_6_keep'");
        Ok(TokenTriggers {
            refuse_inserts: !query(connection, sql).await?.is_empty(),
            ..TokenTriggers::default()
        })
    }

    async fn table_info(
        connection: &mut PgConnection,
        table: &TableName,
        _key: &[Identifier],
    ) -> Result<TableInfo, SqlError> {
        let Some(oid) = oid(connection, table).await? else {
            return Ok(TableInfo::default());
        };
        let (schema, unfit) = table_kind(connection, &oid).await?;
        Ok(TableInfo {
            schema: Some(schema),
            unfit,
            columns: columns(connection, &oid).await?,
            unique: unique_indexes(connection, &oid).await?,
        })
    }

    fn create_marks_sql(table: &TableName) -> String {
        // Without the lock, two sessions that create the same table at once would fail on each other in the
        // catalogue, in spite of IF NOT EXISTS. "C" compares bytes: two names must never share a mark.
        format!(
            "SELECT pg_advisory_xact_lock(hashtext('fencepost marks'));\n\
             CREATE TABLE IF NOT EXISTS {} (\n    \
                 \"resource\" text COLLATE \"C\" NOT NULL PRIMARY KEY,\n    \
                 \"issuer\" text COLLATE \"C\" NOT NULL,\n    \
                 \"token\" bigint NOT NULL CHECK (\"token\" > 0)\n\
             );\n",
            table.quoted::<Self>()
        )
    }

    async fn raise(
        connection: &mut PgConnection,
        marks: &MarksTable,
        sequencer: &Sequencer,
    ) -> Result<bool, SqlError> {
        raise_on_conflict::<Self>(connection, marks, sequencer, &report_mark()).await
    }

    /// With arrays, groups of all sizes share one prepared statement.
    async fn raise_together<'s>(
        connection: &mut PgConnection,
        marks: &MarksTable,
        group: &[&'s Sequencer],
    ) -> Result<Vec<&'s Sequencer>, SqlError> {
        let resources: Vec<_> = group.iter().map(|each| each.resource.as_str()).collect();
        let issuers: Vec<_> = group.iter().map(|each| each.issuer.as_str()).collect();
        let tokens: Vec<_> = group.iter().map(|each| each.token.as_i64()).collect();
        let mut sql = upsert_marks::<Self>(marks, &report_mark(), |sql| {
            sql.push("SELECT resource, issuer, token FROM unnest(");
            sql.bind(resources).push(", ").bind(issuers).push(", ");
            sql.bind(tokens).push(
                ") WITH ORDINALITY AS presented (resource, issuer, token, position) ORDER BY position",
            );
        });
        sql.push(" RETURNING CAST(\"resource\" AS text)");
        let rows = query(connection, sql).await?;
        let raised: HashSet<_> = rows.into_iter().flatten().flatten().collect();
        let mut rest = group.to_vec();
        rest.retain(|each| !raised.contains(each.resource.as_str()));
        Ok(rest)
    }
}

/// An expression that fails with the refusing mark in its message.
fn report_mark() -> String {
    format!(
        "CAST(concat_ws(' ', '{REFUSES}', mark.\"token\", \
         encode(convert_to(coalesce(mark.\"issuer\", ''), 'UTF8'), 'hex'), \
         encode(convert_to(mark.\"resource\", 'UTF8'), 'hex')) AS bigint)"
    )
}

/// The table's OID, in the given schema or along the search path.
async fn oid(connection: &mut PgConnection, table: &TableName) -> Result<Option<String>, SqlError> {
    let mut sql = Statement::<Postgres>::new("SELECT CAST(CAST(to_regclass(");
    sql.bind_text(&table.quoted::<Postgres>())
        .push(") AS oid) AS text)");
    let rows = query(connection, sql).await?;
    Ok(rows.into_iter().flatten().flatten().next())
}

/// The table's schema, and why a table of this kind cannot be guarded.
async fn table_kind(
    connection: &mut PgConnection,
    oid: &str,
) -> Result<(String, Option<String>), SqlError> {
    let mut sql = Statement::<Postgres>::new(
        "SELECT CAST(n.nspname AS text), CAST(c.relkind AS text), CAST(c.relpersistence AS text), \
         (SELECT min(CAST(p.relid AS text)) FROM pg_partition_tree(c.oid) p \
         JOIN pg_class leaf ON leaf.oid = p.relid WHERE p.level > 0 AND p.isleaf AND leaf.relpersistence = 'u'), \
         CAST(EXISTS (SELECT 1 FROM pg_inherits WHERE inhparent = c.oid) AS text) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = CAST(",
    );
    sql.bind_text(oid).push(" AS oid)");
    let mut cells = query(connection, sql).await?.into_iter().flatten();
    let mut next = || cells.next().flatten().unwrap_or_default();
    let (schema, kind, persistence) = (next(), next(), next());
    let (unlogged, has_heirs) = (next(), next());
    if !unlogged.is_empty() {
        let reason = format!(
            "its partition {unlogged} is UNLOGGED: a crash empties it, and its marks are lost"
        );
        return Ok((schema, Some(reason)));
    }
    let unfit = match (kind.as_str(), persistence.as_str()) {
        (_, "u") => Some("it is UNLOGGED: a crash empties it, and its marks are lost"),
        (_, "t") => Some("it is temporary, so that other connections do not see it"),
        ("p", _) => None,
        ("r", _) if has_heirs == "true" => {
            Some("other tables inherit from it, and a key is unique only within each of them")
        }
        ("r", _) => None,
        _ => Some("it is not a table, but a view or a foreign table"),
    };
    Ok((schema, unfit.map(str::to_owned)))
}

/// A NOT NULL constraint that is NOT VALID, as PostgreSQL 18 allows, does not count.
async fn columns(connection: &mut PgConnection, oid: &str) -> Result<Vec<Column>, SqlError> {
    let mut sql = Statement::<Postgres>::new(
        "SELECT CAST(a.attname AS text), format_type(a.atttypid, a.atttypmod), \
         CAST(a.attnotnull AND NOT EXISTS (SELECT 1 FROM pg_constraint n WHERE n.conrelid = a.attrelid \
         AND n.contype = 'n' AND NOT n.convalidated AND n.conkey[1] = a.attnum) AS text), \
         CAST(a.attgenerated <> '' OR a.attidentity = 'a' AS text), \
         CAST(base.typcategory AS text), CAST(base.typname AS text), \
         CAST(coalesce(l.collisdeterministic, true) AS text) \
         FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid \
         JOIN pg_type base ON base.oid = CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.oid END \
         LEFT JOIN pg_collation l ON l.oid = a.attcollation \
         WHERE a.attnum > 0 AND NOT a.attisdropped AND a.attrelid = CAST(",
    );
    sql.bind_text(oid).push(" AS oid) ORDER BY a.attnum");
    let rows = query(connection, sql).await?;
    let column = |cells: Cells| {
        let mut cells = cells.into_iter().map(Option::unwrap_or_default);
        let mut next = || cells.next().unwrap_or_default();
        let (name, declared, not_null, generated) = (next(), next(), next(), next());
        let (category, base, deterministic) = (next(), next(), next());
        Column {
            name,
            class: ColumnClass::Other,
            unfit_for_tokens: unfit_for_tokens(&declared, not_null == "true", generated == "true"),
            unfit_for_keys: unfit_for_keys(&declared, &category, &base, deterministic == "true"),
        }
    };
    Ok(rows.into_iter().map(column).collect())
}

fn unfit_for_tokens(declared: &str, not_null: bool, generated: bool) -> Option<String> {
    if declared != "bigint" {
        return Some(format!(
            "is declared {declared}; declare it bigint NOT NULL DEFAULT 0, since tokens are whole \
             numbers of up to 63 bits"
        ));
    }
    if generated {
        return Some("is generated, and cannot be written".to_owned());
    }
    (!not_null).then(|| {
        "may be NULL, and a row with a NULL mark refuses every write; declare it bigint NOT NULL \
         DEFAULT 0"
            .to_owned()
    })
}

/// Different names that compare as equal would let the holder of one resource write another's row.
fn unfit_for_keys(
    declared: &str,
    category: &str,
    base: &str,
    deterministic: bool,
) -> Option<String> {
    if ["A", "C", "R"].contains(&category) {
        return Some(format!(
            "is declared {declared}, made of parts for which different values may be equal; use \
             separate columns, or text"
        ));
    }
    if category != "S" {
        return None;
    }
    if !["text", "varchar", "name"].contains(&base) {
        return Some(format!(
            "is declared {declared}, for which different names are equal (case, or blanks at the \
             end); declare it text"
        ));
    }
    (!deterministic).then(|| {
        "has a nondeterministic collation, under which different names are equal; declare it \
         COLLATE \"C\""
            .to_owned()
    })
}

/// The unique indexes over all rows that are checked immediately, and not at the end of the transaction. An
/// expression, or a column with a nondeterministic collation in the index, becomes `None` and matches no key.
async fn unique_indexes(
    connection: &mut PgConnection,
    oid: &str,
) -> Result<Vec<Vec<String>>, SqlError> {
    let mut sql = Statement::<Postgres>::new(
        "SELECT CAST(i.indexrelid AS text), \
         CASE WHEN coalesce(l.collisdeterministic, true) THEN CAST(a.attname AS text) END \
         FROM pg_index i CROSS JOIN LATERAL \
         unnest(CAST(i.indkey AS int2[]), CAST(i.indcollation AS oid[])) WITH ORDINALITY \
         AS k (attnum, collation_oid, n) \
         LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum \
         LEFT JOIN pg_collation l ON l.oid = k.collation_oid \
         WHERE i.indisunique AND i.indisvalid AND i.indimmediate AND i.indpred IS NULL \
         AND k.n <= i.indnkeyatts AND i.indrelid = CAST(",
    );
    sql.bind_text(oid).push(" AS oid) ORDER BY 1, k.n");
    let rows = query(connection, sql).await?.into_iter();
    let pair = |cells: Cells| {
        let mut cells = cells.into_iter();
        let index = cells.next().flatten().unwrap_or_default();
        (index, cells.next().flatten())
    };
    Ok(by_index(rows.map(pair)))
}
