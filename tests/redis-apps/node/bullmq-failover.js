// Keeps up to 200 jobs in flight, until there were JOBS of them and the file `stop` exists. None may be lost.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Queue, Worker } = require("bullmq");
const { PATIENCE, eventually, options, settled, strict } = require("./support");

const ran = new Set();
let runs = 0;

async function square({ data: { n } }) {
  fs.appendFileSync("ran", `${n}\n`);
  ran.add(n);
  runs += 1;
  return n * n;
}

async function main() {
  const queue = strict(new Queue("failover", options));
  const workers = [1, 2].map(() => strict(new Worker("failover", square, { ...options, concurrency: 10 })));
  const ids = [];
  while (ids.length < Number(process.env.JOBS) || !fs.existsSync("stop")) {
    const batch = Array.from({ length: 10 }, (_, at) => queue.add("square", { n: ids.length + at }));
    ids.push(...(await Promise.all(batch)).map((job) => job.id));
    await eventually(() => ids.length - ran.size < 200, true, 2 * PATIENCE);
  }
  await eventually(() => [...ids.keys()].filter((n) => !ran.has(n)), [], 2 * PATIENCE);
  await settled(queue, ids.length);
  for (const [n, id] of ids.entries()) assert.equal((await queue.getJob(id))?.returnvalue, n * n, `job ${id}`);
  await Promise.all([...workers, queue].map((each) => each.close()));
  console.log(`passed: ${ids.length} jobs, none lost, ${runs - ids.length} repeated`);
}

main();
