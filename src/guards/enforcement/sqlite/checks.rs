//! Stops a script at a table that its triggers cannot guard.
//!
//! SQLite accepts a trigger that names missing columns, and then fails at each write. Outside a trigger it
//! cannot raise a text, so the name of a failing constraint is the message.

use crate::enforcement::{
    Deletes, Enforcement, Script,
    name::{Name, Table},
    omitted_options::{self, Installed},
    plan::join_columns,
    sql_file::sql,
};

/// A message, and a query that is true if the table has this fault.
type Check = (&'static str, String);

pub(super) fn preflight(plan: &Enforcement, script: &mut Script) {
    let keys = plan.key.iter().chain(plan.unique.iter().flatten());
    let keys: Vec<_> = keys.cloned().collect();
    let columns = keys
        .iter()
        .chain(&plan.immutable_column)
        .chain([&plan.token]);
    let columns: Vec<_> = columns.map(|name| format!("t.{}", name.quoted())).collect();
    script.add_step(
        "Stops here, and changes nothing, unless the table has these columns.",
        format!(
            "SELECT {} FROM {} AS t LIMIT 0",
            columns.join(", "),
            plan.table.quoted()
        ),
    );
    let index = plan.table.related_table("check");
    script.add_step(
        "An empty index, for a moment: the catalogue shows the collations of columns nowhere else.",
        format!(
            "CREATE INDEX {} ON {} ({}) WHERE 0",
            index.quoted(),
            plan.table.without_schema(),
            join_columns(&keys, ", ", Name::quoted)
        ),
    );
    let mut checks = omitted_options::checks(plan, &installed(plan));
    checks.extend(check_columns(plan));
    checks.extend(check_keys(plan, &index));
    if plan.deletes == Deletes::KeepMark {
        checks.push(check_marks(plan));
    }
    let constraints = checks.iter().enumerate().map(|(n, (message, _))| {
        format!("fault_{n} CONSTRAINT \"{message}\" CHECK (NOT fault_{n})")
    });
    let constraints = constraints.collect::<Vec<_>>().join(",\n  ");
    let queries: Vec<_> = checks.into_iter().map(|(_, query)| query).collect();
    script.add_step("", "DROP TABLE IF EXISTS temp.fencepost_check");
    script.add_step(
        "The constraints below check the table. The name of the one that fails says what is wrong.",
        format!("CREATE TEMP TABLE fencepost_check (\n  {constraints})"),
    );
    script.add_step("", run_queries(plan, &queries));
    script.add_step("", "DROP TABLE temp.fencepost_check");
    script.add_step("", format!("DROP INDEX {}", index.quoted()));
}

fn schema(table: &Table) -> String {
    table
        .schema()
        .map_or_else(|| "'main'".to_owned(), Name::literal)
}

/// The arguments of a pragma function for this table or index.
fn arguments(table: &Table) -> String {
    format!("{}, {}", table.name().literal(), schema(table))
}

/// The quoted name of the table's database file.
fn file(table: &Table) -> String {
    table
        .schema()
        .map_or_else(|| "main".to_owned(), Name::quoted)
}

fn installed(plan: &Enforcement) -> Installed {
    let object = |kind, part| {
        let (file, name) = (
            file(&plan.table),
            plan.table.related_table(part).name().literal(),
        );
        format!(
            "(SELECT sql FROM {file}.sqlite_master WHERE type = '{kind}' AND name = {name} COLLATE NOCASE)"
        )
    };
    Installed {
        update_text: object("trigger", "update"),
        has_keep_trigger: format!("EXISTS {}", object("trigger", "keep")),
        has_delete_trigger: format!("EXISTS {}", object("trigger", "delete")),
        has_marks_table: format!("EXISTS {}", object("table", "marks")),
    }
}

fn check_columns(plan: &Enforcement) -> Vec<Check> {
    let columns = format!(
        "SELECT 1 FROM pragma_table_xinfo({})",
        arguments(&plan.table)
    );
    vec![
        (
            "the token column must be INTEGER NOT NULL and not generated; --add-column creates it",
            format!(
                "NOT EXISTS ({columns} WHERE name = {} COLLATE NOCASE\n  \
                 AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND \"notnull\" AND NOT hidden)",
                plan.token.literal()
            ),
        ),
        (
            "a column of the key is generated, so that triggers cannot read it; name another key with --key",
            format!(
                "EXISTS ({columns} WHERE hidden AND name COLLATE NOCASE IN ({}))",
                plan.key_names()
            ),
        ),
    ]
}

fn run_queries(plan: &Enforcement, queries: &[String]) -> String {
    sql!(
        "check.sql",
        table_name = plan.table.name().literal(),
        schema_name = schema(&plan.table),
        schema = file(&plan.table),
        queries = queries.join(",\n"),
    )
}

/// A key as in `check.sql`.
fn sorted(columns: &[Name]) -> String {
    let mut names = columns.to_vec();
    names.sort_by_key(|name| name.text().to_ascii_lowercase());
    join_columns(&names, " || char(10) || ", |name| {
        format!("lower({})", name.literal())
    })
}

/// The triggers must find exactly the rows that REPLACE would remove: with fewer they lose marks, and with more
/// they refuse valid writes.
fn check_keys(plan: &Enforcement, index: &Table) -> [Check; 4] {
    let schema = schema(&plan.table);
    let named = plan.unique.iter().chain([&plan.key]);
    let named: Vec<_> = named.map(|columns| sorted(columns)).collect();
    let whole = "SELECT columns FROM unique_keys WHERE NOT partial";
    let missing = named.iter().map(|key| format!("{key} NOT IN ({whole})"));
    let indexed = format!(
        "SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, {schema}) AS c WHERE c.key"
    );
    [
        (
            "REPLACE could remove rows by a partial or an expression index, which triggers cannot follow; make it a plain unique index",
            format!(
                "EXISTS ({indexed} AND (c.name IS NULL OR i.partial AND i.columns NOT IN ({whole})))"
            ),
        ),
        (
            "the columns of --key or --unique are not a primary key, nor a unique key",
            missing.collect::<Vec<_>>().join("\n  OR "),
        ),
        (
            "REPLACE could remove rows by a unique key that is not named by --key or --unique",
            format!(
                "EXISTS (SELECT 1 FROM unique_keys WHERE columns NOT IN ({}))",
                named.join(", ")
            ),
        ),
        (
            "a unique index has another collation than its column; declare the collation on the column",
            format!(
                "EXISTS ({indexed}\n  \
                 AND upper(c.coll) <> (SELECT upper(coll) FROM pragma_index_xinfo({}) WHERE cid = c.cid))",
                arguments(index)
            ),
        ),
    ]
}

/// Existing marks are copied by position. A column that the guarded table no longer has counts as renamed.
fn check_marks(plan: &Enforcement) -> Check {
    let wanted = plan.key.iter().chain([&plan.token]).enumerate();
    let wanted: Vec<_> = wanted
        .map(|(n, name)| format!("WHEN {n} THEN {}", name.literal()))
        .collect();
    let query = format!(
        "(SELECT count(*) NOT IN (0, {}) OR total(name COLLATE NOCASE <> CASE cid {} END\n  \
         AND name COLLATE NOCASE IN (SELECT name FROM pragma_table_xinfo({}))) FROM pragma_table_xinfo({}))",
        wanted.len(),
        wanted.join(" "),
        arguments(&plan.table),
        arguments(&plan.marks_table())
    );
    let message = "the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table";
    (message, query)
}
