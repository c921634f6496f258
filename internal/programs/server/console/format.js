// Formatting of numbers, sizes and times.

export const round = (x) => (x >= 100 ? Math.round(x).toLocaleString('en') : Number(x.toPrecision(3)).toString());

function unit(value, units, step) {
  let i = 0;
  while (i < units.length - 1 && Math.abs(value) >= step) { value /= step; i++; }
  return `${round(value)} ${units[i]}`;
}

export const bytes = (n) => unit(n, ['B', 'KiB', 'MiB', 'GiB', 'TiB'], 1024);
export const took = (ns) => unit(ns / 1e3, ['µs', 'ms', 's'], 1000);

export function span(ns) {
  const s = ns / 1e9;
  for (const [name, size] of [['d', 86400], ['h', 3600], ['min', 60]]) if (s >= size) return `${Math.floor(s / size)} ${name}`;
  return `${Math.floor(s)} s`;
}

// date returns the browser's local time as cachectl prints it, such as 2031-01-02T03:04:05+08:00.
export function date(t) {
  const at = new Date(t);
  if (Number.isNaN(at.getTime())) return '';
  const offset = -at.getTimezoneOffset() * 60000;
  const local = new Date(at.getTime() + offset).toISOString().slice(0, 19);
  if (offset === 0) return local + 'Z';
  return local + (offset < 0 ? '-' : '+') + new Date(Math.abs(offset)).toISOString().slice(11, 16);
}

export const plural = (n, noun) => `${n.toLocaleString('en')} ${noun}${n === 1 ? '' : 's'}`;

// ranges returns ascending numbers as texts such as "0-3" and "7".
export function ranges(numbers) {
  const runs = [];
  for (const n of numbers) {
    if (runs.at(-1)?.last === n - 1) runs.at(-1).last = n;
    else runs.push({ first: n, last: n });
  }
  return runs.map(({ first, last }) => (first === last ? `${first}` : `${first}-${last}`));
}
