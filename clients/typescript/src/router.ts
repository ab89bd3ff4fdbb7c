import { promises as dns } from "node:dns";
import { isIP, isIPv6 } from "node:net";

import { after, nowMs } from "./clock.js";
import { isFromLeader } from "./connection.js";
import { CredentialsReloader } from "./credentials.js";
import type { StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import type { ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { Node, hostOf } from "./node.js";
import type { Settings } from "./settings.js";
import type { StatusError } from "./status.js";

/** How long a node that has failed is not preferred, although others still name it as the leader. */
const AVOID_MS = 5000;
const REFRESH_INTERVAL_MS = 1000;
/** How long refreshes continue after a failure. This covers the longest attempt that can follow. */
const REFRESH_MS = 20_000;
/** Errors mention a lookup that has taken so long. */
const SLOW_LOOKUP_MS = 250;
/** Only one in so many rounds includes outdated endpoints. A timeout at each machine that is gone outlasts a lease. */
const OUTDATED_ROUND = 4;

/**
 * Finds the addresses of the configured names, and chooses one for each attempt.
 *
 * Each address has its own channel. The resolver of gRPC would stay at a frozen address, and make calls wait for DNS.
 * Here, calls use the known addresses during a lookup.
 */
export class Router {
  nodes: Node[] = [];
  /** The endpoints that lead to no member. */
  outdated: string[] = [];
  /** The node that the last response has named as the leader. */
  leader?: Node;
  /** The lookups in progress. Each returns the nodes that it has added. */
  readonly lookups = new Map<string, Promise<Node[]>>();
  readonly #addresses = new Map<string, string[]>();
  readonly #dnsErrors = new Map<string, string>();
  /** The learned nodes whose check is in progress. */
  readonly #candidates = new Set<Node>();
  readonly #credentials: CredentialsReloader;
  #preferred?: Node;
  #answering?: Node;
  #refreshUntil = -Infinity;
  #isTickDue = false;
  #closed = false;

  constructor(
    private readonly settings: Settings,
    readonly onStatus: (node: Node, response: StatusResponse) => void,
  ) {
    this.#credentials = new CredentialsReloader(settings, (credentials) => {
      for (const node of [...this.nodes, ...this.#candidates]) node.replaceCredentials(credentials);
    });
    for (const name of settings.endpoints) this.#addresses.set(name, isIP(hostOf(name)) ? [name] : []);
    this.#update();
  }

  /** Returns the nodes that a call tries in one of its rounds. */
  nodesOf(round: number): Node[] {
    const current = this.nodes.filter(({ name }) => !this.outdated.includes(name));
    return current.length === 0 || round % OUTDATED_ROUND === 0 ? this.nodes : current;
  }

  /** Whether the node is outdated while another one is not. Any cluster may have taken over its address. */
  mayBeReused(node: Node): boolean {
    return this.outdated.includes(node.name) && this.nodes.some(({ name }) => !this.outdated.includes(name));
  }

  /** Whether an error of the node, which has no header, may come from another cluster. */
  mayBeForeign(node: Node): boolean {
    return node.foreignId !== undefined || this.mayBeReused(node);
  }

  choose(tried: Set<Node>, round = 1): Node {
    // Nearly all calls end here.
    if (tried.size === 0 && this.outdated.length === 0 && this.#preferred?.closed === false) return this.#preferred;
    const nodes = this.nodesOf(round);
    const untried = nodes.filter((node) => !tried.has(node));
    // Calls choose only after a node has answered, and a name never loses all its addresses.
    return untried.find((each) => each === this.#preferred) ?? healthiest(untried) ?? healthiest(nodes)!;
  }

  prefer(answering: Node, header: ResponseHeader | undefined): void {
    this.#preferred = this.#answering = answering;
    this.#refreshUntil = -Infinity;
    const hint = header?.leader?.address;
    const leaders = this.nodes.filter(({ name, address }) => name === hint || address === hint);
    const leader = leaders.includes(answering) ? undefined : healthiest(leaders);
    if (leader && nowMs() - leader.failedAt > AVOID_MS) this.#preferred = leader;
    this.leader = leaders.includes(answering) || isFromLeader(header) ? answering : leader;
  }

  /** Moves the calls to other nodes, and looks for a new address or new credentials. */
  avoid(failed: Node): void {
    this.leave(failed);
    if (this.#answering === failed) this.#answering = undefined;
    this.refresh();
  }

  /** Only moves the calls, for a node that is alive. */
  leave(node: Node): void {
    node.failedAt = nowMs();
    if (this.#preferred === node) this.#preferred = undefined;
  }

  /** Looks up the name of a member, and adds each new address that passes the check. It never rejects. */
  async learn(name: string, isMember: (node: Node) => Promise<boolean>): Promise<void> {
    const addresses = isIP(hostOf(name)) ? [name] : await addressesOf(name).catch(() => undefined);
    if (!addresses || this.#closed) return;
    for (const node of this.nodes) {
      if (node.name === name && !addresses.includes(node.address) && node !== this.#answering) this.drop(node);
    }
    const check = async (address: string) => {
      const node = this.#newNode(name, address);
      node.isLearned = true;
      this.#candidates.add(node);
      if (await isMember(node).catch(() => false)) this.nodes = [...this.nodes, node];
      else node.close();
      this.#candidates.delete(node);
    };
    // Under another name, the address is another node: TLS verifies the name.
    const isNew = (address: string) => !this.nodes.some((node) => node.name === name && node.address === address);
    await Promise.all(addresses.filter(isNew).map(check));
  }

  /** Removes a learned node. Its open calls continue at another one. */
  drop(learned: Node): void {
    learned.close();
    this.nodes = this.nodes.filter((node) => node !== learned);
  }

  /** Returns whether the address is configured, or in a current answer of DNS. */
  isConfirmed({ name, address }: Node): boolean {
    return !this.#dnsErrors.has(name) && this.#addresses.get(name)!.includes(address);
  }

  /** Returns the message of an error, and its possible causes if no node has sent it. */
  explain(error: StatusError): string {
    if (error.info) return error.message;
    return [
      error.message,
      ...[...this.#dnsErrors].map(([name, problem]) => `DNS lookup of ${name}: ${problem}`),
      `check that the cluster runs at the endpoints (FENCEPOST_ENDPOINTS): ${this.settings.endpoints.join(",")}`,
      ...(this.settings.tls ? [] : ["if it requires TLS, set caFile (FENCEPOST_CA)"]),
    ].join("; ");
  }

  /** Looks up the names and reads the credentials, repeatedly until a node answers. */
  refresh(): void {
    this.#refreshUntil = nowMs() + REFRESH_MS;
    if (!this.#isTickDue) this.#tick();
  }

  close(): void {
    this.#closed = true;
    this.#credentials.close();
    for (const node of [...this.nodes, ...this.#candidates]) node.close();
  }

  #tick(): void {
    this.#isTickDue = !this.#closed && nowMs() < this.#refreshUntil;
    if (!this.#isTickDue) return;
    after(REFRESH_INTERVAL_MS, () => this.#tick(), true);
    this.#credentials.reloadEarly();
    this.#update();
    for (const name of this.settings.endpoints) {
      if (!isIP(hostOf(name)) && !this.lookups.has(name)) {
        const lookup = this.#lookUp(name).finally(() => this.lookups.delete(name));
        this.lookups.set(name, lookup);
      }
    }
  }

  async #lookUp(name: string): Promise<Node[]> {
    const cancelSlow = after(SLOW_LOOKUP_MS, () => this.#dnsErrors.set(name, "no answer yet"), true);
    try {
      this.#addresses.set(name, await addressesOf(name));
      this.#dnsErrors.delete(name);
      return this.#closed ? [] : this.#update();
    } catch (error) {
      this.#dnsErrors.set(name, (error as Error).message);
      return [];
    } finally {
      cancelSlow();
    }
  }

  /** Replaces outdated nodes, except one that still answers. Returns the new ones. */
  #update(): Node[] {
    for (const node of this.nodes) {
      const isListed = node.isLearned || this.#addresses.get(node.name)?.includes(node.address);
      if (!isListed && node !== this.#answering) node.close();
    }
    const kept = this.nodes.filter((node) => !node.closed);
    const added = [...this.#addresses].flatMap(([name, addresses]) =>
      addresses
        .filter((address) => !kept.some((node) => node.name === name && node.address === address))
        .map((address) => this.#newNode(name, address)),
    );
    this.nodes = [...kept, ...added];
    return added;
  }

  #newNode(name: string, address: string): Node {
    const rereadToken = () => this.#credentials.rereadToken();
    return new Node(name, address, this.#credentials.current, rereadToken, this.onStatus);
  }
}

async function addressesOf(name: string): Promise<string[]> {
  const found = await dns.lookup(hostOf(name), { all: true });
  const port = name.slice(name.lastIndexOf(":"));
  return [...new Set(found.map(({ address }) => (isIPv6(address) ? `[${address}]` : address) + port))];
}

/** Returns the first of the nodes whose last failure is the oldest. */
function healthiest(nodes: Node[]): Node | undefined {
  const oldest = Math.min(...nodes.map(({ failedAt }) => failedAt));
  return nodes.find(({ failedAt }) => failedAt === oldest);
}
