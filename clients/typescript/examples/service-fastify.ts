// A Fastify service that stores values in PostgreSQL at DATABASE_URL, in fenced transactions. Test it with
//
//     fencepost guard probe --issuer prod 'http://127.0.0.1:8080/values/{resource}'

import type { AddressInfo } from "node:net";

import Fastify from "fastify";
import { fenceOf, marksTableSql } from "fencepost/guard";
import { fencing } from "fencepost/guard/fastify";
import { fenced } from "fencepost/guard/pg";
import { Pool } from "pg";

// Lets PostgreSQL end the transaction of a frozen holder, which would block the next one.
const pool = new Pool({ connectionString: process.env.DATABASE_URL, idle_in_transaction_session_timeout: 30_000 });
pool.on("error", (error) => console.error(`lost an idle database connection: ${error.message}`));

const app = Fastify({ logger: { level: "error", stream: process.stderr } });
// This service stores any body as bytes. The guard does not need these two lines, which end the parsing of JSON for all
// routes.
app.removeAllContentTypeParsers();
app.addContentTypeParser("*", { parseAs: "buffer" }, (_request, body, done) => done(null, body));

// Names of resources may contain slashes, so the routes have a wildcard.
const guarded = fencing({ issuer: "prod", resource: (request) => request.params["*"] });

app.put("/values/*", guarded, async (request, reply) => {
  const fence = fenceOf(request);
  const upsert = "INSERT INTO fastify_values VALUES ($1, $2) ON CONFLICT (resource) DO UPDATE SET value = $2";
  await fenced(pool, fence, (tx) => tx.query(upsert, [fence.resource, request.body ?? ""]));
  return reply.code(204).send();
});

app.get<{ Params: { "*": string } }>("/values/*", async (request, reply) => {
  const select = "SELECT value FROM fastify_values WHERE resource = $1";
  const [row] = (await pool.query<{ value: Buffer }>(select, [request.params["*"]])).rows;
  return row ? row.value : reply.code(404).send();
});

async function main(): Promise<void> {
  if (!process.env.DATABASE_URL) throw new Error("set DATABASE_URL, such as postgres://user@127.0.0.1:5432/db");
  // Two sessions that create the same table at once can fail. A real service has migrations.
  await pool.query(`SELECT pg_advisory_xact_lock(hashtext('fencepost marks')); ${marksTableSql("postgres")};
    CREATE TABLE IF NOT EXISTS fastify_values (resource TEXT COLLATE "C" PRIMARY KEY, value BYTEA NOT NULL)`);
  await app.listen({ port: Number(process.env.PORT ?? 8080), host: "127.0.0.1" });
  console.log(`listening on 127.0.0.1:${(app.server.address() as AddressInfo).port}`);
}

main().catch((error) => {
  console.error(String(error));
  process.exit(1);
});
