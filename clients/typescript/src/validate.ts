// Checks of arguments. They also check types, because callers in JavaScript have no compiler.

import { InvalidArgumentError } from "./errors.js";

/** The longest TTL, and the longest wait of one request. */
export const DAY_MS = 86_400_000;
export const TTL_MS_MIN = 100;
const NAME_CHARS_MAX = { resource: 160, holder: 80, issuer: 80 };
const TOKEN_MAX = 2n ** 63n - 1n;

export type NameKind = keyof typeof NAME_CHARS_MAX;

export function validName(kind: NameKind, name: unknown, field: string = kind, max = NAME_CHARS_MAX[kind]): string {
  if (typeof name !== "string" || name === "" || isLonger(name, max)) {
    throw new InvalidArgumentError(field, `must be a string of 1 to ${max} characters`);
  }
  if (/[\p{Control}\p{Surrogate}]/u.test(name)) {
    throw new InvalidArgumentError(field, "must not contain control characters or unpaired surrogates");
  }
  if (/^\p{White_Space}|\p{White_Space}$/u.test(name)) {
    throw new InvalidArgumentError(field, "must not begin or end with whitespace");
  }
  return name;
}

/** Unlike a name, a prefix may be empty, or end with a space. */
export function checkPrefix(prefix: unknown): void {
  const max = NAME_CHARS_MAX.resource;
  if (typeof prefix !== "string" || isLonger(prefix, max))
    throw new InvalidArgumentError("prefix", `must be a string of at most ${max} characters`);
  if (/\p{Surrogate}/u.test(prefix)) throw new InvalidArgumentError("prefix", "must not contain unpaired surrogates");
}

/** Counts Unicode scalars, but does not copy a huge string to do so. */
function isLonger(text: string, max: number): boolean {
  return text.length > 2 * max || [...text].length > max;
}

/** Returns whole milliseconds, rounded up. */
export function validDuration(field: string, ms: unknown, min: number): number {
  if (typeof ms === "number" && ms >= min && ms <= DAY_MS) return Math.ceil(ms);
  const given = typeof ms === "number" ? ms : `of type ${typeof ms}`;
  throw new InvalidArgumentError(field, `must be a number from ${min} to ${DAY_MS} ms (24 h), but is ${given}`);
}

/** Refuses the type `number`, whose value may have been rounded already. */
export function validToken(token: unknown, field = "token"): bigint {
  if (typeof token === "bigint" && token >= 1n && token <= TOKEN_MAX) return token;
  throw new InvalidArgumentError(field, `must be an integer (bigint) from 1 to ${TOKEN_MAX}`);
}

export function checkCallback(field: string, callback: unknown): void {
  if (callback !== undefined && typeof callback !== "function")
    throw new InvalidArgumentError(field, "must be a function");
}

/** Refuses misspelled options, which could otherwise turn off a wait or TLS in silence. */
export function checkOptions<T>(options: T, known: (keyof T & string)[], field = "options"): void {
  if (typeof options !== "object" || options === null) throw new InvalidArgumentError(field, "must be an object");
  const unknown = Object.keys(options).find((key) => !known.some((name) => name === key));
  if (unknown) throw new InvalidArgumentError(unknown, `is not an option; the options are ${known.join(", ")}`);
}

export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal && typeof signal.throwIfAborted !== "function")
    throw new InvalidArgumentError("signal", "must be an AbortSignal");
}
