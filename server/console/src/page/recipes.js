// Locks, elections, queues and services: their holders, their waiters, and what is unusual about them.
import { addressOf, h, join, now, num, pick, plural, sign, took } from './dom.js';
import { Fragment } from './preact.js';
import { S, set, whenKnown } from './state.js';
import { know } from './store.js';

const KINDS = { lock: ['Locks', 'Holder', 'waiting'], election: ['Leader elections', 'Leader', 'on standby'], queue: ['Queues'], service: ['Services'] };

const textOf = (member) => (member.text && !/^\s*[{[]/.test(member.text) ? member.text : '');

/** Who has made a member, as far as that is known: by its value, its login or its address. */
function who(member) {
  const owner = member.owner;
  if (!owner?.session) return null;
  const address = owner.remote?.replace(/:\d+$/, '') || '';
  const name = textOf(member) || owner.user || address || owner.session;
  return [h('a', { href: '#/sessions/' + owner.session, title: owner.session }, h('bdi', name)), address && address !== name && h('span.dim.small', ' ' + address)];
}

/** How many come and go. */
function flow(r) {
  const unit = Math.max(r.came, r.went) >= 60 ? 60 : 1;
  const some = (n) => num(n / unit, n / unit < 10 && !Number.isInteger(n / unit) ? 1 : 0);
  return ` ${some(r.came)} in, ${some(r.went)} out per ${unit === 60 ? 'second' : 'minute'}`;
}

function words(r) {
  const others = r.count - 1;
  if (r.kind === 'queue') return [h('b', plural(r.count, 'item')), h('span.dim.small', flow(r))];
  if (r.kind === 'service') return h('b', plural(r.count, 'instance'));
  return others ? `${num(others)} ${KINDS[r.kind][2]}` : 'none waiting';
}

function bars(r) {
  const plain = r.kind === 'queue' || r.kind === 'service';
  return h('span.queue' + (r.kind === 'service' ? '.parts' : ''), { 'aria-hidden': true }, r.members.slice(0, 16).map((_, i) => h('i' + (!i && !plain ? '.holds' : ''))), r.count > 16 ? h('span.dim.small', '+' + num(r.count - 16)) : null);
}

const members = (r) => h('tr.members', h('td.full', { colspan: 5 },
  h('ol', r.members.map((m, i) => h('li', h('span.num.dim', i + 1), who(m) || h('a.mono', { href: addressOf(join(r.path, m.name)) }, h('bdi', m.name)), h('span.num.dim', m.ctime ? took(now() - m.ctime) : '')))),
  r.count > r.members.length ? h('p.dim.small', `and ${num(r.count - r.members.length)} more, `, h('a', { href: addressOf(r.path) }, 'in the tree')) : null));

function rowsOf(r) {
  const open = () => set({ recipe: S.recipe === r.path ? null : r.path });
  const first = r.members[0];
  const isLink = (event) => event.target.closest('a');
  const hasHolder = KINDS[r.kind][1];
  return h(Fragment, { key: r.path }, h('tr.click', { 'aria-expanded': S.recipe === r.path, tabindex: 0, onclick: (e) => { if (!isLink(e)) open(); }, onkeydown: (e) => { if (e.key === 'Enter' && !isLink(e)) open(); } },
    h('td.where', h('a', { href: addressOf(r.path) }, h('bdi', r.path))), h('td', hasHolder ? who(first) : words(r)),
    h('td.num', { title: r.usual ? `Usually held for ${took(r.usual)}` : null }, r.kind !== 'service' && r.since ? took(now() - r.since) : ''),
    h('td.full', { style: 'padding-left:12px' }, bars(r), ' ', hasHolder ? h('span.small.dim', { style: 'margin-left:6px' }, words(r)) : null),
    h('td.full', r.odd ? sign('wait', h('span', { style: 'white-space:normal' }, r.odd)) : r.usual ? h('span.dim.small', `usually ${took(r.usual)}`) : null)), S.recipe === r.path && members(r));
}

function list(found, kind) {
  if (!found.recipes.length) {
    return h('div.empty', h('h1', 'No locks, elections, queues or services found'), h('p', 'Client libraries build these recipes from sequential and ephemeral znodes. They appear here as soon as a client uses one.'));
  }
  return Object.entries(KINDS).filter(([k]) => kind === 'all' || kind === k).map(([k, [title, first]]) => {
    const rows = found.recipes.filter((r) => r.kind === k).sort((a, b) => Number(!!b.odd) - Number(!!a.odd));
    return rows.length ? h('section', { style: 'margin-bottom:22px' }, h('h2.phone', title), h('table.recipes',
      h('thead', h('tr', h('th', { style: 'width:25%' }, h('b', { style: 'font-size:13.5px;color:var(--text)' }, title)), h('th', { style: 'width:19%' }, first), h('th.num', { style: 'width:8%' }, k === 'queue' ? 'Oldest' : first ? 'Held for' : ''), h('th', { style: 'width:22%' }), h('th'))),
      h('tbody', rows.map(rowsOf)))) : null;
  });
}

export function recipesScreen() {
  const kind = S.recipeKind ?? 'all';
  const kinds = [['all', 'All'], ...Object.entries(KINDS).map(([key, [title]]) => [key, title])];
  return h('div.page', h('div.bar.flush', pick('Show', kinds, kind, (recipeKind) => set({ recipeKind })), h('span.dim', 'Detected from the znode names that client libraries use')),
    whenKnown(know('recipes', {}, { pace: 2000 }), (found) => [!found.done && h('p', sign('wait', 'The tree is too large to search completely, so recipes may be missing.')), list(found, kind)]));
}
