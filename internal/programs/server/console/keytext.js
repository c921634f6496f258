// The primary or secondary of a key as people read and type it. The rules are those of the Go package keytext, which cachectl
// uses. In this file, a part is a string with one character per byte, because keys need not be Unicode.

const TUPLE = '%tuple:';
const BYTES = '%bytes:';
const SAFE = /^[\p{L}\p{N}\p{M}+\-./:=@_]$/u;
const PRINTABLE = /^[\p{L}\p{N}\p{M}\p{P}\p{S} ]*$/u;
const INTEGER = /^-?\d+$/;
const CHARACTER = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g;
const TIME = /^@(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)$/;

const bytesOf = (text) => Array.from(new TextEncoder().encode(text), (b) => String.fromCharCode(b)).join('');
const textOf = (part) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(Uint8Array.from(part, (c) => c.charCodeAt(0)));
const percent = (part) => part.replace(/[^]/g, (c) => '%' + c.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0'));
const escape = (part) => part.replace(CHARACTER, (c) => (SAFE.test(textOf(c)) ? textOf(c) : percent(c)));

function unescape(text) {
  if (/%(?![0-9a-f]{2})/i.test(text)) throw new Error('% must be followed by two hexadecimal digits. Write %25 for a percent sign.');
  return bytesOf(text).replace(/%(..)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
}

// The encoding of tuples, as in cache.Tuple.
const complement = (digits) => digits.replace(/\d/g, (d) => 9 - d);
const encodeString = (part) => `'${part.replace(/[\0\x01]/g, (c) => (c === '\0' ? '\x01\x01' : '\x01\x02'))}\0`;

function encodeInteger(n) {
  const digits = String(n < 0n ? -n : n);
  if (n < 0n) return String.fromCharCode('Z'.charCodeAt(0) - digits.length + 1) + complement(digits);
  return String.fromCharCode('a'.charCodeAt(0) + digits.length - 1) + digits;
}

function decodeInteger(letter, digits) {
  return letter < 'a' ? '-' + complement(digits) : digits;
}

function parseTime(text) {
  const [, local, fraction = '', zone] = text.match(TIME) ?? [];
  const ms = Date.parse(local + zone);
  const exists = !Number.isNaN(ms) && new Date(local + 'Z').toISOString().startsWith(local); // Date accepts February 31
  if (!exists) throw new Error(`${text} is not a time such as @2031-01-02T03:04:05Z. Write =${text} for a string.`);
  return '@' + encodeInteger(BigInt(ms / 1000)) + fraction.padEnd(9, '0');
}

function parseElement(text) {
  if (text === '') throw new Error('A part of the tuple is missing. Write = for an empty string.');
  if (text.startsWith('@')) return parseTime(text);
  if (!INTEGER.test(text)) return encodeString(unescape(text.replace(/^=/, '')));
  const n = BigInt(text);
  const fits = n >= -(2n ** 63n) && n < 2n ** 64n;
  if (!fits || String(n) !== text) throw new Error(`${text} is not a 64-bit integer without leading zeros. Write =${text} for a string.`);
  return encodeInteger(n);
}

function parse(text) {
  if (text.startsWith(TUPLE)) return text.slice(TUPLE.length).split(',').map(parseElement).join('');
  if (text === BYTES) throw new Error(`Nothing follows ${BYTES}`);
  return text.startsWith(BYTES) ? unescape(text.slice(BYTES.length)) : bytesOf(text);
}

function formatElement([, string, isTime, letter, digits]) {
  if (string !== undefined) {
    const text = escape(string.replace(/\x01([\x01\x02])/g, (_, c) => (c === '\x01' ? '\0' : '\x01')));
    return text === '' || /^[=@]/.test(text) || INTEGER.test(text) ? '=' + text : text;
  }
  if (!isTime) return decodeInteger(letter, digits);
  const seconds = new Date(1000 * decodeInteger(letter, digits.slice(0, -9))).toISOString().slice(0, 19);
  return `@${seconds}${('.' + digits.slice(-9)).replace(/\.?0*$/, '')}Z`;
}

// formatTuple returns the marked form of a tuple with a string or a time, or else undefined. It reads any part leniently,
// and keeps the result only if that leads back to the part.
function formatTuple(part) {
  if (!/[\0@]/.test(part)) return undefined;
  try {
    const text = TUPLE + Array.from(part.matchAll(/'([^\0]*)\0|(@?)([A-Za-z])(\d+)/g), formatElement).join(',');
    return parse(text) === part ? text : undefined;
  } catch {
    return undefined;
  }
}

function format(part) {
  const text = textOf(part);
  const misleading = /^(%tuple:|%bytes:| |-\D)| $|\ufffd/.test(text);
  return formatTuple(part) ?? (PRINTABLE.test(text) && !misleading ? text : BYTES + escape(part));
}

// keyParts returns the primary and the secondary of a response item, as they are shown and typed.
export function keyParts({ key = '' }) {
  const [primary, ...secondary] = key.split(':');
  return [primary, secondary.join(':')].map((escaped) => format(unescape(escaped)));
}

// parameter returns a part, as it is shown or typed, for a query string. It throws if a marked form is malformed.
export const parameter = (text) => parse(text).replace(/[^\w.:/-]/g, percent);

// keyAt returns the address of a key, or without secondary of a primary. The parts are parameters: browsers and curl
// take a part of only dots in a path for a step up or none, which is another key.
export const keyAt = (primary, secondary) => `/api/kv?primary=${parameter(primary)}${secondary === undefined ? '' : '&secondary=' + parameter(secondary)}`;

export const keyName = (primary, secondary) => (secondary === '' ? primary : `${primary} / ${secondary}`);
