// gRPC nodes whose responses a test chooses.

import type { TestContext } from "node:test";
import { promisify } from "node:util";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { Metadata, Server, ServerCredentials, status } from "@grpc/grpc-js";
import type { handleUnaryCall, ServerDuplexStream, ServerWritableStream, ServiceError } from "@grpc/grpc-js";

import { Cluster } from "../src/gen/fencepost/v1/cluster_pb.js";
import { Guard } from "../src/gen/fencepost/v1/guard_pb.js";
import { Issuer, Tickets } from "../src/gen/fencepost/v1/issuer_pb.js";
import type { PipelineRequest, WatchRequest, WatchResponseSchema } from "../src/gen/fencepost/v1/issuer_pb.js";
import { Client, type ClientOptions } from "../src/index.js";
import { Node } from "../src/node.js";
import { closeAtOnce } from "./support.js";

/** A `number` cannot represent this token. */
export const TOKEN = 2n ** 60n + 1n;
/** So long that only a step of the clock ends a lease. */
export const TTL_MS = 3_000_000;

export const outcome = <const C, const V>(kind: C, value: V) => ({ outcome: { case: kind, value } });
export const granted = (more = {}) => outcome("granted", { token: { value: TOKEN }, leaseMs: BigInt(TTL_MS), ...more });
export const renewed = outcome("renewed", { leaseMs: BigInt(TTL_MS) });
export const resourcesOf = (method: { requests: { resource: string }[] }) => method.requests.map((r) => r.resource);
export const noResponse = () => new Promise<never>(() => {});

/** Returns a handler that fails with a status and an ErrorInfo, as a node does. */
export function failure(code: status, info: Record<string, string> = {}, reason = ""): () => never {
  const field = (number: number, ...parts: (string | Uint8Array)[]) =>
    new BinaryWriter()
      .tag(number, WireType.LengthDelimited)
      .bytes(Buffer.concat(parts.map((part) => Buffer.from(part))))
      .finish();
  const entries = Object.entries(info).map(([key, value]) => field(3, field(1, key), field(2, value)));
  const details = field(
    3,
    field(1, "type.googleapis.com/google.rpc.ErrorInfo"),
    field(2, field(1, reason), field(2, "fencepost"), ...entries),
  );
  const metadata = new Metadata();
  metadata.set("grpc-status-details-bin", Buffer.from(details));
  return () => {
    throw Object.assign(new Error("refused by the test"), { code, metadata });
  };
}

export const recall = failure(status.UNAVAILABLE, { effect: "unknown", retry_after_ms: "0" }, "UNKNOWN_OUTCOME");

/** Returns a handler, and the function that lets it respond. */
export function delayed<T>(response: T) {
  let respond = () => {};
  const promise = new Promise<T>((resolve) => (respond = () => resolve(response)));
  return { handler: () => promise, respond };
}

class FakeNode {
  readonly server = new Server();
  readonly header = {
    clusterId: "a".repeat(32),
    issuer: "test",
    appliedIndex: 1n,
    leader: { address: "" },
    nodeId: 0n,
    whyNoPart: "",
    congested: false,
  };
  host = "127.0.0.1";
  address = "";
  frozen = false;
  /** The header of the last single call. */
  authorization: unknown;
  /** The handlers of the methods, by their names in a Pipeline. */
  readonly handlers = new Map<string, (request: unknown) => Promise<object>>();

  /** A call that was sent just before the freeze has an extended timeout, and would never end without a response. */
  answers(timeoutMs: number): boolean {
    return !this.frozen || timeoutMs > 1.5 * TTL_MS;
  }
}

const unchanged = (bytes: Buffer) => bytes;

type Handler<I extends DescMessage, O extends DescMessage> = (
  request: MessageShape<I>,
) => MessageInitShape<O> | Promise<MessageInitShape<O>>;

/** Serves a method at all nodes. Each handler in `next` answers one request, and `usually` answers the others. */
function serve<I extends DescMessage, O extends DescMessage>(
  nodes: FakeNode[],
  method: DescMethodUnary<I, O>,
  usually: Handler<I, O>,
) {
  const fake = { usually, next: [] as Handler<I, O>[], requests: [] as MessageShape<I>[], nodes: [] as FakeNode[] };
  for (const node of nodes) {
    const respond = async (request: MessageShape<I>) => {
      fake.requests.push(request);
      fake.nodes.push(node);
      const response = await (fake.next.shift() ?? fake.usually)(request);
      return create<O>(method.output, { ...response, header: node.header });
    };
    node.handlers.set(method.localName, (request) => respond(request as MessageShape<I>));
    const handler: handleUnaryCall<Buffer, Buffer> = (call, done) => {
      if (!node.answers(Number(call.getDeadline()) - Date.now())) return;
      [node.authorization] = call.metadata.get("authorization");
      respond(fromBinary<I>(method.input, call.request)).then(
        (response) => done(null, Buffer.from(toBinary<O>(method.output, response))),
        done,
      );
    };
    node.server.register(`/${method.parent.typeName}/${method.name}`, handler, unchanged, unchanged, "unary");
  }
  return fake;
}

interface FakeWatch {
  request: WatchRequest;
  node: FakeNode;
  call: ServerWritableStream<Buffer, Buffer>;
  send(response: MessageInitShape<typeof WatchResponseSchema>): void;
}

/** Serves Watch at all nodes. Returns the list of all watches, which stay silent until the test sends to them. */
function serveWatch(nodes: FakeNode[]): FakeWatch[] {
  const { parent, name, input, output } = Issuer.method.watch;
  const watches: FakeWatch[] = [];
  for (const node of nodes) {
    const handler = (call: FakeWatch["call"]) => {
      const send: FakeWatch["send"] = ({ cursor, events }) =>
        call.write(Buffer.from(toBinary(output, create(output, { cursor, events, header: node.header }))));
      watches.push({ request: fromBinary(input, call.request), node, call, send });
    };
    node.server.register(`/${parent.typeName}/${name}`, handler, unchanged, unchanged, "serverStream");
  }
  return watches;
}

interface FakePipeline {
  call: ServerDuplexStream<Buffer, Buffer>;
  /** The requests with an operation. */
  requests: PipelineRequest[];
  /** Counts the others. */
  probes: number;
  /** While this is set, requests get no response. */
  isStuck: boolean;
}

/** Serves Pipeline with the handlers of the single calls. `onOpen` can change each new stream, as a proxy would. */
function servePipeline(nodes: FakeNode[]) {
  const { parent, name, input, output } = Issuer.method.pipeline;
  const fake: { all: FakePipeline[]; onOpen?: (stream: FakePipeline) => void } = { all: [] };
  for (const node of nodes) {
    const answer = async ({ operation }: PipelineRequest) => {
      try {
        const handler = node.handlers.get(operation.case ?? "") ?? failure(status.INVALID_ARGUMENT);
        return { case: operation.case, value: await handler(operation.value) };
      } catch (error) {
        const { code, message, metadata } = error as ServiceError;
        return { case: "failure", value: { code, message, details: metadata.get("grpc-status-details-bin")[0] } };
      }
    };
    const handler = (call: FakePipeline["call"]) => {
      const stream: FakePipeline = { call, requests: [], probes: 0, isStuck: false };
      fake.all.push(stream);
      fake.onOpen?.(stream);
      call.on("data", (bytes: Buffer) => {
        const request = fromBinary(input, bytes);
        if (request.operation.case) stream.requests.push(request);
        else stream.probes += 1;
        if (stream.isStuck || !node.answers(Number(request.timeoutMs))) return;
        void answer(request).then((answer) => {
          const response = { id: request.id, answer } as MessageInitShape<typeof output>;
          call.write(Buffer.from(toBinary(output, create(output, response))));
        });
      });
    };
    node.server.register(`/${parent.typeName}/${name}`, handler, unchanged, unchanged, "bidi");
  }
  return fake;
}

/** Attempts time out only at frozen nodes, so that a stalled machine causes no retries that a test would count. */
function extendTimeouts(t: TestContext, nodes: FakeNode[]): void {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- called with its `this` below
  const { attempt } = Node.prototype;
  t.after(() => (Node.prototype.attempt = attempt));
  Node.prototype.attempt = function (method, request, options) {
    const isFrozen = nodes.some((node) => node.frozen && node.address === this.address);
    return attempt.bind(this)(method, request, isFrozen ? options : { ...options, timeoutMs: 2 * TTL_MS });
  };
}

/** Starts nodes that grant every request, and a client. With a `name` for all nodes, they share a port. */
export async function fakeCluster(t: TestContext, size = 1, options: ClientOptions = {}, name?: string) {
  const nodes = Array.from({ length: size }, () => new FakeNode());
  const methods = {
    nodeStatus: serve(nodes, Cluster.method.status, () => ({})),
    acquire: serve(nodes, Issuer.method.acquire, () => granted()),
    resume: serve(nodes, Tickets.method.resume, () => granted()),
    renew: serve(nodes, Issuer.method.renew, ({ items }) => ({ outcomes: items.map(() => renewed) })),
    release: serve(nodes, Issuer.method.release, () => outcome("released", {})),
    withdraw: serve(nodes, Issuer.method.withdraw, () => outcome("left", {})),
    inspect: serve(nodes, Issuer.method.inspect, () => ({})),
    list: serve(nodes, Issuer.method.list, () => ({})),
    admit: serve(nodes, Guard.method.admit, () => outcome("admitted", {})),
    watches: serveWatch(nodes),
    pipelines: servePipeline(nodes),
  };
  let port = 0;
  for (const [index, node] of nodes.entries()) {
    const bind = promisify(node.server.bindAsync.bind(node.server));
    if (name) node.host = `127.0.0.${index + 1}`;
    port = await bind(`${node.host}:${name ? port : 0}`, ServerCredentials.createInsecure());
    node.address = `${node.host}:${port}`;
  }
  const endpoints = name ? `${name}:${port}` : nodes.map((node) => node.address);
  extendTimeouts(t, nodes);
  const client = new Client({ endpoints, timeoutMs: 60_000, ...options });
  t.after(async () => {
    await closeAtOnce(client);
    for (const node of nodes) node.server.forceShutdown();
  });
  return { client, nodes, node: nodes[0]!, ...methods };
}
