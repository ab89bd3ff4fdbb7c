import { MemoryCluster } from "fencepost/testing";

async function main() {
  const client = MemoryCluster.isolated().client();
  {
    await using lease = await client.acquire("a");
    console.log(lease.resource);
  }
  console.log((await client.inspect("a")).grant);
}

void main();
