// Full backups. Each server lists its own, and a load balancer may send each request to another server.

import { get, may, send } from './api.js';
import { change } from './change.js';
import { el, table } from './dom.js';
import { bytes, date } from './format.js';
import { button, guarded } from './messages.js';

// backupList returns the part of a page that lists the backups of every server that has responded so far.
export function backupList() {
  const servers = new Map(); // the latest response of each, by node

  // askServers stops when a server responds for the second time, which takes two requests without a load balancer.
  const askServers = async () => {
    for (const asked = new Set(); ;) {
      const response = await get('/api/storage/backups');
      servers.set(response.node, { ...response, at: Date.now() });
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
    await change(`Verify ${name}`, 'POST', path, { consequences, sender: sendToOwner, timeout: 0 });
  };

  return async () => {
    const began = Date.now();
    await askServers();
    const rows = merged(servers).map((b) => [b.name, b.servers.join(', '), date(b.created), { number: bytes(b.bytes) }, verification(b),
      may.backup ? button('Verify', () => verify(b.name), { 'aria-label': `Verify ${b.name}` }) : '']);
    const places = byNode(servers).map(({ root, node, at }) => `${root} on ${node || 'this server'}${at < began ? ` (as of ${date(at)})` : ''}`);
    return [el('p', { class: 'faint' }, `Listed from ${places.join(', ')}. Other servers may have more.`),
      table('Backups', ['Name', 'Server', 'Created', 'Size', 'Verified', ''], rows, { empty: 'No backups.' })];
  };
}

function verification({ verified, corrupt }) {
  if (corrupt) return el('span', { class: 'bad' }, `Found corrupt at ${date(corrupt)}. Create a new backup.`);
  return verified ? date(verified) : 'no';
}

export function backupForm() {
  const name = el('input', { required: true, autocomplete: 'off', size: 30, value: 'manual/' + new Date().toISOString().slice(0, 16).replace(/[T:]/g, '-') });
  const create = () => {
    const path = name.value.trim();
    if (path === '') throw new Error('Enter a name for the backup.');
    return change(`Create backup ${path}`, 'POST', '/api/storage/backup', { body: JSON.stringify({ path }), timeout: 0 });
  };
  return el('form', { onsubmit: guarded(create) }, el('label', {}, 'Name', name), el('button', { class: 'primary' }, 'Create backup'));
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
