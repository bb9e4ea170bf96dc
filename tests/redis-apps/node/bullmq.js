// BullMQ with its default prefix, which has no hash tag. Its scripts touch keys that they do not declare.
const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { PATIENCE, options, settled, strict } = require("./support");

const ran = [];
const handlers = {
  async square(job) {
    ran.push(job.data.n);
    await job.updateProgress(100);
    return job.data.n ** 2;
  },
  async flaky(job) {
    if (job.attemptsMade < 2) throw new Error("planned");
    return job.attemptsMade;
  },
  async broken() {
    throw new Error("planned");
  },
  async total(job) {
    return Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value);
  },
};

async function main() {
  const queue = strict(new Queue("jobs", options));
  const events = strict(new QueueEvents("jobs", options));
  const flows = strict(new FlowProducer(options));
  await events.waitUntilReady();
  const result = (job) => job.waitUntilFinished(events, PATIENCE);

  // These are added before the worker starts, so that their order is known.
  const jobs = await queue.addBulk([0, 1, 2].map((n) => ({ name: "square", data: { n } })));
  for (const n of [5, 3, 6, 4]) jobs[n] = await queue.add("square", { n }, { priority: n });
  const worker = strict(new Worker("jobs", (job) => handlers[job.name](job), options));
  assert.deepEqual(await Promise.all(jobs.map(result)), [0, 1, 4, 9, 16, 25, 36]);

  const delayed = await queue.add("square", { n: 7 }, { delay: 1500 });
  assert.equal(await result(delayed), 49);
  const stored = await queue.getJob(delayed.id);
  assert(stored.processedOn - stored.timestamp >= 1500, "the delayed job ran early");
  assert.deepEqual([stored.returnvalue, stored.progress], [49, 100]);

  assert.equal(await result(await queue.add("flaky", {}, { attempts: 3, backoff: 200 })), 2);
  const failure = await queue.add("broken", {});
  await assert.rejects(result(failure), /planned/);
  assert.equal(await failure.getState(), "failed");

  const children = [8, 9].map((n) => ({ name: "square", queueName: "jobs", data: { n } }));
  assert.equal(await result((await flows.add({ name: "total", queueName: "jobs", children })).job), 145);

  await settled(queue, 12, 1);
  assert.deepEqual(ran, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  assert.equal((await queue.getWorkers()).length, 1);
  await worker.close();
  await queue.obliterate();
  await settled(queue, 0);
  await Promise.all([queue, events, flows].map((each) => each.close()));
  console.log(`passed: BullMQ ${require("bullmq/package.json").version}`);
}

main();
