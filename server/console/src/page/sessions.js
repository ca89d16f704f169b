// The sessions: their clients, their ephemeral znodes, their watches and their idle times.
import { addressOf, h, isNarrow, nameOf, now, num, parentOf, plural, took } from './dom.js';
import { List, PAGE, pageOf } from './list.js';
import { closeSession } from './operate.js';
import { ADMINISTRATOR, S, about, focus, operateButton, set, whenKnown } from './state.js';
import { AGE_MAX, know } from './store.js';

const MODES = { data: 'value', child: 'children', persistent: 'persistent', recursive: 'recursive' };
/** The list's controls, and the row that was chosen last. */
const list = { sort: 'silent', filter: '', at: 0 };

const ms = (x) => num(x, x < 100 ? 1 : 0);
const perSecond = (rate) => num(rate, rate > 0 && rate < 10 ? 1 : 0);
const userOf = ({ connection }) => connection?.user || (connection?.user === '' ? 'anonymous' : '');
/** The server of the session's connection, or else the one that created it. */
const serverOf = (session) => session.connection?.server ?? session.server;
const pathLink = (path) => h('a.mono', { href: addressOf(path) }, h('bdi', path));
const andMore = (count, why = '') => count > 0 && h('p.dim', `and ${num(count)} more${why}`);
/** A server keeps the other servers' reports for longer if they were slow to get. */
const reportsAge = (age) => age > AGE_MAX && h('span.odd.small', `The other servers’ details are ${took(age)} old.`);

/** Shows how much of its timeout a session has been idle for. */
function idle({ connection, timeout, silent }) {
  if (silent === null) return h('span.dim.small', connection ? 'connected' : 'no connection reported');
  const part = Math.min(1, silent / timeout);
  return h('span.heard' + (part > 0.66 ? '.late' : ''), { title: `${connection ? '' : 'No connection reported. '}The session expires when the bar is full` },
    h('i', { style: `--w:${Math.round(part * 100)}%` }), h('span', `idle ${num(silent / 1000, 1)} s (timeout ${num(timeout / 1000)} s)`));
}

function row(session) {
  if (!session) return h('span.dim', '…');
  const { connection, paths, owned } = session;
  const [, address, port] = /^(.*)(:\d+)$/.exec(connection?.remote) ?? ['', session.id, ''];
  return [
    h('span.mono', address, h('span.dim', port),
      h('span.phone.dim.small', `${userOf(session)} s${serverOf(session)}`, connection?.rate > 0 && `, ${perSecond(connection.rate)}/s`, paths[0] && ', ' + nameOf(parentOf(paths[0])))),
    h('span.opt' + (connection?.user ? '' : '.dim'), userOf(session)),
    h('span.opt', 's' + serverOf(session)),
    h('span.opt.mono', h('bdi', paths[0]), h('span.dim', paths.length ? owned > 1 && ` and ${num(owned - 1)} more` : owned > 0 && `${num(owned)} hidden`)),
    h('span.opt.num.dim', connection ? took(now() - connection.began) : '–'),
    h('span.opt.num.watches', { title: Number.isInteger(connection?.watches) ? null : 'Not counted' }, num(connection?.watches)),
    h('span.opt.num.rate', perSecond(connection?.rate)),
    h('span.opt.num' + (connection?.average > 50 ? '.odd' : ''), ms(connection?.average)),
    idle(session),
  ];
}

/** Lists the watches of a session or on a znode. `matters` selects the servers that may have some. */
function watchList(params, matters, item) {
  if (!about().operates) return h('p.dim.small', ADMINISTRATOR);
  return whenKnown(know('watches', params), ({ count, watches, unknown }) => {
    const silent = unknown.filter(matters).map((sid) => 's' + sid).join(', ');
    return [(count > 0 || !silent) && h('p', count ? plural(count, 'watch', 'watches') : 'none'), h('ul.watched', watches.map((watch) => h('li', item(watch)))),
      andMore(count - watches.length, ', which are hidden by ACLs or too many to list'), silent && h('p.dim', `Unknown on ${silent}, which sent no list.`)];
  });
}

export const watchers = (path) => watchList({ path }, () => true, (watch) => [h('a.mono', { href: '#/sessions/' + watch.session }, watch.session),
  h('span.dim', ` ${MODES[watch.mode]}${watch.path === path ? '' : ' on ' + watch.path}, from ${watch.remote} on s${watch.server}`)]);

function details(session) {
  const { id, connection, owned, paths } = session;
  return [
    h('h2', 'Session'), h('p.mono', h('b', id)),
    userOf(session) && h('p', connection.user ? `Authenticated as ${connection.user}` : 'Not authenticated'),
    h('p.dim', connection ? `${connection.remote}, connected to s${connection.server} for ${took(now() - connection.began)}`
      : `Created on s${session.server}. No server reports a connection: the client has stopped or is reconnecting, or its server does not respond.`),
    reportsAge(session.others_age_ms),
    h('h2', 'Ephemeral znodes'),
    owned ? [h('p.dim', 'These znodes are deleted when the session ends.'), paths.map((path) => h('p', pathLink(path))), andMore(owned - paths.length)] : h('p', 'none'),
    connection && [
      h('h2', 'Watches'), !about().operates && h('p', connection.watches === null ? 'not counted' : plural(connection.watches, 'watch', 'watches')),
      watchList({ id }, (sid) => sid === connection.server, (watch) => [pathLink(watch.path), h('span.dim', ' ' + MODES[watch.mode])]),
      h('h2', 'Latency'), h('p', `average ${ms(connection.average)} ms, maximum ${ms(connection.max)} ms`),
      h('h2', 'Requests'), h('p', `${perSecond(connection.rate)} per second, ${num(connection.requests)} in total`),
    ],
    h('p.request', operateButton('Close this session …', () => closeSession(id, () => choose(null)), '.danger')),
  ];
}

function choose(session) {
  history.replaceState(null, '', '#/sessions' + (session ? '/' + session : ''));
  S.session = session;
  return focus();
}

export function sessionsScreen() {
  const { sort, filter } = list;
  const page = (i) => pageOf('sessions', { sort, filter }, i);
  const sessionAt = (i) => page(i).value?.sessions[i % PAGE];
  const count = page(0).last?.count ?? 0;
  const inPage = S.session ? page(list.at).last?.sessions.findIndex(({ id }) => id === S.session) ?? -1 : -1;
  const selected = inPage < 0 ? -1 : list.at - (list.at % PAGE) + inPage;
  const move = (i) => {
    list.at = i;
    return sessionAt(i) && choose(sessionAt(i).id);
  };
  const head = (text, key = '', look = '') => h('button' + look, { disabled: !key, 'aria-pressed': sort === key, onclick: () => set({ sort: key }, list) }, text, sort === key && ' ↓');
  const summary = (first) => [h('span.dim', filter ? `${num(first.count)} of ${num(first.total)}` : plural(first.total, 'session')), reportsAge(first.others_age_ms)];
  return h('div.sessions' + (S.session ? '.in' : ''),
    h('div',
      h('div.bar.filter', h('input', { type: 'search', value: filter, placeholder: isNarrow() ? 'Filter' : 'Filter by address, user, server or path', 'aria-label': 'Filter',
        oninput: (event) => set({ filter: event.target.value, at: 0 }, list) }), whenKnown(page(0), summary)),
      h('div.cells', head('Client'), head('User'), head('Server'), head('Ephemerals', 'owned'), head('Age', 'began', '.num'), head('Watches', 'watches', '.num'),
        head('Requests/s', 'rate', '.num'), head('Avg ms', 'average', '.num'), head('Idle time', 'silent')),
      page(0).value?.total === 0 && h('p.missing.dim', 'No sessions. Each client that connects to the ensemble has a session, which is listed here.'),
      h(List, { key: filter, label: 'Sessions', height: isNarrow() ? 58 : 30, count, row: (i) => row(sessionAt(i)), selected, move, enter: () => focus('.side button') })),
    S.session && h('aside.side', h('button.plain.close', { onclick: () => choose(null) }, 'Close'), whenKnown(know('sessions', { id: S.session }), details)));
}
