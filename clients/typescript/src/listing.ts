// The grants under a prefix, which a node returns in pages.

import type { ListResponse } from "./gen/fencepost/v1/issuer_pb.js";
import { withJson } from "./json.js";

/** A node weighs a List by the size that it asks for, and most prefixes need only one small page. */
const FIRST_PAGE_SIZE = 100;
const PAGE_SIZE = 1000;

/** A lock that was held when its page of a list was read. */
export interface LiveGrant {
  readonly resource: string;
  readonly holder: string;
  readonly token: bigint;
}

/** Yields the pages of one List. It reads each only when the caller asks for it. */
export async function* pages(
  read: (pageToken: string) => Promise<ListResponse>,
): AsyncGenerator<ListResponse, void, undefined> {
  let pageToken = "";
  do {
    const page = await read(pageToken);
    yield page;
    pageToken = page.nextPageToken;
  } while (pageToken);
}

/** Yields the grants of all pages. */
export async function* liveGrants(
  read: (page: { pageToken: string; pageSize: number }) => Promise<ListResponse>,
): AsyncGenerator<LiveGrant, void, undefined> {
  const readPage = (pageToken: string) => read({ pageToken, pageSize: pageToken ? PAGE_SIZE : FIRST_PAGE_SIZE });
  for await (const { grants } of pages(readPage)) {
    for (const { resource, holder, token } of grants) {
      if (token) yield withJson({ resource, holder, token: token.value });
    }
  }
}
