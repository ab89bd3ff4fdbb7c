// Fenced commands with ioredis, without its option `keyPrefix`. docs/guards/redis.md has the script and the rules.

import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { type Cluster, Command as RedisCommand, type Redis } from "ioredis";

type Client = Redis | Cluster;
type Lease = { issuer: string; resource: string; token: bigint | string };
type Command = (string | number | Buffer)[];
type Wait = ["WAIT", replicas: number, ms: number] | ["WAITAOF", local: number, replicas: number, ms: number];

const script = readFileSync("fenced-commands.lua", "utf8");
if (!script.includes("ONCE")) {
  throw new Error("fenced-commands.lua would run a repeated call twice: print it again with `fencepost guard redis`");
}

/** The senders that have no open call. */
const idleSenders: string[] = [];
let callNumber = 0;

export function tag(resource: string): string {
  const escape = (character: string) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  return `{shop:${encodeURIComponent(resource).replace(/[!'()*]/g, escape)}}`;
}

/**
 * Returns the replies, with a Buffer for each value that is not UTF-8. A refusal throws a ReplyError.
 * The commands run once, even if the client repeats the call.
 */
export async function fenced(client: Client, lease: Lease, keys: string[], ...commands: Command[]) {
  // With `enableAutoPipelining`, callBuffer crashes in ioredis 5.
  return call(lease, keys, commands, (args) => client.sendCommand(new RedisCommand("eval", args)) as Promise<unknown>);
}

/** Like `fenced`, but throws unless enough replicas or disks have the writes in time. */
export async function fencedAndWait(client: Client, lease: Lease, wait: Wait, keys: string[], ...commands: Command[]) {
  const server = client.isCluster ? await primaryOf(client as Cluster, lease) : client;
  const [name, ...limits] = wait;
  return call(lease, keys, commands, async (args) => {
    // WAIT counts only the writes of its own connection. ioredis never sends the rest of a pipeline on a new one.
    const results = await server.pipeline().callBuffer("eval", args).call(name, limits).exec();
    const [[refusal, replies], [error, copies]] = results as [[Error | null, unknown], [Error | null, unknown]];
    if (refusal) throw refusal;
    if (error || ![copies].flat().every((count, index) => Number(count) >= Number(limits[index]))) {
      throw new Error(`the commands have run, but may be lost: ${wait.join(" ")} returned ${String(error ?? copies)}`);
    }
    return replies;
  });
}

/** The pipeline of a cluster could redirect the script, and leave WAIT at the first server. */
async function primaryOf(cluster: Cluster, lease: Lease): Promise<Redis> {
  await fenced(cluster, lease, []); // This follows a slot that has moved.
  const address = cluster.slots[Number(new RedisCommand("type", [tag(lease.resource)]).getSlot())]?.[0];
  const primary = cluster.nodes().find(({ options }) => `${options.host}:${options.port}` === address);
  if (!primary) throw new Error(`no connection to the primary of ${lease.resource}; try again`);
  return primary;
}

async function call(lease: Lease, keys: string[], commands: Command[], send: (args: Command) => Promise<unknown>) {
  const sender = idleSenders.pop() ?? randomUUID();
  try {
    const once = ["ONCE", sender, ++callNumber];
    const words = commands.flatMap((command) => [command.length, ...command]);
    const args = [lease.issuer, lease.resource, String(lease.token), ...once, ...words];
    return decode(
      await send([script, 1 + keys.length, `${tag(lease.resource)}:fencing`, ...keys, ...args]),
    ) as unknown[];
  } finally {
    idleSenders.push(sender);
  }
}

function decode(reply: unknown): unknown {
  if (Array.isArray(reply)) return reply.map(decode);
  return Buffer.isBuffer(reply) && isUtf8(reply) ? reply.toString() : reply;
}
