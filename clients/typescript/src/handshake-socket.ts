// grpc-js cannot cancel a handshake, and its socket would keep the process alive: for minutes if a machine drops packets,
// and for ever if a node is frozen during TLS.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { isIPv6, type Socket } from "node:net";

import { sharedByCopies } from "./copies.js";

interface Handshake {
  address: string;
  socket?: Socket;
}

const NEW_SOCKETS = "net.client.socket";
const trackedSockets = sharedByCopies("connection.trackedSockets", new WeakSet<Socket>());
/** The oldest first. They share one listener on each socket, because Node warns of more than ten. */
const handshakes = new Set<Handshake>();

function onSocket(message: unknown): void {
  const { socket } = message as { socket: Socket };
  socket.once("connectionAttempt", (ip: string, port: number) => {
    const address = `${isIPv6(ip) ? `[${ip}]` : ip}:${port}`;
    const owner = [...handshakes].find((each) => each.address === address && (each.socket?.destroyed ?? true));
    if (owner && !trackedSockets.has(socket)) trackedSockets.add((owner.socket = socket));
  });
}

/**
 * Finds the socket that grpc-js opens to `address`, until the returned function is called, which can also abandon it.
 * A socket that has received anything is never destroyed.
 */
export function trackSocket(address: string): (abandon: boolean) => void {
  const handshake: Handshake = { address };
  if (handshakes.size === 0) subscribe(NEW_SOCKETS, onSocket);
  handshakes.add(handshake);
  return (abandon) => {
    if (handshakes.delete(handshake) && handshakes.size === 0) unsubscribe(NEW_SOCKETS, onSocket);
    if (abandon && handshake.socket?.bytesRead === 0) handshake.socket.destroy();
  };
}
