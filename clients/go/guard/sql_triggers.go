package guard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file checks that a table has the triggers of `fencepost guard sql --table`. Without them, an ORM that saves a
// loaded row writes its old mark back, and a stale token passes again. See "Require the triggers" in
// docs/reference/sql.md.

const (
	postgresTrigger = "EXISTS (SELECT 1 FROM pg_catalog.pg_trigger WHERE tgrelid %s" +
		" AND tgname = 'zz_fencepost_2_update' AND tgenabled IN ('O', 'A'))"
	// postgresRelations has the relation and, if it is a view, all those behind it.
	postgresRelations = "IN (WITH RECURSIVE behind (id) AS (SELECT CAST(%s AS oid) UNION SELECT refobjid FROM behind" +
		" JOIN pg_catalog.pg_rewrite AS rule ON ev_class = id AND ev_type = '1'" +
		" JOIN pg_catalog.pg_depend ON objid = rule.oid AND classid = rule.tableoid" +
		" AND refclassid = CAST('pg_catalog.pg_class' AS regclass)) SELECT id FROM behind)"

	sqliteTrigger = "EXISTS (SELECT 1 FROM %s.sqlite_master WHERE type = 'trigger'" +
		" AND tbl_name = %s COLLATE NOCASE AND name GLOB 'fencepost_*_update')"
	// sqliteSchema searches as SQLite does, and so locks no database after the one that has the table.
	sqliteSchema = "SELECT s FROM (SELECT 'temp' AS s UNION ALL SELECT name FROM pragma_database_list)" +
		" CROSS JOIN pragma_table_info({table}, COALESCE({schema}, s)) LIMIT 1"
)

func (t Table) needsTriggers(db DB) bool {
	if t.UnmappedColumn || t.Dialect != MySQL {
		return !t.UnmappedColumn
	}
	_, hasPassed := passedInMySQL.Load(t.in(db))
	return !hasPassed
}

// hasTriggers is the condition for the UPDATE. It is false for a view in PostgreSQL, and in SQLite for an attached
// table whose name has no schema. In MySQL, it is always false. checkTriggers also finds the triggers of those.
func (s *statement) hasTriggers() string {
	switch s.table.Dialect {
	case PostgreSQL:
		return fmt.Sprintf(postgresTrigger, "= "+s.relation())
	case MySQL:
		return "FALSE"
	}
	return s.hasSQLiteTriggers("main")
}

func (s *statement) relation() string { return "CAST('" + s.quoted(s.table.Name) + "' AS regclass)" }

// hasSQLiteTriggers looks in the given schema, unless the table's name has one.
func (s *statement) hasSQLiteTriggers(schema string) string {
	if named, _, ok := strings.Cut(s.table.Name, "."); ok {
		schema = named
	}
	return fmt.Sprintf(sqliteTrigger, "`"+strings.ReplaceAll(schema, "`", "``")+"`", s.expand("{table}", ""))
}

// checkTriggers returns an error unless the table, or one behind the view, has the triggers.
func (t Table) checkTriggers(ctx context.Context, db DB, key Columns) error {
	found, err := t.findTriggers(ctx, db)
	if err != nil {
		return fmt.Errorf("guard: read the triggers of %s: %w", t.Name, err)
	}
	if found {
		return nil
	}
	return fmt.Errorf("guard: %[1]s has no enabled triggers that keep an ORM from writing an old token back; apply the output of "+
		"`fencepost guard sql --dialect %[2]s --table %[1]s --token-column %[3]s --key %[4]s` "+
		"(add `--unnamed-token allow` if an ORM also saves these rows, and `--deletes keep-mark` if you delete any), "+
		"or set UnmappedColumn: true if no ORM maps that column",
		t.Name, dialectFlags[t.Dialect], t.TokenColumn, strings.Join(slices.Sorted(maps.Keys(key)), ","))
}

func (t Table) findTriggers(ctx context.Context, db DB) (found bool, err error) {
	s := statement{table: t, syntax: syntaxes[t.Dialect]}
	if t.Dialect == MySQL {
		return s.findMySQLTriggers(ctx, db)
	}
	var condition string
	if t.Dialect == PostgreSQL {
		condition = fmt.Sprintf(postgresTrigger, fmt.Sprintf(postgresRelations, s.relation()))
	} else {
		var schema string
		if err := db.QueryRowContext(ctx, s.expand(sqliteSchema, "")).Scan(&schema); err != nil {
			return false, err
		}
		condition = s.hasSQLiteTriggers(schema)
	}
	err = db.QueryRowContext(ctx, "SELECT "+condition).Scan(&found)
	return found, err
}
