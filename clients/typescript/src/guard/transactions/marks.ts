// The table of marks, and the steps that raise marks. docs/reference/sql.md explains them.

import { FencepostError, InvalidArgumentError } from "../../errors.js";
import { ForeignTokenError, MissingTableError, OldSnapshotError, StaleTokenError } from "../errors.js";
import { tableName, type Mark, type Marks } from "./arguments.js";
import { isMissingIndex, isMissingTable, isOldSnapshot, isSqliteRefusal, postgresRefusal } from "./database-errors.js";
import { lock, raiseLocked } from "./mysql-marks.js";
import { firstValue, firstValues, type Dialect, type Statement, type Steps } from "./statement.js";

/**
 * The most marks in one statement. In MySQL, 1,000 of the longest names need 2 MB, and a packet may have at least 4 MB
 * by default. PostgreSQL takes any number in three parameters. SQLite has no round trips to save.
 */
const BATCH_MAX = { postgres: Infinity, mysql: 1000, sqlite: 1 };

const DEFINITIONS = {
  postgres: `(
    "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
    "issuer" text COLLATE "C" NOT NULL,
    "token" bigint NOT NULL CHECK ("token" > 0)
)`,
  mysql: `(
    \`resource\` VARBINARY(640) NOT NULL PRIMARY KEY,
    \`issuer\` VARBINARY(320) NOT NULL,
    \`token\` BIGINT NOT NULL CHECK (\`token\` >= 0),
    \`admissions\` BIGINT NOT NULL
) ENGINE=InnoDB`,
  sqlite: `(
    "resource" TEXT NOT NULL PRIMARY KEY,
    "issuer" TEXT NOT NULL,
    "token" INTEGER NOT NULL CHECK ("token" > 0)
) STRICT, WITHOUT ROWID`,
};

/** Returns the `CREATE TABLE` of the table of marks, for a migration. */
export function marksTableSql(dialect: Dialect | "postgresql" | "mariadb", table?: string): string {
  const known = dialect === "postgresql" ? "postgres" : dialect === "mariadb" ? "mysql" : dialect;
  if (!Object.hasOwn(DEFINITIONS, known)) {
    throw new InvalidArgumentError("dialect", "must be postgres, postgresql, mysql, mariadb or sqlite");
  }
  return `CREATE TABLE IF NOT EXISTS ${quoted(known, tableName(table))} ${DEFINITIONS[known]}`;
}

/**
 * Raises all marks, or throws the first refusal. The caller must then end the transaction, in which other marks may
 * have been raised. With `onWrites`, a refusal by PostgreSQL first reports whether the transaction has written.
 */
export function* raiseAll(
  dialect: Dialect,
  { table, issuer, marks }: Marks,
  onWrites?: (wrote: boolean | undefined) => void,
): Steps<void> {
  const isInGroup = marks[0]?.resource !== marks.at(-1)?.resource;
  const foreign = issuer && marks.find((mark) => mark.issuer !== issuer);
  if (foreign) throw new ForeignTokenError(foreign.issuer, issuer, undefined, { ...foreign, isInGroup });
  const name = quoted(dialect, table);
  const attempt = <T>(step: (table: string, batch: Mark[]) => Steps<T>, batch: Mark[]) =>
    explained(dialect, table, batch, step(name, batch));

  // After an error, PostgreSQL answers no query. So the error itself has all that the guard needs.
  function* raiseInPostgres(_: string, batch: Mark[]): Steps<boolean> {
    try {
      return yield* upsert(name, batch, postgresFailure(onWrites && hasWritten(name)));
    } catch (error) {
      const { stored, wrote } = postgresRefusal(error) ?? {};
      const presented = batch.find((mark) => mark.resource === stored?.resource);
      const refused = stored && presented && refusalBy(stored, presented, isInGroup);
      if (refused) onWrites?.(wrote);
      throw refused ?? error;
    }
  }
  const step = { postgres: raiseInPostgres, mysql: raiseLocked, sqlite: raiseInSqlite }[dialect];

  // An admitted token is admitted again, so halving a refused batch finds its first refusal.
  function* raise(batch: Mark[]): Steps<void> {
    if (yield* attempt(step, batch)) return;
    if (batch.length === 1) throw yield* refusal(dialect, name, batch[0]!, isInGroup);
    const half = Math.floor(batch.length / 2);
    yield* raise(batch.slice(0, half));
    yield* raise(batch.slice(half));
  }

  const batches = batchesOf(marks, BATCH_MAX[dialect]);
  if (dialect === "mysql") {
    // All marks must be locked before the first read, which takes the snapshot that `raiseLocked` checks.
    for (const batch of batches) yield* attempt(lock, batch);
  }
  for (const batch of batches) yield* raise(batch);
}

/** Splits sorted marks, and omits duplicates. A resource with another token or issuer begins a new batch. */
function batchesOf(marks: Mark[], max: number): Mark[][] {
  const batches: Mark[][] = [];
  for (const [index, mark] of marks.entries()) {
    const [batch, previous] = [batches.at(-1), marks[index - 1]];
    const repeats = mark.resource === previous?.resource;
    if (repeats && mark.token === previous.token && mark.issuer === previous.issuer) continue;
    if (batch && batch.length < max && !repeats) batch.push(mark);
    else batches.push([mark]);
  }
  return batches;
}

/** Runs `steps`, and translates the database's errors. Returns false if the marks were not raised. */
function* explained<T>(dialect: Dialect, table: string, batch: Mark[], steps: Steps<T>): Steps<T | false> {
  try {
    return yield* steps;
  } catch (cause) {
    if (isMissingTable(dialect, cause)) throw new MissingTableError(table, dialect, { cause });
    if (dialect === "mysql" && isOldSnapshot(cause)) {
      throw new OldSnapshotError(batch[0]!.resource, { cause, orLater: batch.length > 1 });
    }
    // A table without a primary key still takes single marks.
    if (dialect === "mysql" && isMissingIndex(cause)) return false;
    if (dialect === "sqlite" && isSqliteRefusal(cause)) return false;
    throw cause;
  }
}

// Numbers travel as text in both directions, because drivers may round them.

/** Drivers differ in how they send arrays, so a batch travels as lines of text. Names have no control characters. */
const ROWS_FROM_LINES = `SELECT resource, issuer, CAST(token AS BIGINT)
    FROM unnest(string_to_array(?, chr(10)), string_to_array(?, chr(10)), string_to_array(?, chr(10)))
    WITH ORDINALITY AS presented (resource, issuer, token, place) ORDER BY place`;

/** Returns an expression that fails with the stored mark in its message, and with the value of `wrote`. */
function postgresFailure(wrote: string | undefined): string {
  const hex = (name: string) => `encode(convert_to(${name}, 'UTF8'), 'hex')`;
  const fields = ["mark.token", hex("mark.issuer"), hex("excluded.resource"), ...(wrote ? [wrote] : [])];
  return `CAST(concat_ws(' ', 'fencepost refuses:', ${fields.join(", ")}) AS BIGINT)`;
}

/**
 * Returns a condition: the transaction holds a lock for writing on something other than the marks or an index. Without
 * the CASE, `pg_get_indexdef` would also get other sessions' indexes, and wait for their DDL.
 */
function hasWritten(table: string): string {
  return `EXISTS (SELECT FROM pg_catalog.pg_locks WHERE CASE WHEN pid = pg_backend_pid()
    AND relation <> CAST('${table}' AS regclass) AND mode NOT IN ('AccessShareLock', 'RowShareLock', 'SIReadLock')
    THEN pg_get_indexdef(relation) IS NULL END)`;
}

/** Returns a query of PostgreSQL whose value is `false` if the transaction has written nothing but marks. */
export function writesQuery(table: string): Statement {
  return {
    text: `SELECT CAST(${hasWritten(quoted("postgres", table))} AS TEXT) AS wrote`,
    values: [],
    returns: "rows",
  };
}

function raiseInSqlite(table: string, marks: Mark[]): Steps<boolean> {
  return upsert(table, marks, "json_extract('{}', 'fencepost refuses: ' || mark.token)");
}

/**
 * Raises marks in PostgreSQL or SQLite. The first refused row evaluates `failure`, which fails the statement. Returns
 * whether all rows were written, because a trigger can skip one.
 */
function* upsert(table: string, marks: Mark[], failure: string): Steps<boolean> {
  const rows = marks.length === 1 ? "VALUES (?, ?, CAST(? AS BIGINT))" : ROWS_FROM_LINES;
  const text = `INSERT INTO ${table} AS mark (resource, issuer, token) ${rows}
    ON CONFLICT (resource) DO UPDATE SET token = CASE
    WHEN mark.issuer = excluded.issuer AND mark.token <= excluded.token THEN excluded.token ELSE ${failure} END
    RETURNING 'raised' AS result`;
  const values = (["resource", "issuer", "token"] as const).map((field) => marks.map((mark) => mark[field]).join("\n"));
  const results = firstValues(yield { text, values, returns: "rows" });
  return results.filter((result) => result === "raised").length === marks.length;
}

/** Reads the mark, and returns why it was not raised. */
function* refusal(dialect: Dialect, table: string, presented: Mark, isInGroup: boolean): Steps<Error> {
  const { resource } = presented;
  const mysql = dialect === "mysql";
  const text = mysql
    ? `SELECT CONCAT(token, ' ', issuer) AS mark FROM ${table} WHERE resource = ? FOR UPDATE`
    : `SELECT CAST(token AS TEXT) || ' ' || issuer AS mark FROM ${table} WHERE resource = ?`;
  const row = firstValue(yield { text, values: [mysql ? Buffer.from(resource) : resource], returns: "rows" });
  const [, required, expected] = /^(\d+) (.+)$/s.exec(row ?? "") ?? [];
  if (required && expected) {
    const refused = refusalBy({ resource, issuer: expected, token: BigInt(required) }, presented, isInGroup);
    if (refused) return refused;
    if (mysql) return new OldSnapshotError(resource);
  }
  return new FencepostError(
    `${table} has not stored a valid token; look for a trigger, a row policy, a wrong column, or a hook that changes results`,
  );
}

function refusalBy(stored: Mark, { resource, issuer, token }: Mark, isInGroup: boolean): Error | undefined {
  if (stored.issuer !== issuer) return new ForeignTokenError(issuer, stored.issuer, undefined, { resource, isInGroup });
  return stored.token > token ? new StaleTokenError(token, stored.token, { resource, isInGroup }) : undefined;
}

function quoted(dialect: Dialect, table: string): string {
  return table.replace(/\w+/g, dialect === "mysql" ? "`$&`" : '"$&"');
}
