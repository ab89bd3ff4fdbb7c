import { after, nowMs } from "./clock.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import type { ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import type { Node } from "./node.js";
import type { Router } from "./router.js";
import { isEndpoint } from "./settings.js";
import { isOutage } from "./status.js";
import type { ClusterView } from "./transport.js";
import { warn } from "./warning.js";

const POLL_INTERVAL_MS = 60_000;
const ASK_INTERVAL_MS = 1000;
const CHECK_INTERVAL_MS = 5000;
/** Includes a handshake. An open call keeps the process alive, so it must be short. */
const STATUS_MS = 2000;

const isSame = (a: string, b: string) => a.toLowerCase() === b.toLowerCase();
const has = (names: readonly string[], name: string) => names.some((each) => isSame(each, name));

/**
 * Keeps the nodes of the router up to date while the machines of a cluster are replaced.
 *
 * It starts only when an endpoint has answered as the member that advertises this very endpoint. So it never bypasses
 * a proxy or a published port.
 */
export class Members {
  /** The last list, with the client addresses. Absent while the client does not follow the members. */
  #list?: { names: string[]; appliedIndex: bigint };
  /** The endpoints that have been in a list. */
  readonly #listedEndpoints = new Set<string>();
  /** When the check of each name that is no endpoint has ended, by `nowMs`. `Infinity` while it runs. */
  readonly #checkedAt = new Map<string, number>();
  #askedAt = -Infinity;
  #isListDue = false;
  #hasWarned = false;
  #cancelPoll?: () => void;

  constructor(
    private readonly router: Router,
    private readonly cluster: ClusterView,
    private readonly endpoints: readonly string[],
    private readonly hasLeases: () => boolean,
  ) {}

  /** Learns from a Status of the known cluster. */
  onStatus(node: Node, { header, members, appliedIndex }: StatusResponse): void {
    if (header?.whyNoPart || members.length === 0) return;
    if (!this.#list) {
      const own = members.find(({ nodeId }) => nodeId === header?.nodeId);
      if (node.isLearned || !own || !isSame(own.clientAddress, node.name)) return;
      this.#schedulePoll();
    } else if (appliedIndex < this.#list.appliedIndex) {
      return;
    }
    const names = members.map(({ clientAddress }) => clientAddress).filter(isEndpoint);
    this.#list = { names, appliedIndex };
    this.#isListDue = false;
    for (const each of this.router.nodes) {
      if (has(names, each.name)) continue;
      if (each.isLearned) this.router.drop(each);
      // Calls try it last. A timeout at each machine that is gone could outlast a lease.
      else if (!has(names, each.address)) each.failedAt = nowMs();
    }
    for (const name of this.#checkedAt.keys()) if (!names.includes(name)) this.#checkedAt.delete(name);
    this.#checkNames(names);
    this.#warnIfOutdated(names);
  }

  onResponse(header: ResponseHeader | undefined): void {
    if (!this.#list) return;
    const leader = header?.leader?.address;
    if (leader && !this.router.nodes.some(({ name, address }) => address === leader || isSame(name, leader)))
      this.#isListDue = true;
    if (!this.#cancelPoll) this.#poll();
    else if (this.#isListDue) this.#ask();
  }

  onFailure(): void {
    if (!this.#list) return;
    this.#ask();
    // If all addresses have changed, no list can arrive before the names are looked up again.
    this.#checkNames(this.#list.names);
  }

  /** Forgets all members, and stops the background work. */
  reset(): void {
    this.#list = undefined;
    this.#cancelPoll?.();
    this.#cancelPoll = undefined;
    this.#checkedAt.clear();
    for (const node of this.router.nodes) if (node.isLearned) this.router.drop(node);
  }

  #poll(): void {
    this.#schedulePoll();
    this.#ask();
  }

  /** Without leases, the next response polls. A waiter gets the members from its probes. */
  #schedulePoll(): void {
    const tick = () => {
      this.#cancelPoll = undefined;
      if (this.hasLeases()) this.#poll();
    };
    this.#cancelPoll = after(POLL_INTERVAL_MS, tick, true);
  }

  /** The response arrives in `onStatus`. Until then, each response to another call asks again. */
  #ask(): void {
    this.#isListDue = true;
    if (nowMs() - this.#askedAt < ASK_INTERVAL_MS) return;
    this.#askedAt = nowMs();
    const node = this.router.choose(new Set());
    readStatus(node).catch((error: unknown) => isOutage(error) && this.router.avoid(node));
  }

  #checkNames(names: string[]): void {
    for (const name of names) {
      const checkedAt = this.#checkedAt.get(name) ?? -Infinity;
      if (has(this.endpoints, name) || nowMs() - checkedAt < CHECK_INTERVAL_MS) continue;
      const nodes = this.router.nodes.filter((node) => node.name === name);
      if (nodes.length === 0 || nodes.some(({ failedAt }) => failedAt > checkedAt)) void this.#check(name);
    }
  }

  async #check(name: string): Promise<void> {
    const isMember = async (node: Node) =>
      (await readStatus(node)).header?.clusterId === this.cluster.id && Boolean(this.#list?.names.includes(name));
    this.#checkedAt.set(name, Infinity);
    await this.router.learn(name, isMember);
    this.#checkedAt.set(name, nowMs());
  }

  #warnIfOutdated(names: string[]): void {
    for (const endpoint of this.endpoints) if (has(names, endpoint)) this.#listedEndpoints.add(endpoint);
    const gone = [...this.#listedEndpoints].filter((endpoint) => !has(names, endpoint));
    if (this.#hasWarned || gone.length === 0 || names.every((name) => has(this.endpoints, name))) return;
    this.#hasWarned = true;
    warn(
      `the endpoints are outdated: the cluster no longer has ${gone.join()}; this client follows the members, ` +
        `but a restart forgets them, so set the endpoints (FENCEPOST_ENDPOINTS) to ${names.join()}`,
    );
  }
}

function readStatus(node: Node): Promise<StatusResponse> {
  return node.attempt(Cluster.method.status, {}, { timeoutMs: STATUS_MS, isBackground: true });
}
