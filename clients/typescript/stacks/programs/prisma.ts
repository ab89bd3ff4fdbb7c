import { PrismaBetterSqlite3 } from "@prisma/adapter-better-sqlite3";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import { fenced, raiseMark } from "fencepost/guard/prisma";

import { PrismaClient as MysqlClient } from "../generated/mysql/client.js";
import { PrismaClient, type Prisma } from "../generated/postgresql/client.js";
import { PrismaClient as SqliteClient } from "../generated/sqlite/client.js";
import { BUSY_TIMEOUT_MS, interpret, locate, type Stack } from "./interpreter.js";

/** The three clients have the same models, so one type serves for all. */
export function prismaClient(url?: string, useTextProtocol = false): PrismaClient {
  const { dialect, address } = locate(url);
  // The scenario pauses inside transactions.
  const transactionOptions = { maxWait: 600_000, timeout: 600_000 };
  if (dialect === "postgres") return new PrismaClient({ adapter: new PrismaPg(address), transactionOptions });
  const client: unknown =
    dialect === "mysql"
      ? new MysqlClient({ adapter: new PrismaMariaDb(address, { useTextProtocol }), transactionOptions })
      : new SqliteClient({
          adapter: new PrismaBetterSqlite3({ url: address, timeout: BUSY_TIMEOUT_MS }),
          transactionOptions,
        });
  return client as PrismaClient;
}

export function prismaStack(url?: string, useTextProtocol = false): Stack<Prisma.TransactionClient> {
  const prisma = prismaClient(url, useTextProtocol);
  return {
    database: prisma,
    begin: (_, body) => prisma.$transaction(body),
    savepoint: (tx, body) => tx.$transaction(body),
    fenced: (handle, fences, body) => fenced(handle, fences, body),
    raise: raiseMark,
    read: async (tx) => (await tx.account.findUniqueOrThrow({ where: { id: 1 } })).balance,
    save: (tx, balance) => tx.account.update({ where: { id: 1 }, data: { balance } }),
    insert: (tx, id) => tx.entry.create({ data: { id } }),
    close: () => prisma.$disconnect(),
  };
}

/** The manual asks for the text protocol with MySQL, but not with MariaDB. */
async function needsTextProtocol(): Promise<boolean> {
  if (locate().dialect !== "mysql") return false;
  const prisma = prismaClient();
  const [{ version }] = await prisma.$queryRaw<{ version: string }[]>`SELECT VERSION() AS version`;
  await prisma.$disconnect();
  return !version.includes("MariaDB");
}

if (require.main === module) void needsTextProtocol().then((needs) => interpret(prismaStack(undefined, needs)));
