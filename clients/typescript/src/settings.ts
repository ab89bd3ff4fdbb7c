// The options of a client, completed from the environment and checked.

import { isIPv6 } from "node:net";
import { hostname } from "node:os";

import { InvalidArgumentError } from "./errors.js";
import type { Listener } from "./events.js";
import { checkCallback, checkOptions, validDuration, validName } from "./validate.js";

/** An option that is not set comes from the variable in its comment. */
export interface ClientOptions {
  /** All nodes, as `host:port`. `FENCEPOST_ENDPOINTS`; by default those of `fencepost dev`. */
  endpoints?: string | readonly string[] | undefined;
  /**
   * How long a call tries to reach the cluster, in addition to its wait. `FENCEPOST_TIMEOUT`; by default 10 s.
   * The time in the client's queue postpones a call's deadline, as long as the cluster completes the calls ahead of it.
   */
  timeoutMs?: number | undefined;
  /** The only cluster to accept. The first call then waits for no far or dead endpoint. `FENCEPOST_CLUSTER_ID`. */
  clusterId?: string | undefined;
  /** Holder names are its first 44 characters, ":" and a random end. `FENCEPOST_HOLDER`; by default `user@host:pid`. */
  holder?: string | undefined;
  /** Turns on TLS, and trusts only the CAs in this PEM file. `FENCEPOST_CA`. */
  caFile?: string | undefined;
  /** A PEM file with the client certificate. `FENCEPOST_CERT`. */
  certFile?: string | undefined;
  /** A PEM file with the key of the certificate. `FENCEPOST_KEY`. */
  keyFile?: string | undefined;
  /** A file with an access token. `FENCEPOST_ACCESS_TOKEN_FILE`. */
  accessTokenFile?: string | undefined;
  /** Makes a call for each request, and never opens a stream for many. `FENCEPOST_SINGLE_CALLS`; by default false. */
  singleCalls?: boolean | undefined;
  /** Also uses the members that join later, unless the endpoints are proxies. `FENCEPOST_FOLLOW_MEMBERS`; by default true. */
  followMembers?: boolean | undefined;
  /** Receives the events of this client, in order. It shares the event loop with the renewals, so it must not block. */
  listener?: Listener | undefined;
}

interface TlsFiles {
  caFile: string;
  certFile?: string;
  keyFile?: string;
  accessTokenFile?: string;
}

export interface Settings {
  endpoints: string[];
  timeoutMs: number;
  holder: string;
  singleCalls: boolean;
  followMembers: boolean;
  clusterId?: string;
  tls?: TlsFiles;
  listener?: Listener;
}

const DEV_ENDPOINTS = "127.0.0.1:7100,127.0.0.1:7101,127.0.0.1:7102";
const UNITS_MS: [RegExp, number][] = [
  [/^(ms|msec|millis)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/, 3_600_000],
  [/^(d|days?)$/, 86_400_000],
];

export function resolveSettings(options: ClientOptions, env: Record<string, string | undefined>): Settings {
  checkOptions(options, [
    "endpoints",
    "timeoutMs",
    "clusterId",
    "holder",
    "caFile",
    "certFile",
    "keyFile",
    "accessTokenFile",
    "singleCalls",
    "followMembers",
    "listener",
  ]);
  const variable = (name: string) => env[name]?.trim() || undefined;
  const flag = (name: string, otherwise: string) => parseFlag(name, variable(name) ?? otherwise);
  const {
    endpoints = variable("FENCEPOST_ENDPOINTS") ?? DEV_ENDPOINTS,
    timeoutMs = parseTimeout(variable("FENCEPOST_TIMEOUT") ?? "10s"),
    clusterId = variable("FENCEPOST_CLUSTER_ID"),
    holder = variable("FENCEPOST_HOLDER") ?? processName(variable("USER") ?? variable("LOGNAME") ?? "node"),
    caFile = variable("FENCEPOST_CA"),
    certFile = variable("FENCEPOST_CERT"),
    keyFile = variable("FENCEPOST_KEY"),
    accessTokenFile = variable("FENCEPOST_ACCESS_TOKEN_FILE"),
    singleCalls = flag("FENCEPOST_SINGLE_CALLS", "false"),
    followMembers = flag("FENCEPOST_FOLLOW_MEMBERS", "true"),
    listener,
  } = options;

  checkCallback("listener", listener);
  if (typeof singleCalls !== "boolean") throw new InvalidArgumentError("singleCalls", "must be true or false");
  if (typeof followMembers !== "boolean") throw new InvalidArgumentError("followMembers", "must be true or false");
  if (clusterId !== undefined && !/^[\da-f]{32}$/i.test(clusterId)) {
    throw new InvalidArgumentError("clusterId", "must be 32 hexadecimal digits");
  }
  if (certFile && !keyFile) throw new InvalidArgumentError("keyFile", "is required with a certificate");
  if (keyFile && !certFile) throw new InvalidArgumentError("certFile", "is required with a key");
  if ((certFile || accessTokenFile) && !caFile) {
    throw new InvalidArgumentError("caFile", "is required with a certificate or an access token");
  }
  return {
    endpoints: parseEndpoints(endpoints, caFile !== undefined),
    timeoutMs: validDuration("timeoutMs", timeoutMs, 1),
    holder: validName("holder", holder),
    singleCalls,
    followMembers,
    listener,
    clusterId: clusterId?.toLowerCase(),
    tls: caFile === undefined ? undefined : { caFile, certFile, keyFile, accessTokenFile },
  };
}

function parseEndpoints(list: string | readonly string[], hasCa: boolean): string[] {
  const texts = [list]
    .flat()
    .join(",")
    .split(",")
    .map((text) => text.trim());
  const endpoints = new Set(texts.filter(Boolean).map((text) => parseEndpoint(text, hasCa)));
  if (endpoints.size === 0) throw new InvalidArgumentError("endpoints", "must name at least one node");
  return [...endpoints];
}

/** Returns a setting for an error, unless it may be a misplaced token or key. */
function hideSecret(text: string): string {
  return /[\w+/]{32}/.test(text) ? "<hidden>" : text;
}

function parseEndpoint(text: string, hasCa: boolean): string {
  // A URL may have a password before its host.
  const shown = hideSecret(text.slice(text.lastIndexOf("@") + 1)).slice(0, 300);
  const refusal = (advice: string) => new InvalidArgumentError("endpoints", `contains "${shown}": ${advice}`);
  if (text.startsWith("https://") && !hasCa) throw refusal("this needs TLS, so set caFile or FENCEPOST_CA");
  const [, host, ipv6, digits] = /^(?:https?:\/\/)?([\w.-]{1,253}|\[(.+)\]):(\d+)\/?$/.exec(text) ?? [];
  const port = Number(digits);
  if (port >= 1 && port <= 65_535 && (!ipv6 || isIPv6(ipv6))) return `${host}:${port}`;
  throw refusal("write host:port, with a port from 1 to 65535");
}

/** Whether `text` is a valid endpoint in the form `host:port`. */
export function isEndpoint(text: string): boolean {
  try {
    return parseEndpoint(text, false) === text;
  } catch {
    return false;
  }
}

function parseTimeout(text: string): number {
  let ms = 0;
  const rest = text.replace(/([\d.]+)\s*([a-z]+)\s*/g, (_, count: string, unit: string) => {
    ms += Number(count) * (UNITS_MS.find(([names]) => names.test(unit))?.[1] ?? NaN);
    return "";
  });
  if (rest || Number.isNaN(ms))
    throw new InvalidArgumentError("FENCEPOST_TIMEOUT", "must be a duration with a unit, such as 500ms or 30s");
  return validDuration("FENCEPOST_TIMEOUT", ms, 1);
}

function parseFlag(name: string, text: string): boolean {
  if (/^(true|1|false|0)$/i.test(text)) return /^(true|1)$/i.test(text);
  throw new InvalidArgumentError(name, `must be true, 1, false or 0, but is "${hideSecret(text)}"`);
}

function processName(user: string): string {
  const clean = (text: string) => text.replace(/[^!-~]/g, "").slice(0, 16);
  return `${clean(user)}@${clean(hostname())}:${process.pid}`;
}
