// JSON for values with tokens. `JSON.stringify` refuses a bigint, and a number would be rounded.

/** Adds `toJSON`. It is not enumerable, because it would replace a log record into which the fields are copied. */
export function withJson<T extends object>(value: T): T {
  return Object.defineProperty(value, "toJSON", { value: toJSON, writable: true, configurable: true });
}

/** Returns the data of an object, with each bigint as a decimal string. */
function toJSON(this: object): object {
  const data = Object.entries(this).filter(([name, field]) => name !== "signal" && typeof field !== "function");
  if (this instanceof Error) data.push(["message", this.message]);
  return Object.fromEntries(data.map(([name, field]) => [name, typeof field === "bigint" ? String(field) : field]));
}
