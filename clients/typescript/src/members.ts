import { after, nowMs } from "./clock.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import type { ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import type { Node } from "./node.js";
import type { Router } from "./router.js";
import { isEndpoint } from "./settings.js";
import { isOutage, isTimeout } from "./status.js";
import type { ClusterView } from "./transport.js";
import { warn } from "./warning.js";

const POLL_INTERVAL_MS = 60_000;
const ASK_INTERVAL_MS = 1000;
const CHECK_INTERVAL_MS = 5000;
/** Includes a handshake. An open call keeps the process alive, so it must be short. */
const STATUS_MS = 2000;
/** The time in which an alias or a proxy can answer before the warning of outdated endpoints. */
const OUTDATED_GRACE_MS = 1000;

const isSame = (a: string, b: string) => a.toLowerCase() === b.toLowerCase();
const has = (names: readonly string[], name: string) => names.some((each) => isSame(each, name));

/**
 * Keeps the nodes of the router up to date while the machines of a cluster are replaced.
 *
 * It starts only when an endpoint has answered as the member that advertises this very endpoint. So it never bypasses
 * a proxy or a published port.
 */
export class Members {
  /** The last list, with the client addresses. Absent unless the client follows the members; it may be empty at first. */
  #list?: { names: string[]; appliedIndex: bigint };
  /** For each endpoint, the client address of the member that last answered there. */
  readonly #answeredAs = new Map<string, string>();
  /** When the check of each name that is no endpoint has ended, by `nowMs`. `Infinity` while it runs. */
  readonly #checkedAt = new Map<string, number>();
  #askedAt = -Infinity;
  #outdatedAskedAt = -Infinity;
  #isListDue = false;
  #hasWarned = false;
  #cancelWarning?: () => void;
  #cancelPoll?: () => void;

  constructor(
    private readonly router: Router,
    private readonly cluster: ClusterView,
    private readonly endpoints: readonly string[],
    private readonly hasLeases: () => boolean,
  ) {}

  /** Learns from a Status of the known cluster. */
  onStatus(node: Node, { header, members, appliedIndex }: StatusResponse): void {
    if (members.length === 0) return;
    const own = members.find(({ nodeId }) => nodeId === header?.nodeId)?.clientAddress;
    if (!this.#list && !node.isLearned && own && isSame(own, node.name)) {
      this.#list = { names: [], appliedIndex: 0n };
      this.#isListDue = true;
      this.#schedulePoll();
    }
    if (this.#list && !header?.whyNoPart && appliedIndex >= this.#list.appliedIndex)
      this.#takeList(members.map(({ clientAddress }) => clientAddress).filter(isEndpoint), appliedIndex);
    const names = this.#list?.names ?? [];
    if (own && !node.isLearned && (names.length === 0 || has(names, own))) this.#answeredAs.set(node.name, own);
    if (names.length === 0) return;
    const isCurrent = (endpoint: string) => has(names, endpoint) || has(names, this.#answeredAs.get(endpoint) ?? "");
    this.router.outdated = this.endpoints.filter((endpoint) => !isCurrent(endpoint));
    this.#scheduleWarning(names);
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
    // A call can end before the round that includes them.
    if (nowMs() - this.#outdatedAskedAt >= CHECK_INTERVAL_MS) this.#askOutdated(this.router.outdated);
  }

  /** Like `onFailure`, for cleanup. A Status keeps the process alive, so each has ended in the pause before the next. */
  afterBackgroundPause(): void {
    if (nowMs() - this.#askedAt >= CHECK_INTERVAL_MS) this.onFailure();
  }

  /** Forgets all members, and stops the background work. */
  reset(): void {
    this.#list = undefined;
    this.#cancelPoll?.();
    this.#cancelPoll = undefined;
    this.#checkedAt.clear();
    this.#answeredAs.clear();
    this.router.outdated = [];
    this.#scheduleWarning([]);
    for (const node of this.router.nodes) if (node.isLearned) this.router.drop(node);
  }

  #takeList(names: string[], appliedIndex: bigint): void {
    this.#list = { names, appliedIndex };
    this.#isListDue = false;
    for (const node of this.router.nodes) if (node.isLearned && !has(names, node.name)) this.router.drop(node);
    for (const name of this.#checkedAt.keys()) if (!names.includes(name)) this.#checkedAt.delete(name);
    this.#checkNames(names);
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
    readStatus(node).catch((error: unknown) => {
      if (isOutage(error) && !(isTimeout(error) && node.isCompleting)) this.router.avoid(node);
    });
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

  /** One that answers as a member is no longer outdated. */
  #askOutdated(endpoints: string[]): void {
    this.#outdatedAskedAt = nowMs();
    for (const node of this.router.nodes) if (endpoints.includes(node.name)) readStatus(node).catch(() => {});
  }

  /** Starts the time until the warning, or cancels it if its cause has passed. */
  #scheduleWarning(names: string[]): void {
    const { outdated } = this.router;
    if (outdated.length === 0 || names.every((name) => has(this.endpoints, name))) {
      this.#cancelWarning?.();
      this.#cancelWarning = undefined;
      return;
    }
    if (this.#hasWarned || this.#cancelWarning) return;
    // A proxy may lead to another member by now.
    this.#askOutdated(outdated.filter((name) => !isSame(this.#answeredAs.get(name) ?? name, name)));
    const report = () => {
      this.#hasWarned = true;
      warn(
        `the endpoints are outdated: the cluster has no member at ${this.router.outdated.join()}; ` +
          "this client follows the members, but a restart forgets them, " +
          `so set the endpoints (FENCEPOST_ENDPOINTS) to ${this.#list?.names.join()}`,
      );
    };
    this.#cancelWarning = after(OUTDATED_GRACE_MS, report, true);
  }
}

function readStatus(node: Node): Promise<StatusResponse> {
  return node.attempt(Cluster.method.status, {}, { timeoutMs: STATUS_MS, isBackground: true, isNewWork: true });
}
