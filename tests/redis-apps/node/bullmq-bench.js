// Adds JOBS empty jobs one by one, and then processes them, with CONCURRENCY in flight. Prints jobs a second.
const { Queue, Worker } = require("bullmq");
const { options, settled, strict } = require("./support");

const [jobs, concurrency] = [Number(process.env.JOBS), Number(process.env.CONCURRENCY)];

async function seconds(work) {
  const started = performance.now();
  await work();
  return (performance.now() - started) / 1000;
}

function add(queue) {
  let added = 0;
  const producer = async () => {
    while (added < jobs) await queue.add("job", { n: added++ });
  };
  return Promise.all(Array.from({ length: concurrency }, producer));
}

function drain(worker) {
  let completed = 0;
  return new Promise((resolve) => {
    worker.on("completed", () => ++completed === jobs && resolve());
    worker.run();
  });
}

async function main() {
  const queue = strict(new Queue(`bench-${Date.now()}`, options));
  const worker = strict(new Worker(queue.name, async () => {}, { ...options, concurrency, autorun: false }));
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const adding = await seconds(() => add(queue));
  const processing = await seconds(() => drain(worker));
  await settled(queue, jobs);
  await worker.close();
  await queue.obliterate();
  await queue.close();
  const [added, processed, both] = [adding, processing, adding + processing].map((time) => Math.round(jobs / time));
  console.log(`passed: jobs a second: ${added} added, ${processed} processed, ${both} overall`);
}

main();
