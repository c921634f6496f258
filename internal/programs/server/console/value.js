// The value of one key on the Keys page: its views, its editor, and its transfer as a file.

import { may, send, sendOnce } from './api.js';
import { change } from './change.js';
import { el } from './dom.js';
import { bytes, date } from './format.js';
import { keyAt, keyName } from './keytext.js';
import { button, guarded, report } from './messages.js';

// A megabyte of text makes a browser slow.
const MAX_TEXT = 64 << 10;
const MAX_HEX = 16 << 10;

// denial returns the error for a request on some keys, which are named as the user has typed them. Other errors stay as they are.
export function denial(e, permission, what) {
  if (e.code !== 'permission_denied') return e;
  if (!may[permission]) return new Error(`Your token may not ${permission} keys. Ask for a role with the permission "${permission}".`);
  return new Error(`Your token may not ${permission} ${what}. Enter a key that its roles cover, or ask for a role with the permission "${permission}" on it.`);
}

// indented changes nothing but the white space of JSON: a parser would round large numbers, and drop a repeated name.
function indented(text) {
  let depth = 0;
  const line = (deeper) => '\n' + '  '.repeat(Math.min(depth += deeper, 40));
  return text.replace(/"(?:[^"\\]|\\.)*"?|\s+|[{}[\],:]/g, (token) => {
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

function isJSON(text) {
  try { JSON.parse(text); } catch { return false; }
  return true;
}

// viewer shows a value as text, JSON or hexadecimal. text is undefined for a binary value.
function viewer(value, text, asked) {
  const start = () => new TextDecoder('utf-8', { ignoreBOM: true }).decode(value.subarray(0, MAX_TEXT), { stream: true });
  const hex = () => Array.from(value.subarray(0, MAX_HEX), (b, i) => b.toString(16).padStart(2, '0') + (i % 16 === 15 ? '\n' : ' ')).join('');
  const views = { // each returns its text, and how many bytes that can show
    Text: () => (text === undefined ? ['This value is not valid UTF-8.'] : [start(), MAX_TEXT]),
    JSON: () => (isJSON(text) ? [indented(start()), MAX_TEXT] : ['This value is not valid JSON.']),
    Hex: () => [hex(), MAX_HEX],
  };
  const pre = el('pre', { tabindex: 0, 'aria-label': 'Value' });
  const cut = el('p', { class: 'warn' });
  const select = (name) => {
    const [shown, limit] = views[name]();
    pre.textContent = shown;
    cut.textContent = value.length > limit ? `This shows the first ${bytes(limit)} of ${bytes(value.length)}. Download the value to see all of it.` : '';
    for (const b of tabs) b.setAttribute('aria-pressed', b.textContent === name);
  };
  const tabs = Object.keys(views).map((name) => button(name, () => select(name)));
  const fitting = text === undefined ? 'Hex' : 'Text';
  select(Object.hasOwn(views, asked) ? asked : fitting);
  return [el('div', { class: 'buttons', role: 'group', 'aria-label': 'Show as' }, tabs), pre, cut];
}

function download(name, value) {
  const href = URL.createObjectURL(new Blob([value], { type: 'application/octet-stream' }));
  el('a', { href, download: name.replace(/[^\w-]+/g, '_') + '.bin' }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000); // the browser may first ask where to save it
}

// whyNotEditable returns why a text field would change or choke on a value, if it would.
function whyNotEditable(value, text) {
  if (text === undefined) return 'is binary';
  if (value.length > MAX_TEXT) return `is larger than ${bytes(MAX_TEXT)}`;
  return text.includes('\r') ? 'has carriage returns, which a text field would drop' : '';
}

// load returns what is stored at a key. Its version is 0 if it does not exist.
async function load({ primary, secondary }) {
  let response;
  try {
    response = await send('GET', keyAt(primary, secondary));
  } catch (e) {
    if (e.code === 'not_found') return { version: '0', value: new Uint8Array(), text: '' };
    throw denial(e, 'read', keyName(primary, secondary));
  }
  const stored = { exists: true, value: response.bytes, expires: response.headers.get('X-Expires-At') };
  stored.version = response.headers.get('ETag').match(/\d+/)[0]; // a proxy that compresses adds to the tag
  try { stored.text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(stored.value); } catch { /* binary */ }
  return stored;
}

// editor returns the form that changes the key which key() returns, provided that it is still as stored.
// reload shows the key again, and keeps the draft that it is given.
function editor(key, stored, reload, draft) {
  const area = el('textarea', { spellcheck: 'false' });
  const obstacle = draft === undefined ? whyNotEditable(stored.value, stored.text) : '';
  area.value = obstacle ? '' : draft ?? stored.text;
  const write = async (verb, method, body) => {
    const { primary, secondary } = key();
    const name = keyName(primary, secondary);
    const path = keyAt(primary, secondary) + (stored.exists && method === 'PUT' ? '&keep_ttl=true' : '');
    try {
      if (await change(`${verb} ${name}`, method, path, { headers: { 'If-Match': `"${stored.version}"` }, body, sender: sendOnce })) await reload();
    } catch (e) {
      if (e.code !== 'version_mismatch') throw denial(e, 'write', name);
      const kept = typeof body === 'string' ? body : undefined;
      const reason = stored.exists ? 'has changed since you opened it' : 'already exists';
      const next = button('Reload', () => reload(kept && area.value));
      throw Object.assign(new Error(`${name} ${reason}, so nothing was written. Reload to see its current value.${kept ? ' Your text is kept.' : ''}`), { next });
    }
  };
  const file = el('input', { type: 'file', hidden: true });
  file.addEventListener('change', () => {
    const [chosen] = file.files;
    file.value = ''; // so that the same file can be chosen again
    if (chosen) write('Save', 'PUT', chosen).catch(report);
  });
  return el('form', { onsubmit: guarded(() => write('Save', 'PUT', area.value)) },
    obstacle ? el('p', { class: 'wide' }, `This value cannot be edited here, because it ${obstacle}. Download it, and replace it with a file.`)
      : [el('label', { class: 'wide' }, stored.expires ? 'New value (keeps the expiry time)' : 'New value', area), el('button', {}, 'Save')],
    button(stored.exists ? 'Replace with a file' : 'Save a file', () => file.click()), file,
    stored.exists && button('Delete', () => write('Delete', 'DELETE')));
}

// showIn replaces the contents of out with a key. After a failure there is no editor, unless it has a draft.
async function showIn(out, key, { as, draft } = {}) {
  if (draft === undefined) out.replaceChildren();
  const name = keyName(key.primary, key.secondary);
  const stored = await load(key);
  const { version, value, expires } = stored;
  const about = stored.exists
    ? `${bytes(value.length)}, version ${version}, modified ${date(Number(version) / 1000)}, ${expires ? 'expires ' + date(expires) : 'never expires'}.`
    : 'Key not found.';
  out.replaceChildren(...[
    el('h2', { class: 'text' }, name), el('p', {}, about, el('span', { class: 'faint' }, ` As of ${date(Date.now())}.`)),
    stored.exists && [...viewer(value, stored.text, as), button('Download', () => download(name, value))],
    may.write && editor(() => key, stored, (kept) => showIn(out, key, { draft: kept }), draft),
  ].flat().filter(Boolean));
}

// storedValue returns the parts that show a key. as is the view that a link asks for.
export async function storedValue(key, as) {
  const out = el('div');
  await showIn(out, key, { as });
  return [out];
}

// newValue returns an editor that creates the key which key() then returns. opened is called before that key is shown.
export function newValue(key, opened) {
  const open = (draft) => {
    opened();
    return showIn(out, key(), { draft });
  };
  const out = el('div', {}, el('h2', {}, 'New key'), el('p', {}, 'Enter its primary and secondary above. The secondary may be empty.'),
    editor(key, { version: '0', value: new Uint8Array(), text: '' }, open));
  return out;
}
