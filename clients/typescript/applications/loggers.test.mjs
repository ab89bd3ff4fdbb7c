import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { inspect } from "node:util";

import { Client } from "fencepost";
import { MemoryCluster } from "fencepost/testing";
import pino from "pino";
import winston from "winston";

import { temporaryDirectory } from "./support.mjs";

const toWinston = (stream) => winston.createLogger({ transports: [new winston.transports.Stream({ stream })] });
const LOGGERS = {
  "pino, as a field": (stream, value) => pino(stream).info({ value, err: value }, "text"),
  "pino, as the record": (stream, value) => pino(stream).info(value, "text"),
  "winston, as a field": (stream, value) => toWinston(stream).info("text", { value }),
  "winston, as the record": (stream, value) => toWinston(stream).info("text", value),
  inspect: (stream, value) => stream.write(`text ${inspect(value, { depth: null, showHidden: true })}`),
};

for (const [name, log] of Object.entries(LOGGERS)) {
  test(`${name}: tokens are exact, and errors have no credentials`, async (t) => {
    const line = async (value) => {
      const stream = new PassThrough();
      log(stream, value);
      return String(await once(stream, "data"));
    };
    // Tokens of this time are beyond 2^53, and the second one is odd.
    const now = t.mock.method(Date, "now", () => 2 ** 50);
    const cluster = MemoryCluster.isolated();
    cluster.occupy("other");
    now.mock.restore();
    const group = await cluster.client().acquireAll(["a", "b"]);
    t.after(group.release);
    for (const lease of group.leases) {
      for (const value of [lease, group]) assert.match(await line(value), new RegExp(`\\b${lease.token}`));
      assert.match(await line(lease), /text/);
    }

    const [caFile, accessTokenFile] = ["ca", "token"].map((name) => join(temporaryDirectory(t), name));
    writeFileSync(caFile, rootCertificates[0]);
    writeFileSync(accessTokenFile, "the-secret");
    const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    await once(server, "listening");
    const client = new Client({
      endpoints: `127.0.0.1:${server.address().port}`,
      timeoutMs: 100,
      caFile,
      accessTokenFile,
    });
    t.after(() => client.close().finally(() => server.close()));
    const error = await client.acquire("a").catch((error) => error);
    assert.match(await line(error), /Acquire did not succeed/);
    assert.doesNotMatch((await line(error)) + (await line(client)), /the-secret/);
  });
}
