// Runs nodes and commands of the binary in FENCEPOST_BINARY.

/** @import { ChildProcess } from "node:child_process" */

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

/** The limit of everything that has no time limit to test. */
export const PATIENCE_MS = 60_000;

export const NODES = [1, 2, 3];

const BINARY = resolve(process.env.FENCEPOST_BINARY ?? assert.fail("set FENCEPOST_BINARY to the fencepost program"));

/**
 * Repeats `check` until it returns something other than false or nothing.
 * @template T
 * @param {string} what
 * @param {() => Promise<T | false | undefined> | T | false | undefined} check
 * @returns {Promise<T>}
 */
export async function eventually(what, check) {
  const deadline = performance.now() + PATIENCE_MS;
  for (;;) {
    const value = await check();
    if (value !== false && value !== undefined) return value;
    assert(performance.now() < deadline, `timed out: ${what}`);
    await sleep(100);
  }
}

/** Three nodes, and the commands that use them. */
export class Cluster {
  #directory = mkdtempSync(join(tmpdir(), "fencepost-browser-"));
  /** Each cluster has its own loopback addresses, so that the default ports are free. */
  #network = `127.${randomInt(200, 255)}.${randomInt(1, 255)}`;
  /** @type {Record<string, string | undefined>} */
  #variables = { PATH: process.env.PATH, FENCEPOST_ENDPOINTS: this.addresses(7100), FENCEPOST_TIMEOUT: "50s" };
  #flags = ["--issuer", "production", "--free-space-floor", "0"];
  /** @type {ChildProcess[]} */
  #processes = [];
  /** @type {Map<number, ChildProcess>} */
  #nodes = new Map();

  constructor() {
    process.once("exit", () => this.#killAll());
  }

  /**
   * @param {number} port
   * @returns {string}
   */
  addresses(port) {
    return NODES.map((node) => `${this.#network}.${node}:${port}`).join(",");
  }

  /**
   * Turns on TLS and access control. Commands act as `ops`; the files of the other caller are app.pem and app-key.pem.
   * @param {string} permissions of the caller `app`
   */
  async secure(permissions) {
    await this.run("cert", "ca");
    await this.run("cert", "node", ...NODES.map((node) => `${this.#network}.${node}`), "--out", "node");
    for (const caller of ["ops", "app"]) await this.run("cert", "client", caller, "--out", caller);
    const ops = "[ops]\ncertificates = ['ops']\noperate = true\nhold = ['*']\n";
    writeFileSync(join(this.#directory, "access.toml"), `${ops}[app]\ncertificates = ['app']\n${permissions}\n`);
    this.#flags.push("--tls-ca", "ca.pem", "--tls-cert", "node.pem", "--tls-key", "node-key.pem");
    this.#flags.push("--access-file", "access.toml");
    const files = { FENCEPOST_CA: "ca.pem", FENCEPOST_CERT: "ops.pem", FENCEPOST_KEY: "ops-key.pem" };
    this.#variables = { ...this.#variables, ...files };
  }

  /** Later commands still trust the CA, but do not act as `ops`. */
  dropCertificate() {
    this.#variables = { ...this.#variables, FENCEPOST_CERT: undefined, FENCEPOST_KEY: undefined };
  }

  /** @param {string[]} flags for all nodes */
  async start(...flags) {
    this.#flags.push(...flags);
    for (const node of NODES) this.startNode(node);
    await this.run("list");
  }

  /** @param {number} node */
  startNode(node) {
    const host = `${this.#network}.${node}`;
    const peers = NODES.map((peer) => `${peer}=${this.#network}.${peer}:7200`).join(",");
    const ports = ["--listen", `${host}:7100`, "--peer-listen", `${host}:7200`, "--http-listen", `${host}:7300`];
    const identity = ["--node-id", `${node}`, "--data-dir", `data-${node}`, "--peers", peers];
    const child = spawn(BINARY, ["serve", ...identity, ...ports, ...this.#flags, "--log-level", "error"], {
      cwd: this.#directory,
      env: { FENCEPOST_JOIN: "false" },
      stdio: ["ignore", "ignore", "inherit"],
    });
    this.#processes.push(child);
    this.#nodes.set(node, child);
  }

  /** @param {number} node */
  async killNode(node) {
    await kill(this.#nodes.get(node) ?? assert.fail(`node ${node} was not started`));
  }

  /** @returns {Promise<number>} */
  async leader() {
    return eventually("a leader is known", async () => {
      const status = await this.json("status").catch(() => ({}));
      return /** @type {{ leader?: { node_id: number } }} */ (status).leader?.node_id;
    });
  }

  /**
   * Runs a command, and returns its output.
   * @param {string[]} args
   * @returns {Promise<string>}
   */
  async run(...args) {
    const options = { cwd: this.#directory, env: this.#variables };
    return (await promisify(execFile)(BINARY, args, options)).stdout.trim();
  }

  /**
   * @param {string[]} args
   * @returns {Promise<unknown>}
   */
  async json(...args) {
    /** @type {unknown} */
    const result = JSON.parse(await this.run(...args, "--output", "json"));
    return result;
  }

  /**
   * Starts a command that runs until it is killed, or the cluster stops. Its output is dropped.
   * @param {string[]} args
   * @returns {ChildProcess}
   */
  background(...args) {
    const child = spawn(BINARY, args, { cwd: this.#directory, env: this.#variables, stdio: "pipe" });
    child.stdout.resume();
    child.stderr.resume();
    this.#processes.push(child);
    return child;
  }

  /**
   * Starts `fencepost ui`, and returns the link that it prints.
   * @param {string[]} args
   * @returns {Promise<{ url: string, child: ChildProcess }>}
   */
  async ui(...args) {
    const child = this.background("ui", "--timeout", "10s", ...args);
    assert(child.stdout);
    for await (const line of createInterface(child.stdout)) {
      if (line.includes("http://")) return { url: line.trim(), child };
    }
    assert.fail("fencepost ui printed no link");
  }

  async stop() {
    await Promise.all(this.#processes.map(kill));
    rmSync(this.#directory, { recursive: true });
  }

  #killAll() {
    for (const child of this.#processes) child.kill("SIGKILL");
  }
}

/** @param {ChildProcess} child */
export async function kill(child) {
  if (child.kill("SIGKILL")) await once(child, "exit");
}
