// Servers whose TCP connections a test can count and break.

import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import type { TestContext } from "node:test";

import { Cluster } from "../src/gen/fencepost/v1/cluster_pb.js";
import { Node } from "../src/node.js";
import { fakeCluster } from "./fake-cluster.js";

/** Starts a server, and returns its address and its connections. */
export async function listen(t: TestContext, onSocket: (socket: Socket) => void) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.on("error", () => {}));
    onSocket(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, sockets };
}

/** Returns an endpoint whose connections pass through a proxy. */
export async function proxied(t: TestContext) {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- bound below; the fake cluster replaces it
  const { attempt } = Node.prototype;
  const cluster = await fakeCluster(t);
  const { address, sockets } = await listen(t, (socket) => {
    const upstream = connect(Number(cluster.node.address.split(":")[1]), "127.0.0.1").on("error", () => {});
    socket
      .on("close", () => upstream.destroy())
      .pipe(upstream)
      .pipe(socket);
  });
  const endpoint = new Node(address, address, {});
  t.after(() => endpoint.close());
  // Its probes get their real timeouts too.
  const send = (endpoint.attempt = attempt.bind(endpoint));
  return {
    ...cluster,
    endpoint,
    sockets,
    send,
    ask: (timeoutMs: number) => send(Cluster.method.status, {}, { timeoutMs }),
  };
}
