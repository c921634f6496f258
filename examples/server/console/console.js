// The entry point of the console: navigation, sign-in, periodic refresh and the smaller pages.
// A page is a function that returns its parts. Parts that are functions are called again every few seconds.

import { change, get, identify, may, token } from './api.js';
import { backupList } from './backups.js';
import { overview, shards } from './cluster.js';
import { el, guarded, report, say, status, table } from './dom.js';
import { date, span, took } from './format.js';
import { keys } from './keys.js';
import { keyParts } from './keytext.js';

const main = document.getElementById('main');
const nav = document.querySelector('nav');
const signOut = document.getElementById('sign-out');
const user = document.getElementById('user');
const site = document.getElementById('site');

// sumByKey adds up what the nodes have counted for each key, and returns the hottest key first.
function sumByKey(counts) {
  const sums = new Map();
  for (const h of counts) {
    const sum = sums.get(h.key) ?? { ...h, count: 0, nodes: [] };
    sum.count += h.count;
    sum.nodes.push(h.node);
    sums.set(h.key, sum);
  }
  return [...sums.values()].sort((a, b) => b.count - a.count);
}

async function activityParts() {
  const [hot, slow] = await Promise.all([get('/api/monitoring/hotkeys?cluster=true&n=1000'), get('/api/monitoring/slow?cluster=true&n=50')]);
  const hotRows = sumByKey(hot.hotkeys).slice(0, 20).map((h) => [...keyParts(h), h.nodes.sort().join(', '), { number: h.count.toLocaleString('en') }]);
  const slowRows = slow.slow.map((s) => [date(s.at), s.node, s.op, ...keyParts(s), { number: s.keys }, { number: took(s.duration_ns) }, stages(s.stages), s.error ?? '']);
  return [
    unreachable([...hot.unreachable, ...slow.unreachable]),
    el('h2', {}, 'Hot keys'),
    table('Hot keys', ['Primary', 'Secondary', 'Nodes', 'Recent operations (estimate)'], hotRows, { empty: 'No hot keys.' }),
    el('h2', {}, 'Slow operations'),
    table('Slow operations', ['Time', 'Node', 'Operation', 'Primary', 'Secondary', 'Keys', 'Duration', 'Stages', 'Error'], slowRows, { empty: 'No slow operations.' }),
  ];
}

const activity = () => [el('h1', {}, 'Activity'), activityParts];

const stages = (s) => ['queue', 'forward', 'quorum', 'apply'].filter((name) => s?.[name + '_ns'] > 1e6).map((name) => `${name} ${took(s[name + '_ns'])}`).join(', ');

const unreachable = (nodes) => (nodes.length ? el('p', { class: 'bad' }, `No response from ${[...new Set(nodes)].join(', ')}.`) : null);

async function archiveParts() {
  const a = await get('/api/storage/archive');
  if (!a.enabled) return el('p', { class: 'faint' }, 'Continuous backup is off. Start the servers with --archive to restore to any moment.');
  const progress = a.time ? `archived up to ${date(a.time)}, lag ${span(a.lag_ns)}` : 'nothing is archived yet';
  const base = a.last_base ? `Last base backup: ${date(a.last_base)}.` : 'Nothing can be restored until the first base backup is complete.';
  const line = (kind, text) => el('p', { class: kind }, text);
  return [
    a.node ? line('', `Continuous backup on ${a.node}: ${progress}. ${base}`) : line('bad', 'Continuous backup: no node is archiving.'),
    a.damage ? line('bad', `The archive has lost objects: ${a.damage}`) : null,
    a.conflict ? line('bad', 'A second writer, such as a cloned machine, has archived to this lineage.') : null,
    a.last_error ? line('bad', `Archiving is failing: ${a.last_error}`) : null,
    a.prune_error ? line('warn', `Pruning is failing: ${a.prune_error}`) : null,
    a.last_gap ? line('warn', `The gap from ${date(a.last_gap.from_time)} to ${date(a.last_gap.to_time)} cannot be restored.`) : null,
  ];
}

function backups() {
  const name = el('input', { required: true, autocomplete: 'off', size: 30, value: 'manual/' + new Date().toISOString().slice(0, 16).replace(/[T:]/g, '-') });
  return [el('h1', {}, 'Backups'), may.monitor && archiveParts, el('h2', {}, 'Full backups'), backupList(refresh),
    may.backup && el('form', { onsubmit: guarded(async () => { if (await change('Create backup', 'POST', '/api/storage/backup', { body: JSON.stringify({ path: name.value }) })) await refresh(); }) },
      el('label', {}, 'Name', name), el('button', { class: 'primary' }, 'Create backup'))];
}

async function alertParts() {
  const response = await get('/api/monitoring/alerts?cluster=true');
  const rows = response.alerts.map((a) => [a.name, a.node, date(a.since), a.message]);
  return [unreachable(response.unreachable), table('Active alerts', ['Alert', 'Node', 'Since', 'Message'], rows, { empty: 'No active alerts.' })];
}

async function eventParts() {
  const { events } = await get('/api/monitoring/events?n=100');
  return table('Recent events', ['Time', 'Node', 'Type', 'User', 'Message'], events.map((e) => [date(e.at), e.node, e.kind, e.by ?? '', e.message]), { empty: 'No events.' });
}

const alerts = () => [el('h1', {}, 'Alerts'), alertParts, el('h2', {}, 'Recent events'), eventParts];

const pages = { overview, shards, keys, hot: activity, backups, alerts };
const mayOpen = (page) => page === 'keys' || may.monitor || (page === 'backups' && may.backup);
let me; // the response of whoami; undefined while the server cannot give it
let live = []; // [where, what] of the parts that are asked again
let trouble = ''; // why the latest refresh failed, as long as that is on the page
let turn = 0; // counts pages, so that the answer for one does not get into the next
const longestPause = 30000; // ms for which a part stays as it is while somebody reads it

async function refresh(quietly = false) {
  const mine = turn;
  const results = await Promise.allSettled(live.map(async ([where, what]) => {
    const parts = [await what()].flat().filter((p) => p != null);
    const selected = !getSelection().isCollapsed && where.contains(getSelection().anchorNode);
    const focused = where.contains(document.activeElement);
    if (mine !== turn || (quietly && (selected || focused) && Date.now() - where.shownAt < longestPause)) return;
    where.shownAt = Date.now();
    if (parts.length !== 1 || parts[0] !== where.firstChild) where.replaceChildren(...parts); // charts update in place
    if (quietly && focused) where.querySelector('.scroll')?.focus({ preventScroll: true });
  }));
  if (mine !== turn) return;
  results.forEach((r, i) => live[i][0].classList.toggle('stale', r.status === 'rejected')); // old data must not look current
  for (const [where] of live) if (!where.shownAt) where.replaceChildren(el('p', { class: 'faint' }, 'Not available.'));
  const failed = results.find((r) => r.status === 'rejected');
  if (failed) report(failed.reason);
  else if (!quietly || (trouble && status.textContent === trouble)) say('');
  trouble = failed ? status.textContent : '';
}

// clusterName returns the name of the cluster, or else the start of its ID.
const clusterName = () => me?.cluster || (me?.cluster_id ? `cluster ${me.cluster_id.slice(0, 8)}` : '');

function showHeader() {
  const authenticated = me && (token.get() || me.roles.length > 0);
  site.textContent = me ? [clusterName() || 'standalone', me.node].filter(Boolean).join(' / ') : '';
  user.textContent = authenticated ? `${me.name} (${me.roles.join(', ')})` : '';
  signOut.hidden = !token.get();
}

async function show() {
  const mine = ++turn;
  live = [];
  try {
    me ??= await identify();
  } catch (e) {
    if (mine === turn) report(e);
    return;
  }
  if (mine !== turn) return;
  showHeader();
  nav.hidden = false;
  const name = location.hash.replace(/^#\//, '').split('?')[0];
  const page = [name, 'overview', 'keys'].find((p) => Object.hasOwn(pages, p) && mayOpen(p));
  for (const a of document.querySelectorAll('nav a')) {
    a.parentElement.hidden = !mayOpen(a.hash.slice(2));
    if (a.hash === '#/' + page) a.setAttribute('aria-current', 'page');
    else a.removeAttribute('aria-current');
  }
  main.replaceChildren(...pages[page]().filter(Boolean).map((part) => {
    if (typeof part !== 'function') return part;
    const where = el('div', {}, el('p', { class: 'faint' }, 'Loading...'));
    live.push([where, part]);
    return where;
  }));
  document.title = [main.querySelector('h1').textContent, clusterName(), 'Cache'].filter(Boolean).join(' - ');
  refresh();
}

// showSignIn replaces the page, so that no data stays on the screen, and forgets the token. problemText says why.
function showSignIn(problemText = '') {
  if (document.getElementById('token') && !token.get()) return;
  turn++;
  live = [];
  token.clear();
  me = undefined;
  showHeader();
  say('');
  document.getElementById('confirm').close();
  nav.hidden = true;
  document.title = 'Sign in - Cache';
  const problem = el('p', { class: 'bad', role: 'alert' }, problemText);
  const input = el('input', { id: 'token', type: 'password', autocomplete: 'off', required: true, size: 40 });
  const submit = (event) => {
    event.preventDefault();
    const value = input.value.trim();
    if (!/^[!-~]+$/.test(value)) { // fetch would throw on such a header
      problem.textContent = 'This is not a token: a token has only ASCII characters and no spaces.';
      return;
    }
    problem.textContent = '';
    token.set(value);
    me = undefined;
    show();
  };
  main.replaceChildren(
    el('h1', {}, 'Sign in'),
    el('p', {}, "Enter an access token, or a token from your identity provider. The administrator's token is in the file admin.token in the server's data directory."),
    el('form', { onsubmit: submit }, el('label', {}, 'Token', input), el('button', { class: 'primary' }, 'Sign in')),
    problem);
  input.focus();
}

// Only the server knows why it rejects a token: a valid one may lack a binding to a role.
const rejection = (message) => `The server rejected the token: ${message.replace(/^.*?unauthenticated: /, '')}`;

addEventListener('unauthenticated', (event) => showSignIn(token.get() === null ? '' : rejection(event.detail)));
signOut.addEventListener('click', () => showSignIn());
addEventListener('hashchange', () => {
  if (location.hash === '#main') return; // the link that skips the header
  show();
  main.focus();
});
setInterval(() => { if (!document.hidden && !document.querySelector('dialog[open]')) refresh(true); }, 5000);
show();
