import assert from "node:assert/strict";
import { test } from "node:test";

import { runScript } from "./support.js";

const FILE_SYSTEMS = {
  "with the kernel's generator": "",
  "if that cannot be opened": `fs.openSync = () => { throw new Error("forbidden"); };`,
  "if a test has replaced the file system": "fs.readSync = () => {};",
};

for (const [name, change] of Object.entries(FILE_SYSTEMS)) {
  test(`copies of a process get different holder names and request ids ${name}`, async () => {
    // Like the copies of a snapshot, both processes have the same name, and the same state of OpenSSL's generator.
    const script = `
      const client = require("../src/testing").MemoryCluster.isolated().client({ holder: "app" });
      const { prototype } = require("../src/testing/memory-issuer").MemoryIssuer, { acquire } = prototype;
      prototype.acquire = function (request) {
        console.log(request.holder, Buffer.from(request.requestId).toString("hex"));
        return acquire.call(this, request);
      };
      require("node:crypto").randomBytes = (length) => Buffer.alloc(length);
      ${change}
      client.hold("warm-up", () => {}).then(() => client.hold("a", () => {}));`;
    const output = (await Promise.all([runScript(script), runScript(script)])).join("\n");
    assert.match(`${output}\n`, /^(app:[\da-f]{10} [\da-f]{32}\n){4}$/);
    assert.equal(new Set(output.split(/\s/)).size, 8, output);
  });
}
