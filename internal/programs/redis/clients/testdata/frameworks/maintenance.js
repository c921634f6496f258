// Runs the maintenance calls of BullMQ or Bull, as the first argument says, on JOBS kept jobs each. It uses the first of SERVERS.
'use strict';
const assert = require('node:assert/strict');
const Bull = require('bull');
const { Queue, Worker } = require('bullmq');
const Redis = require('ioredis');
const { until, verify } = require('./connection');

const jobs = Number(process.env.JOBS);
// A worker must remove its backlog before the lock of its job expires.
const backlog = Math.min(jobs, 15000);
const lockDuration = Number(process.env.LOCK_MS ?? 30000);
const [host, port] = process.env.SERVERS.split(',')[0].split(':');
const connection = { host, port: Number(port), db: 1 };
const redis = new Redis(connection);

// clone is much faster than running that many jobs.
const clone = `local fields = redis.call('hgetall', ARGV[1] .. 'model')
for id = tonumber(ARGV[2]), tonumber(ARGV[3]) do
  redis.call('hset', ARGV[1] .. id, unpack(fields))
  if redis.call('type', KEYS[1]).ok == 'list' then redis.call('lpush', KEYS[1], id)
  else redis.call('zadd', KEYS[1], redis.call('zscore', KEYS[1], 'model'), id) end
end`;

// keep adds copies of the job "model" to its state, until that has so many jobs.
async function keep(queue, state, count = jobs) {
  const prefix = `bull:${queue.name}:`;
  for (let first = 1; first < count; first += 500) await redis.eval(clone, 1, prefix + state, prefix, first, Math.min(first + 499, count - 1));
  await redis.set(prefix + 'id', count);
}

async function timed(name, call) {
  const began = Date.now();
  const result = await call();
  console.log(`${name} took ${Date.now() - began} ms`);
  return result;
}

// keysOf retries as a client should: a bulk call is acknowledged once it is decided, and reads wait until its groups have applied it.
async function keysOf(queue) {
  const began = Date.now();
  for (;;) {
    try {
      return await redis.keys(`bull:${queue.name}:*`);
    } catch (error) {
      if (!error.message.startsWith('CLUSTERDOWN') || Date.now() - began > 60_000) throw error;
      console.log(`KEYS is still unavailable after ${Date.now() - began} ms`);
    }
  }
}

const jobKeys = async (queue) => (await keysOf(queue)).filter((key) => /:(\d+|model)$/.test(key));

function outcome(job) {
  if (job.data.fails) throw new Error('declined');
  return { sent: true };
}

// bullMQWith returns a queue with so many jobs in a state.
async function bullMQWith(name, state, count) {
  const queue = new Queue(name, { connection });
  await queue.add('mail', { to: 'ada@example.org', fails: state === 'failed' }, { jobId: 'model', delay: state === 'delayed' ? 3600_000 : 0 });
  if (state !== 'delayed') {
    const worker = new Worker(name, async (job) => outcome(job), { connection });
    await until(async () => await queue.getJobState('model') === state);
    await worker.close();
  }
  await keep(queue, state, count);
  return queue;
}

// completesOnce checks the new jobs of a queue whose workers keep only 100 jobs.
async function completesOnce(queue, add, runs) {
  const added = 60;
  await timed('removeOnComplete', async () => {
    for (let n = 0; n < added; n++) await add(n);
    await until(async () => await queue.getWaitingCount() + await queue.getActiveCount() === 0);
  });
  assert.deepEqual(runs.toSorted((a, b) => a - b), [...Array(added).keys()]);
  assert.deepEqual([await queue.getCompletedCount(), await queue.getFailedCount(), (await jobKeys(queue)).length], [100, 0, 100]);
}

const bullmq = [
  async function removeOnComplete() {
    const queue = await bullMQWith('trim', 'completed', backlog);
    const runs = [];
    const worker = new Worker('trim', async (job) => { runs.push(job.data.n); }, { connection, concurrency: 5, lockDuration, removeOnComplete: { count: 100 } });
    worker.on('error', assert.ifError);
    await completesOnce(queue, (n) => queue.add('mail', { n }, { attempts: 3 }), runs);
    await worker.close();
  },
  async function clean() {
    const queue = await bullMQWith('clean', 'completed');
    assert.equal((await timed('clean', () => queue.clean(0, 0))).length, jobs);
    assert.deepEqual(await jobKeys(queue), []);
  },
  async function promoteAndDrain() {
    const queue = await bullMQWith('drain', 'delayed');
    await timed('promoteJobs', () => queue.promoteJobs());
    assert.equal(await queue.getWaitingCount(), jobs);
    await timed('drain', () => queue.drain());
    assert.deepEqual(await jobKeys(queue), []);
  },
  async function retryAndObliterate() {
    const queue = await bullMQWith('retry', 'failed');
    await timed('retryJobs', () => queue.retryJobs());
    assert.deepEqual([await queue.getWaitingCount(), await queue.getFailedCount()], [jobs, 0]);
    await timed('obliterate', () => queue.obliterate());
    assert.deepEqual(await jobKeys(queue), []);
  },
];

// bullWith is bullMQWith for Bull.
async function bullWith(name, state, count) {
  const worker = new Bull(name, { redis: connection });
  const model = await worker.add({ to: 'ada@example.org', fails: state === 'failed' }, { jobId: 'model', delay: state === 'delayed' ? 3600_000 : 0 });
  if (state !== 'delayed') worker.process(async (job) => outcome(job));
  await until(async () => await model.getState() === state);
  await worker.close();
  const queue = new Bull(name, { redis: connection, settings: { lockDuration } });
  queue.on('error', assert.ifError);
  await keep(queue, state, count);
  return queue;
}

const bull = [
  async function removeOnComplete() {
    const queue = await bullWith('trim', 'completed', backlog);
    const runs = [];
    queue.process(5, async (job) => { runs.push(job.data.n); });
    await completesOnce(queue, (n) => queue.add({ n }, { attempts: 3, removeOnComplete: 100 }), runs);
    await queue.close();
  },
  async function clean() {
    const queue = await bullWith('clean', 'completed');
    assert.equal((await timed('clean', () => queue.clean(0))).length, jobs);
    assert.deepEqual(await jobKeys(queue), []);
  },
  async function promoteAndEmpty() {
    const queue = await bullWith('drain', 'delayed');
    await timed('promote', async () => { // Bull has no call for all jobs
      for (let page; (page = await queue.getDelayed(0, 999)).length > 0;) await Promise.all(page.map((job) => job.promote()));
    });
    assert.equal(await queue.getWaitingCount(), jobs);
    await timed('empty', async () => (await queue.empty()).forEach(([error]) => assert.ifError(error)));
    assert.deepEqual(await jobKeys(queue), []);
  },
  async function retryAndObliterate() {
    const queue = await bullWith('retry', 'failed');
    await timed('retryJobs', () => queue.retryJobs());
    assert.deepEqual([await queue.getWaitingCount(), await queue.getFailedCount()], [jobs, 0]);
    await timed('obliterate', () => queue.obliterate());
    assert.deepEqual(await jobKeys(queue), []);
  },
];

verify(...{ bullmq, bull }[process.argv[2]]);
