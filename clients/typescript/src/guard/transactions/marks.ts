// The table of marks, and the steps that raise marks. docs/reference/sql.md explains them.

import { FencepostError, InvalidArgumentError } from "../../errors.js";
import { ForeignTokenError, MissingTableError, OldSnapshotError, StaleTokenError } from "../errors.js";
import { tableName, type Mark, type Marks } from "./arguments.js";
import { isMissingIndex, isMissingTable, isOldSnapshot, isTriggerRefusal } from "./database-errors.js";
import { lock, raiseLocked } from "./mysql-marks.js";
import { firstValue, firstValues, type Dialect, type Steps } from "./statement.js";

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
 * have been raised.
 */
export function* raiseAll(dialect: Dialect, { table, issuer, marks }: Marks): Steps<void> {
  const isInGroup = marks[0]?.resource !== marks.at(-1)?.resource;
  const foreign = issuer && marks.find((mark) => mark.issuer !== issuer);
  if (foreign) throw new ForeignTokenError(foreign.issuer, issuer, undefined, { ...foreign, isInGroup });
  const name = quoted(dialect, table);
  const attempt = <T>(step: (table: string, batch: Mark[]) => Steps<T>, batch: Mark[]) =>
    explained(dialect, table, batch, step(name, batch));

  // An admitted token is admitted again, so halving a refused batch finds its first refusal.
  function* raise(batch: Mark[]): Steps<void> {
    if (yield* attempt(dialect === "mysql" ? raiseLocked : upsert, batch)) return;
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
    // The triggers of the other databases only see admitted tokens.
    if (dialect === "sqlite" && isTriggerRefusal(cause)) return false;
    throw cause;
  }
}

// Numbers travel as text in both directions, because drivers may round them.

/** Drivers differ in how they send arrays, so a batch travels as lines of text. Names have no control characters. */
const ROWS_FROM_LINES = `SELECT resource, issuer, CAST(token AS BIGINT)
    FROM unnest(string_to_array(?, chr(10)), string_to_array(?, chr(10)), string_to_array(?, chr(10)))
    WITH ORDINALITY AS presented (resource, issuer, token, place) ORDER BY place`;

/** Raises marks in PostgreSQL or SQLite, and returns whether all were admitted. */
function* upsert(table: string, marks: Mark[]): Steps<boolean> {
  const rows = marks.length === 1 ? "VALUES (?, ?, CAST(? AS BIGINT))" : ROWS_FROM_LINES;
  const text = `INSERT INTO ${table} AS mark (resource, issuer, token) ${rows}
    ON CONFLICT (resource) DO UPDATE SET token = excluded.token
    WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token RETURNING 'raised' AS result`;
  const values = (["resource", "issuer", "token"] as const).map((field) => marks.map((mark) => mark[field]).join("\n"));
  const results = firstValues(yield { text, values, returns: "rows" });
  return results.filter((result) => result === "raised").length === marks.length;
}

/** Reads the mark, and returns why it was not raised. */
function* refusal(
  dialect: Dialect,
  table: string,
  { resource, issuer, token }: Mark,
  isInGroup: boolean,
): Steps<Error> {
  const mysql = dialect === "mysql";
  const text = mysql
    ? `SELECT CONCAT(token, ' ', issuer) AS mark FROM ${table} WHERE resource = ? FOR UPDATE`
    : `SELECT CAST(token AS TEXT) || ' ' || issuer AS mark FROM ${table} WHERE resource = ?`;
  const row = firstValue(yield { text, values: [mysql ? Buffer.from(resource) : resource], returns: "rows" });
  const [, required, expected] = /^(\d+) (.+)$/s.exec(row ?? "") ?? [];
  if (required && expected) {
    if (expected !== issuer) return new ForeignTokenError(issuer, expected, undefined, { resource, isInGroup });
    if (BigInt(required) > token) return new StaleTokenError(token, BigInt(required), { resource, isInGroup });
    if (mysql) return new OldSnapshotError(resource);
  }
  return new FencepostError(
    `${table} has not stored a valid token; look for a trigger, a row policy, a wrong column, or a hook that changes results`,
  );
}

function quoted(dialect: Dialect, table: string): string {
  return table.replace(/\w+/g, dialect === "mysql" ? "`$&`" : '"$&"');
}
