package guard

import (
	"context"
	"database/sql"
	"runtime"
	"strings"
	"sync"
	"weak"
)

// mysqlLacksTriggers is true only if the account would see the triggers: MariaDB shows them to any writer, and MySQL
// only with the privilege TRIGGER. It is false for views and temporary tables.
const mysqlLacksTriggers = `SELECT EXISTS (SELECT 1 FROM information_schema.tables
	WHERE table_schema = {schema} AND table_name = {table} AND table_type <> 'VIEW'
	AND NOT EXISTS (SELECT 1 FROM information_schema.triggers WHERE event_object_schema = {schema} AND event_object_table = {table}
		AND LEFT(trigger_name, 10) = 'fencepost_' AND RIGHT(trigger_name, 7) = '_update')
	AND (LOCATE('MariaDB', VERSION()) OR CONCAT('TRIGGER ', CURRENT_USER()) IN (
		` + mysqlGrants + `user_privileges
		UNION ALL ` + mysqlGrants + `schema_privileges WHERE table_schema = {schema}
		UNION ALL ` + mysqlGrants + `table_privileges WHERE table_schema = {schema} AND table_name = {table})))`

const mysqlGrants = "SELECT CONCAT(privilege_type, ' ', REPLACE(grantee, '''', '')) FROM information_schema."

// passedInMySQL has each pooledTable that has passed the check. As a part of each UPDATE, the check would take
// several times as long as the write.
var passedInMySQL sync.Map

type pooledTable struct {
	pool weak.Pointer[sql.DB] // nil if the type of db hides it
	name string
}

func (t Table) in(db DB) pooledTable {
	return pooledTable{weak.Make(sqlPool(db)), t.Name}
}

func sqlPool(db DB) *sql.DB {
	pool, _ := unwrap(poolOf(db), "DB").(*sql.DB)
	return pool
}

// findMySQLTriggers returns false if the triggers are visibly missing.
//
// In MySQL, a query of information_schema takes the snapshot of the caller's transaction, and SHOW does not. So the
// query runs only if no trigger has the usual name, and only after the row is locked.
func (s *statement) findMySQLTriggers(ctx context.Context, db DB) (bool, error) {
	start := strings.Index(s.table.Name, ".") + 1
	trigger := s.table.Name[:start] + "fencepost_" + s.table.Name[start:] + "_update"
	if _, err := db.ExecContext(ctx, "SHOW CREATE TRIGGER "+s.quoted(trigger)); err != nil && !hasMySQLCode(err, mysqlNoPrivilege) {
		var areMissing bool
		if err := db.QueryRowContext(ctx, s.expand(mysqlLacksTriggers, "")).Scan(&areMissing); err != nil || areMissing {
			return false, err
		}
	}
	table := s.table.in(db)
	passedInMySQL.Store(table, nil)
	if pool := sqlPool(db); pool != nil {
		runtime.AddCleanup(pool, passedInMySQL.Delete, any(table))
	}
	return true, nil
}
