// The Keys page: search, count, watch and open keys. The address holds the view and the place in its list, so Back returns there.

import { get, may } from './api.js';
import { el, table } from './dom.js';
import { date, plural } from './format.js';
import { keyAt, keyName, keyParts, parameter } from './keytext.js';
import { button, guarded, report } from './messages.js';
import { denial, newValue, storedValue } from './value.js';

const PAGE_SIZE = 50;
const MAX_CHANGES = 100;

let lastList; // the address of the list from which a key was opened, and the name of that key

// go opens a view, also if that is the current one.
function go(parameters) {
  const hash = '#/keys?' + new URLSearchParams(parameters);
  if (location.hash === hash) dispatchEvent(new HashChangeEvent('hashchange'));
  else location.hash = hash;
}

// read is get for some keys, which a refusal names.
const read = (what, path) => get(path).catch((e) => { throw denial(e, 'read', what); });

const scope = (primary) => (primary === '' ? 'all keys' : `the keys of ${primary}`);
const asOf = () => el('p', { class: 'faint' }, `As of ${date(Date.now())}.`);

// unlessDenied returns nothing if the user may read a primary, but not all that start with it.
const unlessDenied = (request) => request.catch((e) => { if (e.code !== 'permission_denied') throw e; });

// pager returns the buttons of a list. The parameter name has the cursors of all pages so far.
function pager(parameters, name, nextCursor) {
  const trail = parameters.getAll(name);
  const others = [...parameters].filter(([key]) => key !== name);
  const open = (cursors) => () => go([...others, ...cursors.map((cursor) => [name, cursor])]);
  if (trail.length === 0 && !nextCursor) return null;
  return el('div', { class: 'buttons' },
    trail.length > 0 && button('Previous page', open(trail.slice(0, -1))),
    Boolean(nextCursor) && button('Next page', open([...trail, nextCursor])), el('span', { class: 'faint' }, `Page ${trail.length + 1}`));
}

function keyTable(items) {
  const rows = items.map((item) => {
    const [primary, secondary] = keyParts(item);
    const label = `Open ${keyName(primary, secondary)}`;
    const open = () => {
      lastList = { hash: location.hash, label };
      go({ primary, secondary });
    };
    return [primary, secondary, date(item.version / 1000), item.expires_at ? date(item.expires_at) : 'never', button('Open', open, { 'aria-label': label })];
  });
  return table('Keys', ['Primary', 'Secondary', 'Modified', 'Expires', ''], rows);
}

function primaryTable(names) {
  const rows = names.map((primary) => [primary, button('List keys', () => go({ view: 'search', primary }), { 'aria-label': `List keys of ${primary}` })]);
  return table('Primaries', ['Primary', ''], rows);
}

// search lists the keys of a primary, and the other primaries that start with it.
async function search(primary, parameters) {
  const page = (name) => `limit=${PAGE_SIZE}&cursor=${encodeURIComponent(parameters.getAll(name).at(-1) ?? '')}`;
  const own = await read(scope(primary), `${primary === '' ? '/api/scan?' : keyAt(primary) + '&'}keys_only=true&${page('keys')}`);
  const longer = primary === '' ? undefined : await unlessDenied(get(`/api/primaries?prefix=${parameter(primary)}&${page('primaries')}`));
  const names = (longer?.primaries ?? []).map((found) => keyParts(found)[0]).filter((name) => name !== primary);
  const [keyPager, primaryPager] = [pager(parameters, 'keys', own.next_cursor), pager(parameters, 'primaries', longer?.next_cursor)];
  const parts = [];
  if (own.items.length > 0 || keyPager) parts.push(el('h2', { class: 'text' }, primary === '' ? 'All keys' : `Keys of ${primary}`), keyTable(own.items), keyPager);
  if (names.length > 0 || primaryPager) parts.push(el('h2', { class: 'text' }, `Primaries that start with ${primary}`), primaryTable(names), primaryPager);
  if (parts.length === 0) parts.push(el('p', { class: 'text' }, primary === '' ? 'There are no keys.' : `No primary ${longer ? 'starts with' : 'is named'} ${primary}.`));
  return [...parts, asOf()];
}

async function count(primary) {
  const line = (n, where) => el('p', { class: 'text' }, `${plural(n, 'key')} in ${where}`);
  if (primary === '') return [line((await read(scope(primary), '/api/count')).count, 'total'), asOf()];
  const own = (await read(scope(primary), '/api/count?primary=' + parameter(primary))).count;
  const all = (await unlessDenied(get('/api/count?prefix=' + parameter(primary))))?.count;
  return [line(own, primary), all > own && line(all, `all primaries that start with ${primary}`), asOf()];
}

// watch returns the part of the page that polls for changes. After a failure it continues from its cursor.
function watch(primary) {
  let cursor = '', rows = [], gap;
  const poll = async () => {
    const range = primary === '' ? '' : 'primary=' + parameter(primary);
    try {
      const page = await read(scope(primary), `/api/watch?${range}&keys_only=true&wait=${cursor ? 4 : 0}s&cursor=${encodeURIComponent(cursor)}`);
      rows = [...page.events.reverse().map((e) => [...keyParts(e), e.kind, date(e.version / 1000)]), ...rows].slice(0, MAX_CHANGES);
      cursor = page.next_cursor;
    } catch (e) {
      if (e.code !== 'too_old') throw e;
      cursor = '';
      gap = `Changes before ${date(Date.now())} may be missing, because the server no longer had them.`;
    }
    return [gap && el('p', { class: 'warn' }, gap),
      table('Changes, newest first', ['Primary', 'Secondary', 'Event', 'Time'], rows, { empty: 'Waiting for changes...' })];
  };
  poll.interval = 0;
  return poll;
}

// loading returns an element that fills with what a promise gives. After a failure it is empty.
function loading(promise) {
  const out = el('div', { id: 'result' }, el('p', { class: 'faint' }, 'Loading...'));
  promise.then((parts) => {
    out.replaceChildren(...parts.filter(Boolean));
    if (lastList?.hash === location.hash) [...out.querySelectorAll('button')].find((b) => b.ariaLabel === lastList.label)?.focus();
  }, (e) => {
    out.replaceChildren();
    report(e);
  });
  return out;
}

export function keys() {
  const parameters = new URLSearchParams(location.hash.split('?')[1] ?? '');
  const field = (name) => el('input', { value: parameters.get(name) ?? '', autocomplete: 'off', spellcheck: 'false', size: 30 });
  const [primary, secondary] = [field('primary'), field('secondary')];
  const typed = () => ({ primary: primary.value, secondary: secondary.value });
  const open = (view) => () => go({ view, primary: primary.value });
  const create = () => go({ view: 'new', ...typed() });
  const getKey = () => (primary.value === '' ? open('search')() : go(typed()));
  const views = {
    search: () => loading(search(primary.value, parameters)),
    count: () => loading(count(primary.value)),
    watch: () => watch(primary.value),
    new: () => el('div', { id: 'result' }, newValue(typed, () => history.replaceState(null, '', '#/keys?' + new URLSearchParams(typed())))),
  };
  const view = parameters.get('view');
  const showsKey = !view && parameters.has('primary');
  const cameFromList = showsKey && lastList?.label === `Open ${keyName(primary.value, secondary.value)}`;
  if (!may.read && !may.write) return [el('h1', {}, 'Keys'), el('p', {}, 'Your token may not read keys. Ask for a role with the permission "read".')];
  return [el('h1', {}, 'Keys'),
    el('form', { onsubmit: guarded(() => (secondary.value === '' ? open('search')() : getKey())) },
      el('label', {}, 'Primary', primary), el('label', {}, 'Secondary', secondary),
      el('button', { class: 'primary' }, 'Search'), button('Get', getKey), button('Count', open('count')), button('Watch', open('watch')),
      may.write && button('New key', create)),
    el('p', { class: 'faint' }, 'Search lists the keys of a primary, and the primaries that start with it. '
      + 'Leave the primary empty to list, count or watch all keys. Write a tuple as %tuple:order,17.'),
    cameFromList && el('p', {}, el('a', { href: lastList.hash }, 'Back to the list')),
    showsKey && loading(storedValue(typed(), parameters.get('as'))),
    Object.hasOwn(views, view) && views[view]()];
}
