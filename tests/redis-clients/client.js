// ioredis through a failover. A plain client must count exactly; a cluster client within what it has sent.
const assert = require("assert");
const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const Redis = require("ioredis");

async function main([mode, port, stop]) {
  const name = `node-${mode}`;
  const server = { host: "127.0.0.1", port: Number(port) };
  const client = mode === "cluster" ? new Redis.Cluster([server]) : new Redis(server);
  client.on("error", (error) => assert.equal(mode, "cluster", error));
  const replies = await client.multi().zadd(`${name}:z`, 1.5, "a").zscore(`${name}:z`, "a").exec();
  assert.deepEqual(replies, [[null, 1], [null, "1.5"]]);

  const counts = Array(8).fill(0);
  let [acknowledged, errors, repeated] = [0, 0, 0];
  while (!fs.existsSync(stop)) {
    await sleep(5);
    const at = acknowledged % 8;
    const count = await client.incr(`${name}:${at}`).catch((error) => {
      assert.equal(mode, "cluster", error);
      errors += 1;
    });
    if (count === undefined) continue;
    assert(count > counts[at], "an acknowledged write was lost");
    repeated += count - counts[at] - 1;
    counts[at] = count;
    acknowledged += 1;
  }
  // One command was in flight on the peer that died, and a cluster client sends it again.
  assert(acknowledged > 0 && repeated <= (mode === "cluster" ? 1 : 0), `${repeated} repeated`);
  console.log(`ioredis, ${mode}: ${acknowledged} increments, ${errors} errors, ${repeated} repeated`);
  client.disconnect();
}

main(process.argv.slice(2));
