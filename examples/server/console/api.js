// Requests to the HTTP API.

import { el, say } from './dom.js';

const TOKEN = 'cache-token';
const ROOT = new URL('..', import.meta.url).href.slice(0, -1); // a proxy may serve the API under a path prefix

// The token is kept until the user signs out or closes the tab.
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (value) => sessionStorage.setItem(TOKEN, value),
  clear: () => sessionStorage.removeItem(TOKEN),
};

class Refusal extends Error {
  constructor(status, code, message) { super(message); Object.assign(this, { status, code }); }
}

export async function send(method, path, { headers = {}, body } = {}) {
  if (token.get()) headers = { ...headers, Authorization: 'Bearer ' + token.get() };
  let answer;
  try {
    answer = await fetch(ROOT + path, { method, headers, body, cache: 'no-store', redirect: 'error' });
  } catch {
    throw new Refusal(0, 'away', 'Cannot reach the server.');
  }
  if (answer.ok || (answer.status === 409 && path.endsWith('/can-stop'))) return answer;
  let error = {};
  try { error = (await answer.json()).error ?? {}; } catch { /* not from the cache */ }
  if (error.code === 'permission_denied' && /^\/api\/(scan|count|watch|primaries)\b/.test(path)) {
    error.message = 'Your roles do not allow reading all of these keys. Enter a primary or a prefix that they cover.';
  }
  const doubt = method !== 'GET' && answer.status >= 500 ? ' The request may or may not have been applied.' : '';
  throw new Refusal(answer.status, error.code, error.message ?? `A proxy returned status ${answer.status}.${doubt}`);
}

export const get = async (path) => (await send('GET', path)).json();

// may has the permissions of the user. It is null until they are known.
export let may = null;

// identify returns who the user is and where, and sets may. Without a quorum the server cannot tell, but still shows its
// state to its administrator. So any error but a rejected token leaves all pages on offer.
export async function identify() {
  const me = await get('/api/auth/whoami?details=true').catch((e) => { if (e.status === 401) throw e; });
  may = me?.may ?? { monitor: true, operate: true, backup: true };
  return me;
}

const quote = (text) => `'${text.replaceAll("'", `'\\''`)}'`;

// curl returns the command that does the same as a request.
function curl(method, path, { headers = {}, body } = {}) {
  const words = ['curl', '-X', method];
  if (token.get()) words.push('-H', '"Authorization: Bearer $TOKEN"');
  for (const [name, value] of Object.entries(headers)) words.push('-H', quote(`${name}: ${value}`));
  if (body !== undefined) words.push('--data-raw', quote(body)); // which takes an @ as it is
  return [...words, quote(ROOT + path)].join(' ');
}

// change shows the command, and sends the request if it is confirmed. It returns the answer, or nothing if it was not.
// options has the request's headers and body, the consequences to show as sentences, and a replacement for send.
export async function change(title, method, path, { consequences = [], sender = send, ...options } = {}) {
  const dialog = document.getElementById('confirm');
  dialog.querySelector('h2').textContent = title;
  document.getElementById('consequences').replaceChildren(...consequences.map((text) => el('p', {}, text)));
  dialog.querySelector('pre').textContent = curl(method, path, options);
  const sure = await new Promise((resolve) => {
    const end = (yes) => { dialog.close(); resolve(yes); };
    for (const b of dialog.querySelectorAll('button')) b.onclick = () => end(b.value === 'yes');
    dialog.oncancel = () => resolve(false); // the key Escape
    dialog.showModal();
  });
  if (!sure) return undefined;
  say(title + '...');
  const answer = await sender(method, path, options);
  const text = await answer.text();
  const lines = text.trim().split('\n').map((line) => { try { return JSON.parse(line); } catch { return undefined; } });
  const failed = lines.map((line) => line?.error).find(Boolean);
  if (failed) throw new Refusal(200, failed.code, failed.message); // at the end of long work
  const reports = answer.headers.get('Content-Type')?.startsWith('application/x-ndjson'); // a proxy may end them as if they were complete
  if (reports && !lines.at(-1)?.ok) throw new Refusal(200, 'interrupted', 'The connection was closed, but the operation may still be running.');
  say(title + ': done.');
  return answer;
}
