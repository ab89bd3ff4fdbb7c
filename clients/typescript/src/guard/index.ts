// Guards refuse writes with stale fencing tokens, from any lock service. This module loads no other package.

export { FencepostError, InvalidArgumentError } from "../errors.js";
export { RowNotFoundError, StaleTokenError } from "./errors.js";
export { fencingHeaders, type Fence } from "./headers.js";
export { fenceOf, fencing, staleTokenHandler, type FencingOptions } from "./middleware.js";
export { GuardedTable, type Queryable, type RowWrite } from "./table.js";
