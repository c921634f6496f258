// Page elements. All text from the server, including users' keys and values, enters the page through el
// or textContent, so it is never parsed as HTML.

// A cell of up to this many characters, such as a time or a name, is not wrapped.
const SHORT_TEXT = 30;

// el creates an element. Attributes named on... are listeners. Children are elements or text, and null or false for none.
export function el(tag, attributes = {}, ...children) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) e.addEventListener(name.slice(2), value);
    else if (value === true) e.setAttribute(name, '');
    else if (value !== false && value != null) e.setAttribute(name, value);
  }
  e.append(...children.flat().filter((c) => c != null && c !== false));
  return e;
}

// table creates a table whose cells are text, elements or {number}. On narrow screens, each row becomes a card.
export function table(name, head, rows, { empty = 'None.' } = {}) {
  if (rows.length === 0) return el('p', { class: 'faint' }, empty);
  const numeric = (c) => c != null && typeof c === 'object' && 'number' in c;
  const cell = (c, i) => {
    const number = numeric(c);
    const isShort = (c?.textContent ?? c ?? '').length <= SHORT_TEXT;
    const textClass = isShort ? 'short' : 'text';
    const attributes = { class: number ? 'number' : textClass, 'data-label': i ? head[i] : false, scope: i ? false : 'row' };
    return el(i ? 'td' : 'th', attributes, number ? c.number : c ?? '');
  };
  return el('div', { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': name },
    el('table', { class: 'cards', 'aria-label': name },
      el('thead', {}, el('tr', {}, head.map((h, i) => el('th', { scope: 'col', class: rows.some((r) => numeric(r[i])) && 'number' }, h)))),
      el('tbody', {}, rows.map((r) => el('tr', {}, r.map(cell))))));
}
