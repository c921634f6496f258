// The ioredis options with which the job queues reach the servers: through Sentinel, as the manual recommends.
'use strict';

const sentinels = process.env.SENTINELS.split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});

exports.connection = { name: 'mymaster', sentinels, password: process.env.TOKEN || undefined, db: 1 };

// until resolves once a condition holds. The Go test ends a program that waits for too long.
exports.until = async (condition) => {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 20));
};

// verify runs the checks in turn, and ends the program with the first failure.
exports.verify = async (...checks) => {
  for (const check of checks) {
    await check();
    console.log(check.name, 'passed');
  }
  console.log('verified');
  process.exit(0);
};
