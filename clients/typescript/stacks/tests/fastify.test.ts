import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";

import fastify5, { type FastifyRequest } from "fastify";
import fastify4 from "fastify4";
import { fenceOf, fencingHeaders, ForeignTokenError, StaleTokenError } from "fencepost/guard";
import { fencing } from "fencepost/guard/fastify";
import { fenced } from "fencepost/guard/pg";

import { BINARY, emptyDatabase, fence, ROOT, run } from "./support.js";

for (const [version, fastify] of Object.entries({ 4: fastify4 as unknown as typeof fastify5, 5: fastify5 })) {
  test(`Fastify ${version}: refusals bypass the application's error handlers, which get all other errors`, async () => {
    const failures: Record<string, unknown> = {
      stale: new StaleTokenError(5n, 6n),
      foreign: new ForeignTokenError("test", "prod"),
      error: new Error("other"),
      object: { message: "no Error" },
    };
    type Route = { Params: { name: string } };
    const guarded = fencing({ resource: (request: FastifyRequest<Route>) => request.params.name });
    const app = fastify();
    app.setErrorHandler((_error, _request, reply) => reply.code(502).send("root"));
    await app.register((plugin, _options, done) => {
      plugin.setErrorHandler((error: Error, _request, reply) => reply.code(503).send(error.message));
      const schema = { response: { 409: { type: "object", properties: {} } } };
      plugin.all<Route>("/:name", { ...guarded, schema }, async (request) => {
        const { name } = request.params;
        if (name in failures) throw failures[name];
        if (name === "unnamed") await fenced({} as never, fenceOf(request), () => {});
        return request.method === "GET" ? "read" : String(fenceOf(request).token);
      });
      done();
    });
    app.put("/root/throws", fencing({ resource: () => assert.fail() }), () => "written");
    app.put("/root/unguarded", (request) => fenceOf(request).resource);

    const send = async (path: string, headers = fencingHeaders(fence(5n, path)), method: "PUT" | "GET" = "PUT") => {
      const response = await app.inject({ method, url: `/${path}`, headers });
      return [response.statusCode, response.body, response.headers["x-required-token"]].join(" ").trim();
    };
    assert.equal(await send("a"), "200 5");
    assert.equal(await send("a", {}, "GET"), "200 read");
    assert.equal(await send("a", {}), '400 {"error":"x-fencing-token is missing"}');
    assert.match(await send("b", fencingHeaders(fence(5n))), /^403 .*not for a/);
    assert.equal(await send("stale"), '409 {"error":"stale fencing token","presented":5,"required":6} 6');
    assert.match(await send("foreign"), /^403 {"error":"foreign fencing token: /);
    assert.match(await send("unnamed", fencingHeaders({ token: 5n, resource: "unnamed" })), /^400 .*x-fencing-issuer/);
    assert.equal(await send("error"), "503 other");
    assert.equal(await send("object"), "503 no Error");
    assert.equal(await send("root/throws"), "502 root");
    assert.equal(await send("root/unguarded"), "502 root");
  });
}

test("the example service passes the probe", async (t) => {
  const env = { ...process.env, PORT: "0", DATABASE_URL: (await emptyDatabase(t, "postgres")).url };
  const program = join(ROOT, "build/service-fastify.js");
  const service = spawn(process.execPath, [program], { env, stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => service.kill());
  const [line] = (await once(service.stdout, "data", { signal: AbortSignal.timeout(60_000) })) as [Buffer];
  const url = `http://${String(line).trim().replace("listening on ", "")}/values/{resource}`;
  const options = ["--issuer", "prod", "--read-url", url, "--rounds", "20", "--strict", "--skip", "restart,idle-mark"];
  await assert.doesNotReject(run(BINARY, ["guard", "probe", url, ...options]));
});
