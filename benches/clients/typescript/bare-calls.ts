// Measures Acquire and Release without any client logic: no deadlines, retries or renewals.
// They are single calls, or with `--pipeline` operations on one stream.

import { randomFillSync } from "node:crypto";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Client, credentials } from "@grpc/grpc-js";
import { serve, server } from "./cycles";
// The build copies this file from the client.
import * as pb from "./issuer_pb";

const TTL_MS = 30_000n;

interface Issuer {
  acquire(request: MessageInitShape<typeof pb.AcquireRequestSchema>): Promise<pb.AcquireResponse>;
  release(request: MessageInitShape<typeof pb.ReleaseRequestSchema>): Promise<pb.ReleaseResponse>;
}

function method<I extends DescMessage, O extends DescMessage>(name: string, input: I, output: O) {
  const encode = (request: MessageInitShape<I>) => {
    const bytes = toBinary(input, create(input, request));
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  };
  return [`/fencepost.v1.Issuer/${name}`, encode, (bytes: Buffer) => fromBinary(output, bytes)] as const;
}

function singleCalls(client: Client): Issuer {
  const unary = <I extends DescMessage, O extends DescMessage>(name: string, input: I, output: O) => {
    const [path, encode, decode] = method(name, input, output);
    return (request: MessageInitShape<I>) =>
      new Promise<MessageShape<O>>((resolve, reject) => {
        client.makeUnaryRequest(path, encode, decode, request, (error, response) =>
          error ? reject(error) : resolve(response!),
        );
      });
  };
  return {
    acquire: unary("Acquire", pb.AcquireRequestSchema, pb.AcquireResponseSchema),
    release: unary("Release", pb.ReleaseRequestSchema, pb.ReleaseResponseSchema),
  };
}

function pipeline(client: Client): Issuer {
  type Answer = pb.PipelineResponse["answer"];
  const stream = client.makeBidiStreamRequest(
    ...method("Pipeline", pb.PipelineRequestSchema, pb.PipelineResponseSchema),
  );
  const pending = new Map<bigint, (answer: Answer) => void>();
  let lastId = 0n;
  stream.on("data", ({ id, answer }: pb.PipelineResponse) => {
    pending.get(id)!(answer);
    pending.delete(id);
  });
  const call = (operation: MessageInitShape<typeof pb.PipelineRequestSchema>["operation"]) =>
    new Promise<Answer>((resolve) => {
      pending.set(++lastId, resolve);
      stream.write({ id: lastId, operation });
    });
  return {
    async acquire(value) {
      const answer = await call({ case: "acquire", value });
      return answer.case === "acquire" ? answer.value : fail("the acquire failed", answer);
    },
    async release(value) {
      const answer = await call({ case: "release", value });
      return answer.case === "release" ? answer.value : fail("the release failed", answer);
    },
  };
}

function fail(message: string, cause: unknown): never {
  throw new Error(message, { cause });
}

// Drawing random bytes for each request would cost more than a client needs to spend.
const requestIds = randomFillSync(Buffer.alloc(16));
function nextRequestId(): Uint8Array {
  requestIds.writeUInt32BE((requestIds.readUInt32BE() + 1) >>> 0);
  return Buffer.from(requestIds);
}

const client = new Client(server, credentials.createInsecure(), { "grpc.enable_retries": 0 });
const issuer = process.argv.includes("--pipeline") ? pipeline(client) : singleCalls(client);

void serve(async (resource, waitMs) => {
  const holder = resource;
  const request = { resource, holder, ttlMs: TTL_MS, waitMs: BigInt(waitMs), requestId: nextRequestId() };
  const { outcome } = await issuer.acquire(request);
  if (outcome.case !== "granted" || outcome.value.replayed) fail(`${resource} was not granted`, outcome);
  const released = await issuer.release({ resource, holder, token: outcome.value.token!.value });
  if (released.outcome.case !== "released") fail(`${resource} was not released`, released.outcome);
});
