// Requests to the HTTP API. Each has a timeout, and reads end when the user leaves their page.

const TOKEN = 'cache-token';
const TIMEOUT = 30000; // ms; longer than a server waits for its peers
const WRITE_ATTEMPTS = 3;

export const ROOT = new URL('..', import.meta.url).href.slice(0, -1); // a proxy may serve the API under a path prefix

// The token is kept until the user signs out or closes the tab.
export const token = {
  get: () => sessionStorage.getItem(TOKEN),
  set: (value) => sessionStorage.setItem(TOKEN, value),
  clear: () => sessionStorage.removeItem(TOKEN),
};

// Refusal is a failed request. Its status is 0 without a response. unknown says that a change may have been applied.
export class Refusal extends Error {
  constructor(message, { status = 0, code, unknown = false }) {
    super(message);
    Object.assign(this, { status, code, unknown });
  }
}

let page = new AbortController();

// abortReads ends the reads of the current page. They fail with the code "canceled". Changes continue.
export function abortReads() {
  page.abort();
  page = new AbortController();
}

// send returns the headers of a response and its whole body, as bytes and as text. A timeout of 0 waits for long work.
// accept is an error status whose body is a result.
export async function send(method, path, { headers = {}, body, timeout = TIMEOUT, accept } = {}) {
  const isRead = method === 'GET';
  const leaving = page.signal;
  const late = new AbortController();
  const timer = timeout && setTimeout(() => late.abort(), timeout);
  const signal = isRead ? AbortSignal.any([leaving, late.signal]) : late.signal;
  if (token.get()) headers = { ...headers, Authorization: 'Bearer ' + token.get() };
  let response, bytes;
  try {
    response = await fetch(ROOT + path, { method, headers, body, signal, cache: 'no-store', redirect: 'error' });
    bytes = new Uint8Array(await response.arrayBuffer());
  } catch { /* it is reported below */ }
  clearTimeout(timer);
  if (isRead && leaving.aborted) throw new Refusal('The page was left.', { code: 'canceled' });
  if (!bytes) {
    const message = late.signal.aborted ? `The server did not respond within ${timeout / 1000} s.` : 'The connection to the server failed.';
    throw new Refusal(message, { code: 'away', unknown: !isRead });
  }
  const result = { headers: response.headers, bytes, text: () => new TextDecoder().decode(bytes) };
  if (response.ok || response.status === accept) return result;
  throw refusalOf(response.status, result.text(), isRead);
}

function refusalOf(status, text, isRead) {
  let error;
  try { ({ error } = JSON.parse(text)); } catch { /* not from the cache */ }
  if (!error?.message) return new Refusal(`A proxy returned status ${status}.`, { status, unknown: !isRead && status >= 500 });
  return new Refusal(error.message, { status, code: error.code, unknown: error.outcome === 'unknown' });
}

export const get = async (path, options) => JSON.parse((await send('GET', path, options)).text());

// sendOnce is send for a write of a key. It repeats a write whose outcome is unknown, and the server applies that at most once.
export async function sendOnce(method, path, options) {
  const id = crypto.getRandomValues(new Uint8Array(16)).join('.'); // randomUUID needs HTTPS
  const request = { ...options, headers: { ...options.headers, 'Idempotency-Key': 'console-' + id } };
  let doubt;
  for (let attempt = 1; ; attempt++) {
    try {
      return await send(method, path, request);
    } catch (e) {
      if (e.unknown) doubt = e;
      if (!doubt || e.code === 'version_mismatch') throw e; // the server remembers a failed condition, as it does a success
      if (attempt === WRITE_ATTEMPTS) throw doubt;
    }
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

// may has the permissions of the user. It is null until they are known.
export let may = null;

// identify returns who the user is and where, and sets may. Without a quorum the server cannot tell, but still shows its
// state to its administrator. So any error but a rejected token leaves all pages on offer.
export async function identify() {
  const me = await get('/api/auth/whoami?details=true').catch((e) => { if (e.status === 401 || e.code === 'canceled') throw e; });
  may = { monitor: true, operate: true, backup: true, read: true, read_all: true, write: true, ...me?.may };
  return me;
}
