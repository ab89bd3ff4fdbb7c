export default { test: { include: ["programs/*.vitest.mjs"], testTimeout: 60_000 } };
