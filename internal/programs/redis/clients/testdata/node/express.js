// Exercises express-session with connect-redis on node-redis, and rate-limiter-flexible on ioredis.
// clients_test.go describes the protocol of this program.
'use strict';
const assert = require('node:assert/strict');
const fs = require('node:fs');
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const express = require('express');
const session = require('express-session');
// connect-redis exports itself only to import, which ignores NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const Redis = require('ioredis');
const { RateLimiterRedis } = require('rate-limiter-flexible');
const { createClient, createSentinel } = require('redis');

const password = process.env.TOKEN || undefined;
const tls = process.env.CA_FILE ? { ca: fs.readFileSync(process.env.CA_FILE) } : undefined;
const addresses = (list) => list.split(',').map((a) => ({ host: a.split(':')[0], port: Number(a.split(':')[1]) }));

async function checkFeatures(client) {
  const limiter = new RateLimiterRedis({ storeClient: client, keyPrefix: 'node:limit', points: 2, duration: 3600 });
  await limiter.consume('user');
  assert.equal((await limiter.consume('user')).remainingPoints, 0);
  await assert.rejects(limiter.consume('user'), (refusal) => refusal.consumedPoints === 3);

  const socket = { ...addresses(process.env.SERVERS)[0], tls: Boolean(tls), ...tls, connectTimeout: 60000 };
  const other = await createClient({ socket, password, RESP: 3 }).connect();
  assert.deepEqual(await other.multi().hSet('node:hash', { a: 1 }).expire('node:hash', 3600).exec(), [1, 1]);
  assert.deepEqual({ ...(await other.hGetAll('node:hash')) }, { a: '1' });
  await other.close();
}

async function serve(store) {
  const app = express();
  app.set('env', 'test'); // do not print the errors of a failover
  app.use(session({ store, secret: 'test', resave: false, saveUninitialized: false }));
  app.post('/login/:user', (req, res, next) => {
    req.session.user = req.params.user;
    req.session.save((err) => (err ? next(err) : res.end()));
  });
  app.get('/user', (req, res) => res.end(req.session.user));
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

async function main() {
  const client = new Redis({
    name: 'mymaster', sentinels: addresses(process.env.SENTINELS), password,
    tls, sentinelTLS: tls, enableTLSForSentinelMode: Boolean(tls),
  });
  client.on('error', () => {}); // it reconnects by itself
  await checkFeatures(client);
  const socket = { tls: Boolean(tls), ...tls, connectTimeout: 60000 };
  const sentinel = createSentinel({
    name: 'mymaster', sentinelRootNodes: addresses(process.env.SENTINELS),
    nodeClientOptions: { socket, password }, sentinelClientOptions: { socket },
  });
  sentinel.on('error', () => {});
  const store = new RedisStore({ client: await sentinel.connect(), prefix: 'node:session:' });
  const url = await serve(store);

  let stop = false;
  process.stdin.on('end', () => { stop = true; }).resume();
  const cookies = new Map();
  for (let i = 0; !stop; i++) {
    const response = await fetch(`${url}/login/user${i}`, { method: 'POST' });
    await response.text();
    const stored = await client.set(`node:user${i}`, i).then(() => true, () => false); // a demoted site refuses it
    if (response.ok && stored) {
      cookies.set(`user${i}`, response.headers.get('set-cookie').split(';')[0]);
      console.log('ack');
    }
    await sleep(10);
  }
  for (const [user, cookie] of cookies) {
    assert.equal(await (await fetch(`${url}/user`, { headers: { cookie } })).text(), user);
    assert.equal(`user${await client.get(`node:${user}`)}`, user);
  }
  assert.ok((await store.length()) >= cookies.size); // by SCAN
  console.log('verified', cookies.size);
  process.exit(0);
}

main();
