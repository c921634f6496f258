// The Tables page: the indexed tables, and the states of their indexes.

import { get } from './api.js';
import { el, table } from './dom.js';
import { plural } from './format.js';

const advice = {
  declared: 'It is neither maintained nor enforced. Build it.',
  suspended: 'It may lack rows. Build it again.',
  unverified: 'Earlier writes may have bypassed it. Build it again.',
};

function indexState({ state, unverified, built_rows: rows }) {
  const words = [state, unverified && 'unverified', (rows > 0 || state === 'building') && `${plural(rows, 'row')} done`];
  return el('span', { class: state === 'ready' && !unverified ? 'good' : 'warn' }, words.filter(Boolean).join(', '));
}

// tableRows returns a row for each index, and one for a table without any.
function tableRows(t) {
  const head = [t.error ? '?' : t.name, t.primary_prefix || '-', t.secondary_prefix || '-'];
  if (t.error) return [[...head, '-', '-', el('span', { class: 'bad' }, t.error), '']];
  if (t.indexes.length === 0) return [[...head, '-', '-', 'no indexes', '']];
  return t.indexes.map((index) => [...head, index.name, index.unique ? 'unique' : 'ordered', indexState(index),
    advice[index.state] ?? (index.unverified ? advice.unverified : '')]);
}

async function tableParts() {
  const { tables: all } = await get('/api/storage/tables');
  return table('Indexed tables', ['Table', 'Primary prefix', 'Secondary prefix', 'Index', 'Kind', 'State', ''], all.flatMap(tableRows), { empty: 'No indexed tables.' });
}

export const tables = () => [el('h1', {}, 'Tables'), tableParts,
  el('p', { class: 'faint' }, 'Go programs declare these tables, and build and repair their indexes.')];
