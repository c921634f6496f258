// Page elements. All text from the server, including users' keys and values, enters the page through el
// or textContent, so it is never parsed as HTML.

export const status = document.getElementById('status');

// el creates an element. Attributes named on... are listeners. Children are elements or text.
export function el(tag, attributes = {}, ...children) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) e.addEventListener(name.slice(2), value);
    else if (value === true) e.setAttribute(name, '');
    else if (value !== false && value != null) e.setAttribute(name, value);
  }
  e.append(...children.flat().filter((c) => c != null));
  return e;
}

export function say(text) {
  if (status.textContent !== text) status.textContent = text;
}

// table creates a table whose cells are text, elements or {number}. On narrow screens, each row becomes a card.
export function table(name, head, rows, { empty = 'None.' } = {}) {
  if (rows.length === 0) return el('p', { class: 'faint' }, empty);
  const numeric = (c) => c != null && typeof c === 'object' && 'number' in c;
  const cell = (c, i) => {
    const number = numeric(c);
    const attributes = { class: number ? 'number' : 'text', 'data-label': i ? head[i] : false, scope: i ? false : 'row' };
    return el(i ? 'td' : 'th', attributes, number ? c.number : c ?? '');
  };
  return el('div', { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': name },
    el('table', { class: 'cards', 'aria-label': name },
      el('thead', {}, el('tr', {}, head.map((h, i) => el('th', { scope: 'col', class: rows.some((r) => numeric(r[i])) && 'number' }, h)))),
      el('tbody', {}, rows.map((r) => el('tr', {}, r.map(cell))))));
}

export const button = (text, fn, attributes = {}) => el('button', { type: 'button', onclick: guarded(fn), ...attributes }, text);

// guarded runs what a button or form does, once at a time, and says why it failed.
export function guarded(fn) {
  return async (event) => {
    event.preventDefault();
    const b = event.submitter ?? event.currentTarget;
    if (b.getAttribute('aria-disabled') === 'true') return;
    b.setAttribute('aria-disabled', 'true'); // disabled would lose the focus
    say('');
    try { await fn(event); } catch (e) { report(e); } finally { b.removeAttribute('aria-disabled'); }
  };
}

// report shows an error. A missing or invalid token leads to the sign-in page instead.
export function report(e) {
  if (e.status === 401) dispatchEvent(new CustomEvent('unauthenticated', { detail: e.message }));
  else say(e.message);
}
