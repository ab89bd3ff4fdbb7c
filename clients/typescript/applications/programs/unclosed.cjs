const grpc = require("@grpc/grpc-js");
const { expect, jest: mocks, test } = require("@jest/globals");
const { Client } = require("fencepost");

test("holds in a row, until their stream has a response", async () => {
  const { mock } = mocks.spyOn(grpc.Client.prototype, "makeBidiStreamRequest");
  const hasOpened = () => mock.results.at(-1)?.value.readableDidRead;
  const client = new Client();
  for (let n = 0; n < 2000 && !hasOpened(); n++) await client.hold("a", () => {});
  expect(hasOpened()).toBe(true);
});
