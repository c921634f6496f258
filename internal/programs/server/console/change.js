// Requests that change something. Each is confirmed first, and its result is reported.

import { Refusal, ROOT, send, token } from './api.js';
import { el } from './dom.js';
import { refresh } from './live.js';
import { say } from './messages.js';

const quote = (text) => `'${text.replaceAll("'", `'\\''`)}'`;

// curl returns the command that does the same as a request.
function curl(method, path, { headers = {}, body } = {}) {
  const words = ['curl', '-X', method];
  if (token.get()) words.push('-H', '"Authorization: Bearer $TOKEN"');
  for (const [name, value] of Object.entries(headers)) words.push('-H', quote(`${name}: ${value}`));
  if (body instanceof File) words.push('--data-binary', quote('@' + body.name));
  else if (body !== undefined) words.push('--data-raw', quote(body)); // which takes an @ as it is
  return [...words, quote(ROOT + path)].join(' ');
}

function confirmed(title, consequences, command) {
  const dialog = document.getElementById('confirm');
  dialog.querySelector('h2').textContent = title;
  document.getElementById('consequences').replaceChildren(...consequences.map((text) => el('p', {}, text)));
  dialog.querySelector('pre').textContent = command;
  return new Promise((resolve) => {
    const end = (yes) => { dialog.close(); resolve(yes); };
    for (const b of dialog.querySelectorAll('button')) b.onclick = () => end(b.value === 'yes');
    dialog.oncancel = () => resolve(false); // the key Escape
    dialog.showModal();
  });
}

// checkEnd throws if long work has failed after its response began.
function checkEnd(response) {
  const lines = response.text().trim().split('\n').map((line) => { try { return JSON.parse(line); } catch { return undefined; } });
  const failed = lines.map((line) => line?.error).find(Boolean);
  if (failed) throw new Refusal(failed.message, { status: 200, code: failed.code });
  const reports = response.headers.get('Content-Type')?.startsWith('application/x-ndjson'); // a proxy may end them as if they were complete
  if (reports && !lines.at(-1)?.ok) throw new Refusal('The connection was closed, but the operation may still be running.', { status: 200, code: 'interrupted' });
}

// change shows the command, and sends the request if it is confirmed. It returns whether it was.
// options has those of send, the consequences to show as sentences, and a replacement for send.
export async function change(title, method, path, { consequences = [], sender = send, ...options } = {}) {
  if (!await confirmed(title, consequences, curl(method, path, options))) return false;
  say('progress', title + '...');
  try {
    checkEnd(await sender(method, path, options));
  } finally {
    refresh(); // a failure can change the page too
  }
  say('good', title + ': done.');
  return true;
}
