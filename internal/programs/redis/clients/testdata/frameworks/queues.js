// Exercises bee-queue and redis-semaphore, with their two sides on different servers.
'use strict';
const assert = require('node:assert/strict');
const Queue = require('bee-queue');
const Redis = require('ioredis');
const { Mutex, Semaphore } = require('redis-semaphore');

const servers = process.env.SERVERS.split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port), password: process.env.TOKEN };
});

async function checkQueue() {
  const producer = await new Queue('double', { redis: servers[0], isWorker: false }).ready();
  const worker = await new Queue('double', { redis: servers[1], activateDelayedJobs: true }).ready();
  const results = [];
  const finished = new Promise((resolve) => {
    producer.on('job succeeded', (id, result) => results.push(result) === 30 && resolve());
  });
  worker.process(4, async (job) => {
    if (job.options.retries > 0) throw new Error('first attempt');
    return 2 * job.data.n;
  });
  const jobs = Array.from({ length: 30 }, (_, n) => producer.createJob({ n }));
  jobs[0].retries(1);
  jobs[1].delayUntil(Date.now() + 1000);
  await Promise.all(jobs.map((job) => job.save()));
  await finished;
  assert.deepEqual(results.sort((a, b) => a - b), jobs.map((job) => 2 * job.data.n));
  assert.equal(await worker.checkStalledJobs(), 0);
  assert.deepEqual(await producer.checkHealth(), { waiting: 0, active: 0, succeeded: 30, failed: 0, delayed: 0, newestJob: 30 });
  assert.equal((await producer.getJobs('succeeded', { size: 100 })).length, 30);
}

async function checkSemaphore() {
  const clients = servers.map((server) => new Redis(server));
  const options = { acquireAttemptsLimit: 1, acquireTimeout: 60000, lockTimeout: 600000 };
  for (const [permits, create] of [[2, (c) => new Semaphore(c, 'pool', 2, options)], [1, (c) => new Mutex(c, 'job', options)]]) {
    const locks = clients.map(create);
    const acquired = await Promise.all(locks.map((lock) => lock.tryAcquire()));
    assert.equal(acquired.filter(Boolean).length, permits);
    await locks[acquired.indexOf(true)].release();
    assert.ok(await locks[acquired.indexOf(false)].tryAcquire());
  }
}

checkQueue().then(checkSemaphore).then(() => {
  console.log('verified');
  process.exit(0);
});
