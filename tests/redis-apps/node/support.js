// What the BullMQ programs share. run.sh sets REDIS_URL, and starts each program in an empty folder.
const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { isDeepStrictEqual } = require("node:util");

const { hostname, port } = new URL(process.env.REDIS_URL);
const options = { connection: { host: hostname, port: Number(port) } };

/** Milliseconds to wait for any one outcome. */
const PATIENCE = 45_000;

/** Ends the program at the first error of a queue or worker, which would otherwise try again. */
function strict(emitter) {
  return emitter.on("error", (error) => {
    console.error(error);
    process.exit(1);
  });
}

async function eventually(read, expected, patience = PATIENCE) {
  const deadline = Date.now() + patience;
  while (!isDeepStrictEqual(await read(), expected) && Date.now() < deadline) await sleep(20);
  assert.deepEqual(await read(), expected);
}

/** Waits until the queue has these numbers of finished jobs, and no others. */
function settled(queue, completed, failed = 0) {
  const counts = { completed, failed, waiting: 0, active: 0, delayed: 0, prioritized: 0, "waiting-children": 0 };
  return eventually(() => queue.getJobCounts(...Object.keys(counts)), counts);
}

module.exports = { PATIENCE, eventually, options, settled, strict };
