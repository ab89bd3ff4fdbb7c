import { status } from "@grpc/grpc-js";

import { abortable, after, nowMs, sleep } from "./clock.js";
import type { SendOptions } from "./connection.js";
import { CallFailedError, ClientClosedError } from "./errors.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import { Issuer, type ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import type { Node } from "./node.js";
import type { Router } from "./router.js";
import { isRetryable, StatusError } from "./status.js";

/** How long the other endpoints may take after the first has answered. */
const GRACE_MS = 200;
/** With a required cluster, how long a response of another one counts, before new work asks its node again. */
const RECHECK_MS = 1000;
/** Each Raft term adds 2^16 to the tokens. */
const TOKEN_TERM_SHIFT = 16n;
const TWO_CLUSTERS = "the endpoints belong to different clusters";
const PIN_ADVICE = 'if the cluster was created again, see "Pinned applications" in docs/repairing-a-cluster.md';
const AFTER_ACQUIRE = [Issuer.method.renew.name, Issuer.method.release.name, Issuer.method.withdraw.name];

export type NodeStatus = StatusResponse & { header: ResponseHeader; node: Node };

interface Conflict {
  error: CallFailedError;
  answers: NodeStatus[];
  /** By `nowMs`. */
  seenAt: number;
}

/**
 * The cluster that a client belongs to.
 *
 * A second cluster id means that the endpoints are misconfigured, that DNS is out of date, or that the cluster lost its
 * disks and was formed anew. The client follows a new cluster only if no old node answers, the issuer is the same, and
 * the tokens are higher.
 */
export class KnownCluster {
  id = "";
  issuer = "";
  appliedIndex = 0n;
  #verified = false;
  #lastToken = 0n;
  /**
   * With a required cluster, `verify` fails while one of these nodes answers for another. Otherwise it fails until the
   * address of one of them is no longer in DNS.
   */
  #conflict?: Conflict | undefined;
  #survey?: AbortController;

  constructor(
    private readonly router: Router,
    private readonly requiredId: string | undefined,
    private readonly onReplaced: () => void,
  ) {}

  /** Whether a call must `verify` first. With a required cluster, renewals and cleanup continue despite a conflict. */
  needsVerification(method: string): boolean {
    return !this.#verified && !(this.requiredId && this.id && AFTER_ACQUIRE.includes(method));
  }

  /**
   * Whether the call is new work, and another cluster last answered there. That cluster refuses an Acquire by its
   * `askedAt`, but could apply other new work.
   */
  mustSkip(node: Node, method: string): boolean {
    return node.foreignId !== undefined && !AFTER_ACQUIRE.includes(method);
  }

  /** Returns the error of such an attempt. It asks the node in the background, so that later ones can use it again. */
  skip(node: Node): StatusError {
    if (nowMs() - node.originAskedAt >= RECHECK_MS) {
      node.originAskedAt = nowMs();
      node
        .attempt(Cluster.method.status, {}, { timeoutMs: RECHECK_MS, isBackground: true, isNewWork: true })
        .then(({ header }) => this.observe(node, header))
        .catch(() => {});
    }
    const message = this.withAdvice(`${node.label} belongs to cluster ${node.foreignId}`);
    return new StatusError(message, status.UNAVAILABLE, undefined, false);
  }

  /** Learns from a response. Throws a retryable error if it does not come from the known cluster. */
  observe(node: Node, header: ResponseHeader | undefined): void {
    assertMember(node, header);
    this.#noteOrigin(node, header);
    if (header.clusterId !== this.id) {
      if (!this.router.mayBeReused(node)) this.#verified = false;
      throw new StatusError(
        this.withAdvice(`${node.label} belongs to cluster ${header.clusterId}`),
        status.UNAVAILABLE,
      );
    }
    if (header.appliedIndex > this.appliedIndex) this.appliedIndex = header.appliedIndex;
  }

  observeToken(token: bigint): void {
    if (token > this.#lastToken) this.#lastToken = token;
  }

  /** Asks all nodes but the outdated ones for their cluster, and returns the first response. */
  async verify(timeoutMs: number): Promise<NodeStatus> {
    this.router.refresh();
    if (!this.requiredId && this.#conflict?.answers.every(({ node }) => !node.closed)) throw this.#conflict.error;
    const expected = this.id || this.requiredId;
    const lasting = this.requiredId && this.#conflict ? await this.#recheck(this.#conflict, timeoutMs) : undefined;
    const all = lasting ?? (await this.#askAll(timeoutMs, expected));
    const own = all.filter(({ header }) => header.clusterId === expected);
    // An address from DNS may be out of date, and may now belong to another cluster.
    const mayPass = expected && all.every((answer) => own.includes(answer) || answer.node.address !== answer.node.name);
    const answers = mayPass && own.length > 0 ? own : all;
    const first = answers[0]!;
    const { clusterId, issuer } = first.header;
    const conflict = (problem: string) => {
      const message = this.withAdvice(describe(problem, answers) + (mayPass ? "; DNS may be out of date" : ""));
      if (mayPass) return new StatusError(message, status.UNAVAILABLE);
      this.#conflict = { error: new CallFailedError(message), answers, seenAt: nowMs() };
      return this.#conflict.error;
    };
    if (answers.some((answer) => answer.header.clusterId !== clusterId)) throw conflict(TWO_CLUSTERS);
    if (this.requiredId && clusterId !== this.requiredId) throw conflict(`only cluster ${this.requiredId} may answer`);
    if (this.id && clusterId !== this.id) {
      if (issuer !== this.issuer) throw conflict(`the cluster after ${this.id} has another issuer`);
      const issuing = answers.filter((answer) => answer.floor > 0n || answer.lastToken > 0n);
      if (issuing.length === 0) throw new StatusError("the new cluster issues no tokens yet", status.UNAVAILABLE);
      if (issuing.every((answer) => answer.floor + (answer.term << TOKEN_TERM_SHIFT) <= this.#lastToken)) {
        throw conflict(`the cluster after ${this.id} issues lower tokens`);
      }
      if (!answers.some(({ node }) => this.router.isConfirmed(node)))
        throw conflict("DNS does not confirm the address of a new cluster");
      this.appliedIndex = 0n;
      this.onReplaced();
    }
    this.id = clusterId;
    this.issuer = issuer;
    this.#verified = true;
    for (const answer of answers) {
      this.observe(answer.node, answer.header);
      this.observeToken(answer.lastToken);
      // When it arrived, the cluster may not have been known.
      this.router.onStatus(answer.node, answer);
    }
    for (const answer of all) if (!answers.includes(answer)) this.router.avoid(answer.node);
    return first;
  }

  /** Completes a message about a node of another cluster, if a cluster is required. */
  withAdvice(message: string): string {
    return this.requiredId ? `${message}; cluster ${this.requiredId} is pinned; ${PIN_ADVICE}` : message;
  }

  close(): void {
    this.#survey?.abort(new ClientClosedError());
  }

  /** Returns the answers if one is still from another cluster, or else ends the conflict. Throws if it is recent. */
  async #recheck({ error, answers, seenAt }: Conflict, timeoutMs: number): Promise<NodeStatus[] | undefined> {
    if (nowMs() - seenAt < RECHECK_MS) throw error;
    // As in `verify`, an address from DNS may only be out of date.
    const isForeign = ({ node, header }: NodeStatus) =>
      header.clusterId !== this.requiredId && node.address === node.name;
    const results = await Promise.allSettled(
      answers.map(async (old) => (isForeign(old) ? this.#readStatus(old.node, { timeoutMs, isNewWork: true }) : old)),
    );
    const current = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
    if (current.some(isForeign)) return current;
    this.#conflict = undefined;
    return undefined;
  }

  async #readStatus(node: Node, options: SendOptions<StatusResponse>): Promise<NodeStatus> {
    const response = await node.attempt(Cluster.method.status, {}, options);
    assertMember(node, response.header);
    this.#noteOrigin(node, response.header);
    return { ...response, header: response.header, node };
  }

  /** Returns at least one response. */
  async #askAll(timeoutMs: number, expected: string | undefined): Promise<NodeStatus[]> {
    const survey = (this.#survey = new AbortController());
    const answers: NodeStatus[] = [];
    const errors: unknown[] = [];
    const isFirst = !this.id;
    // At the first contact, no later response can change the choice of a required cluster.
    const graceMs = isFirst && expected ? 0 : GRACE_MS;
    let cancelGrace: (() => void) | undefined;
    const read = async (node: Node): Promise<NodeStatus> => {
      // The calls of the first survey outlast it, because a late response still reveals a second cluster.
      const signal = isFirst ? undefined : survey.signal;
      // After the first contact, renewals may be waiting for this.
      const answer = await this.#readStatus(node, { timeoutMs, signal, isNewWork: isFirst });
      if (isFirst && survey.signal.aborted) this.#compareLate(answer, answers);
      return answer;
    };
    const ask = async (node: Node) => {
      if (this.router.mayBeReused(node)) return;
      try {
        const answer = await abortable(read(node), survey.signal);
        answers.push(answer);
        // Before the client leaves a cluster, its nodes get the full timeout.
        if (!expected || answer.header.clusterId === expected) cancelGrace ??= after(graceMs, () => survey.abort());
      } catch (error) {
        // Without the grace, a node that has not answered yet may well be a healthy leader.
        if (graceMs > 0 || !survey.signal.aborted) this.router.avoid(node);
        errors.push(error);
      }
    };
    const askAdded = async (lookup: Promise<Node[]>) => {
      const timeout = sleep(timeoutMs, survey.signal).catch(() => {});
      await Promise.all(((await Promise.race([lookup, timeout])) ?? []).map(ask));
    };
    await Promise.all([...this.router.nodes.map(ask), ...[...this.router.lookups.values()].map(askAdded)]);
    cancelGrace?.();
    survey.abort();
    if (answers.length > 0) return answers;
    errors.unshift(new StatusError("no endpoint has an address", status.UNAVAILABLE));
    throw errors.find((error) => !isRetryable(error)) ?? errors.at(-1);
  }

  #noteOrigin(node: Node, { clusterId }: ResponseHeader): void {
    if (node.isLearned && clusterId !== this.id) {
      // The user has not configured this address, so it is no conflict.
      this.router.drop(node);
      throw new StatusError(this.withAdvice(`${node.label} belongs to cluster ${clusterId}`), status.UNAVAILABLE);
    }
    if (this.requiredId) node.foreignId = clusterId === this.requiredId ? undefined : clusterId;
    if (node.foreignId !== undefined) node.retireForeignConnection();
  }

  #compareLate(late: NodeStatus, earlier: NodeStatus[]): void {
    const expected = this.id || this.requiredId;
    if (!expected || late.header.clusterId === expected) return;
    // As in `verify`, an address from DNS may only be out of date.
    if (this.requiredId && late.node.address !== late.node.name) {
      this.router.avoid(late.node);
      return;
    }
    // The conflict of a required cluster lasts until all late nodes have left it.
    const answers = [...(this.requiredId && this.#conflict ? this.#conflict.answers : earlier), late];
    const error = new CallFailedError(this.withAdvice(describe(TWO_CLUSTERS, answers)));
    this.#conflict = { error, answers, seenAt: nowMs() };
    this.#verified = false;
  }
}

function describe(problem: string, answers: NodeStatus[]): string {
  const members = answers.map(({ node, header }) => `${node.label} belongs to cluster ${header.clusterId}`);
  return `${problem}: ${members.join(", ")}`;
}

function assertMember({ label }: Node, header: ResponseHeader | undefined): asserts header is ResponseHeader {
  if (header?.clusterId) return;
  throw new StatusError(`${label}: ${header?.whyNoPart || "the node is not part of a cluster"}`, status.UNAVAILABLE);
}
