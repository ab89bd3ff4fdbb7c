import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import commonjs from "@rollup/plugin-commonjs";
import json from "@rollup/plugin-json";
import { nodeResolve } from "@rollup/plugin-node-resolve";
import { build } from "esbuild";
import { rollup } from "rollup";
import webpack from "webpack";

import { here, run, startNode, temporaryDirectory, tool } from "./support.mjs";

const PROGRAM = here("programs/bundled.mjs");
const esbuild = (options) => (outfile) =>
  build({ entryPoints: [PROGRAM], bundle: true, platform: "node", outfile, ...options });
const BUNDLERS = {
  "esbuild.cjs": esbuild({}),
  "esbuild.mjs": esbuild({ format: "esm" }),
  "esbuild-minified.mjs": esbuild({ format: "esm", minify: true }),
  "esbuild-banner.mjs": esbuild({
    format: "esm",
    banner: { js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);" },
  }),
  "rollup.mjs": async (file) => {
    const bundle = await rollup({ input: PROGRAM, plugins: [nodeResolve(), commonjs(), json()], logLevel: "silent" });
    await bundle.write({ file });
  },
  "webpack.cjs": (file) =>
    promisify(webpack)({
      entry: PROGRAM,
      target: "node",
      mode: "production",
      output: { path: join(file, ".."), filename: "webpack.cjs" },
    }),
};

for (const [name, bundle] of Object.entries(BUNDLERS)) {
  test(`the bundle ${name} holds a lock`, async (t) => {
    const env = await startNode(t);
    const cwd = temporaryDirectory(t);
    await bundle(join(cwd, name));
    assert.equal(await run(process.execPath, [name], { cwd, env }), "bigint,bigint true false");
  });
}

test("TypeScript compiles await using, and an explicit release without its lib", async () => {
  const options = [
    "--strict",
    "--skipLibCheck",
    "--module",
    "nodenext",
    "--target",
    "es2025",
    "--rootDir",
    "programs",
    "--outDir",
    "build",
  ];
  await run(tool("tsc"), [...options, "--lib", "es2025,esnext.disposable", "--types", "node", "programs/using.ts"]);
  assert.equal(await run(process.execPath, ["build/using.js"]), "a\nundefined");
  await run(tool("tsc"), [...options, "--lib", "es2025", "--types", "node", "programs/releasing.ts"]);
  // Node's types declare the symbol too, so this checks the declaration alone.
  const errors = await run(tool("tsc"), [
    "--noEmit",
    "--lib",
    "es2025,dom",
    "--module",
    "nodenext",
    "--target",
    "es2025",
    "node_modules/fencepost/dist/handle.d.ts",
  ]).catch(String);
  assert.doesNotMatch(errors, /handle\.d\.ts\(/);
});

test("pnpm installs from a git URL", async (t) => {
  const [repository, cwd] = [temporaryDirectory(t), temporaryDirectory(t)];
  const filter = (path) => !/\/(node_modules|build|dist)$/.test(path);
  cpSync(process.env.PACKAGE_SOURCE, join(repository, "clients/typescript"), { recursive: true, filter });
  const git = (...args) =>
    run("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], { cwd: repository });
  await git("init", "--initial-branch=main");
  await git("add", ".");
  await git("commit", "--message=Add the client");
  writeFileSync(join(cwd, "package.json"), "{}");
  const { name } = JSON.parse(readFileSync(join(process.env.PACKAGE_SOURCE, "package.json"), "utf8"));
  const source = `git+file://${repository}#${await git("rev-parse", "HEAD")}&path:clients/typescript`;
  // pnpm fails if a dependency has an install script that is neither allowed nor denied.
  const allowed = [`--allow-build=${name}@${source}`, "--allow-build=protobufjs"];
  await run(tool("pnpm"), ["add", ...allowed, `fencepost@${source}`], { cwd });
  cpSync(PROGRAM, join(cwd, "main.mjs"));
  assert.equal(await run(process.execPath, ["main.mjs"], { cwd, env: await startNode(t) }), "bigint,bigint true false");
});

test("npm installs a built directory without its compiler", async (t) => {
  const [directory, cwd] = [temporaryDirectory(t), temporaryDirectory(t)];
  for (const name of ["package.json", "package-lock.json", "dist"]) {
    cpSync(join(process.env.PACKAGE_SOURCE, name), join(directory, name), { recursive: true });
  }
  await run("npm", ["ci", "--omit=dev", "--prefer-offline"], { cwd: directory });
  writeFileSync(join(cwd, "package.json"), "{}");
  await run("npm", ["install", "--prefer-offline", `fencepost@file:${directory}`], { cwd });
  assert.equal(await run(process.execPath, ["-p", 'require("fencepost").Client.name'], { cwd }), "Client");
});
