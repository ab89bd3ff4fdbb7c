// These tests fail. Jest's worker must be able to send their errors to its parent.

const { expect, test } = require("@jest/globals");
const { MemoryCluster } = require("fencepost/testing");

test("a loss", () => {
  const cluster = MemoryCluster.isolated();
  return cluster.client().hold("a", () => cluster.revoke("a"));
});

test("a comparison", () =>
  MemoryCluster.isolated()
    .client()
    .holdAll(["a"], (group) => expect(group).toBe(null)));
