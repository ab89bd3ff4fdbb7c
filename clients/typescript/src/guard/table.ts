import { FencepostError, InvalidArgumentError } from "../errors.js";
import { checkOptions, validToken } from "../validate.js";
import { RowNotFoundError, StaleTokenError } from "./errors.js";

/** PostgreSQL truncates longer names, so that two could become one. */
const NAME_BYTES_MAX = 63;
/** A write is repeated if its row was created between the write and the search for the reason. */
const WRITES_MAX = 3;

/** A `Pool`, `Client` or `PoolClient` of `pg`. The write is part of a client's open transaction. */
export interface Queryable {
  query(text: string, values: unknown[]): Promise<{ rowCount: number | null; rows: Record<string, unknown>[] }>;
}

export interface RowWrite {
  token: bigint;
  /** The columns of a primary or unique key, with their values. */
  key: Record<string, unknown>;
  /** The columns to write. Without any, the write only stores the token, which you should do before you read. */
  set?: Record<string, unknown> | undefined;
}

/**
 * A PostgreSQL table in which each row stores the highest token that has written it, its mark, in a BIGINT column.
 * One statement compares and writes. A token may write repeatedly, and NULL counts as "never written".
 */
export class GuardedTable {
  readonly #table: string;
  readonly #mark: string;
  /** The condition for a write. It is a type error for a text column, in which "10" would be less than "9". */
  readonly #admits: string;

  /** `name` is `table` or `schema.table`. Names are case-sensitive. The default column is `fencing_token`. */
  constructor(
    private readonly name: string,
    options: { tokenColumn?: string | undefined } = {},
  ) {
    checkOptions(options, ["tokenColumn"]);
    const parts = typeof name === "string" ? name.split(".") : [name];
    if (parts.length > 2) throw new InvalidArgumentError("table", "must be table or schema.table");
    this.#table = `${parts.map((part) => quote("table", part)).join(".")} AS guarded`;
    this.#mark = quote("tokenColumn", options.tokenColumn ?? "fencing_token");
    this.#admits = `COALESCE(guarded.${this.#mark}, 0) <= $1`;
  }

  /** Updates one row. Rejects with `StaleTokenError` or `RowNotFoundError` if it has written nothing. */
  update(database: Queryable, write: RowWrite): Promise<void> {
    return this.#write(database, write, (set, key) => {
      const where = [...equalities(key, set.length), this.#admits].join(" AND ");
      return `UPDATE ${this.#table} SET ${equalities(set).join(", ")} WHERE ${where}`;
    });
  }

  /** Like `update`, but inserts the row if it does not exist. */
  upsert(database: Queryable, write: RowWrite): Promise<void> {
    return this.#write(database, write, (set, key) => {
      const columns = [...set, ...key];
      const parameters = columns.map((_, index) => `$${index + 1}`);
      return `INSERT INTO ${this.#table} (${columns.join(", ")}) VALUES (${parameters.join(", ")})
        ON CONFLICT (${key.join(", ")}) DO UPDATE SET ${equalities(set).join(", ")} WHERE ${this.#admits}`;
    });
  }

  /** `statement` gets quoted columns. Its parameters are the values of `set`, beginning with the token, then `key`. */
  async #write(
    database: Queryable,
    write: RowWrite,
    statement: (set: string[], key: string[]) => string,
  ): Promise<void> {
    if (typeof database?.query !== "function")
      throw new InvalidArgumentError("database", "must be a pool or a client of pg");
    checkOptions(write, ["token", "key", "set"], "write");
    const token = validToken(write.token);
    const key = this.#columns("key", write.key);
    const set = this.#columns("set", write.set ?? {});
    if (key.names.length === 0 || key.values.includes(null)) {
      throw new InvalidArgumentError("key", "must have at least one column, and no null");
    }
    if (set.names.some((name) => key.names.includes(name)))
      throw new InvalidArgumentError("set", "must not contain a column of the key");

    const sql = statement([this.#mark, ...set.names], key.names);
    // As text, because many programs configure pg to parse BIGINT as a number, which rounds.
    const readMark = `SELECT CAST(COALESCE(${this.#mark}, 0) AS TEXT) AS mark FROM ${this.#table}
      WHERE ${equalities(key.names).join(" AND ")}`;
    for (let writes = 0; writes < WRITES_MAX; writes++) {
      const { rowCount } = await database.query(sql, [String(token), ...set.values, ...key.values]);
      if (rowCount === 1) return;
      if (rowCount) throw new FencepostError(`the key is not unique: ${rowCount} rows of ${this.name} were updated`);
      const [row] = (await database.query(readMark, key.values)).rows;
      if (!row) throw new RowNotFoundError(this.name);
      const mark = BigInt(row.mark as string);
      if (mark > token) throw new StaleTokenError(token, mark);
    }
    throw new FencepostError(`${this.name} ignores a write with a valid token; look for a trigger or a row policy`);
  }

  #columns(field: string, columns: Record<string, unknown>): { names: string[]; values: unknown[] } {
    if (typeof columns !== "object" || !columns || Symbol.iterator in columns) {
      throw new InvalidArgumentError(field, "must be a plain object with a value for each column");
    }
    const names = Object.keys(columns).map((name) => quote(field, name));
    const values = Object.values(columns);
    if (names.includes(this.#mark)) throw new InvalidArgumentError(field, "must not contain the token column");
    // pg would write NULL.
    if (values.includes(undefined))
      throw new InvalidArgumentError(field, `has no value for ${names[values.indexOf(undefined)]}`);
    return { names, values };
  }
}

function equalities(columns: string[], earlierParameters = 0): string[] {
  return columns.map((column, index) => `${column} = $${earlierParameters + index + 1}`);
}

function quote(field: string, name: unknown): string {
  if (typeof name !== "string" || name === "" || name.includes("\0") || Buffer.byteLength(name) > NAME_BYTES_MAX) {
    throw new InvalidArgumentError(field, `must use SQL names of 1 to ${NAME_BYTES_MAX} bytes, without NUL`);
  }
  return `"${name.replaceAll('"', '""')}"`;
}
