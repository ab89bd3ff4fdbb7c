//! Reads the definition of a table from the catalogue of MySQL and MariaDB.

use sqlx::{MySql, MySqlConnection};

use crate::sql::{
    Cells, Column, ColumnClass, Driver as _, SqlError, Statement, TableInfo, TableName, by_index,
};

pub(super) async fn table_info(
    connection: &mut MySqlConnection,
    table: &TableName,
) -> Result<TableInfo, SqlError> {
    let select = ["table_schema", "table_type", "engine"];
    let rows = query_information_schema(connection, "tables", &select, table, "").await?;
    let Some(cells) = rows.into_iter().next() else {
        return Ok(TableInfo::default());
    };
    let mut cells = cells.into_iter();
    let (schema, kind, engine) = (cells.next(), cells.next(), cells.next());
    let (kind, engine) = (kind.flatten(), engine.flatten());
    let unfit = match (kind.as_deref(), engine.as_deref()) {
        (Some("BASE TABLE"), Some("InnoDB")) => None,
        (Some("BASE TABLE"), engine) => Some(format!(
            "its engine is {}, and only InnoDB is known to commit mark and data together; use \
             ENGINE=InnoDB",
            engine.unwrap_or("unknown")
        )),
        (kind, _) => Some(format!(
            "it is a {}",
            kind.unwrap_or("table of unknown type")
        )),
    };
    Ok(TableInfo {
        schema: schema.flatten(),
        unfit,
        columns: columns(connection, table).await?,
        unique: unique_indexes(connection, table).await?,
    })
}

/// Whether the table certainly lacks the trigger that keeps a mark from falling. MariaDB shows triggers to any writer,
/// and MySQL only to an account with the privilege TRIGGER. A renamed table keeps the names of its triggers.
pub(super) async fn lacks_triggers(
    connection: &mut MySqlConnection,
    table: &TableName,
) -> Result<bool, SqlError> {
    const PRIVILEGES: &str =
        "SELECT CONCAT(privilege_type, ' ', REPLACE(grantee, '''', '')) FROM information_schema";
    // `table_info` has resolved the schema.
    let (schema, name) = (
        table.schema.as_deref().unwrap_or_default(),
        table.table.name(),
    );
    let mut sql = Statement::<MySql>::new(
        "SELECT 'missing' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.triggers WHERE event_object_schema = ",
    );
    sql.bind_text(schema)
        .push(" AND event_object_table = ")
        .bind_text(name);
    sql.push(&format!(
        " AND LEFT(trigger_name, 10) = 'fencepost_' AND RIGHT(trigger_name, 7) = '_update') \
         AND (LOCATE('MariaDB', VERSION()) OR CONCAT('TRIGGER ', CURRENT_USER()) IN (\
         {PRIVILEGES}.user_privileges UNION ALL {PRIVILEGES}.schema_privileges WHERE table_schema = "
    ));
    sql.bind_text(schema);
    sql.push(&format!(
        " UNION ALL {PRIVILEGES}.table_privileges WHERE table_schema = "
    ));
    sql.bind_text(schema)
        .push(" AND table_name = ")
        .bind_text(name)
        .push("))");
    Ok(!MySql::query(connection, sql).await?.is_empty())
}

/// Queries a view of `information_schema` about the table, with all cells as text.
async fn query_information_schema(
    connection: &mut MySqlConnection,
    view: &str,
    select: &[&str],
    table: &TableName,
    more: &str,
) -> Result<Vec<Cells>, SqlError> {
    let mut sql = Statement::<MySql>::new("SELECT ");
    sql.push_list(select, |sql, column| {
        sql.push(&format!("CONVERT({column} USING utf8mb4)"));
    });
    sql.push(&format!(
        " FROM information_schema.{view} WHERE table_schema = "
    ));
    match &table.schema {
        Some(schema) => sql.bind_text(schema),
        None => sql.push("DATABASE()"),
    };
    sql.push(" AND BINARY table_name = ")
        .bind_text(table.table.name());
    sql.push(more);
    MySql::query(connection, sql).await
}

async fn columns(
    connection: &mut MySqlConnection,
    table: &TableName,
) -> Result<Vec<Column>, SqlError> {
    let select = [
        "column_name",
        "data_type",
        "column_type",
        "is_nullable",
        "generation_expression",
        "collation_name",
    ];
    let rows = query_information_schema(
        connection,
        "columns",
        &select,
        table,
        " ORDER BY ordinal_position",
    )
    .await?;
    let column = |cells: Cells| {
        let mut cells = cells.into_iter();
        let mut next = || cells.next().flatten().unwrap_or_default();
        let (name, data, declared) = (next(), next().to_lowercase(), next());
        let (nullable, generated, collation) = (next() == "YES", !next().is_empty(), next());
        Column {
            name,
            class: column_class(&data),
            unfit_for_tokens: unfit_for_tokens(&data, &declared, nullable, generated),
            unfit_for_keys: unfit_for_keys(&data, &declared, &collation),
        }
    };
    Ok(rows.into_iter().map(column).collect())
}

fn column_class(data: &str) -> ColumnClass {
    match data {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => ColumnClass::Integer,
        _ if ["char", "text", "binary", "blob", "enum"]
            .iter()
            .any(|kind| data.contains(kind)) =>
        {
            ColumnClass::Text
        }
        _ => ColumnClass::Other,
    }
}

fn unfit_for_tokens(data: &str, declared: &str, nullable: bool, generated: bool) -> Option<String> {
    if data != "bigint" || declared.contains("unsigned") {
        return Some(format!(
            "is declared {declared}; declare it BIGINT NOT NULL DEFAULT 0, since tokens are whole \
             numbers of up to 63 bits"
        ));
    }
    if generated {
        return Some("is generated from other columns, and cannot be written".to_owned());
    }
    nullable.then(|| {
        "may be NULL, and a row with a NULL mark refuses every write; declare it BIGINT NOT NULL \
         DEFAULT 0"
            .to_owned()
    })
}

/// Different names that compare as equal would let the holder of one resource write another's row. Most
/// collations ignore case, accents or trailing blanks; `utf8mb4_bin` ignores trailing blanks.
fn unfit_for_keys(data: &str, declared: &str, collation: &str) -> Option<String> {
    if ["float", "double", "decimal"].contains(&data) {
        return Some(format!(
            "is declared {declared}, which may compare after rounding; use a whole number or a text"
        ));
    }
    let exact = collation.is_empty()
        || collation.ends_with("_nopad_bin")
        || collation.ends_with("_0900_bin")
        || collation == "binary";
    // CHAR loses trailing blanks with any collation.
    (!exact || data == "char").then(|| {
        format!(
            "is declared {declared}{}{collation}, under which different names are equal (case, \
             accents, or blanks at the end); declare it VARBINARY, or VARCHAR with COLLATE \
             utf8mb4_nopad_bin (MariaDB) or utf8mb4_0900_bin (MySQL)",
            if collation.is_empty() {
                ""
            } else {
                " COLLATE "
            }
        )
    })
}

/// The unique indexes. A column of which only a prefix is indexed becomes `None`, and matches no key.
async fn unique_indexes(
    connection: &mut MySqlConnection,
    table: &TableName,
) -> Result<Vec<Vec<String>>, SqlError> {
    let select = ["index_name", "column_name", "sub_part"];
    let more = " AND non_unique = 0 ORDER BY index_name, seq_in_index";
    let rows = query_information_schema(connection, "statistics", &select, table, more).await?;
    let pair = |cells: Cells| {
        let mut cells = cells.into_iter();
        let index = cells.next().flatten().unwrap_or_default();
        let column = cells.next().flatten();
        let part = cells.next().flatten();
        (index, column.filter(|_| part.is_none()))
    };
    Ok(by_index(rows.into_iter().map(pair)))
}
