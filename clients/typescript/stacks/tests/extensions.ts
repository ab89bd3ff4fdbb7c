// Extensions of Prisma as applications write them.

import type { PrismaClient } from "../generated/postgresql/client.js";

/** None changes the types of the models. */
const extension = (extend: (base: PrismaClient) => unknown) => extend as (base: PrismaClient) => PrismaClient;

/** Changes the arguments of a write, and the result of a read. */
export const rewriting = extension((base) =>
  base.$extends({
    query: { account: { deleteMany: ({ args, query }) => query({ where: { ...args.where, NOT: { id: 2 } } }) } },
    result: { account: { balance: { needs: { balance: true }, compute: ({ balance }) => balance * 2n } } },
  }),
);

const withTenant = async (base: PrismaClient, query: unknown): Promise<unknown> =>
  (await base.$transaction([base.$executeRaw`SELECT set_config('app.tenant', '7', true)`, query as never]))[1];

/** The usual recipe for row-level security. */
export const tenant = extension((base) =>
  base.$extends({ query: { $allModels: { $allOperations: ({ args, query }) => withTenant(base, query(args)) } } }),
);

/** The same for raw queries too, and so for those of the guard. */
export const tenantEverywhere = extension((base) =>
  base.$extends({ query: { $allOperations: ({ args, query }) => withTenant(base, query(args)) } }),
);

export const softDelete = extension((base) =>
  base.$extends({
    query: { account: { deleteMany: ({ args }) => base.account.updateMany({ ...args, data: { balance: -1 } }) } },
  }),
);

export const ownTransaction = extension((base) =>
  base.$extends({
    query: { account: { deleteMany: ({ args }) => base.$transaction((tx) => tx.account.deleteMany(args)) } },
  }),
);

/** Records each attempt outside the transaction, on purpose. */
export const audit = extension((base) =>
  base.$extends({
    query: {
      account: {
        async deleteMany({ args, query }) {
          await base.$transaction([base.entry.create({ data: { id: await base.account.count() } })]);
          return query(args);
        },
      },
    },
  }),
);

export const cache = extension((base) => {
  const results = new Map<string, unknown>();
  return base.$extends({
    query: {
      async $queryRawUnsafe({ args, query }) {
        const key = JSON.stringify(args);
        if (!results.has(key)) results.set(key, await query(args));
        return results.get(key);
      },
    },
  });
});
