// Exercises Socket.IO's streams adapter, with two of its servers on different servers of the cluster.
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { createAdapter } = require('@socket.io/redis-streams-adapter');
const Redis = require('ioredis');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');
const { until, verify } = require('./connection');

const addresses = process.env.SERVERS.split(',');
const password = process.env.TOKEN;
let first, second, client;
const received = [];

async function serve(redis) {
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const io = new Server(http, { adapter: createAdapter(redis, { maxLen: 200 }), connectionStateRecovery: {} });
  io.on('connection', (socket) => socket.join('news'));
  return Object.assign(io, { url: `http://127.0.0.1:${http.address().port}` });
}

async function broadcasts() {
  first = await serve(new Redis(`redis://${addresses[0]}`, { password }));
  second = await serve(await createClient({ url: `redis://${addresses[1]}`, password }).connect());
  client = connect(second.url, { reconnection: false, transports: ['websocket'] });
  client.on('number', (n) => received.push(n));
  let joined = false;
  client.on('hello', () => { joined = true; });
  await until(() => first.to('news').emit('hello') && joined);
  for (let n = 0; n < 500; n++) {
    first.to('news').emit('number', n);
    if (n % 50 === 49) await until(() => received.length > n); // the stream keeps only 200
  }
  assert.deepEqual(received, Array.from({ length: 500 }, (_, n) => n));
  first.emit('bytes', Buffer.from([0, 255]));
  assert.deepEqual((await once(client, 'bytes'))[0], Buffer.from([0, 255]));
}

async function requests() {
  await until(async () => (await first.of('/').adapter.serverCount()) === 2);
  assert.deepEqual((await first.fetchSockets()).map((socket) => socket.id), [client.id]);
  second.on('ping', (reply) => reply('pong'));
  assert.deepEqual(await first.serverSideEmitWithAck('ping'), ['pong']);
}

async function recovery() {
  const redis = new Redis(`redis://${addresses[2]}`, { password });
  client.io.engine.close();
  await until(async () => (await redis.keys('sio:session:*')).length === 1);
  const last = () => redis.xrevrange('socket.io', '+', '-', 'COUNT', 1).then(String);
  first.to('news').emit('number', 'missed');
  await until(async () => (await last()).includes('missed'));
  client.io.uri = first.url;
  await once(client.connect(), 'connect');
  assert.ok(client.recovered);
  await until(() => received.at(-1) === 'missed');
}

verify(broadcasts, requests, recovery);
