// The entry point of the console: navigation, sign-in and the smaller pages.
// A page is a function that returns its parts. Parts that are functions are called again every few seconds.

import { get, identify, may, token } from './api.js';
import { backupForm, backupList } from './backups.js';
import { overview, shards } from './cluster.js';
import { el, table } from './dom.js';
import { date, span, took } from './format.js';
import { keys } from './keys.js';
import { keyParts } from './keytext.js';
import { mount, unmountAll } from './live.js';
import { clearMessage, report } from './messages.js';
import { tables } from './tables.js';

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

function hiddenNames() {
  const which = may.read ? 'Hot keys and slow operations are hidden if your token may not read their keys.'
    : 'The names of hot keys and slow operations are hidden, because your token may not read keys.';
  return `${which} Ask for a role with the permission "read" to see them.`;
}

async function activityParts() {
  const [hot, slow] = await Promise.all([get('/api/monitoring/hotkeys?cluster=true&n=1000'), get('/api/monitoring/slow?cluster=true&n=50')]);
  const hotRows = sumByKey(hot.hotkeys).slice(0, 20).map((h) => [...keyParts(h), h.nodes.sort().join(', '), { number: h.count.toLocaleString('en') }]);
  const slowRows = slow.slow.map((s) => [date(s.at), s.node, s.op, ...keyParts(s), { number: s.keys }, { number: took(s.duration_ns) }, stages(s.stages), s.error ?? '']);
  return [
    unreachable([...hot.unreachable, ...slow.unreachable]),
    !may.read_all && el('p', { class: 'warn' }, hiddenNames()),
    el('h2', {}, 'Hot keys'),
    table('Hot keys', ['Primary', 'Secondary', 'Nodes', 'Recent operations (estimate)'], hotRows, { empty: may.read_all ? 'No hot keys.' : 'None that you may see.' }),
    el('h2', {}, 'Slow operations'),
    table('Slow operations', ['Time', 'Node', 'Operation', 'Primary', 'Secondary', 'Keys', 'Duration', 'Stages', 'Error'], slowRows, { empty: may.read_all ? 'No slow operations.' : 'None that you may see.' }),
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

const backups = () => [el('h1', {}, 'Backups'), may.monitor && archiveParts, el('h2', {}, 'Full backups'), backupList(), may.backup && backupForm()];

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

const pages = { overview, shards, keys, tables, hot: activity, backups, alerts };
const mayOpen = (page) => page === 'keys' || may.monitor || (page === 'backups' && may.backup);
let me; // the response of whoami; undefined while the server cannot give it

// clusterName returns the name of the cluster, or else the start of its ID.
const clusterName = () => me?.cluster || (me?.cluster_id ? `cluster ${me.cluster_id.slice(0, 8)}` : '');

function showHeader() {
  const authenticated = me && (token.get() || me.roles.length > 0);
  site.textContent = me ? [clusterName() || 'standalone', me.node].filter(Boolean).join(' / ') : '';
  user.textContent = authenticated ? `${me.name} (${me.roles.join(', ')})` : '';
  signOut.hidden = !token.get();
}

async function show() {
  unmountAll();
  clearMessage();
  if (!me) main.replaceChildren(el('p', { class: 'faint' }, 'Connecting to the server...'));
  try {
    me ??= await identify();
  } catch (e) {
    report(e);
    return;
  }
  showHeader();
  nav.hidden = false;
  const name = location.hash.replace(/^#\//, '').split('?')[0];
  const page = [name, 'overview', 'keys'].find((p) => Object.hasOwn(pages, p) && mayOpen(p));
  for (const a of document.querySelectorAll('nav a')) {
    a.parentElement.hidden = !mayOpen(a.hash.slice(2));
    if (a.hash === '#/' + page) a.setAttribute('aria-current', 'page');
    else a.removeAttribute('aria-current');
  }
  main.replaceChildren(...pages[page]().filter(Boolean).map((part) => (typeof part === 'function' ? mount(part) : part)));
  document.title = [main.querySelector('h1').textContent, clusterName(), 'Cache'].filter(Boolean).join(' - ');
}

// showSignIn replaces the page, so that no data stays on the screen, and forgets the token. problemText says why.
function showSignIn(problemText = '') {
  if (document.getElementById('token') && !token.get()) return;
  unmountAll();
  token.clear();
  me = undefined;
  showHeader();
  clearMessage();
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
show();
