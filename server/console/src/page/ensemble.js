// The health of the ensemble, its problems with their remedies, and whether each server may be restarted.
import { diagramButton } from './diagram.js';
import { HOUR, addressOf, ago, h, much, now, num, plural, sign, took, when, zxid } from './dom.js';
import { handOver, takeSnapshot } from './operate.js';
import { S, about, copy, go, hasQuorum, operateButton, set, status } from './state.js';

/** ZooKeeper's words for roles, as people say them. */
const ROLES = { leader: 'leading', follower: 'following', observer: 'observing', standalone: 'standalone', looking: 'looking', recovering: 'starting', 'read-only': 'read-only' };
const SIGNS = { yes: 'yes', wait: 'hold', no: 'no', alone: 'hold', down: 'off', unknown: 'hold' };
export const LEVELS = { good: 'yes', attention: 'wait', bad: 'no' };

export const roleOf = (server) => (server.role ? ROLES[server.role] || server.role : server.evidence === 'none' ? 'unknown' : 'down');
const colourOf = (role) => ({ starting: 'looking', 'read-only': 'looking' })[role] || role;
const epochClass = (epoch) => 'e' + (6 + (epoch % 3));
const clock = (at) => new Date(at).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' });

/** The shortest period that the lanes show, in ms. */
const PERIOD_MIN = 10000;

/** The start of the period for which any server has a role history, at most an hour ago. */
function historyStart(e) {
  const first = Math.min(...e.servers.flatMap((s) => s.stays.map((stay) => stay.since)));
  return Math.max(now() - HOUR, Math.min(now() - PERIOD_MIN, first));
}

/** A server's roles and epochs between two times. */
export function lane(e, server, begin = historyStart(e), end = now()) {
  const period = end - begin;
  const place = (from, to) => `left:${((from - begin) / period) * 100}%;width:${((to - from) / period) * 100}%`;
  const parts = server.stays
    .map((stay, i, all) => ({ ...stay, from: Math.max(begin, stay.since), to: Math.min(end, all[i + 1]?.since ?? end) }))
    .filter((stay) => stay.to > begin && stay.from <= end);
  const said = parts.map((p) => `${ROLES[p.role] || p.role} from ${took(now() - p.from)} to ${took(now() - p.to)} ago`).join(', ');
  const segment = (part) => {
    const [role, style] = [ROLES[part.role] || part.role, place(part.from, part.to)];
    return [h('span.seg.' + colourOf(role), { style, title: `${role} from ${clock(part.from)}` }, role === 'leading' && part.to - part.from > period / 5 && role),
      part.epoch > 0 && h('span.track.' + epochClass(part.epoch), { style, title: 'epoch ' + part.epoch })];
  };
  const stalls = e.events.filter((event) => event.sid === server.sid && event.fsyncs !== null && event.at > begin && event.at <= end);
  return h('div.lane', { role: 'img', 'aria-label': said || 'no history available' }, parts.map(segment),
    stalls.map((event) => h('span.tick', { style: `left:${((event.at - begin) / period) * 100}%`, title: `${clock(event.at)} ${event.text}` })),
    roleOf(server) === 'down' && !parts.length && h('span.seg.down', { style: place(begin, end) }));
}

const pairs = (rows) => h('dl.pairs', rows.map(([key, value]) => [h('dt', key), h('dd', value)]));

function details(e, server) {
  const clients = server.clients ? `${plural(server.clients, 'client')} must reconnect` : server.clients === 0 ? 'no clients are affected' : '–';
  const { disk } = server;
  const client = server.client || (server.sid === e.own && about().client_port ? `port ${about().client_port}` : '');
  const leads = server.role === 'leader';
  const known = (value, text) => (value === null || value === undefined ? '–' : text(value));
  const votes = server.votes && e.servers.filter((s) => s.votes).length > 1;
  const act = [!leads && votes && server.in_step && operateButton('Make leader …', () => handOver(server.sid)), leads && votes && operateButton('Transfer leadership …', () => handOver(null)),
    server.role && server.evidence === 'direct' && operateButton('Take a snapshot …', () => takeSnapshot(server.sid))];
  return h('tr.detail', h('td', { colspan: 11 }, h('div.cols',
    pairs([server.role ? ['Uptime', known(server.uptime_ms, took)] : ['No response for', known(server.silent_since, (at) => took(now() - at))], ['Version', server.version || '–'],
      ...(server.evidence === 'indirect' ? [['Status', 'reported by another member; this server cannot query it']] : []),
      ...(client ? [['Client address', client]] : []), ['Voter', server.votes ? 'yes' : 'no (observer)']]),
    pairs([['Last logged zxid', known(server.logged, zxid)], ['Last applied zxid', known(server.applied, zxid)],
      ['Last snapshot', known(disk?.snapshot_at, (at) => `${ago(at)}, ${much(disk.snapshot_bytes)}`)], ['Log size', known(disk?.log_bytes, much)],
      ['Files verified', known(server.files?.verified_at_ms, ago)],
      ...(server.files?.last_repair ? [['Last repair', `${ago(server.files.last_repair.at_ms)}: ${server.files.last_repair.what}`]] : [])]),
    pairs([['Disk', known(server.free_percent, (free) => `${free}%${disk?.size_bytes ? ' of ' + much(disk.size_bytes) : ''} free`)], ['If stopped', clients], ['', h('span.line', act)]]))));
}

function row(e, server) {
  const role = roleOf(server);
  const chosen = S.server === server.sid;
  const flip = () => set({ server: chosen ? null : server.sid });
  const cell = (label, text, odd = false, extra = false) =>
    h('td.num' + (extra ? '.extra' : ''), { 'data-l': label }, odd ? h('span.odd', { title: 'This value is the subject of a problem listed above' }, text) : text);
  const may = server.may_stop;
  // What a finding is about differs from its neighbours, and nothing else does.
  const odd = (figure) => e.findings.some((f) => f.shown_by.some(([sid, name]) => sid === server.sid && name === figure));
  const version = (server.version || '–').replace('Quorate ', '');
  return [
    h('tr.click' + (chosen ? '.chosen' : ''), { id: 's-' + server.sid, tabindex: 0, 'aria-expanded': chosen, onclick: flip, onkeydown: (event) => event.key === 'Enter' && flip() },
      h('td.name', h('b', 's' + server.sid), h('small', server.address || location.hostname)),
      h('td.rolecell', h('span.role.' + colourOf(role), role)),
      h('td.hour', lane(e, server)),
      cell('lag', num(server.behind), odd('behind')),
      cell('epoch', server.epoch || '–', false, true),
      cell('p99 ms', num(server.p99_ms), odd('p99_ms')),
      cell('clients', num(server.clients)),
      cell('fsync ms', num(server.fsync_ms), odd('fsync_ms')),
      cell('disk free', server.free_percent === null ? '–' : server.free_percent + '%', odd('free_percent'), true),
      h('td.extra.small', version),
      h('td.may', sign(SIGNS[may.answer], may.short), h('small', may.why))),
    chosen && details(e, server),
  ];
}

const HEADS = [['Lag', 'Committed transactions that this server has not applied yet'], ['Epoch', ''], ['p99 ms', '99th percentile of request latency over the last minute'],
  ['Clients', ''], ['fsync ms', '99th percentile of fsync latency over the last minute'], ['Disk free', '']];

function table(e) {
  const epochs = [...new Set(e.servers.flatMap((s) => s.stays.map((stay) => stay.epoch)).filter(Boolean))].sort((a, b) => a - b).slice(-3);
  return [
    h('table.servers', h('thead', h('tr', h('th', 'Server'), h('th', 'Role'),
      h('th.hour', h('div.axis', h('span', ago(historyStart(e))), h('span', 'now'))),
      HEADS.map(([text, title]) => h('th.num' + (['Epoch', 'Disk free'].includes(text) ? '.extra' : ''), { title }, text)),
      h('th.extra', 'Version'), h('th', 'Safe to restart?'))), h('tbody', e.servers.map((server) => row(e, server)))),
    h('div.legend', epochs.map((epoch) => h('span', h('i.track.' + epochClass(epoch)), 'epoch ' + epoch)),
      h('span', h('i.seg.looking'), 'election'), h('span', h('i.seg.down'), 'down'), h('span', h('i.tick'), 'fsync over 1 s')),
  ];
}

function firstSteps() {
  const port = about().client_port || 2181;
  const line = (text) => h('div.cmd', h('code', text), h('button', { onclick: () => copy(text) }, 'Copy'));
  return h('section.first',
    h('p', h('b', 'Create your first znode. '), 'Use any ZooKeeper client. This page updates automatically.'),
    line(`quorate cli -server 127.0.0.1:${port} create /hello world`),
    line(`python3 -c 'from kazoo.client import KazooClient as K; k = K("127.0.0.1:${port}"); k.start(); k.create("/hello", b"world")'`),
    h('p.dim', 'No client installed? ', h('a', { href: addressOf('/') }, 'Create it here'), '. To run three servers that tolerate one failure: ', h('code', 'quorate dev')));
}

const eventText = (event) => {
  const more = event.fsyncs ? `. ${num(event.fsyncs)} more took over 1 s in the next ten minutes` : '';
  return `s${event.sid} ${event.text}${more}`;
};

const FIGURES = { fsync_ms: 'View metrics', p99_ms: 'View metrics' };

function finding(f, i) {
  const plot = f.shown_by.find(([, name]) => FIGURES[name]);
  return h('section.finding.' + LEVELS[f.level], h('span.nr', i + 1), h('div', h('b', f.title)), h('div', f.why), h('div.do', f.remedy),
    plot && h('button', { onclick: () => go('#/metrics') }, FIGURES[plot[1]]));
}

/** Shown in place of an outdated status, on which someone might restart the wrong server. */
function unknownScreen(e) {
  const unknown = (server) => h('tr', h('td.name', h('b', 's' + server.sid), h('small', server.address || location.hostname)),
    h('td.may', sign(SIGNS.unknown, 'Unknown')));
  return h('div.page',
    h('div.answer', h('div', h('h1', 'Status unknown.'), h('p', 'This page has no current status. Do not restart a server until it has one.'))),
    h('table.servers', h('thead', h('tr', h('th', 'Server'), h('th', 'Safe to restart?'))), h('tbody', e.servers.map(unknown))));
}

export function ensembleScreen() {
  const { value: e, last } = status();
  if (!e) return unknownScreen(last);
  const fact = (n, what) => h('span', h('b', n), ' ' + what);
  const total = (n, isPartial) => (isPartial ? '≥ ' : '') + num(n);
  const events = S.allEvents ? e.events : e.events.slice(0, 8);
  const list = h('ul.events', events.map((event) => h('li', h('time', { title: when(event.at) }, took(Math.max(0, now() - event.at))),
    h('span', eventText(event), about().records && about().super && event.sid === e.own && [' ', diagramButton('Message diagram', event.at)]))));
  return h('div.page',
    h('div.answer', h('div', h('h1', e.verdict.text), h('p', e.verdict.more)),
      h('div.facts', fact(total(e.rate, e.rate_is_partial), 'requests per second'), fact(total(e.clients, e.clients_is_partial), e.clients === 1 ? 'client' : 'clients'), fact(num(e.znodes), 'znodes'))),
    e.findings.map(finding),
    e.servers.length === 1 && e.znodes !== null && e.znodes <= 4 && firstSteps(),
    table(e),
    h('div.two',
      h('section', h('div.line', h('h2', 'Recent events'), h('span.grow'), diagramButton('Message diagram of the last minute')), list,
        events.length < e.events.length && h('button.plain', { onclick: () => set({ allEvents: true }) }, `Show the last ${e.events.length}`)),
      e.servers.length > 1 && hasQuorum() && h('section', h('h2', 'Rolling restart order'),
        h('p.dim.small', 'Restart each server only when “Safe to restart?” says Yes.'),
        h('ol.order', e.order.map((step) => h('li', h('b', 's' + step.sid), h('span', step.why)))))));
}
