// Runs BullMQ jobs. Each line of input is a number of jobs to add, and each completed event prints "ack". At the end of the
// input, it checks that every job has completed exactly once. CONCURRENCY is that of the worker and of the producer, and
// MAX_EVENTS the length of the stream of events.
'use strict';
const assert = require('node:assert/strict');
const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');
const Redis = require('ioredis');
const { connection, until } = require('./connection');

const concurrency = Number(process.env.CONCURRENCY);
const maxLen = Number(process.env.MAX_EVENTS);
const completions = new Map();
let runs = 0;

const queue = new Queue('load', { connection, streams: { events: { maxLen } } });
const events = new QueueEvents('load', { connection, lastEventId: '0' });
// A job whose delivery was lost returns to the queue once its lock has expired.
const recovery = { lockDuration: 10000, stalledInterval: 2000, maxStalledCount: 10 };
const worker = new Worker('load', async (job) => { runs++; return job.data.n; }, { connection, concurrency, ...recovery });
for (const part of [queue, events, worker]) part.on('error', (error) => console.log('error:', error.message.slice(0, 100)));
events.on('completed', ({ jobId, returnvalue }) => {
  assert.equal(jobId, `job-${returnvalue}`);
  completions.set(jobId, (completions.get(jobId) ?? 0) + 1);
  console.log('ack');
});

// add can repeat a command whose outcome is unknown, because the job has its own ID.
async function add(n) {
  for (;;) {
    try {
      return await queue.add('work', { n }, { jobId: `job-${n}`, attempts: 10 });
    } catch (error) {
      console.log('adding again:', error.message.slice(0, 100));
      await sleep(100);
    }
  }
}

// storedCompletions returns the job of each completed event in the stream.
async function storedCompletions() {
  const redis = new Redis(connection);
  const jobs = [];
  for (let page, from = '-'; (page = await redis.xrange('bull:load:events', from, '+', 'COUNT', 1000)).length > 0;) {
    for (const [id, fields] of page) {
      if (fields[1] === 'completed') jobs.push(fields[3]);
      from = `(${id}`;
    }
  }
  return jobs;
}

async function main() {
  let total = 0;
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const end = total + Number(line);
    await Promise.all(Array.from({ length: concurrency }, async () => {
      while (total < end) await add(total++);
    }));
  }
  await until(() => completions.size >= total);
  await worker.close();
  const all = Array.from({ length: total }, (_, n) => `job-${n}`).sort();
  assert.deepEqual([...completions].filter(([, times]) => times !== 1), []);
  assert.deepEqual([...completions.keys()].sort(), all);
  assert.deepEqual(await queue.getJobCounts('completed', 'failed', 'active', 'wait', 'delayed'),
    { completed: total, failed: 0, active: 0, wait: 0, delayed: 0 });
  if (maxLen > 10 * total) assert.deepEqual((await storedCompletions()).sort(), all);
  console.log(`${runs} runs of the handler\nverified ${total}`);
  process.exit(0);
}

main();
