// One znode: its value, its children, its history, its watchers and its ACL.
import { RIGHTS, create, editAcl, remove } from './change.js';
import { deletedChildren, restoreButton } from './deleted.js';
import { addressOf, ago, children, h, hex, isNarrow, join, nameOf, num, pick, plural, save, sign, size, took, when, zxid } from './dom.js';
import { compare, edit, editor, identityOf, znode } from './edit.js';
import { List, PAGE, pageOf } from './list.js';
import { watchers } from './sessions.js';
import { S, copy, go, set, unless, whenKnown, writeButton } from './state.js';
import { AGE_MAX, ONCE, know } from './store.js';
import { exportSubtree, importSubtree } from './transfer.js';
import { isGzip, jsonError, jsonTokens, printable, textOf } from './value.js';

/** The number of bytes of a value that are shown as text, until the user asks for all. */
const TEXT_MAX = 65536;
/** The number of bytes of a value that the server sends with a child's name. */
const PREVIEW_BYTES = 120;
/** The number of versions that the server lists. */
const VERSIONS_MAX = 20;

function crumbs() {
  const parts = S.path === '/' ? [] : S.path.slice(1).split('/');
  return h('nav.crumbs', { 'aria-label': 'Path' },
    h('button.plain.phone', { onclick: () => set({ inside: false }) }, '‹ Tree'),
    parts.length ? h('a', { href: '#/tree' }, '/') : h('b', '/'),
    parts.map((part, i) => [i > 0 && h('i', '/'),
      i < parts.length - 1 ? h('a', { href: addressOf('/' + parts.slice(0, i + 1).join('/')) }, h('bdi', part)) : h('b', h('bdi', part))]));
}

/** The changes that a znode offers, each with its key, and why the ACLs forbid it. */
export const actions = (info) => [
  { key: 'e', text: 'Edit', act: () => edit(info), denial: unless(info.may.write && info.may.read) },
  { key: 'n', text: 'New child', act: () => create(info), denial: unless(info.may.create) },
  { key: 'Delete', text: 'Delete', act: () => remove(info), denial: info.path === '/' ? 'The root cannot be deleted' : unless(info.may.delete && info.may.read) },
];

export function nodePane() {
  const known = znode(S.path);
  const info = S.draft ? undefined : known.value;
  const missing = () => h('div.bar', sign('off', 'This znode does not exist'), restoreButton(S.path));
  const body = () => h('div.body', h('section.value', contents(info)), !info.closed && aside(info));
  return h('div.node', { key: S.path },
    h('header', h('div.line', crumbs(), h('span.grow'), info && actions(info).map(({ text, act, denial }) => writeButton(text, act, denial))), info?.recipe && recipeNote(info)),
    S.draft ? editor(known) : known.error?.status === 404 ? missing() : whenKnown(known, body));
}

const RECIPES = {
  lock: ['Lock', 'Holds the lock', 'Waiting for the lock'], election: ['Leader election', 'Current leader', 'On standby'],
  queue: ['Queue', 'Next item in the queue', 'Queue item'], service: ['Service', 'Service instance', 'Service instance'],
};

function recipeNote({ recipe, path }) {
  const [whole, first, other] = RECIPES[recipe.kind];
  const link = (text) => h('a', { href: '#/recipes', onclick: () => { S.recipe = recipe.of; } }, text);
  if (recipe.of === path) return h('p.dim', link(whole));
  if (recipe.place === 0) return h('p.dim', first, recipe.kind === 'lock' && recipe.count > 1 ? `, ${num(recipe.count - 1)} waiting. ` : '. ', link('See all'));
  return h('p.dim', other, recipe.kind === 'service' || recipe.place === null ? '. ' : `, number ${num(recipe.place + 1)} in line. `, link('See all'));
}

function contents(info) {
  if (!info.may.read) return h('div.bar', sign('off', 'Access denied'), h('span.dim', 'The ACL does not allow you to read this znode.'));
  if (!info.length && !info.children) return h('p.missing.dim', `${info.length === 0 ? 'Empty' : 'Null'} value and no children.`);
  return [info.length > 0 && valueView(info), info.children > 0 && childrenView(info)];
}

/** Returns the name of the view that suits a value, unless one is `chosen`, and what it shows unless that is Hex. */
function format({ bytes, unpacked }, chosen, showsAll) {
  const all = chosen === 'Base64' ? bytes : unpacked ?? bytes;
  const part = showsAll ? all : all.subarray(0, TEXT_MAX);
  const isCut = part.length < all.length;
  const text = textOf(part, isCut);
  const notJson = text === null ? 'The value is binary' : isCut ? 'The value is too long to format' : jsonError(text);
  const name = chosen ?? (text === null ? 'Hex' : !notJson && /^\s*[{[]/.test(text) ? 'JSON' : 'Text');
  const pre = (content) => h('pre', { key: name, tabindex: 0, 'aria-label': 'Value' }, content);
  const views = {
    Text: () => pre(text ?? printable(part)),
    Base64: () => pre(part.toBase64()),
    JSON: () => (notJson ? h('p.missing', sign('wait', 'Cannot show as JSON.'), h('span.dim', ' ' + notJson))
      : pre(jsonTokens(text).map(([kind, token]) => (kind ? h('span.' + kind, token) : token)))),
  };
  const rest = isCut && h('div.bar', h('span.dim', `Only the first ${size(TEXT_MAX)} of ${size(all.length)} are shown.`), h('button', { onclick: () => set({ showsAll: true }, S.view) }, 'Show all'));
  return { name, view: name !== 'Hex' && h('div.shown', views[name](), rest) };
}

/** The last result of `format` for each value. Preact skips an element that it has drawn before. */
const formatted = new WeakMap();

function valueView({ path, content }) {
  const key = `${S.view.format} ${S.view.showsAll}`;
  if (formatted.get(content)?.key !== key) formatted.set(content, { key, ...format(content, S.view.format, S.view.showsAll) });
  const { name, view } = formatted.get(content);
  const { bytes, unpacked } = content;
  const width = isNarrow() ? 8 : 16;
  const row = (i) => {
    const part = bytes.subarray(i * width, (i + 1) * width);
    return [h('span.dim', hex(i * width, 6)), Array.from(part, (byte, k) => hex(byte, 2) + (k === 7 ? '  ' : ' ')).join('').padEnd(width * 3 + 1), h('span.chars', printable(part))];
  };
  return [
    h('div.bar', pick('Show as', ['Text', 'JSON', 'Hex', 'Base64'].map((one) => [one, one]), name, (one) => set({ format: one }, S.view)),
      h('span.dim', size(bytes.length), unpacked ? `, gzip; ${size(unpacked.length)} uncompressed` : isGzip(bytes) && ', has a gzip header but cannot be decompressed, or exceeds 16 MB'),
      h('span.grow'), h('button.plain', { onclick: () => save(new Blob([bytes]), nameOf(path) || 'root') }, 'Download')),
    view || h(List, { label: 'Bytes', look: '.hex', height: 19, count: Math.ceil(bytes.length / width), row }),
  ];
}

function childrenView({ path }) {
  const { filter = '', child: selected = -1 } = S.view;
  const page = (i) => pageOf('children', { path, filter: filter.trim() || undefined }, i);
  const childAt = (i) => page(i).value?.children[i % PAGE];
  const open = (child) => child && go(addressOf(join(path, child.name)));
  const row = (i) => {
    const child = childAt(i);
    if (!child) return h('span.dim', '…');
    const preview = child.text === null ? 'binary' : child.text?.replace(/\s+/g, ' ') + (child.length > PREVIEW_BYTES ? '…' : '');
    return [h('span.mono', h('bdi', child.name)), h('span.mono.dim.opt', child.closed ? 'no access' : child.length ? preview : child.children > 0 && children(child.children)),
      h('span.num.dim', child.length > 0 && size(child.length)), h('span.num.dim.opt', child.mtime > 0 && ago(child.mtime))];
  };
  const move = (i, isClick) => (isClick ? open(childAt(i)) : set({ child: i }, S.view));
  const oninput = (event) => set({ filter: event.target.value, child: -1 }, S.view);
  return [
    h('div.bar.filter', h('input', { type: 'search', value: filter, placeholder: 'Filter children', 'aria-label': 'Filter children', spellcheck: false, oninput }),
      whenKnown(page(0), ({ count, total, sorted, names_age_ms: age }) => h('span.dim', filter.trim() ? `${num(count)} of ${num(total)}` : children(total),
        !sorted && ', too many to sort', age > AGE_MAX && `, as of ${took(age)} ago`))),
    h(List, { key: filter, label: 'Children', look: '.children', height: isNarrow() ? 40 : 26, count: page(0).last?.count ?? 0, row, selected, move, enter: () => selected >= 0 && open(childAt(selected)) }),
  ];
}

/** A part of the side panel that costs the server some work, so that it is loaded only after a click. */
const onRequest = (key, text, draw) => h('div.request', S.view[key] ? draw() : h('button.plain', { onclick: () => set({ [key]: true }, S.view) }, text));

function aside(info) {
  const letters = (may) => h('span.may5', { title: [...may].map((x) => RIGHTS[x]).join(', ') }, Object.keys(RIGHTS).map((x) => h('b' + (may.includes(x) ? '' : '.none'), x)));
  return h('aside.side', info.may.read && facts(info),
    h('h2', 'ACL', writeButton('Change', () => editAcl(info), unless(info.may.admin))),
    h('div.acl', info.acl.map((entry) => [h('span', { title: entry.scheme + ':' + entry.id }, identityOf(entry)), letters(entry.may)])),
    info.acl.some((entry) => entry.scheme === 'world' && entry.may.includes('w')) && h('p.dim.small', 'Any client that can connect may change this znode.'),
    h('h2', 'Subtree'), h('div.line', h('button', { onclick: () => exportSubtree(info.path) }, 'Export …'), writeButton('Import …', () => importSubtree(info.path)),
      h('button', { onclick: () => copy(info.path) }, 'Copy path')));
}

function facts(info) {
  const { owner, path } = info;
  const time = (at) => h('p', { title: when(at) }, ago(at));
  const client = ({ connection }) => h('p.dim', connection ? `${connection.user === '' ? 'anonymous' : connection.user ?? 'a client'} at ${connection.remote}, on s${connection.server}` : 'no connection reported');
  return [
    owner?.session && [h('h2', 'Ephemeral owner'), h('p', h('a.mono', { href: '#/sessions/' + owner.session }, owner.session)), whenKnown(know('sessions', { id: owner.session }, { pace: 2000 }), client)],
    owner?.container && [h('h2', 'Container'), h('p', 'Deleted when its last child is deleted.')],
    owner?.ttl && [h('h2', 'TTL'), h('p', `Deleted when it has no children and has not been modified for ${took(owner.ttl)}.`)],
    h('h2', 'Modified'), info.version ? [time(info.mtime), h('p.dim', `version ${num(info.version)}, zxid `, zxid(info.mzxid)), earlier(info)] : h('p', 'never'),
    h('h2', 'Created'), info.ctime ? [time(info.ctime), h('p.dim', 'zxid ', zxid(info.czxid))] : h('p', 'built in'),
    h('h2', 'Children'), h('p', info.children ? num(info.children) : 'none', info.below > info.children && h('span.dim', `, ${num(info.below)} descendants`)),
    onRequest('deleted', 'Deleted children …', () => deletedChildren(path)),
    h('h2', 'Watched by'), !S.view.watchers && h('p', plural(info.watchers, 'session') + ' on this server'),
    onRequest('watchers', 'Sessions on all servers …', () => watchers(path)),
  ];
}

function earlier(info) {
  const item = (old) => h('li', h('button.plain', { onclick: () => compare(info, old.version) }, 'version ' + num(old.version)),
    h('span.dim', { title: `${when(old.mtime)}, by session ${old.session}` }, ago(old.mtime)));
  const list = ({ versions }) => {
    const old = versions.filter(({ version }) => version < info.version);
    const why = versions.length < VERSIONS_MAX ? 'Older versions are not in the logs that were searched, or had another ACL.' : 'Older versions are not listed.';
    return [h('ul.versions', old.map(item)), old.at(-1)?.version !== 0 && h('p.dim.small', why)];
  };
  // The logs are read again only after another click.
  return onRequest(`versions ${info.mzxid} ${info.aversion}`, 'Earlier versions …', () => whenKnown(know('versions', { path: info.path }, ONCE), list));
}
