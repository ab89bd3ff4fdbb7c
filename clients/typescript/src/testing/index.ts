// A cluster in memory, for the tests of programs that use locks.

import { endLoading } from "../bundling.js";

export { MemoryCluster } from "./memory-cluster.js";
export type { MemoryClusterOptions } from "./memory-cluster.js";

endLoading();
