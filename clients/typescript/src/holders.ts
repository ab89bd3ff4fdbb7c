// The successive holders of a resource.

import { status } from "@grpc/grpc-js";

import { sleep } from "./clock.js";
import { Issuer, WatchEventKind, type WatchResponse } from "./gen/fencepost/v1/issuer_pb.js";
import { withJson } from "./json.js";
import { isRetryable, StatusError } from "./status.js";
import type { Transport } from "./transport.js";
import { DAY_MS } from "./validate.js";

const RESTART_PAUSE_MS = 250;
export const GRANT_ENDS = [
  WatchEventKind.RELEASED,
  WatchEventKind.EXPIRED,
  WatchEventKind.REVOKED,
  WatchEventKind.SUPERSEDED,
];
/** HISTORY_LOST, and a node's limit of watches. */
const RESTART_CODES = [status.OUT_OF_RANGE, status.RESOURCE_EXHAUSTED];

/** The holder of a resource, with the token of its grant. */
export interface CurrentHolder {
  readonly holder: string;
  readonly token: bigint;
}

type Report = (current: CurrentHolder | undefined) => void;

/** Reports the holder now and after each event, until `signal` aborts or the cluster refuses a call. */
export async function follow(
  transport: Transport,
  resource: string,
  signal: AbortSignal,
  report: Report,
): Promise<never> {
  let hasAnswered = false;
  for (;;) {
    try {
      const { grant, header } = await transport.call(Issuer.method.inspect, () => ({ resource }), { signal });
      hasAnswered = true;
      let current = grant?.token && { holder: grant.holder, token: grant.token.value };
      let after = { clusterId: header?.clusterId, index: header?.appliedIndex };
      report(current);
      const onMessage = ({ cursor, events }: WatchResponse) => {
        if (cursor) after = cursor;
        for (const { kind, holder, token } of events) {
          if (kind === WatchEventKind.GRANTED && token) current = { holder, token: token.value };
          else if (GRANT_ENDS.includes(kind) && token?.value === current?.token) current = undefined;
        }
        report(current);
      };
      const request = () => ({ what: { case: "resource" as const, value: resource }, after });
      await transport.call(Issuer.method.watch, request, { signal, waitMs: DAY_MS, onMessage });
    } catch (error) {
      const mayPass = isRetryable(error) || (error instanceof StatusError && RESTART_CODES.includes(error.code));
      if (!hasAnswered || !mayPass) throw error;
    }
    await sleep(RESTART_PAUSE_MS, signal);
  }
}

/** Yields each change that `run` reports. It keeps only the last one for a slow reader. */
export async function* changes(
  run: (report: Report, stop: AbortSignal) => Promise<never>,
): AsyncGenerator<CurrentHolder | undefined, void, undefined> {
  const stop = new AbortController();
  let latest: { current: CurrentHolder | undefined } | undefined;
  let returned: typeof latest;
  let failure: { error: unknown } | undefined;
  let wake = () => {};
  const report: Report = (current) => {
    latest = { current };
    wake();
  };
  run(report, stop.signal).catch((error: unknown) => {
    failure = { error };
    wake();
  });
  try {
    while (!failure) {
      if (latest && (!returned || latest.current?.token !== returned.current?.token)) {
        returned = latest;
        yield latest.current && withJson({ ...latest.current });
      } else {
        await new Promise<void>((resolve) => (wake = resolve));
      }
    }
    throw failure.error;
  } finally {
    stop.abort();
  }
}
