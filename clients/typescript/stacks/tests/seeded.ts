// Short random programs, which run with `fenced` or with an ORM's own transaction.

export type Step =
  | { kind: "load" | "save" | "add" | "insert" | "remove" | "throw"; id: number }
  /** Only `block` differs between the two runs. `own` is always the ORM's transaction. */
  | { kind: "block" | "own" | "catch"; steps: Step[] };

export interface Orm<Handle> {
  database: Handle;
  own(handle: Handle, body: (tx: Handle) => Promise<void>): PromiseLike<unknown>;
  fenced(handle: Handle, body: (tx: Handle) => Promise<void>): PromiseLike<unknown>;
  load(handle: Handle, id: number): Promise<number>;
  save(handle: Handle, id: number, balance: number): PromiseLike<unknown>;
  /** Fails in the database if the account exists. */
  insert(handle: Handle, id: number): PromiseLike<unknown>;
  remove(handle: Handle, id: number): PromiseLike<unknown>;
  close(): unknown;
}

export function generate(seed: number): Step[] {
  let state = Math.imul(seed, 0x9e3779b1);
  const pick = <const T>(...choices: T[]): T => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return choices[(state >>> 16) % choices.length];
  };
  const steps = (depth: number): Step[] => Array.from({ length: pick(2, 3) }, () => step(depth));
  const step = (depth: number): Step => {
    const nests = depth < 2 && pick(true, false);
    const inner: Step = nests
      ? { kind: pick("block", "block", "own"), steps: steps(depth + 1) }
      : { kind: pick("load", "save", "add", "add", "insert", "remove", "throw"), id: pick(1, 2, 3) };
    return pick(true, nests, nests, false) ? { kind: "catch", steps: [inner] } : inner;
  };
  return [
    { kind: "load", id: 1 },
    { kind: "catch", steps: [{ kind: pick("block", "block", "own"), steps: steps(0) }] },
    { kind: "add", id: 2 },
  ];
}

/** Runs a program, and returns the errors that it has caught, and whether its outermost transaction has rejected. */
export async function execute<Handle>(
  orm: Orm<Handle>,
  program: Step[],
  block: "fenced" | "own",
): Promise<{ caught: Error[]; rejected: boolean }> {
  const caught: Error[] = [];
  let loaded = 0;
  let rejected = false;
  async function all(handle: Handle, steps: Step[]): Promise<void> {
    for (const step of steps) await one(handle, step);
  }
  async function one(handle: Handle, step: Step): Promise<unknown> {
    switch (step.kind) {
      case "load":
        return (loaded = await orm.load(handle, step.id));
      case "save":
        return orm.save(handle, step.id, loaded + 100);
      case "add":
        return orm.save(handle, step.id, (await orm.load(handle, step.id)) + 1);
      case "insert":
      case "remove":
        return orm[step.kind](handle, step.id);
      case "throw":
        throw new Error("on purpose");
      case "catch":
        return all(handle, step.steps).catch((error: Error) => {
          caught.push(error);
          rejected ||= handle === orm.database;
        });
      default:
        return orm[step.kind === "own" ? "own" : block](handle, (tx) => all(tx, step.steps));
    }
  }
  await all(orm.database, program);
  return { caught, rejected };
}
