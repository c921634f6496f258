// The parts of a page that are loaded again and again. What they show is current, or else dimmed below a warning with its age.

import { abortReads } from './api.js';
import { el } from './dom.js';
import { span } from './format.js';
import { explain, report } from './messages.js';

// Times are in ms.
const TICK = 500;
const INTERVAL = 4000; // from the start of one load to that of the next, unless the function has its own
const MAX_AGE = 8000; // leaves time for a load that waits 5 s for a frozen peer
const LONGEST_HOLD = 30000; // for which a part stays as it is while its text is selected

const warning = document.getElementById('freshness');
let parts = [];

// mount returns an element that shows what load returns: elements, or an element that load updates in place.
export function mount(load) {
  const where = el('div', {}, el('p', { class: 'faint' }, 'Loading...'));
  const part = { load, where, shownAt: Date.now(), loads: 0 };
  parts.push(part);
  update(part);
  return where;
}

// unmountAll ends the parts and the reads of a page.
export function unmountAll() {
  parts = [];
  abortReads();
  showAges();
}

// refresh loads all parts now, as after a change.
export const refresh = () => Promise.all(parts.map(update));

async function update(part) {
  const mine = ++part.loads;
  part.dueAt = Infinity;
  const began = Date.now();
  let children, error;
  try { children = [await part.load()].flat().filter(Boolean); } catch (e) { error = e; }
  if (mine !== part.loads || !parts.includes(part)) return;
  part.error = error;
  part.dueAt = began + (error ? INTERVAL : part.load.interval ?? INTERVAL);
  if (error?.status === 401) report(error);
  else if (!error) show(part, children);
  else if (!part.loaded) part.where.replaceChildren(el('p', { class: 'faint' }, 'Not available.'));
  if (error && [400, 403].includes(error.status)) part.dueAt = Infinity; // each denial is in the audit log
  showAges();
}

function show(part, children) {
  const { where } = part;
  const same = children.length === where.children.length && children.every((child, i) => child.isEqualNode(where.children[i]));
  const selected = !getSelection().isCollapsed && where.contains(getSelection().anchorNode);
  if (!same && selected && Date.now() - part.shownAt < LONGEST_HOLD) return;
  part.shownAt = Date.now();
  part.loaded = true;
  if (same) return;
  const focused = where.contains(document.activeElement) && document.activeElement.ariaLabel;
  where.replaceChildren(...children);
  if (focused) [...where.querySelectorAll('[aria-label]')].find((e) => e.ariaLabel === focused)?.focus({ preventScroll: true });
}

function showAges() {
  const age = (part) => Date.now() - part.shownAt;
  const stale = parts.filter((part) => part.error || age(part) > MAX_AGE);
  for (const part of parts) part.where.classList.toggle('stale', stale.includes(part));
  const old = stale.filter((part) => part.loaded);
  const failed = stale.find((part) => part.error);
  const waits = stale.some((part) => part.dueAt === Infinity);
  const cause = failed ? explain(failed.error) : waits && 'The server is not responding.';
  const dimmed = old.length > 0 && `Not current: the dimmed data is ${span(1e6 * Math.max(...old.map(age)))} old.`;
  const texts = [dimmed || '', cause || ''];
  texts.forEach((text, i) => { if (warning.children[i].textContent !== text) warning.children[i].textContent = text; });
  warning.classList.toggle('bad', stale.length > 0);
}

function tick() {
  if (document.hidden) return;
  showAges();
  for (const part of parts) if (Date.now() >= part.dueAt) update(part);
}

setInterval(tick, TICK);
document.addEventListener('visibilitychange', tick);
