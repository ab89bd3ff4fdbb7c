const { test } = require("@jest/globals");
const { Client } = require("fencepost");

test("many holds in a row", async () => {
  const client = new Client();
  for (let n = 0; n < 50; n++) await client.hold("a", () => {});
});
