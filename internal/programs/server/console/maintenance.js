// The forms that act on nodes and shards. A standalone server has none.

import { get, may, send } from './api.js';
import { change } from './change.js';
import { el } from './dom.js';
import { bytes, plural, ranges } from './format.js';
import { refresh } from './live.js';
import { button, guarded } from './messages.js';

export const holdsData = (node) => !node.no_replicas;

// nodeForm returns a part of a page with a form, whose select lists the nodes that hold data now.
function nodeForm(title, select, form) {
  const section = el('div', {}, el('h2', {}, title), form);
  return async () => {
    const { nodes } = await get('/api/cluster/nodes');
    const standalone = nodes.length === 1 && !nodes[0].addr;
    const ids = nodes.filter((n) => holdsData(n) && n.state !== 'removed').map((n) => n.id);
    if (ids.join() !== Array.from(select.options, (o) => o.value).join()) {
      const chosen = select.value;
      select.replaceChildren(...ids.map((id) => el('option', { value: id, selected: id === chosen }, id)));
    }
    return standalone ? [] : section;
  };
}

const nodePath = (node) => `/api/cluster/nodes/${encodeURIComponent(node)}`;

// drainConsequences explains a drain with the server's dry run, which may be missing.
function drainConsequences(node, plan) {
  const lasting = `${node} keeps running and forwards requests. It deletes each replica once that has moved, and gets no new ones until `
    + 'you cancel the drain. The drain continues if you close this page. A restart needs no drain.';
  if (!plan) return [`All replicas move from ${node} to other nodes. The server could not estimate how much data that is.`, lasting];
  if (plan.copies < plan.wanted) {
    return [`Some shards would be left with ${plural(plan.copies, 'replica')} instead of ${plan.wanted}, so the cluster will refuse this drain. Add a node first.`, lasting];
  }
  return [`${plural(plan.moves?.length ?? 0, 'replica')} with about ${bytes(plan.bytes)} will move from ${node} to other nodes. Reads and writes continue.`, lasting];
}

async function drain(node) {
  const path = nodePath(node) + '/drain';
  const plan = await send('POST', path + '?dry_run=true').then((response) => JSON.parse(response.text())).catch(() => undefined); // the drain reports its own error
  await change(`Drain ${node}`, 'POST', path, { consequences: drainConsequences(node, plan?.node ? plan : undefined), timeout: 0 });
}

async function stopVerdict(node) {
  const check = await get(nodePath(node) + '/can-stop', { accept: 409 });
  if (check.ok) return el('p', { class: 'verdict good', role: 'status' }, `${node} is safe to stop: every shard keeps its quorum.`);
  return el('p', { class: 'bad', role: 'status' }, `${node} is not safe to stop: ${check.reason || `${check.shards.length} shards would lose their quorum`}.`);
}

export function maintenanceParts() {
  let checked; // the node whose check is repeated with each refresh
  const check = (node) => { checked = node; return refresh(); };
  const select = el('select', { required: true, onchange: () => check(undefined) });
  const form = el('form', { onsubmit: (e) => e.preventDefault() }, el('label', {}, 'Node', select),
    button('Check if safe to stop', () => check(select.value)),
    may.operate && [button('Drain', () => drain(select.value)),
      button('Cancel drain', () => change(`Cancel the drain of ${select.value}`, 'POST', nodePath(select.value) + '/undrain'))]);
  const verdict = () => {
    if (checked !== select.value) checked = undefined; // the node was removed
    return checked ? stopVerdict(checked) : [];
  };
  return [nodeForm('Node maintenance', select, form), verdict];
}

// transfer names all shards that move, since those of a Raft group have one leader.
async function transfer(number, node) {
  const { shards } = await get('/api/cluster/shards');
  const chosen = shards.find((s) => s.shard === number);
  if (!chosen) throw new Error(`There is no shard ${number}. Enter a number from 0 to ${shards.length - 1}.`);
  const group = shards.filter((s) => s.group === chosen.group).map((s) => s.shard);
  const moved = group.length === 1 ? `shard ${number}` : plural(group.length, 'shard');
  const consequences = group.length === 1 ? [] : [`Shard ${number} is in Raft group ${chosen.group ?? 0}, whose shards have one leader. So shards ${ranges(group).join(', ')} all move.`];
  await change(`Transfer the leadership of ${moved} to ${node}`, 'POST', `/api/cluster/shards/${number}/leader`, { consequences, body: JSON.stringify({ node }) });
}

export function placementPart() {
  const shard = el('input', { type: 'number', min: 0, value: 0, required: true });
  const node = el('select', { required: true });
  return nodeForm('Placement', node,
    el('form', { onsubmit: guarded(() => transfer(Number(shard.value), node.value)) },
      el('label', {}, 'Shard', shard), el('label', {}, 'New leader', node), el('button', {}, 'Transfer leadership'),
      button('Rebalance now', () => change('Rebalance the shards', 'POST', '/api/cluster/rebalance', { timeout: 0 }))));
}
