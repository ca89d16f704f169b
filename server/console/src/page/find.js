// One field for paths, values, sessions, servers and screens.
//
// `S.find` holds the `text` and when it was `typed`, the selected `hit`, the number of `rounds` that the user has asked for, and whether
// Enter `opens` the first hit once it arrives. The hits are derived from that text alone.
import { addressOf, h, isNarrow, nameOf, num, plural } from './dom.js';
import { S, focus, go, set, status } from './state.js';
import { ONCE, know, redraw } from './store.js';

/** The pause in typing after which the server is asked, in ms. */
const PAUSE = 180;
/** The number of rounds without a hit that follow by themselves. */
const ROUNDS = 10;
const SESSIONS_MAX = 5;

const znodeHit = (what, { path, below }) => ({ what, href: addressOf(path), text: path, more: below > 0 && plural(below, 'descendant') });

/** Returns the hits in the tree so far. The server searches for some seconds in each round. */
function searchTree(q, rounds) {
  const found = { hits: new Map(), looked: 0, cut: 0, rounds: 0, done: false, isBusy: false, error: '' };
  const add = (key, hit) => found.hits.has(key) || found.hits.set(key, hit);
  for (let from; !found.done && found.rounds < rounds + (found.hits.size ? 0 : ROUNDS); found.rounds++) {
    const { value, error, isLate } = know('find', { q, from }, ONCE);
    if (!value) return { ...found, isBusy: !error, error: error?.message ?? (isLate ? 'Still searching …' : '') };
    if (value.exact) add(value.exact.path, znodeHit('go to', value.exact));
    for (const one of value.paths) add(one.path, { ...znodeHit('znode', one), isExact: nameOf(one.path) === q });
    for (const { path, text } of value.values) add('value ' + path, { what: 'value', href: addressOf(path), text: text.replace(/\s+/g, ' '), more: path });
    Object.assign(found, { looked: found.looked + value.looked, cut: found.cut + value.cut, done: value.done });
    from = value.next;
  }
  return found;
}

function search(find, screens) {
  const q = find.text.trim();
  const low = q.toLowerCase();
  const pages = screens.map(([key, text], i) => ({ what: 'page', href: '#/' + key, text, more: i + 1, isExact: key === low })).filter(({ text }) => text.toLowerCase().startsWith(low));
  if (!q) return { hits: pages, note: 'Type part of a path, value, address or session id' };
  const ensemble = status().value;
  const servers = (ensemble?.servers ?? []).filter(({ sid, address }) => 's' + sid === low || address?.includes(low))
    .map(({ sid, address, role }) => ({ what: 'server', href: '#/ensemble/' + sid, text: `s${sid} ${address ?? ''}`, more: role, isExact: 's' + sid === low }));
  if (Date.now() - find.typed < PAUSE && !find.opens) return { hits: [...pages, ...servers], note: 'Searching …', isBusy: true };
  const tree = searchTree(q, find.rounds);
  const { value: sessions, error, isLate } = know('sessions', { filter: q, limit: SESSIONS_MAX }, { pace: 2000 });
  const hits = [...pages, ...servers, ...tree.hits.values(), ...(sessions?.sessions ?? []).map(({ id, connection }) =>
    ({ what: 'session', href: '#/sessions/' + id, text: `${id} ${connection?.remote ?? ''}`, more: connection?.user }))];
  hits.sort((a, b) => Number(!!b.isExact) - Number(!!a.isExact));
  const isBusy = tree.isBusy || (!hits.length && !sessions && !error && !isLate);
  const looked = `${num(tree.looked)}${ensemble?.znodes > tree.looked ? ' of ' + num(ensemble.znodes) : ''} znodes`;
  const note = [
    tree.error || (isBusy ? 'Searching …' : hits.length ? '' : tree.done ? `No name or value contains “${q}”.` : `No matches in ${looked}.`),
    new TextEncoder().encode(q).length < 3 && 'Values are searched from three characters on.',
    tree.cut > 0 && `Only the first 64 KiB of ${plural(tree.cut, 'long value')} were searched.`,
    sessions?.count > SESSIONS_MAX && `${num(sessions.count - SESSIONS_MAX)} more sessions match.`,
  ].filter(Boolean).join(' ');
  const more = !tree.done && !tree.isBusy && !tree.error && { what: 'more', text: `Continue searching (${looked} searched)`, rounds: tree.rounds + 1 };
  return { hits: more ? [...hits, more] : hits, note, isBusy };
}

function close() {
  S.find = null;
  document.getElementById('find')?.blur();
  focus();
}

function choose({ href = '', rounds = 0 }) {
  if (rounds) return set({ rounds }, S.find);
  close();
  S.inside = true;
  return go(href);
}

function mark(text, q) {
  const i = q ? text.toLowerCase().indexOf(q.toLowerCase()) : -1;
  return i < 0 ? text : [text.slice(0, i), h('mark', text.slice(i, i + q.length)), text.slice(i + q.length)];
}

/** @param {string[][]} screens the key and the name of each screen */
export function finder(screens) {
  const { find } = S;
  /** @type {{hits: any[], note?: string, isBusy?: boolean}} */
  const { hits, note, isBusy } = find ? search(find, screens) : { hits: [] };
  const selected = Math.min(find?.hit, hits.length - 1);
  if (find?.opens && (!isBusy || hits[0]?.isExact)) {
    find.opens = false;
    if (hits[0]) queueMicrotask(() => choose(hits[0]));
  }
  const oninput = (event) => {
    set({ find: { text: event.target.value, typed: Date.now(), hit: 0, rounds: 1 } });
    setTimeout(redraw, PAUSE);
  };
  const onkeydown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const text = event.target.value.trim();
    if (event.key === 'Escape') close();
    else if (!find || (!step && event.key !== 'Enter')) return;
    else if (step) set({ hit: (selected + step + hits.length) % hits.length || 0 }, find).then(() => document.getElementById('found' + find.hit)?.scrollIntoView({ block: 'nearest' }));
    else if (selected > 0) choose(hits[selected]);
    // A path needs no search.
    else if (text.startsWith('/')) choose({ href: addressOf(text.replace(/(.)\/$/, '$1')) });
    else set({ opens: true }, find);
    event.preventDefault();
  };
  const item = (hit, i) => h('a', { id: 'found' + i, href: hit.href, role: 'option', 'aria-selected': i === selected, onmousedown: (event) => { event.preventDefault(); choose(hit); } },
    h('span.dim.small', hit.what), h('span.what.mono', h('bdi', mark(hit.text, find.text.trim()))), h('span.dim.small', hit.more));
  return h('div', { id: 'finder' },
    h('input', {
      id: 'find', value: find?.text ?? '', role: 'combobox', 'aria-expanded': !!find, 'aria-controls': 'found', 'aria-activedescendant': find ? 'found' + selected : null,
      placeholder: isNarrow() ? 'Find' : 'Find or go to', 'aria-label': 'Find a path, value, session or server', spellcheck: false, autocomplete: 'off',
      // Switching to another window keeps the text.
      oninput, onkeydown, onfocus: (event) => find || oninput(event), onblur: () => document.hasFocus() && set({ find: null }),
    }),
    h('kbd', '/'), find && h('div', { id: 'found', role: 'listbox' }, hits.map(item), note && h('p', note)));
}
