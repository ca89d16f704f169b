// Who is connected, what do they hold, who has not been heard of?
import { get } from './api.js';
import { addressOf, h, isNarrow, nameOf, now, num, parentOf, plural, took } from './dom.js';
import { Pages, vlist } from './list.js';
import { closeSession } from './operate.js';
import { S, frame, live, operateButton } from './state.js';

const SORTS = { silent: 'Idle time', owned: 'Ephemerals', watches: 'Watches', began: 'Age', rate: 'Requests/s', average: 'Avg ms' };
/** How often the rows in view are asked for again, ms. */
const PACE = 2000;
let sort = 'silent';
let filter = '';

const ms = (x) => (x === null || x === undefined ? '–' : num(x, x < 100 ? 1 : 0));

const perSecond = (rate) => num(rate, rate > 0 && rate < 10 ? 1 : 0);

/** How much of its timeout a session has been silent for. */
function heard(session) {
  const { connection, timeout, silent } = session;
  if (silent === null) return h('span.dim.small', null, connection ? 'connected' : 'not connected');
  const part = Math.min(1, (silent + Math.min(now() - session.asked, PACE)) / timeout);
  return h('span.heard' + (part > 0.66 ? '.late' : ''), { title: connection ? 'The session expires when the bar is full' : 'Not connected. The session expires when the bar is full' },
    h('i', { css: `--w:${Math.round(part * 100)}%` }), h('span', null, `idle ${num((part * timeout) / 1000, 1)} s (timeout ${num(timeout / 1000)} s)`));
}

const named = ({ connection }) => connection?.user || (connection?.user === '' ? 'anonymous' : '');
/** The server of its connection, or the one where it began. */
const serverOf = (session) => session.connection?.server ?? session.server;

function row(session) {
  if (!session) return h('div.dim', null, '…');
  const { connection: here, paths } = session;
  const [address, port] = here ? [here.remote.slice(0, here.remote.lastIndexOf(':')), here.remote.slice(here.remote.lastIndexOf(':'))] : [session.id, ''];
  return h('div', null,
    h('span.mono', null, address, h('span.dim', null, port), h('span.phone.dim.small', null, `${named(session)} s${serverOf(session)}`, here?.rate ? `, ${perSecond(here.rate)}/s` : '', paths.length ? ', ' + nameOf(parentOf(paths[0])) : '')),
    h('span.opt' + (here?.user ? '' : '.dim'), null, named(session)),
    h('span.opt', null, 's' + serverOf(session)),
    h('span.opt.mono', null, h('bdi', null, paths[0] || ''), session.owned > 1 ? h('span.dim', null, ` and ${session.owned - 1} more`) : null),
    h('span.opt.num.dim', null, here ? took(now() - here.began) : '–'),
    h('span.opt.num', null, num(here?.watches)),
    h('span.opt.num.rate', null, perSecond(here?.rate)),
    h('span.opt.num', null, here?.average > 50 ? h('span.odd', null, ms(here.average)) : ms(here?.average)),
    heard(session));
}

function details(session, close, gone) {
  const { connection: here } = session;
  return h('aside.side', { css: 'flex:1' }, h('button.plain', { css: 'float:right', onclick: close }, 'Close'),
    h('h2', null, 'Session'), h('p.mono', null, h('b', null, session.id)),
    named(session) && h('p', null, here.user ? `Authenticated as ${here.user}` : 'Not authenticated'),
    h('p.dim', null, here ? `${here.remote}, connected to s${here.server} for ${took(now() - here.began)}` : `Created on s${session.server}. No server reports a connection: the client has stopped or is reconnecting.`),
    h('h2', null, 'Ephemeral znodes'), session.owned ? [h('p.dim', { css: 'margin-bottom:4px' }, 'These znodes are deleted when the session ends.'),
      session.paths.map((path) => h('p', null, h('a.mono', { href: addressOf(path), css: 'overflow-wrap:anywhere' }, h('bdi', null, path)))),
      session.owned > session.paths.length && h('p.dim', null, `and ${num(session.owned - session.paths.length)} more`)] : h('p', null, 'none'),
    here && here.watches !== null && [h('h2', null, 'Watches'), h('p', null, here.watches ? num(here.watches) : 'none')],
    here && [h('h2', null, 'Latency'), h('p', null, `average ${ms(here.average)} ms, maximum ${ms(here.max)} ms`), h('h2', null, 'Requests'), h('p', null, `${perSecond(here.rate)} per second, ${num(here.requests)} in total`)],
    h('div', { css: 'margin-top:18px' }, operateButton('Close this session …', () => closeSession(session, gone), '.danger')));
}

export function sessionsScreen() {
  const sum = h('span.dim');
  const side = h('div');
  const box = h('div.sessions');
  const pages = new Pages(async (from, limit) => {
    const page = await get('sessions', { from, limit, sort, filter });
    sum.textContent = filter ? `${num(page.count)} of ${num(page.total)}` : plural(page.total, 'session');
    page.sessions.forEach((session) => { session.asked = now(); });
    return { count: page.count, rows: page.sessions };
  }, () => {
    empty.textContent = 'No sessions. Each client that connects to the ensemble has a session, which is listed here.';
    empty.hidden = pages.count > 0 || !!filter;
    list.selected = [...pages.here()].find(([, session]) => session.id === S.sid)?.[0] ?? -1;
    list.draw();
  }, (error) => {
    empty.textContent = error.message;
    empty.hidden = false;
  });
  const list = vlist({
    label: 'Sessions', height: isNarrow() ? 58 : 30, count: () => pages.count, row: (i) => row(pages.get(i)),
    move: (i) => { S.sid = pages.get(i)?.id; show(); }, enter: () => side.querySelector('a, button')?.focus(),
  });
  const close = () => {
    S.sid = null;
    list.selected = -1;
    show();
    list.draw();
    list.box.focus();
  };
  const show = async () => {
    const sid = S.sid;
    history.replaceState(null, '', '#/sessions' + (sid ? '/' + sid : ''));
    box.classList.toggle('in', !!sid);
    if (!sid) return side.replaceChildren();
    try {
      const session = await get('sessions', { id: sid });
      if (S.sid === sid) side.replaceChildren(details(session, close, () => { close(); pages.refresh(); }));
    } catch (error) {
      if (S.sid === sid) side.replaceChildren(h('aside.side', { css: 'flex:1' }, h('button.plain', { css: 'float:right', onclick: close }, 'Close'), h('p', null, error.message)));
    }
  };
  const sorter = (key, cls) => h('button' + cls, { 'aria-pressed': sort === key, onclick: () => { sort = key; frame.render(); } }, SORTS[key] + (sort === key ? ' ↓' : ''));
  const plain = (text, cls = '') => h('button' + cls, { disabled: true, css: 'opacity:1' }, text);
  let typing = 0;
  const type = (event) => {
    filter = event.target.value;
    clearTimeout(typing);
    typing = setTimeout(() => { list.box.scrollTop = 0; pages.reset(); }, 150);
  };
  const empty = h('p.dim', { role: 'status', css: 'padding:16px', hidden: true });
  box.append(h('div', null,
    h('div.bar', null, h('input', { id: 'filter', type: 'search', value: filter, placeholder: isNarrow() ? 'Filter' : 'Filter by address, user, server or path', 'aria-label': 'Filter', css: 'width:340px;max-width:100%', oninput: type }), sum),
    h('div.cells', null, plain('Client'), plain('User'), plain('Server'), sorter('owned', ''), sorter('began', '.num'), sorter('watches', '.num'), sorter('rate', '.num'), sorter('average', '.num'), sorter('silent', '')),
    empty, list.box), side);
  pages.reset();
  if (S.sid) show();
  let asked = Date.now();
  live.push(() => {
    if (Date.now() - asked > PACE) {
      asked = Date.now();
      pages.refresh();
    }
    list.draw();
  });
  return box;
}
