// The migrations and settings of the README, with the real schema tools.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { PrismaBetterSqlite3 } from "@prisma/adapter-better-sqlite3";
import { loadConfigFromFile } from "@prisma/config";
import { bindMigrationAwareSqlAdapterFactory } from "@prisma/driver-adapter-utils";
import { marksTableSql } from "fencepost/guard";
import { fenced } from "fencepost/guard/knex";

import { DIALECTS, directory, emptyDatabase, examples, fence, migrationSql, ROOT, run, stale } from "./support.js";
import type { Database } from "./support.js";

const tool = (name: string) => join(ROOT, "node_modules/.bin", name);

/** Runs `change`, which must keep the table of marks as it is, with its rows and its idle timeout. */
async function keepsMarks({ knex, admit }: Database, change: () => Promise<unknown>): Promise<void> {
  await admit(6n);
  const columns = await knex("fencing_marks").columnInfo();
  await change();
  assert.deepEqual(await knex("fencing_marks").columnInfo(), columns);
  await assert.rejects(admit(5n), stale);
  if ((knex.client as { dialect: string }).dialect !== "postgresql") return;
  const query = "SELECT current_setting('idle_in_transaction_session_timeout') AS idle";
  const { rows } = await fenced(knex, fence(6n), (trx) => trx.raw<{ rows: unknown }>(query));
  assert.deepEqual(rows, [{ idle: "30s" }]);
}

for (const dialect of DIALECTS) {
  const provider = dialect === "postgres" ? "postgresql" : dialect;

  test(`the package, the command and the documentation have the same table (${dialect})`, async () => {
    assert.ok(readFileSync(join(ROOT, "sql.md"), "utf8").includes(marksTableSql(dialect)));
    assert.equal(marksTableSql(dialect).replace(/\s/g, ""), (await migrationSql(dialect, false)).replace(/[\s;]/g, ""));
  });

  test(`Knex creates the table, and keeps it in a rollback (${dialect})`, async (t) => {
    const database = await emptyDatabase(t, dialect);
    const files = { "1_marks.mjs": examples("Knex")[1], "marks.sql": await migrationSql(dialect) };
    const settings = { directory: directory(files), loadExtensions: [".mjs"] };
    const { migrate } = database.knex;
    await migrate.latest(settings);
    await keepsMarks(database, () => migrate.rollback(settings, true).then(() => migrate.latest(settings)));
  });

  test(`drizzle-kit creates the table, and drops it only without the filter (${dialect})`, async (t) => {
    const database = await emptyDatabase(t, dialect);
    const url = dialect === "sqlite" ? database.file : database.url;
    const own = JSON.stringify({ dialect: provider, schema: "schema.ts", dbCredentials: { url } });
    const config = `import { defineConfig } from "drizzle-kit";\n${examples("Drizzle")[1].replace("({", `({ ...${own},`)}`;
    const core = dialect === "postgres" ? "pg" : dialect;
    const schema = (columns: string) => `import { ${core}Table, text } from "drizzle-orm/${core}-core";
      export const notes = ${core}Table("notes", { ${columns} });`;
    const unfiltered = config.replace(/.*tablesFilter.*/, "");
    const project = directory({
      "drizzle.config.ts": config,
      "unfiltered.ts": unfiltered,
      "schema.ts": schema("a: text()"),
    });
    const kit = (...args: string[]) => run(tool("drizzle-kit"), args, project);
    const change = (columns: string) => writeFileSync(join(project, "schema.ts"), schema(columns));

    await kit("generate", "--custom", "--name", "marks");
    const table = await migrationSql(dialect);
    writeFileSync(
      join(project, "drizzle/0000_marks.sql"),
      dialect === "mysql" ? table.replace(/ CHECK \(.*?\)/, "") : table,
    );
    await kit("migrate");
    await keepsMarks(database, async () => {
      await kit("generate");
      await kit("migrate");
      change("a: text(), b: text()");
      const output = await kit("push", "--force");
      assert.ok(await database.knex.schema.hasColumn("notes", "b"), output);
    });
    const output = await kit("push", "--force", "--config", "unfiltered.ts");
    assert.equal(await database.knex.schema.hasTable("fencing_marks"), false, output);
  });
}

// The commands of Prisma download a native engine. This is the same engine as WebAssembly, where only SQLite works.
test("a push of Prisma's schema engine drops the table only without the setting", async (t) => {
  const database = await emptyDatabase(t, "sqlite");
  const setting = examples("Prisma")[0].replace("public.", "");
  const configRoot = directory({ "prisma.config.ts": `import { defineConfig } from "prisma/config";\n${setting}` });
  const { config } = await loadConfigFromFile({ configRoot });
  const content = readFileSync(join(ROOT, "sqlite.prisma"), "utf8");
  const adapter = bindMigrationAwareSqlAdapterFactory(new PrismaBetterSqlite3({ url: database.file }));
  const { SchemaEngine } = await loadSchemaEngine();
  const engine = await SchemaEngine.new({ datamodels: [["schema.prisma", content]] }, () => {}, adapter);
  const schema = { files: [{ path: "schema.prisma", content }] };
  const push = (externalTables: string[] = []) =>
    engine.schemaPush({ force: true, schema, filters: { externalTables, externalEnums: [] } });

  await database.knex.raw(await migrationSql("sqlite"));
  await keepsMarks(database, () => push(config?.tables?.external));
  assert.ok(await database.knex.schema.hasTable("accounts"));
  await push();
  assert.equal(await database.knex.schema.hasTable("fencing_marks"), false);
});

/** The package's entry point needs a bundler. */
async function loadSchemaEngine() {
  type Wasm = { Module: new (bytes: Buffer) => object; Instance: new (module: object, imports: object) => Instance };
  type Instance = { exports: { __wbindgen_start(): void } };
  const { Module, Instance } = (globalThis as unknown as { WebAssembly: Wasm }).WebAssembly;
  const bindings = await import("@prisma/schema-engine-wasm/schema_engine_bg");
  const bytes = readFileSync(join(ROOT, "node_modules/@prisma/schema-engine-wasm/schema_engine_bg.wasm"));
  const { exports } = new Instance(new Module(bytes), { "./schema_engine_bg.js": bindings });
  (bindings as unknown as { __wbg_set_wasm(exports: object): void }).__wbg_set_wasm(exports);
  exports.__wbindgen_start();
  return bindings;
}
