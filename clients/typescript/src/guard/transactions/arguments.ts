// The arguments that all adapters share. They are checked before anything goes to the database.

import { InvalidArgumentError } from "../../errors.js";
import { checkOptions, validName, validToken } from "../../validate.js";
import { MissingIssuerError } from "../errors.js";
import { isExclusive, type ExclusiveFences, type Fence } from "../headers.js";

/** A lease, the token of a request or of any lock service, a list of them, or the group of `holdAll`. */
export type Fences = Fence | readonly Fence[] | { readonly leases: readonly Fence[] };

/** All that a fenced transaction takes: `Fences`, or the lease of `holdExclusive`, alone or in a list. */
export type AnyFences = Fences | ExclusiveFences | readonly (Fence | ExclusiveFences)[];

export interface MarkOptions {
  /** The table of marks, as `table` or `schema.table`. By default `fencing_marks`. */
  table?: string | undefined;
  /** The only issuer whose tokens are admitted. A token that names none is assumed to be from it. */
  issuer?: string | undefined;
}

export interface BlockOptions<Settings> extends MarkOptions {
  /** The ORM's own options, such as the isolation level. They apply only if the block begins the transaction. */
  transaction?: Settings | undefined;
}

/** The last arguments of `fenced`: optional options, and the function that runs in the transaction. */
export type Block<Options, Handle, T> = [work: (tx: Handle) => T] | [options: Options, work: (tx: Handle) => T];

export interface Mark extends Fence {
  readonly issuer: string;
}

export interface Marks {
  table: string;
  issuer: string | undefined;
  /** Sorted by the UTF-8 bytes of the resources, as in all languages, so that two transactions do not deadlock. */
  marks: Mark[];
}

export function parseMarks(fences: AnyFences, options: MarkOptions = {}): Marks {
  checkOptions(options, ["table", "issuer"]);
  const issuer = options.issuer === undefined ? undefined : validName("issuer", options.issuer);
  const given = [typeof fences === "object" && fences && "leases" in fences ? fences.leases : fences].flat();
  const list = given.flatMap((item) => (isExclusive(item) ? item.fences() : [item]));
  if (list.length === 0 || list.some((fence) => typeof fence !== "object" || !fence)) {
    throw new InvalidArgumentError(
      "fences",
      "must be a lease, a group, or one or more objects with token and resource",
    );
  }
  const marks = list.map((fence) => {
    const [token, resource] = [validToken(fence.token), validName("resource", fence.resource)];
    const name = fence.issuer ?? issuer;
    if (name === undefined) throw new MissingIssuerError();
    return { token, resource, issuer: validName("issuer", name) };
  });
  marks.sort((a, b) => Buffer.compare(Buffer.from(a.resource), Buffer.from(b.resource)));
  return { table: tableName(options.table), issuer, marks };
}

/** `more` names the options beyond those of `parseMarks`. */
export function parseBlock<Settings, Handle, T>(
  fences: AnyFences,
  block: Block<BlockOptions<Settings>, Handle, T>,
  ...more: "transaction"[]
): { marks: Marks; settings: Settings | undefined; work: (tx: Handle) => T } {
  const [options = {}, work] = block.length === 2 ? block : [undefined, block[0]];
  if (typeof work !== "function") throw new InvalidArgumentError("work", "must be a function, and the last argument");
  checkOptions(options, ["table", "issuer", ...more]);
  const { transaction: settings, ...rest } = options;
  return { marks: parseMarks(fences, rest), settings, work };
}

/** Allows only names that need no escaping. PostgreSQL would truncate a longer one. */
export function tableName(table: unknown = "fencing_marks"): string {
  if (typeof table === "string" && /^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$/.test(table)) return table;
  throw new InvalidArgumentError(
    "table",
    "must be table or schema.table, each of 1 to 63 ASCII letters, digits and underscores, with no digit first",
  );
}
