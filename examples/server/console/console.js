// The console. What comes from the server, above all what users have stored, is put into the page as
// text, by el; there is no other way into it.

const main = document.getElementById('main');
const said = document.getElementById('status');
const TOKEN = 'cache-token'; // kept until the tab is closed
const ROOT = new URL('..', import.meta.url).href.slice(0, -1); // of the API; a proxy may have it below a path

// el makes an element. Attributes of the form on... are listeners, and children are elements or text.
function el(tag, attributes = {}, ...children) {
  const svg = ['svg', 'polyline', 'title'].includes(tag);
  const e = svg ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) e.addEventListener(name.slice(2), value);
    else if (value === true) e.setAttribute(name, '');
    else if (value !== false && value != null) e.setAttribute(name, value);
  }
  e.append(...children.flat().filter((c) => c != null));
  return e;
}

function say(text) {
  if (said.textContent !== text) said.textContent = text;
}

// Requests

class Refusal extends Error {
  constructor(status, code, message) { super(message); Object.assign(this, { status, code }); }
}

async function send(method, path, { headers = {}, body } = {}) {
  const token = sessionStorage.getItem(TOKEN);
  if (token) headers = { ...headers, Authorization: 'Bearer ' + token };
  let answer;
  try {
    answer = await fetch(ROOT + path, { method, headers, body, cache: 'no-store', redirect: 'error' });
  } catch {
    throw new Refusal(0, 'away', 'This server does not answer.');
  }
  if (answer.ok || (answer.status === 409 && path.endsWith('/can-stop'))) return answer;
  let error = {};
  try { error = (await answer.json()).error ?? {}; } catch { /* not from the cache */ }
  const doubt = method !== 'GET' && answer.status >= 500 ? ' The server may or may not have done it.' : '';
  throw new Refusal(answer.status, error.code, error.message ?? `A proxy answers ${answer.status}.${doubt}`);
}

const get = async (path) => (await send('GET', path)).json();

const quote = (text) => `'${text.replaceAll("'", `'\\''`)}'`;

// curl returns the command that does the same as a request.
function curl(method, path, { headers = {}, body } = {}) {
  const words = ['curl', '-X', method];
  if (sessionStorage.getItem(TOKEN)) words.push('-H', '"Authorization: Bearer $TOKEN"');
  for (const [name, value] of Object.entries(headers)) words.push('-H', quote(`${name}: ${value}`));
  if (body !== undefined) words.push('--data-raw', quote(body)); // which takes an @ as it is
  return [...words, quote(ROOT + path)].join(' ');
}

// change shows the command, and sends the request if it is confirmed. It returns the answer, or
// nothing if it was not.
async function change(title, method, path, options = {}) {
  const dialog = document.getElementById('confirm');
  dialog.querySelector('h2').textContent = title;
  dialog.querySelector('pre').textContent = curl(method, path, options);
  const sure = await new Promise((resolve) => {
    const end = (yes) => { dialog.close(); resolve(yes); };
    for (const b of dialog.querySelectorAll('button')) b.onclick = () => end(b.value === 'yes');
    dialog.oncancel = () => resolve(false); // the key Escape
    dialog.showModal();
  });
  if (!sure) return undefined;
  say(title + ' ...');
  const answer = await send(method, path, options);
  const text = await answer.text();
  const lines = text.trim().split('\n').map((line) => { try { return JSON.parse(line); } catch { return undefined; } });
  const failed = lines.map((line) => line?.error).find(Boolean);
  if (failed) throw new Refusal(200, failed.code, failed.message); // at the end of long work
  const reports = answer.headers.get('Content-Type')?.startsWith('application/x-ndjson'); // a proxy may end them as if they were complete
  if (reports && !lines.at(-1)?.ok) throw new Refusal(200, 'interrupted', 'The reports have ended, but the work may go on.');
  say(title + ': done.');
  return answer;
}

// Texts

const round = (x) => (x >= 100 ? Math.round(x).toLocaleString('en') : Number(x.toPrecision(2)).toString());
function unit(value, units, step) {
  let i = 0;
  while (i < units.length - 1 && Math.abs(value) >= step) { value /= step; i++; }
  return `${round(value)} ${units[i]}`;
}
const bytes = (n) => unit(n, ['B', 'KiB', 'MiB', 'GiB', 'TiB'], 1024);
const took = (ns) => (ns < 1e9 ? unit(ns / 1e3, ['µs', 'ms'], 1000) : `${round(ns / 1e9)} s`);
function span(ns) {
  const s = ns / 1e9;
  for (const [name, size] of [['d', 86400], ['h', 3600], ['min', 60]]) if (s >= size) return `${Math.floor(s / size)} ${name}`;
  return `${Math.floor(s)} s`;
}
const date = (t) => new Date(t).toLocaleString('sv'); // 2031-01-02 03:04:05, in the time of the reader

// table makes a table of rows, whose cells are text, elements or {number}. On a phone each row of
// one with cards is a card.
function table(caption, head, rows, cards = true) {
  if (rows.length === 0) return el('p', { class: 'faint' }, `${caption}: none.`);
  const numeric = (c) => c != null && typeof c === 'object' && 'number' in c;
  const cell = (c, i) => {
    const number = numeric(c);
    const attributes = { class: number ? 'number' : 'text', 'data-label': i ? head[i] : false, scope: i ? false : 'row' };
    return el(i ? 'td' : 'th', attributes, number ? c.number : c ?? '');
  };
  return el('div', { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': caption },
    el('table', { class: cards && 'cards' },
      el('caption', {}, caption),
      el('thead', {}, el('tr', {}, head.map((h, i) => el('th', { scope: 'col', class: rows.some((r) => numeric(r[i])) && 'number' }, h)))),
      el('tbody', {}, rows.map((r) => el('tr', {}, r.map(cell))))));
}

const button = (text, fn, attributes = {}) => el('button', { type: 'button', onclick: guarded(fn), ...attributes }, text);

// guarded runs what a button or form does, once at a time, and says why it failed.
function guarded(fn) {
  return async (event) => {
    event.preventDefault();
    const b = event.submitter ?? event.currentTarget;
    if (b.getAttribute('aria-disabled') === 'true') return;
    b.setAttribute('aria-disabled', 'true'); // disabled would lose the focus
    try { await fn(event); } catch (e) { report(e); } finally { b.removeAttribute('aria-disabled'); }
  };
}

function report(e) {
  if (e.status === 401) askForToken(e.message);
  else say(e.message);
}

function askForToken(why) {
  if (document.getElementById('token')) return;
  const input = el('input', { id: 'token', type: 'password', autocomplete: 'off', required: true, size: 40 });
  main.replaceChildren(
    el('h1', {}, 'Who are you?'),
    el('p', {}, `${why}. The token of the administrator is in the file admin.token in the data directory.`),
    el('form', { onsubmit: (event) => { event.preventDefault(); sessionStorage.setItem(TOKEN, input.value.trim()); show(); } },
      el('label', {}, 'Token', input), el('button', { class: 'primary' }, 'Go on')));
  input.focus();
}

// Pages. Each returns its parts; those that are functions are asked again every few seconds.

function line(title, values, text) {
  const top = Math.max(...values, 1e-9), last = values.at(-1) ?? 0;
  const points = values.map((v, i) => `${(100 * i) / Math.max(values.length - 1, 1)},${38 - (36 * v) / top}`).join(' ');
  return el('figure', {},
    el('figcaption', {}, `${title}: ${text(last)}, at most ${text(top <= 1e-9 ? 0 : top)}`),
    el('svg', { viewBox: '0 0 100 40', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, el('polyline', { points })));
}

async function overviewParts() {
  const [health, { nodes }, { reports }] = await Promise.all([get('/api/health'), get('/api/cluster/nodes'), get('/api/cluster/reports?n=1')]);
  const report = Object.fromEntries(reports.map((r) => [r.node, r]));
  const newest = {};
  for (const r of reports) for (const [s, applied] of Object.entries(r.applied ?? {})) newest[s] = Math.max(newest[s] ?? 0, applied);
  const behind = (r) => Math.max(0, ...Object.entries(r.applied ?? {}).map(([s, applied]) => newest[s] - applied));
  const rows = nodes.map((n) => {
    const r = report[n.id], stats = r?.stats;
    const state = el('span', { class: n.state === 'active' ? 'good' : n.state === 'failed' ? 'bad' : 'warn' }, n.state);
    const start = [n.id + (n.self ? ' (asked)' : ''), state, n.version || '-', { number: n.shards }, { number: n.leaders }];
    if (!r || r.error) return [...start, ...Array(7).fill({ number: '-' })];
    return [...start, { number: span(stats.uptime_ns) }, { number: bytes(stats.storage.disk_bytes) }, { number: bytes(stats.storage.disk_free_bytes) },
      { number: p99(stats, 'put') }, { number: p99(stats, 'get') }, { number: behind(r).toLocaleString('en') },
      { number: `${(n.clock_offset_ns / 1e6).toFixed(1)} ms` }];
  });
  const problems = health.problems.length === 0
    ? el('p', { class: 'good' }, '✓ No problems.')
    : el('ul', { class: 'problems' }, health.problems.map((p) => el('li', {}, el('strong', {}, p.message), p.do ? el('div', {}, 'Do: ' + p.do) : null)));
  return [
    el('p', { class: health.ok ? 'good' : 'bad' }, health.ok ? '✓ Reads and writes are served.' : '✗ Not all reads and writes are served.'),
    problems,
    table('Nodes', ['Node', 'State', 'Version', 'Shards', 'Leads', 'Up', 'Disk used', 'Free', 'p99 put', 'p99 get', 'Behind', 'Clock'], rows),
  ];
}

function p99(stats, name) {
  const op = (stats.ops ?? []).find((o) => o.op === name);
  return op?.count ? took(op.p99_ns) : '-';
}

async function historyParts() {
  const { samples } = await get('/api/monitoring/history?n=1000');
  if (samples.length < 2) return el('p', { class: 'faint' }, 'The lines begin two minutes after the start.');
  const of = (name) => samples.map((s) => s[name]);
  return [
    el('p', { class: 'faint' }, `This node, from ${date(samples[0].at)} to ${date(samples.at(-1).at)}.`),
    el('div', { class: 'charts' },
      line('Reads a second', of('reads'), round), line('Writes a second', of('writes'), round), line('Errors a second', of('errors'), round),
      line('p99 of syncs', of('sync_p99_ns'), took), line('Disk used', of('disk_bytes'), bytes), line('Heap', of('heap_bytes'), bytes)),
  ];
}

function overview() {
  const choose = el('select', { id: 'node' });
  const fill = get('/api/cluster/nodes').then(({ nodes }) => choose.append(...nodes.map((n) => el('option', {}, n.id))));
  fill.catch(() => {});
  const path = () => `/api/cluster/nodes/${encodeURIComponent(choose.value)}`;
  const tell = el('p', { role: 'status' });
  return [el('h1', {}, 'Overview'), overviewParts,
    el('h2', {}, 'The last day'), historyParts,
    el('h2', {}, 'Take a node out'),
    el('form', { onsubmit: (e) => e.preventDefault() }, el('label', {}, 'Node', choose),
      button('Can it be stopped?', async () => {
        const c = await (await send('GET', path() + '/can-stop')).json();
        tell.textContent = c.ok ? `Yes: every shard keeps a majority without ${choose.value}.` : `No: ${c.reason || `${c.shards.length} shards would lose their majority`}.`;
      }),
      button('Drain', () => change(`Move everything off ${choose.value}`, 'POST', path() + '/drain')),
      button('Take the drain back', () => change(`Use ${choose.value} again`, 'POST', path() + '/undrain'))),
    tell];
}

async function shardParts() {
  const [{ shards }, { nodes }] = await Promise.all([get('/api/cluster/shards'), get('/api/cluster/nodes')]);
  const names = nodes.map((n) => n.id);
  const cell = (s, n) => {
    if (s.leader === n) return el('strong', {}, '● leads');
    if (!s.replicas.includes(n)) return el('span', { class: 'faint' }, '-');
    return s.state === 'moving' ? '◐ moving' : '○ copy';
  };
  const state = (s) => {
    if (!s.leader) return el('span', { class: 'bad' }, '✗ no leader');
    return s.missing ? el('span', { class: 'warn' }, `▲ ${s.missing} missing`) : el('span', { class: 'good' }, '✓');
  };
  return table(`${shards.length} shards`, ['Shard', 'Well', ...names], shards.map((s) => [String(s.shard), state(s), ...names.map((n) => cell(s, n))]), false);
}

function shards() {
  const number = el('input', { type: 'number', min: 0, value: 0, required: true });
  const node = el('input', { required: true, autocomplete: 'off' });
  return [el('h1', {}, 'Shards'), shardParts,
    el('form', { onsubmit: guarded(() => change(`Have ${node.value} lead shard ${number.value}`, 'POST', `/api/cluster/shards/${number.value}/leader`, { body: JSON.stringify({ node: node.value }) })) },
      el('label', {}, 'Shard', number), el('label', {}, 'Is to be led by', node), el('button', {}, 'Hand over')),
    button('Spread the shards evenly', () => change('Spread the shards evenly', 'POST', '/api/cluster/rebalance'))];
}

// keyAt returns the address of a key, or without secondary of a primary, whose parts are escaped. They are parameters:
// browsers and curl take a part of only dots in a path for a step up or none, which is another key.
const keyAt = (primary, secondary) => `/api/kv?primary=${primary}${secondary === undefined ? '' : '&secondary=' + secondary}`;

// Keys come as text with escapes, "primary:secondary". In an address more has to be escaped; what is
// stays as it is, since it may be no Unicode.
const escaped = (text) => text.split(/(%[0-9A-Fa-f]{2})/).map((part, i) => (i % 2 ? part : encodeURIComponent(part))).join('');
const split = (text) => { const at = text.indexOf(':'); return [text.slice(0, at), text.slice(at + 1)]; };

function keys() {
  const parameters = new URLSearchParams(location.hash.split('?')[1] ?? '');
  const primary = el('input', { value: parameters.get('primary') ?? '', autocomplete: 'off', spellcheck: 'false', size: 30 });
  const secondary = el('input', { value: parameters.get('secondary') ?? '', autocomplete: 'off', spellcheck: 'false', size: 30 });
  const out = el('div');
  const path = () => keyAt(encodeURIComponent(primary.value), encodeURIComponent(secondary.value));
  const read = (at, name) => showValue(out, at, name);
  const list = async (cursor = '') => {
    const where = primary.value === '' ? '/api/scan?' : keyAt(encodeURIComponent(primary.value)) + '&';
    const page = await get(`${where}keys_only=true&limit=50${cursor && '&cursor=' + encodeURIComponent(cursor)}`);
    const rows = page.items.map((item) => {
      const at = keyAt(...split(item.key).map(escaped));
      return [button(item.key, () => read(at, item.key)), date(item.version / 1000), item.expires_at ? date(item.expires_at) : 'never'];
    });
    out.replaceChildren(table('Keys', ['Key', 'Written', 'Expires'], rows), page.next_cursor ? button('Next page', () => list(page.next_cursor)) : '');
  };
  const follow = async () => { // until something else is shown
    const where = primary.value === '' ? '' : 'primary=' + encodeURIComponent(primary.value);
    const here = el('div', {}, el('p', { class: 'faint' }, 'What changes from now on comes here.'));
    out.replaceChildren(here);
    let cursor = '', wait = '0s', rows = [];
    while (here.isConnected) {
      const page = await get(`/api/watch?${where}&keys_only=true&wait=${wait}&cursor=${encodeURIComponent(cursor)}`);
      rows = [...page.events.reverse().map((e) => [e.key, e.kind, date(e.version / 1000)]), ...rows].slice(0, 100);
      if (page.events.length > 0) here.replaceChildren(table('Changes, the newest first', ['Key', 'What', 'When'], rows));
      [cursor, wait] = [page.next_cursor, '20s'];
    }
  };
  if (parameters.has('primary')) read(path(), `${primary.value} : ${secondary.value}`).catch(report); // a link to a key
  return [el('h1', {}, 'Keys'),
    el('form', { onsubmit: guarded(() => read(path(), `${primary.value} : ${secondary.value}`)) },
      el('label', {}, 'Primary', primary), el('label', {}, 'Secondary', secondary),
      el('button', { class: 'primary' }, 'Read'), button('List the keys of this primary, or all', () => list()),
      button('Follow', () => { follow().catch(report); }, { title: 'Show the changes of this primary, or of all, as they come' })),
    out];
}

const shown = 64 << 10; // of a value; a megabyte of text makes a browser slow

// indented changes nothing but the white space of JSON: a parser would round large numbers, and drop a repeated name.
function indented(text) {
  try { JSON.parse(text); } catch { return 'This is no JSON.'; }
  let depth = 0;
  const line = (deeper) => '\n' + '  '.repeat(Math.min(depth += deeper, 40));
  return text.slice(0, shown).replace(/"(?:[^"\\]|\\.)*"?|\s+|[{}[\],:]/g, (token) => {
    switch (token[0]) {
      case '"': return token;
      case '{': case '[': return token + line(1);
      case '}': case ']': return line(-1) + token;
      case ',': return token + line(0);
      case ':': return ': ';
      default: return '';
    }
  });
}

async function showValue(out, path, name) {
  let answer, value = new Uint8Array(), version = '0';
  try {
    answer = await send('GET', path);
    value = new Uint8Array(await answer.arrayBuffer());
    version = answer.headers.get('ETag').match(/\d+/)[0]; // a proxy that compresses adds to the tag
  } catch (e) {
    if (e.code !== 'not_found') throw e;
  }
  let text;
  try { text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value); } catch { /* binary */ }
  const hex = () => Array.from(value.subarray(0, shown / 4), (b, i) => b.toString(16).padStart(2, '0') + (i % 16 === 15 ? '\n' : ' ')).join('');
  const pre = el('pre', { tabindex: 0, 'aria-label': 'Value' });
  const views = { Text: () => (text === undefined ? 'This is no text.' : text.slice(0, shown)), JSON: () => indented(text), Hex: hex };
  const look = (as) => { pre.textContent = views[as](); for (const b of tabs) b.setAttribute('aria-pressed', b.textContent === as); };
  const tabs = Object.keys(views).map((as) => button(as, () => look(as)));
  const expires = answer?.headers.get('X-Expires-At');
  const about = answer
    ? `${bytes(value.length)}, version ${version}, written ${date(Number(version) / 1000)}, ${expires ? 'expires ' + date(expires) : 'never expires'}${value.length > shown ? '; only the beginning is shown' : ''}`
    : 'There is no such key. It can be written.';
  const again = () => showValue(out, path, name);
  const area = el('textarea', { spellcheck: 'false' });
  area.value = text ?? '';
  const condition = { 'If-Match': `"${version}"` }; // 0: it must not exist
  const editable = text !== undefined && !text.includes('\r') && value.length <= shown; // a text field changes line ends
  out.replaceChildren(
    el('h2', { class: 'text' }, name), el('p', {}, about),
    ...(answer ? [el('div', { class: 'buttons', role: 'group', 'aria-label': 'Show as' }, tabs), pre] : []),
    editable ? el('form', { onsubmit: guarded(async () => { if (await change(`Write ${name}`, 'PUT', path, { headers: condition, body: area.value })) await again(); }) },
      el('label', { class: 'wide' }, 'New value, which will not expire', area), el('button', {}, 'Write')) : '',
    answer ? button('Delete', async () => { if (await change(`Delete ${name}`, 'DELETE', path, { headers: condition })) await again(); }) : '');
  const asked = new URLSearchParams(location.hash.split('?')[1]).get('as'); // by a link
  if (answer) look(Object.hasOwn(views, asked) ? asked : text === undefined ? 'Hex' : 'Text');
}

async function hotParts() {
  const [hot, slow] = await Promise.all([get('/api/monitoring/hotkeys?cluster=true&n=20'), get('/api/monitoring/slow?cluster=true&n=50')]);
  const key = (k) => (typeof k === 'string' ? k : `${k.primary ?? ''}:${k.secondary ?? ''}`);
  return [
    el('h2', {}, 'Hot keys'), table('Touched most in the last minutes', ['Key', 'Node', 'Count, about'], hot.hotkeys.map((h) => [key(h.key), h.node, { number: h.count.toLocaleString('en') }])),
    el('h2', {}, 'Slow operations'), table('The latest', ['When', 'Node', 'Operation', 'Key', 'Took', 'Of that', 'Error'],
      slow.slow.map((s) => [date(s.at), s.node, s.op, s.keys > 1 ? `${s.keys} keys` : key(s.key), { number: took(s.duration_ns) }, stages(s.stages), s.error ?? ''])),
    away([...hot.unreachable, ...slow.unreachable]),
  ];
}

const stages = (s) => ['queue', 'forward', 'quorum', 'apply'].filter((name) => s?.[name + '_ns'] > 1e6).map((name) => `${name} ${took(s[name + '_ns'])}`).join(', ');

const away = (nodes) => (nodes.length ? el('p', { class: 'bad' }, `No answer from ${[...new Set(nodes)].join(', ')}.`) : null);

async function backupParts() {
  const { root, backups: all } = await get('/api/storage/backups');
  return table(`Below ${root} on this server`, ['Name', 'Made', 'Size', 'Verified', ''], all.map((b) => [b.name, date(b.created), { number: bytes(b.bytes) }, b.verified ? date(b.verified) : 'no',
    button('Verify', async () => { await change(`Verify ${b.name}`, 'POST', `/api/storage/backups/${b.name.split('/').map(encodeURIComponent).join('/')}/verify`); await refresh(); }, { 'aria-label': `Verify ${b.name}` })]));
}

function backups() {
  const name = el('input', { required: true, autocomplete: 'off', size: 30, value: 'manual/' + new Date().toISOString().slice(0, 16).replace(/[T:]/g, '-') });
  return [el('h1', {}, 'Backups'), backupParts,
    el('form', { onsubmit: guarded(async () => { if (await change('Make a backup', 'POST', '/api/storage/backup', { body: JSON.stringify({ path: name.value }) })) await refresh(); }) },
      el('label', {}, 'Name', name), el('button', { class: 'primary' }, 'Make a backup'))];
}

async function alertParts() {
  const { alerts: all, unreachable } = await get('/api/monitoring/alerts?cluster=true');
  return [table('Active alerts of all nodes', ['Alert', 'Node', 'Since', 'Message'], all.map((a) => [a.name, a.node, date(a.since), a.message])), away(unreachable)];
}

async function eventParts() {
  const { events } = await get('/api/monitoring/events?n=100');
  return table('Newest first', ['When', 'Node', 'Kind', 'By', 'What'], events.map((e) => [date(e.at), e.node, e.kind, e.by ?? '', e.message]));
}

const alerts = () => [el('h1', {}, 'Alerts'), alertParts, el('h2', {}, 'What has happened lately'), eventParts];

// The frame

const pages = { overview, shards, keys, hot: () => [el('h1', {}, 'Hot and slow'), hotParts], backups, alerts };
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
    where.replaceChildren(...parts);
    if (quietly && focused) where.querySelector('.scroll')?.focus({ preventScroll: true });
  }));
  if (mine !== turn) return;
  const failed = results.find((r) => r.status === 'rejected');
  if (failed) report(failed.reason);
  else if (!quietly || (trouble && said.textContent === trouble)) say('');
  trouble = failed ? said.textContent : '';
}

function show() {
  turn++;
  const name = location.hash.replace(/^#\//, '').split('?')[0];
  const page = Object.hasOwn(pages, name) ? name : 'overview';
  for (const a of document.querySelectorAll('nav a')) {
    if (a.hash === '#/' + page) a.setAttribute('aria-current', 'page');
    else a.removeAttribute('aria-current');
  }
  live = [];
  main.replaceChildren(...pages[page]().map((part) => {
    if (typeof part !== 'function') return part;
    const where = el('div', {}, el('p', { class: 'faint' }, '...'));
    live.push([where, part]);
    return where;
  }));
  document.title = `${main.querySelector('h1').textContent} - Cache`;
  refresh();
}

addEventListener('hashchange', () => {
  if (location.hash === '#main') return; // the link that skips the header
  show();
  main.focus();
});
setInterval(() => { if (!document.hidden && !document.querySelector('dialog[open]')) refresh(true); }, 5000);
show();
