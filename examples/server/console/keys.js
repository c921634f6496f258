// The Keys page: look up, search, list, count, watch and edit keys.

import { change, get, send } from './api.js';
import { button, el, guarded, report, table } from './dom.js';
import { bytes, date } from './format.js';
import { keyParts, parameter } from './keytext.js';

// keyAt returns the address of a key, or without secondary of a primary. The parts are parameters: browsers and curl
// take a part of only dots in a path for a step up or none, which is another key.
const keyAt = (primary, secondary) => `/api/kv?primary=${parameter(primary)}${secondary === undefined ? '' : '&secondary=' + parameter(secondary)}`;

const keyName = (primary, secondary) => (secondary === '' ? primary : `${primary} / ${secondary}`);

export function keys() {
  const parameters = new URLSearchParams(location.hash.split('?')[1] ?? '');
  const primary = el('input', { value: parameters.get('primary') ?? '', autocomplete: 'off', spellcheck: 'false', size: 30 });
  const secondary = el('input', { value: parameters.get('secondary') ?? '', autocomplete: 'off', spellcheck: 'false', size: 30 });
  const out = el('div');
  const read = async (...parts) => showValue(out, keyAt(...parts), keyName(...parts));
  // lookUp shows the key. Without a secondary, it lists the keys of the primary, unless that has no others.
  const lookUp = async () => {
    if (primary.value === '' && secondary.value === '') return list();
    const others = secondary.value === '' && await get(keyAt(primary.value) + '&keys_only=true&limit=2')
      .then((page) => page.items.some((item) => keyParts(item)[1] !== ''), () => false); // a role may read only the one key
    return others ? list() : read(primary.value, secondary.value);
  };
  const list = async (cursor = '', of = primary.value) => {
    const where = of === '' ? '/api/scan?' : keyAt(of) + '&';
    const page = await get(`${where}keys_only=true&limit=50${cursor && '&cursor=' + encodeURIComponent(cursor)}`);
    const rows = page.items.map((item) => {
      const parts = keyParts(item);
      return [...parts, date(item.version / 1000), item.expires_at ? date(item.expires_at) : 'never',
        button('Open', () => read(...parts), { 'aria-label': `Open ${keyName(...parts)}` })];
    });
    out.replaceChildren(table('Keys', ['Primary', 'Secondary', 'Modified', 'Expires', ''], rows, { empty: 'No keys found.' }), page.next_cursor ? button('Next page', () => list(page.next_cursor, of)) : '');
  };
  const search = async (prefix, cursor = '') => {
    const page = await get(`/api/primaries?prefix=${parameter(prefix)}&limit=50&cursor=${encodeURIComponent(cursor)}`);
    const rows = page.primaries.map((found) => {
      const [name] = keyParts(found);
      const open = () => { primary.value = name; return list(); };
      return [name, button('List keys', open, { 'aria-label': `List keys of ${name}` })];
    });
    out.replaceChildren(table('Primaries', ['Primary', ''], rows, { empty: 'No primaries found.' }), page.next_cursor ? button('Next page', () => search(prefix, page.next_cursor)) : '');
  };
  const count = async () => {
    const name = primary.value;
    const n = (await get(name === '' ? '/api/count' : '/api/count?primary=' + parameter(name))).count;
    out.replaceChildren(el('p', { class: 'text' }, `${n.toLocaleString('en-US')} ${n === 1 ? 'key' : 'keys'} in ${name === '' ? 'total' : name}`));
  };
  const follow = async () => { // until something else is shown
    const where = primary.value === '' ? '' : 'primary=' + parameter(primary.value);
    const here = el('div', {}, el('p', { class: 'faint' }, 'Waiting for changes...'));
    out.replaceChildren(here);
    let cursor = '', wait = '0s', rows = [];
    while (here.isConnected) {
      const page = await get(`/api/watch?${where}&keys_only=true&wait=${wait}&cursor=${encodeURIComponent(cursor)}`);
      rows = [...page.events.reverse().map((e) => [...keyParts(e), e.kind, date(e.version / 1000)]), ...rows].slice(0, 100);
      if (page.events.length > 0) here.replaceChildren(table('Changes, newest first', ['Primary', 'Secondary', 'Event', 'Time'], rows));
      [cursor, wait] = [page.next_cursor, '20s'];
    }
  };
  if (parameters.has('primary')) read(primary.value, secondary.value).catch(report); // a link to a key
  return [el('h1', {}, 'Keys'),
    el('form', { onsubmit: guarded(lookUp) },
      el('label', {}, 'Primary', primary), el('label', {}, 'Secondary', secondary),
      el('button', { class: 'primary' }, 'Get'), button('List keys', () => list()),
      button('Search by prefix', () => search(primary.value)), button('Count', count),
      button('Watch', () => { follow().catch(report); })),
    el('p', { class: 'faint' }, 'Search by prefix finds the primaries that start with your input. Leave the primary empty to list, count or watch all keys. '
      + 'Write a tuple as %tuple:order,17.'),
    out];
}

const shown = 64 << 10; // of a value; a megabyte of text makes a browser slow

// indented changes nothing but the white space of JSON: a parser would round large numbers, and drop a repeated name.
function indented(text) {
  try { JSON.parse(text); } catch { return 'This value is not valid JSON.'; }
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
  const views = { Text: () => (text === undefined ? 'This value is not valid UTF-8.' : text.slice(0, shown)), JSON: () => indented(text), Hex: hex };
  const look = (as) => { pre.textContent = views[as](); for (const b of tabs) b.setAttribute('aria-pressed', b.textContent === as); };
  const tabs = Object.keys(views).map((as) => button(as, () => look(as)));
  const expires = answer?.headers.get('X-Expires-At');
  const about = answer
    ? `${bytes(value.length)}, version ${version}, modified ${date(Number(version) / 1000)}, ${expires ? 'expires ' + date(expires) : 'never expires'}${value.length > shown ? ' (truncated)' : ''}`
    : 'Key not found. Enter a value to create it.';
  const again = () => showValue(out, path, name);
  const area = el('textarea', { spellcheck: 'false' });
  area.value = text ?? '';
  const condition = { 'If-Match': `"${version}"` }; // 0: it must not exist
  const editable = text !== undefined && !text.includes('\r') && value.length <= shown; // a text field changes line ends
  const save = async () => {
    if (await change(`Save ${name}`, 'PUT', answer ? path + '&keep_ttl=true' : path, { headers: condition, body: area.value })) await again();
  };
  const remove = async () => { if (await change(`Delete ${name}`, 'DELETE', path, { headers: condition })) await again(); };
  out.replaceChildren(
    el('h2', { class: 'text' }, name), el('p', {}, about),
    ...(answer ? [el('div', { class: 'buttons', role: 'group', 'aria-label': 'Show as' }, tabs), pre] : []),
    el('form', { onsubmit: guarded(save) },
      editable ? [el('label', { class: 'wide' }, expires ? 'New value (keeps the expiry time)' : 'New value', area), el('button', {}, 'Save')] : null,
      answer ? button('Delete', remove) : null));
  const asked = new URLSearchParams(location.hash.split('?')[1]).get('as'); // by a link
  if (answer) look(Object.hasOwn(views, asked) ? asked : text === undefined ? 'Hex' : 'Text');
}
