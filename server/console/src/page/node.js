// One znode: its value, who made it, who may change it.
import { Refused, get, send } from './api.js';
import { addressOf, ago, ask, children, copy, h, hex, isNarrow, join, nameOf, num, plural, save, sign, size, took, when, zxid } from './dom.js';
import { conflictPane, diff, editorPane } from './edit.js';
import { Pages, vlist } from './list.js';
import { merge } from './merge.js';
import { S, frame, fresh, whyNot, writeButton } from './state.js';
import { create, editAcl, remove } from './change.js';
import { deletedChildren, restoreButton } from './deleted.js';
import { TEXT_MAX, base64, isGzip, jsonError, jsonTokens, linesOf, textOf, unpack } from './value.js';

/** The znode that is shown: what the server says of it, its bytes, and how they are shown. @type {any} */
export const N = { info: null, bytes: null, packed: null, view: null, error: null };
let pane = h('div.node');
/** Answers to an earlier choice are not shown. */
let turn = 0;
/** The view of the current znode that is on screen, such as `Hex`. The scroll position is kept while this stays the same. @type {string | null} */
let drawnView = null;
/** The hex or children view. Redraws reuse it, because a new list has no height to scroll in until it has rows. @type {any} */
let listView = null;
/** The list of earlier versions. Redraws reuse it until the value changes. @type {any} */
let versionsView = null;
/** The list of deleted children. Redraws reuse it, so that it stays open while clients write. @type {any} */
let deletedView = null;

export const nodePane = () => (pane = h('div.node'));

/** Asks before something that was typed is lost. */
export function leave(then, stay) {
  const e = S.editing;
  if (!e || e.text === e.from) {
    S.editing = null;
    return then();
  }
  ask({
    title: 'Leave without saving?', danger: true, yes: 'Leave', no: stay,
    body: h('p', null, 'Your changes to ', h('code', null, e.path), ' will be lost.'),
    then: () => { S.editing = null; then(); },
  });
}

async function load(path, mine) {
  const info = await get('node', { path });
  /** @type {Uint8Array | null} */
  let bytes = null;
  /** @type {Uint8Array | null} */
  let packed = null;
  if (info.length) {
    const answer = await send('GET', 'value', { path }, { headers: { Range: `bytes=0-${TEXT_MAX - 1}` } });
    bytes = new Uint8Array(await answer.arrayBuffer());
    // The value may have changed in between.
    info.version = Number(answer.headers.get('Version'));
    info.length = Number(/\/(\d+)$/.exec(answer.headers.get('Content-Range') || '')?.[1] || bytes.length);
    if (isGzip(bytes)) {
      const all = info.length > bytes.length ? await whole(path) : bytes;
      packed = await unpack(all);
    }
  }
  if (mine !== turn) return;
  Object.assign(N, { info, bytes, packed, error: null });
  drawUnlessEditing();
}

/** All bytes of a value. */
export const whole = async (path) => new Uint8Array(await (await send('GET', 'value', { path })).arrayBuffer());

/** Shows the chosen znode. `again`: it is shown already, and has changed. */
export async function showNode(again = false) {
  const mine = ++turn;
  if (!again) {
    Object.assign(N, { info: null, bytes: null, packed: null, view: null, error: null });
    drawnView = listView = versionsView = deletedView = null;
  }
  const path = S.path;
  const slow = setTimeout(() => { if (mine === turn && !again) drawUnlessEditing(); }, 200);
  try {
    await load(path, mine);
  } catch (error) {
    if (mine !== turn) return;
    N.error = error;
    if (S.editing?.path === path && error.status === 404) S.editing.gone = true;
    if (!again || error instanceof Refused) draw();
  } finally {
    clearTimeout(slow);
  }
}

let soon = 0;
/** A znode has changed, or many have. */
export function followNode(change) {
  if (change && change.path !== S.path && !change.path.startsWith(S.path === '/' ? '/' : S.path + '/')) return;
  if (S.screen !== 'tree' || soon) return;
  soon = setTimeout(() => {
    soon = 0;
    // Below an open editor nothing moves; saving finds out.
    if (S.editing && !S.editing.theirs) return void get('node', { path: S.path }).catch((e) => { if (e.status === 404 && S.editing && !S.editing.gone) { S.editing.gone = true; draw(); } });
    if (!S.editing) showNode(true);
  }, 250);
}

/** @returns {any} */
export function draw() {
  const scroller = () => pane.querySelector('.value pre, .value .vlist');
  const active = /** @type {any} */ (document.activeElement);
  const focused = active?.closest?.('.value pre, .value .vlist') && !S.editing;
  const [view, scrolled] = [drawnView, scroller()?.scrollTop];
  drawnView = null;
  pane.replaceChildren(...content());
  if (scrolled && drawnView === view && scroller()) scroller().scrollTop = scrolled;
  if (listView?.list.box.isConnected) listView.list.draw();
  if (focused) scroller()?.focus({ preventScroll: true });
  else if (pane.contains(active)) active.focus({ preventScroll: true });
}

/** A late response must not rebuild an open editor, which would lose the focus and the cursor. */
function drawUnlessEditing() {
  if (!S.editing || !pane.querySelector('.value textarea')) draw();
}

/** Returns the elements of the hex or children view, updated from `info`. `make` builds the view if it does not exist yet. */
function reuseList(name, make, info) {
  drawnView = name;
  // Row sizes differ on narrow screens.
  const key = `${name} ${isNarrow()}`;
  if (listView?.key !== key) listView = { key, ...make() };
  listView.update(info);
  return listView.elements;
}

function crumbs() {
  const parts = S.path === '/' ? [] : S.path.slice(1).split('/');
  return h('nav.crumbs', { 'aria-label': 'Path' },
    h('button.plain.phone', { onclick: () => { S.inside = false; frame.render(); } }, '‹ Tree'),
    parts.length ? h('a', { href: '#/tree' }, '/') : h('b', null, '/'),
    parts.map((part, i) => [i ? h('i', null, '/') : null,
      i < parts.length - 1 ? h('a', { href: addressOf('/' + parts.slice(0, i + 1).join('/')) }, h('bdi', null, part)) : h('b', null, h('bdi', null, part))]));
}

function content() {
  const info = N.info;
  const head = (...tools) => h('header', null, h('div.line', null, crumbs(), h('span.grow'), tools), info && !S.editing && recipeNote(info));
  if (S.editing) return [head(), h('section.value', null, S.editing.theirs !== null ? conflictPane() : editorPane())];
  if (N.error) {
    const gone = N.error.status === 404;
    return [head(), h('div.bar', null, sign(gone ? 'off' : 'no', gone ? 'This znode does not exist' : N.error.message),
      gone ? restoreButton(S.path, 'Restore this deleted subtree') : h('button', { onclick: () => showNode() }, 'Try again'))];
  }
  if (!info) return [head(), h('div.bones', { 'aria-busy': true, css: 'padding:0 16px' }, [80, 60, 70].map((w) => h('i', { css: `width:${w}%` })))];
  const may = info.may;
  const tools = [writeButton('Edit', edit, { may: may.write && may.read }), writeButton('New child', create, { may: may.create }),
    S.path !== '/' && writeButton('Delete', remove, { may: may.delete })];
  if (info.closed) return [head(tools), h('div.bar', null, sign('off', 'Access denied'), h('span.dim', null, 'The ACL does not allow you to read this znode.'))];
  return [head(tools), h('div.body', null, h('section.value', null, valuePane(info)), aside(info))];
}

// What a znode is for the clients that made it: a place in a line, a lock, an instance.
function recipeNote(info) {
  const r = info.recipe;
  if (!r) return null;
  const all = { lock: ['Lock', 'Holds the lock', 'Waiting for the lock'], election: ['Leader election', 'Current leader', 'On standby'],
    queue: ['Queue', 'Next item in the queue', 'Queue item'], service: ['Service', 'Service instance', 'Service instance'] }[r.kind];
  const link = (text) => h('a', { href: '#/recipes', onclick: () => { S.recipe = r.of; } }, text);
  if (r.of === info.path) return h('p.dim', null, link(all[0]));
  if (r.place === 0) return h('p.dim', null, all[1], r.kind === 'lock' && r.count > 1 ? `, ${r.count - 1} waiting. ` : '. ', link('See all'));
  return h('p.dim', null, all[2], r.kind === 'service' ? '. ' : `, number ${r.place + 1} in line. `, link('See all'));
}

function valuePane(info) {
  if (!info.length) return info.children ? reuseList('Children', () => childrenView(info.path), info) : h('p.dim', { css: 'padding:14px 16px' }, info.length === 0 ? 'Empty value and no children.' : 'Null value and no children.');
  const cut = info.length > N.bytes.length;
  const text = N.packed ? textOf(N.packed.subarray(0, TEXT_MAX), N.packed.length > TEXT_MAX) : textOf(N.bytes, cut);
  const long = N.packed ? N.packed.length > TEXT_MAX : cut;
  const isJson = text !== null && !long && /^\s*[{[]/.test(text) && !jsonError(text);
  const view = N.view || (text === null ? 'Hex' : isJson ? 'JSON' : 'Text');
  const pick = h('span.pick', { role: 'group', 'aria-label': 'Show as' }, ['Text', 'JSON', 'Hex', 'Base64'].map((v) =>
    h('button', { 'aria-pressed': v === view, onclick: () => { N.view = v; draw(); } }, v)));
  const claims = isGzip(N.bytes) && !N.packed;
  const bar = h('div.bar', null, pick, h('span.dim', null, size(info.length), N.packed ? `, gzip; ${size(N.packed.length)} uncompressed` : claims ? ', has a gzip header but cannot be decompressed' : ''),
    h('span.grow'), h('button.plain', { onclick: () => download(info) }, 'Download'));
  if (view === 'Hex') return [bar, reuseList(view, hexView, info)];
  drawnView = view;
  if (view === 'JSON') {
    const why = text === null ? 'The value is binary' : long ? 'The value is too long to format' : jsonError(text);
    if (why) return [bar, h('p', { css: 'padding:8px 16px' }, sign('wait', 'Cannot show as JSON.'), h('span.dim', null, ' ' + why))];
    return [bar, h('pre', { tabindex: 0, 'aria-label': 'Value' }, jsonTokens(text).map(([kind, token]) => (kind ? h('span.' + kind, null, token) : token)))];
  }
  const dots = () => Array.from(N.bytes, (b) => (b > 31 && b < 127 ? String.fromCharCode(b) : '·')).join('');
  const body = view === 'Base64' ? base64(N.bytes.subarray(0, 49152)) : text ?? dots();
  return [bar, h('pre', { tabindex: 0, 'aria-label': 'Value' }, body),
    (long || cut) && h('div.bar', null, h('span.dim', null, `Showing the first ${size(view === 'Base64' ? 49152 : TEXT_MAX)} of ${size(N.packed ? N.packed.length : info.length)}.`),
      h('button', { onclick: () => { N.view = 'Hex'; draw(); } }, 'Show all as hex'))];
}

function hexView() {
  const wide = isNarrow() ? 8 : 16;
  let bytes = N.bytes;
  let length = 0;
  let loaded = '';
  const list = vlist({ label: 'Bytes', height: 19, count: () => Math.ceil(length / wide), row: (i) => {
    const part = [...bytes.subarray(i * wide, i * wide + wide)];
    return h('div', null, h('span.dim', null, hex(i * wide, 6)), part.map((b, k) => hex(b, 2) + (k === 7 ? '  ' : ' ')).join('').padEnd(wide * 3 + 1),
      h('span.chars', null, part.map((b) => (b > 31 && b < 127 ? String.fromCharCode(b) : '·')).join('')));
  } });
  list.box.classList.add('hex');
  const update = (info) => {
    const version = `${info.czxid} ${info.version}`;
    if (version === loaded) return;
    [loaded, bytes, length] = [version, N.bytes, info.length];
    if (length <= bytes.length) return;
    whole(info.path).then((all) => {
      if (version !== loaded) return;
      bytes = all;
      list.draw();
    }, (error) => {
      // The next redraw tries again.
      if (version === loaded) loaded = '';
      frame.complain(error);
    });
  };
  return { list, update, elements: list.box };
}

// A znode without a value is a folder: its children with the beginning of their values, and a filter that the server applies.
function childrenView(path) {
  let filter = '';
  const said = h('span.dim');
  const pages = new Pages(async (from, limit) => {
    const page = await get('children', { path, from, limit, filter });
    said.textContent = filter ? `${num(page.count)} of ${num(page.total)}` : children(page.total);
    if (!page.sorted) said.textContent += ', too many to sort';
    return { count: page.count, rows: page.children };
  }, () => list.draw(), frame.complain);
  const open = (i) => { const row = pages.get(i); if (row) { S.inside = true; frame.go(addressOf(join(path, row.name))); } };
  const row = (i) => {
    const child = pages.get(i);
    if (!child) return h('div.dim', null, '…');
    const text = child.closed ? 'no access' : child.length ? (child.text ?? 'binary').replace(/\s+/g, ' ') : child.children ? children(child.children) : '';
    return h('div', null, h('span.mono', null, h('bdi', null, child.name)), h('span.mono.dim.opt', null, text), h('span.num.dim', null, child.length ? size(child.length) : ''),
      h('span.num.dim.opt', null, child.mtime ? ago(child.mtime) : ''));
  };
  const list = vlist({ label: 'Children', height: isNarrow() ? 40 : 26, count: () => pages.count, enter: (i) => i >= 0 && open(i), move: (i, clicked) => { if (clicked) open(i); }, row });
  list.box.classList.add('children');
  let typing = 0;
  const type = (event) => {
    filter = event.target.value.trim();
    clearTimeout(typing);
    typing = setTimeout(() => { list.selected = -1; list.box.scrollTop = 0; pages.reset(); }, 150);
  };
  const update = (info) => {
    if (!filter) said.textContent = children(info.children);
    pages.refresh();
  };
  const elements = [h('div.bar', null, h('input', { type: 'search', placeholder: 'Filter children', 'aria-label': 'Filter children', spellcheck: 'false', css: 'width:220px', oninput: type }), said), list.box];
  return { list, update, elements };
}

const RIGHTS = { c: 'create children', r: 'read', w: 'write', d: 'delete children', a: 'admin: change the ACL' };
const letters = (may) => h('span.may5', { title: [...may].map((x) => RIGHTS[x]).join(', ') }, Object.keys(RIGHTS).map((x) => h('b' + (may.includes(x) ? '' : '.none'), null, x)));
export const whoOf = (entry) => (entry.scheme === 'world' ? 'everyone' : entry.scheme + ':' + (entry.scheme === 'digest' ? entry.id.split(':')[0] : entry.id));

function aside(info) {
  const since = (at) => {
    const el = h('span', null, ago(at));
    fresh.set(el, () => { el.textContent = ago(at); });
    return el;
  };
  const owner = info.owner;
  const isOpen = info.acl.some((e) => e.scheme === 'world' && e.may.includes('w'));
  return h('aside.side', null,
    owner?.session && [h('h2', null, 'Ephemeral owner'), h('p', null, h('a.mono', { href: '#/sessions/' + owner.session }, owner.session)), ownerOf(owner.session)],
    owner?.container && [h('h2', null, 'Container'), h('p', null, 'Deleted when its last child is deleted.')],
    owner?.ttl && [h('h2', null, 'TTL'), h('p', null, `Deleted when it has no children and has not been modified for ${took(owner.ttl)}.`)],
    h('h2', null, 'Modified'), info.version ? [h('p', { title: when(info.mtime) }, since(info.mtime)), h('p.dim', null, `version ${num(info.version)}, zxid `, zxid(info.mzxid)), earlier(info)] : h('p', null, 'never'),
    h('h2', null, 'Created'), info.ctime ? [h('p', { title: when(info.ctime) }, since(info.ctime)), h('p.dim', null, 'zxid ', zxid(info.czxid))] : h('p', null, 'built in'),
    h('h2', null, 'Children'), h('p', null, info.children ? num(info.children) : 'none', info.below > info.children ? h('span.dim', null, `, ${num(info.below)} descendants`) : ''), (deletedView ??= deletedChildren(info.path)),
    h('h2', null, 'Watched by'), h('p', null, info.watchers ? plural(info.watchers, 'session') + ' on this server' : 'no sessions on this server'),
    h('h2', null, 'ACL', writeButton('Change', () => editAcl(info), { may: info.may.admin })),
    h('div.acl', null, info.acl.map((entry) => [h('span', { title: entry.scheme + ':' + entry.id }, whoOf(entry)), letters(entry.may)])),
    isOpen && h('p.dim.small', { css: 'margin-top:5px' }, 'Any client that can connect may change this znode.'),
    h('p', { css: 'margin-top:16px' }, h('button.plain', { onclick: () => copy(info.path) }, 'Copy path')));
}

/** Who has a session, where a server knows it. */
function ownerOf(session) {
  const line = h('p.dim');
  get('sessions', { id: session }).then(({ connection }) => {
    line.textContent = connection ? `${connection.user || 'anonymous'} at ${connection.remote}, on s${connection.server}` : 'not connected';
  }, () => {});
  return line;
}

/** What it said before, when somebody wants to know: the server reads its logs for that. */
function earlier(info) {
  const key = `${info.czxid} ${info.version} ${info.aversion}`;
  if (versionsView?.key === key) return versionsView.box;
  const box = h('div', { css: 'margin-top:6px' });
  versionsView = { key, box };
  const show = async () => {
    box.replaceChildren(h('span.dim', null, 'Reading the logs …'));
    try {
      const { versions } = await get('versions', { path: info.path });
      const old = versions.filter((v) => v.version < info.version);
      box.replaceChildren(old.length ? h('ul.versions', null, old.map((v) => h('li', null, h('button.plain', { onclick: () => compare(info, v) }, 'version ' + num(v.version)), h('span.dim', { title: `${when(v.mtime)}, by session ${v.session}` }, ago(v.mtime)))))
        : h('p.dim.small', null, 'The transaction logs contain no earlier version with the current ACL.'));
    } catch (error) {
      box.replaceChildren(h('p.dim.small', null, error.message));
    }
  };
  box.append(h('button.plain', { onclick: show }, 'Earlier versions …'));
  return box;
}

async function compare(info, version) {
  try {
    const [was, is] = await Promise.all([send('GET', 'value', { path: info.path, version: version.version }), send('GET', 'value', { path: info.path })]);
    const [before, after] = (await Promise.all([was.arrayBuffer(), is.arrayBuffer()])).map((buffer) => new Uint8Array(buffer));
    const [old, now] = [textOf(before), textOf(after)];
    const same = old === null || now === null ? h('p', null, `Binary values cannot be compared: ${size(before.length)} in that version, ${size(after.length)} now.`) : h('div', { css: 'margin:0 -20px;max-height:60vh;overflow:auto' }, diff(merge(old, now, old).rows));
    const write = async () => {
      const why = whyNot();
      if (why) return why;
      try {
        await send('PUT', 'value', { path: info.path, version: is.headers.get('Version') }, { body: before });
      } catch (error) {
        return error.message;
      }
      showNode(true);
    };
    ask({ title: `${nameOf(info.path)}: changes since version ${num(version.version)}`, yes: 'Restore this version', body: same, then: write });
  } catch (error) {
    frame.complain(error);
  }
}

async function download(info) {
  try {
    save(new Blob([await whole(info.path)], { type: 'application/octet-stream' }), nameOf(info.path) || 'root');
  } catch (error) {
    frame.complain(error);
  }
}

/** Begins to edit the value that is shown. */
export async function edit() {
  const path = S.path;
  try {
    const answer = await send('GET', 'value', { path });
    const bytes = new Uint8Array(await answer.arrayBuffer());
    const packed = isGzip(bytes) ? await unpack(bytes) : null;
    const lines = linesOf(textOf(packed || bytes));
    if (!lines) return replaceByFile(path, Number(answer.headers.get('Version')));
    const { text, crlf } = lines;
    S.editing = { path, from: text, text, crlf, version: Number(answer.headers.get('Version')), theirs: null, gone: false, packed: !!packed };
    draw();
    /** @type {any} */ (document.querySelector('.value textarea')).focus();
  } catch (error) {
    frame.complain(error);
  }
}

/** What is no text, or has line ends that a browser cannot keep, is replaced as a whole. */
function replaceByFile(path, version) {
  const file = h('input', { type: 'file', 'aria-label': 'File' });
  ask({ title: 'Replace the value of ' + path, yes: 'Replace', body: [h('p', null, 'This value is binary or has mixed line endings, so it cannot be edited in the browser. Upload a file to replace it.'), file], then: async () => {
    if (!file.files[0]) return 'Choose a file first.';
    try {
      await send('PUT', 'value', { path, version }, { body: file.files[0] });
    } catch (error) {
      return error.message;
    }
    showNode(true);
  } });
}
