// Elements and words. Names and values of users reach the page only as text.
import { h as element } from './preact.js';

/**
 * Preact's `h`, with classes in the tag and optional properties: `h('td.num', {title: '…'}, 'text', h('b', 'more'))`.
 * @param {any} tag @param {any[]} rest @returns {any}
 */
export function h(tag, ...rest) {
  const props = rest[0]?.constructor === Object ? rest.shift() : {};
  if (typeof tag !== 'string' || !tag.includes('.')) return element(tag, props, ...rest);
  const [name, ...classes] = tag.split('.');
  return element(name, { class: classes.join(' '), ...props }, ...rest);
}

/** A sign is a shape and a word; its colour only repeats them. @param {string} kind @param {any[]} text */
export const sign = (kind, ...text) => h('span.sign.' + kind, text);

/** A row of buttons of which one is pressed. `options` has the key and the text of each, and perhaps why it is disabled. */
export const pick = (label, options, chosen, choose) => h('span.pick', { role: 'group', 'aria-label': label },
  options.map(([key, text, denial]) => h('button', { 'aria-pressed': key === chosen, disabled: !!denial, title: denial || null, onclick: () => choose(key) }, text)));

/** Lists the first of `count` paths. */
export const pathList = (paths, count) => h('ul.paths', paths.map((path) => h('li.mono', h('bdi', path))), count > paths.length && h('li.dim', `and ${num(count - paths.length)} more`));

const MIN = 60e3;
export const HOUR = 60 * MIN;
const DAY = 24 * HOUR;

// Making one costs more than drawing a row.
const FORMATS = [0, 1, 2].map((d) => new Intl.NumberFormat('en-US', { minimumFractionDigits: d, maximumFractionDigits: d }));

/** @param {number | null | undefined} x @param {number} [digits] */
export const num = (x, digits = 0) => (x === null || x === undefined ? '–' : FORMATS[digits].format(x));
/** @param {number} n @param {string} one @param {string} [more] */
export const plural = (n, one, more) => num(n) + ' ' + (n === 1 ? one : more || one + 's');
export const children = (n) => plural(n, 'child', 'children');

export function size(bytes) {
  if (bytes < 1000) return plural(bytes, 'byte');
  return bytes < 1e6 ? num(bytes / 1e3, 1) + ' kB' : num(bytes / 1e6, 2) + ' MB';
}

/** A duration of so many ms. */
export function took(ms) {
  if (ms < 1000) return num(ms) + ' ms';
  if (ms < 100e3) return num(ms / 1000) + ' s';
  if (ms < 100 * MIN) return num(ms / MIN) + ' min';
  return ms < 48 * HOUR ? num(ms / HOUR, ms < 10 * HOUR ? 1 : 0) + ' h' : num(ms / DAY) + ' days';
}

/** Bytes of disks. */
export const much = (bytes) => (bytes < 1e7 ? size(bytes) : bytes < 1e9 ? num(bytes / 1e6) + ' MB' : num(bytes / 1e9, bytes < 1e11 ? 1 : 0) + ' GB');

let skew = 0;
/** The server's clock counts, also where this machine's is wrong. */
export const now = () => Date.now() + skew;
export const setClock = (server) => { skew = server - Date.now(); };

export const ago = (at) => (now() - at < 1500 ? 'just now' : took(now() - at) + ' ago');
export const when = (at) =>
  new Date(at).toLocaleString('en-GB', { day: 'numeric', month: 'short', year: 'numeric', hour: '2-digit', minute: '2-digit' });

export const hex = (x, digits) => Math.floor(x).toString(16).padStart(digits, '0');
/** A zxid as the log and the commands write it; its epoch and counter are in the tooltip. */
export const zxid = (value) => h('span.mono', { title: `epoch ${BigInt(value) >> 32n}, transaction ${BigInt.asUintN(32, BigInt(value))}` }, '0x' + BigInt(value).toString(16));

export const join = (parent, name) => (parent === '/' ? '/' : parent + '/') + name;
export const parentOf = (path) => path.slice(0, path.lastIndexOf('/')) || '/';
export const nameOf = (path) => path.slice(path.lastIndexOf('/') + 1);
/** Where a znode has its page. A name may hold %, # and ?. */
export const addressOf = (path) => '#/tree' + (path === '/' ? '' : path.split('/').map(encodeURIComponent).join('/'));

export const isNarrow = () => innerWidth < 821;

/** Downloads a file. @param {Blob} blob @param {string} name */
export function save(blob, name) {
  const href = URL.createObjectURL(blob);
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10000);
}
