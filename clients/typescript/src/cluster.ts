import { setMaxListeners } from "node:events";

import { status } from "@grpc/grpc-js";

import type { Endpoint } from "./endpoint.js";
import { CallFailedError, ClientClosedError } from "./errors.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import type { ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { isRetryable, StatusError } from "./status.js";

/** How long the other endpoints may take after the first has answered. */
const GRACE_MS = 200;
/** Each Raft term adds 2^16 to the tokens. */
const TOKEN_TERM_SHIFT = 16n;

export type NodeStatus = StatusResponse & { header: ResponseHeader; endpoint: Endpoint };

/**
 * The cluster that a client belongs to.
 *
 * A second cluster id means that the endpoints are misconfigured, or that the cluster lost its disks and was formed
 * anew. The client follows a new cluster only if no old node answers, the issuer is the same, and the tokens are higher.
 */
export class KnownCluster {
  id = "";
  issuer = "";
  appliedIndex = 0n;
  /** While this is false, calls must `verify` first. */
  verified = false;
  #lastToken = 0n;
  /** Final: no later call succeeds. */
  #conflict?: CallFailedError;
  #survey?: AbortController;

  constructor(
    private readonly endpoints: Endpoint[],
    private readonly requiredId: string | undefined,
    private readonly onReplaced: () => void,
  ) {}

  /** Learns from a response. Throws a retryable error if it does not come from the known cluster. */
  observe(endpoint: Endpoint, header: ResponseHeader | undefined): void {
    assertMember(endpoint, header);
    if (header.clusterId !== this.id) {
      this.verified = false;
      throw new StatusError(`${endpoint.address} belongs to cluster ${header.clusterId}`, status.UNAVAILABLE);
    }
    if (header.appliedIndex > this.appliedIndex) this.appliedIndex = header.appliedIndex;
  }

  observeToken(token: bigint): void {
    if (token > this.#lastToken) this.#lastToken = token;
  }

  /** Asks all endpoints for their cluster, and returns the first response. */
  async verify(timeoutMs: number): Promise<NodeStatus> {
    if (this.#conflict) throw this.#conflict;
    const nodes = await this.#askAll(timeoutMs);
    const { clusterId, issuer } = nodes[0].header;
    const conflict = (problem: string) => {
      const members = nodes.map((node) => `${node.endpoint.address} belongs to cluster ${node.header.clusterId}`);
      this.#conflict = new CallFailedError(`${problem}: ${members.join(", ")}`);
      return this.#conflict;
    };
    if (nodes.some((node) => node.header.clusterId !== clusterId))
      throw conflict("the endpoints belong to different clusters");
    if (this.requiredId && clusterId !== this.requiredId) throw conflict(`only cluster ${this.requiredId} may answer`);
    if (this.id && clusterId !== this.id) {
      if (issuer !== this.issuer) throw conflict(`the cluster after ${this.id} has another issuer`);
      const issuing = nodes.filter((node) => node.floor > 0n || node.lastToken > 0n);
      if (issuing.length === 0) throw new StatusError("the new cluster issues no tokens yet", status.UNAVAILABLE);
      if (issuing.every((node) => node.floor + (node.term << TOKEN_TERM_SHIFT) <= this.#lastToken)) {
        throw conflict(`the cluster after ${this.id} issues lower tokens`);
      }
      this.appliedIndex = 0n;
      this.onReplaced();
    }
    this.id = clusterId;
    this.issuer = issuer;
    this.verified = true;
    for (const node of nodes) {
      this.observe(node.endpoint, node.header);
      this.observeToken(node.lastToken);
    }
    return nodes[0];
  }

  close(): void {
    this.#survey?.abort(new ClientClosedError());
  }

  async #askAll(timeoutMs: number): Promise<[NodeStatus, ...NodeStatus[]]> {
    const survey = (this.#survey = new AbortController());
    setMaxListeners(this.endpoints.length, survey.signal);
    const nodes: NodeStatus[] = [];
    const errors: unknown[] = [];
    let grace: NodeJS.Timeout | undefined;
    const ask = async (endpoint: Endpoint) => {
      try {
        const response = await endpoint.attempt(Cluster.method.status, {}, { timeoutMs, signal: survey.signal });
        assertMember(endpoint, response.header);
        nodes.push({ ...response, header: response.header, endpoint });
        // Before the client leaves a cluster, its nodes get the full timeout.
        if (!this.id) grace ??= setTimeout(() => survey.abort(), GRACE_MS);
      } catch (error) {
        endpoint.failedAt = performance.now();
        errors.push(error);
      }
    };
    await Promise.all(this.endpoints.map(ask));
    clearTimeout(grace);
    const [first, ...others] = nodes;
    if (!first) throw errors.find((error) => !isRetryable(error)) ?? errors.at(-1);
    return [first, ...others];
  }
}

function assertMember({ address }: Endpoint, header: ResponseHeader | undefined): asserts header is ResponseHeader {
  if (header?.clusterId) return;
  throw new StatusError(`${address}: ${header?.whyNoPart || "the node is not part of a cluster"}`, status.UNAVAILABLE);
}
