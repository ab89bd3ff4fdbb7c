// These tests use the installed package and a real node. `.ci/clients/typescript long` runs them.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { Client } from "fencepost";

export const here = (path) => fileURLToPath(new URL(path, import.meta.url));
export const tool = (name) => here(`node_modules/.bin/${name}`);

/** Returns the output of a program, which must exit by itself. */
export async function run(file, args, options = {}) {
  const env = { ...process.env, ...options.env };
  delete env.NODE_TEST_CONTEXT;
  try {
    const { stdout } = await promisify(execFile)(file, args, { cwd: here("."), timeout: 300_000, ...options, env });
    return stdout.trim();
  } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}`, { cause: error });
  }
}

export function temporaryDirectory(t) {
  const directory = mkdtempSync(join(tmpdir(), "fencepost-"));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** Starts a node until the end of the test, and returns the environment for its clients. */
export async function startNode(t) {
  assert.ok(process.env.FENCEPOST_BINARY, "set FENCEPOST_BINARY to the fencepost program");
  const port = await freePort();
  const args = ["dev", "--nodes", "1", "--ephemeral", "--port", String(port)];
  const node = spawn(process.env.FENCEPOST_BINARY, args, { stdio: "ignore" });
  const exited = once(node, "exit");
  t.after(() => (node.kill(), exited));
  const endpoints = `127.0.0.1:${port}`;
  const client = new Client({ endpoints, timeoutMs: 60_000 });
  await client.hold("ready", () => {}).finally(() => client.close());
  return { FENCEPOST_ENDPOINTS: endpoints };
}

/** A node also listens 100 and 200 above its port. The kernel assigns no port of this range by itself. */
async function freePort() {
  const isFree = async (port) => {
    const server = createServer().listen(port, "127.0.0.1");
    return once(server, "listening").then(
      () => once(server.close(), "close"),
      () => false,
    );
  };
  for (;;) {
    const port = 20_000 + Math.floor(Math.random() * 5000);
    if ((await isFree(port)) && (await isFree(port + 100)) && (await isFree(port + 200))) return port;
  }
}
