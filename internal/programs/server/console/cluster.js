// The Overview and Shards pages.

import { get, may } from './api.js';
import { chartParts } from './charts.js';
import { el, table } from './dom.js';
import { bytes, plural, ranges, span, took } from './format.js';
import { holdsData, maintenanceParts, placementPart } from './maintenance.js';
import { leaderZoneParts, roleBanner } from './sites.js';

// loadNodes returns the nodes with their reports. A node is down if it has failed or does not respond,
// which shows before the cluster has marked it as failed.
async function loadNodes() {
  const [{ nodes }, { reports }] = await Promise.all([get('/api/cluster/nodes'), get('/api/cluster/reports?n=1')]);
  return nodes.map((node) => {
    const found = reports.find((r) => r.node === node.id);
    const down = node.state !== 'removed' && (found ? Boolean(found.error) : node.state === 'failed');
    return { ...node, down, report: found?.error ? undefined : found };
  });
}

const isDrained = (node) => node.state === 'draining' && node.shards === 0 && holdsData(node);

const nodeName = (node) => el('span', {}, node.id, node.self ? el('small', { class: 'faint' }, ' (this server)') : null,
  node.transient && holdsData(node) ? el('small', { class: 'faint' }, ' (transient)') : null);

function nodeState(node) {
  if (isDrained(node)) return el('span', { class: 'warn' }, node.down ? 'drained, down' : 'drained');
  if (node.down) return el('span', { class: 'bad' }, 'down');
  return el('span', { class: { active: 'good', failed: 'bad' }[node.state] ?? 'warn' }, node.state);
}

function p99(stats, name) {
  const op = (stats.ops ?? []).find((o) => o.op === name);
  return op?.count ? took(op.p99_ns) : '-';
}

function nodeTable(nodes) {
  const applied = (node) => Object.entries(node.report?.applied ?? {});
  const newest = {};
  for (const [shard, index] of nodes.flatMap(applied)) newest[shard] = Math.max(newest[shard] ?? 0, index);
  const lag = (node) => Math.max(0, ...applied(node).map(([shard, index]) => newest[shard] - index));
  const figures = (node) => {
    if (!node.report) return Array(8).fill('-');
    const { stats } = node.report;
    return [node.leaders, span(stats.uptime_ns), bytes(stats.storage.disk_bytes), bytes(stats.storage.disk_free_bytes),
      p99(stats, 'put'), p99(stats, 'get'), lag(node).toLocaleString('en'), `${Number((node.clock_offset_ns / 1e6).toFixed(1))} ms`];
  };
  const rows = nodes.map((node) => [
    nodeName(node), nodeState(node), node.zone || '-', node.version || '-',
    ...[node.shards, ...figures(node)].map((number) => ({ number }))]);
  return table('Nodes', ['Node', 'State', 'Zone', 'Version', 'Replicas', 'Leaders', 'Uptime', 'Disk used', 'Disk free', 'Put p99', 'Get p99', 'Lag', 'Clock offset'], rows);
}

// peerParts shows nothing if all nodes hold data.
function peerParts(peers) {
  const figures = ({ report: own }) => (own ? [span(own.stats.uptime_ns), p99(own.stats, 'put'), p99(own.stats, 'get')] : Array(3).fill('-'));
  const rows = peers.map((peer) => [nodeName(peer), nodeState(peer), peer.zone || '-', peer.version || '-', ...figures(peer).map((number) => ({ number }))]);
  const title = 'Peers without replicas';
  return rows.length ? [el('h2', {}, title), table(title, ['Node', 'State', 'Zone', 'Version', 'Uptime', 'Put p99', 'Get p99'], rows)] : [];
}

// removalStep tells how to remove a drained node.
const removalStep = (node) => el('p', {}, `${node.id} is drained. To remove it, ${node.down ? '' : 'stop it and '}run `,
  el('code', {}, `cachectl remove ${node.id}`), '. To use it again, cancel the drain.');

async function nodeParts() {
  const nodes = await loadNodes();
  return [nodeTable(nodes.filter(holdsData)), ...nodes.filter(isDrained).map(removalStep), ...peerParts(nodes.filter((n) => !holdsData(n)))];
}

function healthBanner(ok, problems, site) {
  const healthy = ok && problems.length === 0;
  if (site && site.role !== 'primary') return roleBanner(site, healthy);
  if (healthy) return el('p', { class: 'banner verdict good' }, 'Healthy: all reads and writes are available.');
  return ok ? el('p', { class: 'banner verdict warn' }, 'Needs attention: reads and writes are still available.')
    : el('p', { class: 'banner bad' }, 'Unavailable: some reads or writes are failing.');
}

async function healthParts() {
  const role = get('/api/cluster/standby').catch(() => undefined); // the diagnosis must show even without it
  let health;
  try {
    health = await get('/api/health');
  } catch (e) {
    if (e.code !== 'unavailable') throw e;
    return el('p', { class: 'banner bad' }, e.message); // without a quorum, the server cannot check the token
  }
  const { ok, problems } = health;
  const banner = healthBanner(ok, problems, await role);
  if (problems.length === 0) return banner;
  return [banner,
    el('ul', { class: 'problems' }, problems.map((p) => el('li', {}, el('strong', {}, p.message), p.do ? el('div', {}, 'Action: ' + p.do) : null)))];
}

// evictionParts shows nothing if there are no rules.
async function evictionParts() {
  const { rules } = await get('/api/cluster/eviction');
  const rows = rules.map((r) => [r.all ? '(all keys)' : r.prefix, { number: bytes(r.bytes) }, { number: bytes(r.max_bytes) }]);
  return rows.length ? [el('h2', {}, 'Eviction rules'), table('Eviction rules', ['Prefix', 'Size', 'Bound'], rows)] : [];
}

export const overview = () => [
  el('h1', {}, 'Overview'), healthParts, nodeParts, leaderZoneParts, evictionParts, ...chartParts(), ...maintenanceParts()];

function replicaCell(shard, node) {
  if (!shard.replicas.includes(node.id)) return el('td', { 'data-role': 'none' }, '-');
  const role = node.down ? 'down' : shard.leader === node.id ? 'leader' : 'replica';
  return el('td', { 'data-role': role }, role);
}

function shardState(shard, nodes) {
  const isDown = (id) => nodes.some((n) => n.id === id && n.down);
  if (!shard.leader || isDown(shard.leader)) return el('td', { class: 'bad' }, 'no leader');
  if (shard.state === 'unavailable') return el('td', { class: 'bad' }, 'unavailable');
  const missing = Math.max(shard.missing, shard.replicas.filter(isDown).length);
  const notes = [missing > 0 && `${missing} ${missing === 1 ? 'replica' : 'replicas'} missing`, shard.state !== 'serving' && shard.state].filter(Boolean);
  return notes.length ? el('td', { class: 'warn' }, notes.join(', ')) : el('td', { class: 'good' }, 'healthy');
}

// shardSummary returns a banner for the worst of the shards' states, which are good, warn or bad.
function shardSummary(states) {
  const share = (state) => `${states.filter((s) => s === state).length} of ${states.length} shards`;
  if (states.includes('bad')) return el('p', { class: 'banner bad' }, `${share('bad')} are unavailable.`);
  if (states.includes('warn')) return el('p', { class: 'banner verdict warn' }, `${share('warn')} are under-replicated or moving. All shards are available.`);
  return el('p', { class: 'banner verdict good' }, 'All shards are healthy.');
}

// shardNumbers returns ascending numbers as ranges, such as "0-3, 7". A long list is folded.
function shardNumbers(numbers) {
  const parts = ranges(numbers);
  return parts.length <= 5 ? parts.join(', ') : el('details', {}, el('summary', {}, plural(numbers.length, 'shard')), parts.join(', '));
}

// shardRows returns one row for all shards that have the same replicas, leader and state, with the unhealthy ones first.
function shardRows(all, nodes) {
  const rows = new Map();
  for (const shard of all) {
    const cells = [...nodes.map((n) => replicaCell(shard, n)), shardState(shard, nodes)];
    const look = cells.map((cell) => cell.textContent).join();
    if (!rows.has(look)) rows.set(look, { cells, numbers: [] });
    rows.get(look).numbers.push(shard.shard);
  }
  const severity = (row) => ['bad', 'warn', 'good'].indexOf(row.cells.at(-1).className);
  return [...rows.values()].sort((a, b) => severity(a) - severity(b))
    .map(({ cells, numbers }) => el('tr', {}, el('th', { scope: 'row' }, shardNumbers(numbers)), cells));
}

// shardMap has a column for each node, grouped by zone.
async function shardMap() {
  const [{ shards: all }, members] = await Promise.all([get('/api/cluster/shards'), loadNodes().then((nodes) => nodes.filter(holdsData))]);
  const inZone = (zone) => members.filter((n) => (n.zone ?? '') === zone);
  const zones = [...new Set(members.map((n) => n.zone ?? ''))].sort();
  const nodes = zones.flatMap(inZone);
  const zoneRow = el('tr', {}, el('td'), zones.map((zone) => el('th', { scope: 'colgroup', colspan: inZone(zone).length }, zone ? `Zone ${zone}` : 'No zone')), el('td'));
  const nodeRow = el('tr', {}, el('th', { scope: 'col' }, 'Shards'),
    nodes.map((n) => el('th', { scope: 'col' }, n.id, el('br'), el('small', {}, nodeState(n)))), el('th', { scope: 'col', class: 'state' }, 'State'));
  const rows = shardRows(all, nodes);
  return [shardSummary(all.map((shard) => shardState(shard, nodes).className)),
    el('div', { class: 'scroll tall', tabindex: 0, role: 'region', 'aria-label': 'Shards by node' },
      el('table', { class: 'map' }, el('thead', {}, zones.some(Boolean) ? zoneRow : null, nodeRow), el('tbody', {}, rows)))];
}

export const shards = () => [el('h1', {}, 'Shards'), shardMap, may.operate && placementPart()];
