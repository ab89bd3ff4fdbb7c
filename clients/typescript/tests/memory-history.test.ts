import assert from "node:assert/strict";
import { test } from "node:test";

import { create } from "@bufbuild/protobuf";

import { WatchEventKind, WatchRequestSchema } from "../src/gen/fencepost/v1/issuer_pb.js";
import { MemoryIssuer } from "../src/testing/memory-issuer.js";

test("a watch in memory gets all events after a read, or is refused", () => {
  let lastToken = 0n;
  const issuer = new MemoryIssuer("memory", () => ++lastToken);
  issuer.occupy("a/1", "h");
  const after = { index: issuer.inspect("a/1").header?.appliedIndex };
  const request = create(WatchRequestSchema, { what: { case: "prefix", value: "a/" }, after });
  const messages: string[] = [];
  const watch = () =>
    issuer.watch(request, (events) => {
      messages.push(events.map(({ kind, token }) => `${WatchEventKind[kind]} ${token.value}`).join());
    });

  issuer.occupy("a/2", "h");
  issuer.occupy("b", "h");
  assert.ok(watch());
  issuer.occupy("a/1", "h");
  for (let round = 0; round < 4096; round++) issuer.occupy("b", "h");
  assert.equal(watch(), undefined);
  assert.deepEqual(messages, ["GRANTED 2", "REVOKED 1,GRANTED 4"]);
});
