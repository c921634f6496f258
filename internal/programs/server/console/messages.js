// What the console tells the user about an action. A message stays until the next action or page.

import { el } from './dom.js';

const status = document.getElementById('status');

// say shows a message, whose kind is progress, good or bad, and optionally a button for the next step.
export function say(kind, text, next) {
  status.className = kind;
  status.replaceChildren(...[text, next].filter(Boolean));
}

export const clearMessage = () => say('', '');

const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + (/[.?]$/.test(text) ? '' : '.');

// explain returns what has gone wrong, and what to do about it.
export function explain(e) {
  if (e.unknown) return `${sentence(e.message)} The request may or may not have been applied. Check before you repeat it.`;
  if (e.code === 'away') return `${e.message} Check that it is running, or open the console of another server.`;
  if (!e.status) return e.message; // the console's own, which may start with a key
  if (e.code !== 'permission_denied') return sentence(e.message.replace(/^cache: /, ''));
  const names = Array.from(e.message.matchAll(/\bMay([A-Z][a-z]+)/g), ([, name]) => `"${name.toLowerCase()}"`); // as roles spell them
  return `Your token may not do this. Ask for a role with the permission${names.length ? ' ' + names.join(' or ') : ''}.`;
}

// report shows an error. A missing or invalid token leads to the sign-in page instead.
export function report(e) {
  if (e.status === 401) dispatchEvent(new CustomEvent('unauthenticated', { detail: e.message }));
  else if (e.code !== 'canceled') say('bad', explain(e), e.next);
}

// guarded runs what a button or form does, once at a time, and says why it failed.
export function guarded(fn) {
  return async (event) => {
    event.preventDefault();
    const b = event.submitter ?? event.currentTarget;
    if (b.getAttribute('aria-disabled') === 'true') return;
    b.setAttribute('aria-disabled', 'true'); // disabled would lose the focus
    clearMessage();
    try { await fn(event); } catch (e) { report(e); } finally { b.removeAttribute('aria-disabled'); }
  };
}

export const button = (text, fn, attributes = {}) => el('button', { type: 'button', onclick: guarded(fn), ...attributes }, text);
