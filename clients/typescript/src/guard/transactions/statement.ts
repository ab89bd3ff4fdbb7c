// Statements and their results, independent of a driver.

import { warnMissing } from "./missing.js";

export type Dialect = "postgres" | "mysql" | "sqlite";

export interface Statement {
  /** Each `?` is a parameter. */
  text: string;
  values: (string | Buffer)[];
  /** The result is an array of rows, or the number of changed rows. Only MySQL needs the number. */
  returns: "rows" | "count";
}

/** Yields statements, and takes their results. So synchronous and asynchronous drivers share it. */
export type Steps<T> = Generator<Statement, T, unknown>;

/** Returns a statement without parameters, whose result does not matter. */
export function command(text: string): Statement {
  return { text, values: [], returns: "count" };
}

/** Returns the text with PostgreSQL's parameters: `$1`, `$2` and so on. */
export function numbered(text: string): string {
  let count = 0;
  return text.replaceAll("?", () => `$${++count}`);
}

/** Returns the text with a `literal` for each parameter, for drivers that would prepare it in another round trip. */
export function inlined({ text, values }: Statement, literal: (value: string | Buffer) => string): string {
  let count = 0;
  return text.replaceAll("?", () => literal(values[count++]!));
}

/** Returns the first column of each row. */
export function firstValues(rows: unknown): string[] {
  return Array.isArray(rows) ? rows.flatMap((row) => firstValue(row) ?? []) : [];
}

/** Returns the first column of the first row. Settings of a driver may rename it, nest it, or make rows arrays. */
export function firstValue(rows: unknown): string | undefined {
  if (typeof rows === "string") return rows;
  if (ArrayBuffer.isView(rows)) return Buffer.from(rows.buffer, rows.byteOffset, rows.byteLength).toString();
  return typeof rows === "object" && rows ? firstValue(Object.values(rows)[0]) : undefined;
}

/** Takes the response of a MySQL driver, and returns the result of `statement`. */
export function mysqlResult(statement: Statement, response: unknown): unknown {
  const [result] = response as [{ affectedRows?: unknown; serverStatus?: unknown } | undefined];
  if (result?.affectedRows !== undefined && result.serverStatus === undefined) {
    warnMissing("the serverStatus of mysql2", "see that a statement has ended the transaction");
  }
  return statement.returns === "rows" ? result : result?.affectedRows;
}

/** Whether the response of a MySQL driver shows that no transaction is open. Rows do not show it. */
export function mysqlIsIdle(response: unknown): boolean {
  const status = Array.isArray(response) && (response[0] as { serverStatus?: unknown } | undefined)?.serverStatus;
  return typeof status === "number" && (status & 1) === 0;
}

/** Returns the text of a query of pg or mysql2, which is a string or an object. */
export function textOf(query: unknown): unknown {
  const { text, sql } = (query ?? {}) as { text?: unknown; sql?: unknown };
  return text ?? sql ?? query;
}

export type Control = "begin" | "commit" | "rollback";

const CONTROL = /^\s*(?:(begin(?!\s+not\b)|start\s+transaction)|(commit|end)|abort|rollback(?!(?:\s+\w+)?\s+to\b))\b/i;

/** Returns how a statement begins or ends a transaction, if it does. */
export function controlOf(text: unknown): Control | undefined {
  const match = typeof text === "string" && CONTROL.exec(text);
  if (!match) return undefined;
  return match[1] ? "begin" : match[2] ? "commit" : "rollback";
}

/** Whether a statement begins or ends a transaction. In MySQL, to begin one commits the previous one. */
export const controlsTransaction = (text: unknown): boolean => controlOf(text) !== undefined;
