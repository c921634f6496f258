// Exercises the features of BullMQ.
'use strict';
const assert = require('node:assert/strict');
const { FlowProducer, Queue, QueueEvents, Relay, Worker } = require('bullmq');
const { connection, until, verify } = require('./connection');

// open returns a queue with a worker and its events. Any error of theirs ends the program.
async function open(name, handler, workerOptions, queueOptions) {
  const parts = {
    queue: new Queue(name, { connection, ...queueOptions }),
    events: new QueueEvents(name, { connection, lastEventId: '0' }),
    worker: new Worker(name, handler, { connection, ...workerOptions }),
  };
  for (const part of Object.values(parts)) {
    part.on('error', (error) => { console.error(error); process.exit(1); });
    await part.waitUntilReady();
  }
  return parts;
}

async function events() {
  const { queue, events } = await open('events', async (job) => {
    await job.updateProgress(50);
    await job.log('halfway');
    return { double: 2 * job.data.n };
  }, { name: 'doubler' });
  const seen = [];
  for (const name of ['added', 'waiting', 'active', 'progress', 'completed']) events.on(name, () => seen.push(name));
  const job = await queue.add('double', { n: 21 });
  assert.deepEqual(await job.waitUntilFinished(events), { double: 42 });
  await until(() => seen.includes('completed'));
  assert.deepEqual(seen, ['added', 'waiting', 'active', 'progress', 'completed']);
  assert.deepEqual((await queue.getJobLogs(job.id)).logs, ['halfway']);
  assert.match((await queue.getWorkers())[0].rawname, /doubler$/);

  const latecomer = new QueueEvents('events', { connection }); // it starts at $
  let heard = false;
  latecomer.on('completed', ({ jobId }) => { heard = true; assert.notEqual(jobId, job.id); });
  await until(async () => (await queue.add('double', { n: 1 })) && heard);
}

async function delaysAndPriorities() {
  const order = [];
  const { queue, events } = await open('order', async (job) => { order.push(job.name); });
  await queue.pause();
  await queue.addBulk([3, 1, 2].map((priority) => ({ name: `p${priority}`, data: {}, opts: { priority } })));
  await queue.resume();
  await until(() => order.length === 3);
  const never = await queue.add('promoted', {}, { delay: 3600000 });
  const late = await queue.add('late', {}, { delay: 700 });
  await late.waitUntilFinished(events);
  assert.ok((await queue.getJob(late.id)).processedOn >= late.timestamp + 700);
  await never.promote();
  await never.waitUntilFinished(events);
  assert.deepEqual(order, ['p1', 'p2', 'p3', 'late', 'promoted']);
}

async function retries() {
  const { queue, events } = await open('retries', async (job) => {
    if (job.attemptsMade < 2) throw new Error('not yet');
    return job.attemptsMade;
  });
  const patient = await queue.add('patient', {}, { attempts: 3, backoff: { type: 'exponential', delay: 50 } });
  assert.equal(await patient.waitUntilFinished(events), 2);
  const hasty = await queue.add('hasty', {}, { attempts: 2 });
  await assert.rejects(hasty.waitUntilFinished(events), /not yet/);
  await queue.retryJobs();
  await until(async () => (await hasty.getState()) === 'completed');
}

async function flows() {
  const { events } = await open('sums', async (job) => {
    return Object.values(await job.getChildrenValues()).reduce((sum, n) => sum + n, job.data.n);
  }, { concurrency: 4 });
  const node = (n, ...children) => ({ name: 'sum', queueName: 'sums', data: { n }, children });
  const tree = await new FlowProducer({ connection }).add(node(1, node(10, node(100), node(1000)), node(10000)));
  assert.equal(await tree.job.waitUntilFinished(events), 11111);
}

async function schedulers() {
  const runs = { every: 0, cron: 0 };
  const { queue } = await open('schedule', async (job) => { runs[job.name]++; });
  await queue.upsertJobScheduler('every', { every: 200, limit: 3 });
  await queue.upsertJobScheduler('cron', { pattern: '* * * * * *' });
  await until(() => runs.every >= 3 && runs.cron >= 2);
  assert.ok(await queue.removeJobScheduler('cron'));
  assert.equal(runs.every, 3);
  assert.ok(!(await queue.getJobSchedulers()).some((scheduler) => scheduler.key === 'cron'));
}

async function limitsAndCleanup() {
  const limiter = { max: 100, duration: 200 };
  const { queue, worker } = await open('cleanup', async () => {}, { concurrency: 10, limiter }, { streams: { events: { maxLen: 100 } } });
  let completed = 0;
  worker.on('completed', () => completed++);
  const first = await queue.add('once', {}, { delay: 3600000, deduplication: { id: 'once' } });
  assert.equal((await queue.add('once', {}, { deduplication: { id: 'once' } })).id, first.id);
  await queue.addBulk(Array.from({ length: 300 }, () => ({ name: 'brief', data: {}, opts: { removeOnComplete: 20 } })));
  await until(() => completed === 300);
  assert.deepEqual(await queue.getJobCounts('completed', 'delayed'), { completed: 20, delayed: 1 });
  const redis = new (require('ioredis'))(connection);
  assert.ok((await redis.xlen('bull:cleanup:events')) < 250);
  assert.equal((await queue.clean(0, 100, 'completed')).length, 20);
  await worker.close();
  await queue.obliterate();
  assert.deepEqual(await redis.keys('bull:cleanup:[0-9e]*'), []);
}

async function relay() {
  const [sender, receiver] = [new Relay({ connection }), new Relay({ connection })];
  const received = [];
  for (const node of [sender, receiver]) node.on('error', assert.ifError);
  await receiver.subscribe('orders.*', ({ topic, data }) => { received.push([topic, data]); });
  await sender.publish('other.paid', 1);
  await sender.publish('orders.paid', 2);
  await until(() => received.length > 0);
  assert.deepEqual(received, [['orders.paid', 2]]);
  assert.equal((await sender.getSubscriptions()).length, 1);
  assert.equal((await sender.getCounts()).nodes, 2);
  await Promise.all([sender.close(), receiver.close()]);
}

verify(events, delaysAndPriorities, retries, flows, schedulers, limitsAndCleanup, relay);
