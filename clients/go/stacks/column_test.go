package stacks_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"fencepost.invalid/fencepost/guard"
)

const addColumn = "ALTER TABLE accounts ADD COLUMN fencing_token BIGINT NOT NULL DEFAULT 0"

// addTriggers applies the script of `guard sql --table`.
func (f fixture) addTriggers(table string, flags ...string) {
	arguments := append([]string{"guard", "sql", "--dialect", f.scheme, "--table", table}, flags...)
	script := string(must(exec.CommandContext(f.ctx, f.variable("FENCEPOST_BINARY"), arguments...).Output()))
	f.exec(strings.ReplaceAll(script, "\n.", "\n-- .")) // Only SQLite's shell knows commands with a dot.
}

func (f fixture) writeRow(name string, token int64) error {
	table := guard.Table{Dialect: dialects[f.scheme], Name: name}
	return table.Update(f.ctx, f.db, token, guard.Columns{"id": 1}, guard.Columns{"balance": token})
}

func (f fixture) expectMissingTriggers(name string) {
	f.Helper()
	message := fmt.Sprint(f.writeRow(name, 99))
	command := "fencepost guard sql --dialect " + f.scheme + " --table " + name + " --token-column fencing_token --key id"
	if !strings.Contains(message, command) || !strings.Contains(message, "UnmappedColumn: true") {
		f.Errorf("got %s", message)
	}
}

func (f fixture) expectGuarded(names ...string) {
	f.Helper()
	for _, name := range names {
		f.expect(f.writeRow(name, 6), "ok")
		f.expect(f.writeRow(name, 5), "stale")
	}
}

func TestTokenColumnNeedsTriggersOrADeclaration(t *testing.T) {
	for scheme, names := range map[string][]string{"postgres": {"accounts", "public.accounts"}, "sqlite": {"ACCOUNTS", "main.accounts"}} {
		f := withoutMarks(t, scheme)
		f.exec(addColumn, "CREATE TABLE others (id BIGINT NOT NULL PRIMARY KEY)")
		f.addTriggers("others", "--add-column")
		for _, name := range names {
			f.expectMissingTriggers(name)
		}
		f.expectNumber("SELECT balance + fencing_token FROM accounts", 0)
		declared := guard.Table{Dialect: dialects[scheme], Name: "accounts", UnmappedColumn: true}
		f.expect(declared.Update(f.ctx, f.db, 2, guard.Columns{"id": 1}, nil), "ok")

		f.exec("DROP TABLE accounts", "CREATE TABLE accounts (id BIGINT NOT NULL PRIMARY KEY, balance BIGINT)", "INSERT INTO accounts VALUES (1, 0)")
		f.addTriggers("accounts", "--add-column")
		f.expectGuarded(names...)
	}
}

const mysqlTrigger = "CREATE TRIGGER fencepost_accounts_update BEFORE UPDATE ON accounts FOR EACH ROW SET NEW.id = NEW.id"

func TestTokenColumnNeedsTriggersInMySQL(t *testing.T) {
	f := withoutMarks(t, "mysql")
	qualified := f.url[strings.LastIndex(f.url, "/")+1:] + ".accounts"
	f.exec(addColumn, "CREATE TRIGGER audit BEFORE UPDATE ON accounts FOR EACH ROW SET NEW.id = NEW.id")
	for _, name := range []string{"accounts", "accounts", qualified} {
		f.expectMissingTriggers(name)
	}
	f.expectNumber("SELECT balance + fencing_token FROM accounts", 0)
	declared := guard.Table{Dialect: guard.MySQL, Name: "accounts", UnmappedColumn: true}
	f.expect(declared.Update(f.ctx, f.db, 2, guard.Columns{"id": 1}, nil), "ok")

	f.exec(mysqlTrigger, "CREATE VIEW near AS SELECT * FROM accounts")
	f.expectGuarded("accounts", qualified, "near")
	f.exec("RENAME TABLE accounts TO renamed") // The trigger keeps its name.
	f.expectGuarded("renamed")

	other := withoutMarks(t, "mysql")
	other.exec(addColumn)
	other.expectMissingTriggers("accounts")
}

func TestCheckOfTriggersTakesNoSnapshotInMySQL(t *testing.T) {
	f := withoutMarks(t, "mysql")
	f.exec(addColumn, mysqlTrigger, "INSERT INTO accounts VALUES (2, 0, 0)")
	tx := must(f.db.BeginTx(f.ctx, nil))
	defer tx.Rollback()
	f.expect(guard.Table{Dialect: guard.MySQL, Name: "accounts"}.Update(f.ctx, tx, 5, guard.Columns{"id": 1}, nil), "ok")
	f.exec("UPDATE accounts SET balance = 7 WHERE id = 2")
	var balance int64
	if err := tx.QueryRow("SELECT balance FROM accounts WHERE id = 2").Scan(&balance); err != nil || balance != 7 {
		t.Errorf("got %d, %v, want the newest balance", balance, err)
	}
}

func TestTriggersAreFoundBehindViewsAndInPartitions(t *testing.T) {
	f := withoutMarks(t, "postgres")
	f.exec(`CREATE TABLE parts (id BIGINT PRIMARY KEY, balance BIGINT, fencing_token BIGINT NOT NULL) PARTITION BY RANGE (id);
		CREATE TABLE "First" PARTITION OF parts DEFAULT; INSERT INTO parts VALUES (1, 0, 0);
		CREATE VIEW near AS TABLE parts; CREATE VIEW far AS TABLE near`)
	f.expectMissingTriggers("far")
	f.addTriggers("parts")
	f.expectGuarded("parts", "First", "far")
	f.exec("ALTER TABLE parts DISABLE TRIGGER USER")
	f.expectMissingTriggers("parts")
	f.expectNumber("SELECT balance FROM parts", 6)
}

func TestTriggersAreFoundInAnAttachedDatabase(t *testing.T) {
	attached, f := withoutMarks(t, "sqlite"), withoutMarks(t, "sqlite")
	attached.exec("DROP TABLE accounts", "CREATE TABLE remote (id BIGINT NOT NULL PRIMARY KEY, balance BIGINT, fencing_token BIGINT NOT NULL)",
		"INSERT INTO remote VALUES (1, 0, 0)")
	f.db.SetMaxOpenConns(1)
	f.exec("ATTACH '" + strings.TrimPrefix(attached.url, "sqlite://") + "' AS other")
	f.expectMissingTriggers("remote")
	f.expectMissingTriggers("other.remote")
	attached.addTriggers("remote")
	f.expectGuarded("remote", "other.remote")
}
