import { Client, FencepostError } from "fencepost";
import { StaleTokenError } from "fencepost/guard";
import { MemoryCluster } from "fencepost/testing";

const holds = [new Client(), MemoryCluster.isolated().client()].map((client) =>
  client.hold("a", ({ token }) => typeof token),
);
Promise.all(holds).then((types) => {
  console.log(types.join(), new StaleTokenError(1n, 2n) instanceof FencepostError, "require" in globalThis);
});
