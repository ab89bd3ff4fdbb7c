// `acquire.mjs URL` takes the lock `other` with fetch and the credentials of the FENCEPOST_ variables, and prints the lease.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const read = (name) => process.env[`FENCEPOST_${name}`] && readFileSync(process.env[`FENCEPOST_${name}`], "utf8");
const [ca, cert, key, token] = ["CA", "CERT", "KEY", "ACCESS_TOKEN_FILE"].map(read);
// Node's own fetch takes a client certificate only from an agent of undici. Unlike `import`, `require` reads NODE_PATH.
const { Agent } = ca ? createRequire(import.meta.url)("undici") : {};
const response = await fetch(process.argv[2], {
  method: "POST",
  headers: { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token.trim()}` }) },
  body: JSON.stringify({ resource: "other" }),
  dispatcher: Agent && new Agent({ connect: { ca, cert, key } }),
  signal: AbortSignal.timeout(30_000),
});
console.log(await response.text());
process.exitCode = response.ok ? 0 : 1;
