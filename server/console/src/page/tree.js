// The tree. Its rows are a list of runs of siblings, so a million children cost as much as ten.
import { addressOf, h, isNarrow, join, nameOf, now, num, parentOf, plural, sign } from './dom.js';
import { List, PAGE, pageOf } from './list.js';
import { nodePane } from './node.js';
import { S, focus, isInSync, leave, set } from './state.js';
import { AGE_MAX, know, redraw } from './store.js';

/** How long a changed znode has its dot, in ms. */
const FRESH = 9000;
/** How often the layout of what is out of view is requested, in ms. */
const LAYOUT_PACE = 10000;

/** The znode that was last chosen in the list, and its position among its siblings at that time. */
let picked = { path: '', at: -1 };

const layoutOf = (path, i = 0) => pageOf('children', { path }, i, LAYOUT_PACE).last;

/** Returns a znode's position among its siblings, or -1. */
function positionOf(path) {
  const [parent, name] = [parentOf(path), nameOf(path)];
  const inPage = (i) => {
    const page = layoutOf(parent, i);
    const at = page?.children.findIndex((child) => child.name === name) ?? -1;
    return at < 0 ? -1 : page.from + at;
  };
  if (!(layoutOf(parent)?.count > PAGE)) return inPage(0);
  const near = know('children', { path: parent, near: name, limit: 1 }, { pace: 2000 }).last;
  const guess = near ? (near.children[0]?.name === name ? near.at : -1) : picked.path === path ? picked.at : -1;
  // The page decides, because its rows are the ones that are drawn.
  return guess >= 0 && inPage(guess) >= 0 ? inPage(guess) : guess;
}

/** Appends the runs of a znode's children and of its expanded descendants. */
function addRuns(runs, parent, depth) {
  const count = layoutOf(parent)?.count ?? 0;
  const open = [...S.open].filter((path) => parentOf(path) === parent).map((path) => ({ path, at: positionOf(path) }));
  let from = 0;
  for (const { path, at } of open.sort((a, b) => a.at - b.at)) {
    if (at < from || at >= count) continue;
    runs.push({ parent, from, length: at + 1 - from, depth, count });
    addRuns(runs, path, depth + 1);
    from = at + 1;
  }
  runs.push({ parent, from, length: count - from, depth, count });
  return runs;
}

/** Returns the znode in a row. Its `path` is missing until it is loaded. */
function rowAt(runs, i) {
  let rest = i - 1;
  for (const { parent, from, length, depth, count } of i > 0 ? runs : []) {
    if (rest < length) {
      // The first page has the count.
      pageOf('children', { path: parent }, 0);
      const page = pageOf('children', { path: parent }, from + rest);
      const znode = page.last?.children[(from + rest) % PAGE];
      return { parent, at: from + rest, depth, count, znode, path: znode && join(parent, znode.name), isOld: !!znode && (!page.value || page.value.names_age_ms > AGE_MAX) };
    }
    rest -= length;
  }
  const root = pageOf('children', { path: '/' }, 0);
  return { parent: '/', at: 0, depth: 0, count: 1, znode: { name: '/', children: root.last?.count }, path: '/', isOld: !root.value };
}

/** Returns the row of a znode, or -1. */
function rowOf(runs, path) {
  if (path === '/') return 0;
  const at = positionOf(path);
  let start = 1;
  for (const { parent, from, length } of runs) {
    if (parent === parentOf(path) && at >= from && at < from + length) return start + at - from;
    start += length;
  }
  return -1;
}

function fold(path) {
  if (!S.open.delete(path) && path !== '/') S.open.add(path);
  return redraw();
}

/** Chooses a znode, and expands its ancestors. */
export function choose(path) {
  for (let above = parentOf(path); above !== '/'; above = parentOf(above)) S.open.add(above);
  set({ path, view: path === S.path ? S.view : {} });
}

const kind = (text, title) => h('span.kind', { title }, text);

function row({ path, depth, znode, isOld }) {
  const indent = h('span.indent', { style: `width:${depth * 15}px` });
  if (!znode) return [indent, h('span.fold'), h('span.dim', '…')];
  const isOpen = path === '/' || S.open.has(path);
  return [
    indent,
    znode.children ? h('button.fold', { tabindex: -1, 'aria-label': isOpen ? 'Collapse' : 'Expand', onclick: () => fold(path) }, isOpen ? '▼' : '▶') : h('span.fold'),
    h('span.label' + (znode.gone || isOld ? '.dim' : ''), { title: path }, h('bdi', znode.name)),
    !isOld && [
      znode.owner?.session && kind('ephemeral', 'Deleted when its session ends'),
      znode.owner?.container && kind('container', 'Deleted when its last child is deleted'),
      znode.owner?.ttl && kind('TTL', 'Deleted when it has no children and has not been modified within its TTL'),
      znode.closed && kind('no access', 'The ACL does not allow you to read this znode'),
      now() - znode.mtime < FRESH && h('span.fresh', { title: 'Changed just now' }),
      znode.children > 0 && h('span.count', num(znode.children)),
    ],
  ];
}

export function treeScreen() {
  const runs = addRuns([], '/', 1);
  const count = runs.reduce((sum, run) => sum + run.length, 1);
  const selected = rowOf(runs, S.path);
  let isLive = isInSync();
  const drawRow = (i) => {
    const found = rowAt(runs, i);
    isLive &&= !found.isOld;
    return row(found);
  };
  const footer = (top) => {
    const { parent, at, count: siblings } = rowAt(runs, Math.min(count - 1, top + 1));
    const place = siblings > 1000 ? `${parent}: ${num(at + 1)} of ${num(siblings)}` : plural(count, 'row');
    const order = layoutOf(parent)?.sorted === false && ', too many to sort';
    return h('footer', h('span', place, order), h('span.grow'), isLive ? sign('yes', 'live') : sign('off', 'not live'));
  };
  const move = (i, isClick) => {
    const { path, at } = rowAt(runs, i);
    if (!path) return false;
    leave(() => {
      picked = { path, at };
      S.inside ||= isClick;
      history.replaceState(null, '', addressOf(path));
      choose(path);
    });
    return true;
  };
  const press = (key, list) => {
    const isOpen = S.path === '/' || S.open.has(S.path);
    if (key === 'ArrowRight' && isOpen) list.select(selected + 1);
    else if (key === 'ArrowRight' ? rowAt(runs, selected).znode?.children : key === 'ArrowLeft' && S.open.has(S.path)) fold(S.path);
    else if (key === 'ArrowLeft') list.select(rowOf(runs, parentOf(S.path)));
    return key === 'ArrowRight' || key === 'ArrowLeft';
  };
  const enter = () => { S.inside = true; focus('.node pre, .node .vlist'); };
  return h('div.tree' + (S.inside ? '.in' : ''),
    h('section.branches', h(List, { label: 'Znodes', height: isNarrow() ? 40 : 22, count, selected, chosen: S.path, row: drawRow, move, press, enter, footer })),
    nodePane());
}
