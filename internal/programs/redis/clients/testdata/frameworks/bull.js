// Exercises Bull.
'use strict';
const assert = require('node:assert/strict');
const Queue = require('bull');
const { connection, until, verify } = require('./connection');

function open(name) {
  return new Queue(name, { redis: connection }).on('error', (error) => { console.error(error); process.exit(1); });
}

async function jobs() {
  const producer = open('double');
  const heard = [];
  await producer.on('global:completed', (id) => heard.push(id)).isReady();
  open('double').process(4, async (job) => {
    if (job.opts.attempts > job.attemptsMade + 1) throw new Error('not yet');
    await job.progress(50);
    return 2 * job.data.n;
  });
  const options = [{ attempts: 3, backoff: 50 }, { delay: 500 }, { priority: 1 }, { lifo: true }];
  const added = await Promise.all(Array.from({ length: 50 }, (_, n) => producer.add({ n }, options[n])));
  for (const job of added) assert.equal(await job.finished(), 2 * job.data.n);
  await until(() => heard.length >= 50);
  assert.deepEqual(heard.sort(), added.map((job) => job.id).sort());
  assert.deepEqual(await producer.getJobCounts(), { waiting: 0, active: 0, completed: 50, failed: 0, delayed: 0, paused: 0 });
  assert.equal((await producer.getWorkers()).length, 1);
  assert.equal((await producer.clean(0)).length, 50);
}

async function repeats() {
  const queue = open('repeat');
  let runs = 0;
  queue.process(async () => { runs++; });
  await queue.add({}, { repeat: { every: 200, limit: 3 } });
  await until(() => runs === 3);
  await queue.obliterate({ force: true });
}

verify(jobs, repeats);
