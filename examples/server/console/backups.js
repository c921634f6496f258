// The list of full backups. Each server lists its own, and a load balancer may send each request to another server.

import { change, get, may, send } from './api.js';
import { button, el, table } from './dom.js';
import { bytes, date } from './format.js';

// backupList returns the part of a page that lists the backups of every server that has responded so far.
export function backupList(refresh) {
  const servers = new Map(); // the latest response of each, by node

  // askServers stops when a server responds for the second time, which takes two requests without a load balancer.
  const askServers = async () => {
    for (const asked = new Set(); ;) {
      const response = await get('/api/storage/backups');
      servers.set(response.node, response);
      if (asked.has(response.node)) return;
      asked.add(response.node);
    }
  };

  // sendToOwner repeats a request until it reaches a server that has the backup.
  const sendToOwner = async (...request) => {
    for (let attemptsLeft = 10 * (servers.size - 1); ; attemptsLeft--) {
      try {
        return await send(...request);
      } catch (e) {
        if (e.code !== 'not_found' || attemptsLeft === 0) throw e;
      }
    }
  };

  const verify = async (name) => {
    const path = `/api/storage/backups/${name.split('/').map(encodeURIComponent).join('/')}/verify`;
    const namesakes = merged(servers).filter((b) => b.name === name).length > 1;
    const consequences = namesakes ? ['Several servers have a backup with this name. The server that receives the request verifies its own.'] : [];
    if (await change(`Verify ${name}`, 'POST', path, { consequences, sender: sendToOwner })) await refresh();
  };

  return async () => {
    await askServers();
    const rows = merged(servers).map((b) => [b.name, b.servers.join(', '), date(b.created), { number: bytes(b.bytes) }, b.verified ? date(b.verified) : 'no',
      may.backup ? button('Verify', () => verify(b.name), { 'aria-label': `Verify ${b.name}` }) : '']);
    const places = byNode(servers).map(({ root, node }) => `${root} on ${node || 'this server'}`);
    return [el('p', { class: 'faint' }, `Listed from ${places.join(', ')}. Other servers may have more.`),
      table('Backups', ['Name', 'Server', 'Created', 'Size', 'Verified', ''], rows, { empty: 'No backups.' })];
  };
}

const byNode = (servers) => [...servers.keys()].sort().map((node) => servers.get(node));

// merged returns the backups, newest first. One in a shared directory appears once, with all its servers.
function merged(servers) {
  const all = new Map();
  for (const { node, backups } of byNode(servers)) {
    for (const backup of backups) {
      const id = `${backup.created} ${backup.name}`;
      all.set(id, { ...backup, servers: [...all.get(id)?.servers ?? [], node || '-'] });
    }
  }
  return [...all.values()].sort((a, b) => new Date(b.created) - new Date(a.created));
}
