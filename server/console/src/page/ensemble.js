// Is it healthy? What is wrong, what do I do? May I restart this server now, and in which order all of them?
import { HOUR, addressOf, ago, copy, h, much, now, num, plural, sign, took, when, zxid } from './dom.js';
import { handOver, takeSnapshot } from './operate.js';
import { diagramButton } from './diagram.js';
import { S, frame, hasQuorum, isCurrent, isFirst, live, operateButton } from './state.js';

/** ZooKeeper's words for roles, as people say them. */
const ROLES = { leader: 'leading', follower: 'following', observer: 'observing', standalone: 'standalone', looking: 'looking', recovering: 'starting', 'read-only': 'read-only' };
const SIGNS = { yes: 'yes', wait: 'hold', no: 'no', alone: 'hold', down: 'off', unknown: 'hold' };
const LEVELS = { good: 'yes', attention: 'wait', bad: 'no' };
export const levelSign = (level) => LEVELS[level];

export const roleOf = (server) => (server.role ? ROLES[server.role] || server.role : server.evidence === 'none' ? 'unknown' : 'down');
const colourOf = (role) => ({ starting: 'looking', 'read-only': 'looking' })[role] || role;
const epochClass = (epoch) => 'e' + (6 + (epoch % 3));
const clock = (at) => new Date(at).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' });
const ms = (x) => (x === null ? '–' : num(x));

/** The shortest period that the lanes show, in ms. */
const PERIOD_MIN = 10000;

/** The start of the period for which any server has a role history, at most an hour ago. */
function historyStart() {
  const first = Math.min(...S.ensemble.servers.flatMap((s) => s.stays.map((stay) => stay.since)));
  return Math.max(now() - HOUR, Math.min(now() - PERIOD_MIN, first));
}

/** A server's roles and epochs between two times. */
export function lane(server, begin = historyStart(), end = now()) {
  const period = end - begin;
  const place = (from, to) => `left:${((from - begin) / period) * 100}%;width:${((to - from) / period) * 100}%`;
  const parts = server.stays
    .map((stay, i, all) => ({ ...stay, from: Math.max(begin, stay.since), to: Math.min(end, all[i + 1]?.since ?? end) }))
    .filter((stay) => stay.to > begin && stay.from <= end);
  const said = parts.map((p) => `${ROLES[p.role] || p.role} from ${took(now() - p.from)} to ${took(now() - p.to)} ago`).join(', ');
  const box = h('div.lane', { role: 'img', 'aria-label': said || 'no history available' });
  for (const part of parts) {
    const role = ROLES[part.role] || part.role;
    const wide = part.to - part.from > period / 5;
    box.append(h('span.seg.' + colourOf(role), { css: place(part.from, part.to), title: `${role} from ${clock(part.from)}` }, role === 'leading' && wide ? role : ''));
    if (part.epoch) box.append(h('span.track.' + epochClass(part.epoch), { css: place(part.from, part.to), title: 'epoch ' + part.epoch }));
  }
  for (const event of S.ensemble.events) {
    if (event.sid === server.sid && event.fsyncs !== null && event.at > begin && event.at <= end) box.append(h('span.tick', { css: `left:${((event.at - begin) / period) * 100}%`, title: `${clock(event.at)} ${event.text}` }));
  }
  if (roleOf(server) === 'down' && !parts.length) box.append(h('span.seg.down', { css: 'left:0;width:100%' }));
  return box;
}

const pairs = (rows) => h('dl.pairs', null, rows.map(([key, value]) => [h('dt', null, key), h('dd', null, value)]));

function details(server) {
  const clients = server.clients ? `${plural(server.clients, 'client')} must reconnect` : server.clients === 0 ? 'no clients are affected' : '–';
  const { disk } = server;
  const client = server.client || (server.sid === S.ensemble.own && S.about?.client_port ? `port ${S.about.client_port}` : '');
  const leads = server.role === 'leader';
  const known = (value, text) => (value === null || value === undefined ? '–' : text(value));
  const votes = server.votes && S.ensemble.servers.filter((s) => s.votes).length > 1;
  const act = [!leads && votes && server.in_step && operateButton('Make leader …', () => handOver(server)), leads && votes && operateButton('Transfer leadership …', () => handOver(null)),
    server.role && server.evidence === 'direct' && operateButton('Take a snapshot …', () => takeSnapshot(server))];
  return h('tr.detail', null, h('td', { colspan: 11 }, h('div.cols', null,
    pairs([server.role ? ['Uptime', known(server.uptime_ms, took)] : ['No response for', known(server.silent_since, (at) => took(now() - at))], ['Version', server.version || '–'],
      ...(server.evidence === 'indirect' ? [['Status', 'reported by another member; this server cannot query it']] : []),
      ...(client ? [['Client address', client]] : []), ['Voter', server.votes ? 'yes' : 'no (observer)']]),
    pairs([['Last logged zxid', known(server.logged, zxid)], ['Last applied zxid', known(server.applied, zxid)],
      ['Last snapshot', known(disk?.snapshot_at, (at) => `${ago(at)}, ${much(disk.snapshot_bytes)}`)], ['Log size', known(disk?.log_bytes, much)],
      ['Files verified', known(server.files?.verified_at_ms, ago)],
      ...(server.files?.last_repair ? [['Last repair', `${ago(server.files.last_repair.at_ms)}: ${server.files.last_repair.what}`]] : [])]),
    pairs([['Disk', known(server.free_percent, (free) => `${free}%${disk?.size_bytes ? ' of ' + much(disk.size_bytes) : ''} free`)], ['If stopped', clients], ['', h('span.line', null, act)]]))));
}

function row(server) {
  const role = roleOf(server);
  const chosen = S.server === server.sid;
  const flip = () => {
    S.server = chosen ? null : server.sid;
    frame.render();
    document.getElementById('s-' + server.sid)?.focus();
  };
  const cell = (label, text, odd = false, extra = false) =>
    h('td.num' + (extra ? '.extra' : ''), { 'data-l': label }, odd ? h('span.odd', { title: 'This value is the subject of a problem listed above' }, text) : text);
  const may = server.may_stop;
  // What a finding is about differs from its neighbours, and nothing else does.
  const odd = (figure) => S.ensemble.findings.some((f) => f.shown_by.some(([sid, name]) => sid === server.sid && name === figure));
  const version = (server.version || '–').replace('Quorate ', '');
  return [
    h('tr.click' + (chosen ? '.chosen' : ''), { id: 's-' + server.sid, tabindex: 0, 'aria-expanded': chosen, onclick: flip, onkeydown: (e) => { if (e.key === 'Enter') flip(); } },
      h('td.name', null, h('b', null, 's' + server.sid), h('small', null, server.address || location.hostname)),
      h('td.rolecell', null, h('span.role.' + colourOf(role), null, role)),
      h('td.hour', null, lane(server)),
      cell('lag', server.behind === null ? '–' : num(server.behind), odd('behind')),
      cell('epoch', server.epoch || '–', false, true),
      cell('p99 ms', ms(server.p99_ms), odd('p99_ms')),
      cell('clients', num(server.clients)),
      cell('fsync ms', ms(server.fsync_ms), odd('fsync_ms')),
      cell('disk free', server.free_percent === null ? '–' : server.free_percent + '%', odd('free_percent'), true),
      h('td.extra.small', null, version),
      h('td.may', null, sign(SIGNS[may.answer], may.short), h('small', null, may.why))),
    chosen && details(server),
  ];
}

const HEADS = [['Lag', 'Committed transactions that this server has not applied yet'], ['Epoch', ''], ['p99 ms', '99th percentile of request latency over the last minute'],
  ['Clients', ''], ['fsync ms', '99th percentile of fsync latency over the last minute'], ['Disk free', '']];

function table(servers) {
  const epochs = [...new Set(servers.flatMap((s) => s.stays.map((stay) => stay.epoch)).filter(Boolean))].sort((a, b) => a - b).slice(-3);
  return [
    h('table.servers', null, h('thead', null, h('tr', null, h('th', null, 'Server'), h('th', null, 'Role'),
      h('th.hour', null, h('div.axis', null, h('span', null, ago(historyStart())), h('span', null, 'now'))),
      HEADS.map(([text, title]) => h('th.num' + (['Epoch', 'Disk free'].includes(text) ? '.extra' : ''), { title }, text)),
      h('th.extra', null, 'Version'), h('th', null, 'Safe to restart?'))), h('tbody', null, servers.map(row))),
    h('div.legend', null, epochs.map((epoch) => h('span', null, h('i.track.' + epochClass(epoch)), 'epoch ' + epoch)),
      h('span', null, h('i.seg.looking'), 'election'), h('span', null, h('i.seg.down'), 'down'), h('span', null, h('i.tick'), 'fsync over 1 s')),
  ];
}

function firstSteps() {
  const port = S.about?.client_port || 2181;
  const line = (text) => h('div.cmd', null, h('code', null, text), h('button', { onclick: () => copy(text) }, 'Copy'));
  return h('section.first', null,
    h('p', null, h('b', null, 'Create your first znode. '), 'Use any ZooKeeper client. This page updates automatically.'),
    line(`quorate cli -server 127.0.0.1:${port} create /hello world`),
    line(`python3 -c 'from kazoo.client import KazooClient as K; k = K("127.0.0.1:${port}"); k.start(); k.create("/hello", b"world")'`),
    h('p.dim', null, 'No client installed? ', h('a', { href: addressOf('/') }, 'Create it here'), '. To run three servers that tolerate one failure: ', h('code', null, 'quorate dev')));
}

const eventText = (event) => {
  const more = event.fsyncs ? `. ${num(event.fsyncs)} more took over 1 s in the next ten minutes` : '';
  return `s${event.sid} ${event.text}${more}`;
};

const FIGURES = { fsync_ms: 'View metrics', p99_ms: 'View metrics' };

function finding(f, i) {
  const plot = f.shown_by.find(([, name]) => FIGURES[name]);
  return h('section.finding.' + levelSign(f.level), null, h('span.nr', null, i + 1), h('div', null, h('b', null, f.title)), h('div', null, f.why), h('div.do', null, f.remedy),
    plot && h('button', { onclick: () => frame.go('#/metrics') }, FIGURES[plot[1]]));
}

/** Shown in place of an outdated status, on which someone might restart the wrong server. */
function unknownScreen() {
  const unknown = (server) => h('tr', null, h('td.name', null, h('b', null, 's' + server.sid), h('small', null, server.address || location.hostname)),
    h('td.may', null, sign(SIGNS.unknown, 'Unknown')));
  return h('div.page', null,
    h('div.answer', null, h('div', null, h('h1', null, 'Status unknown.'), h('p', null, 'This page has no current status. Do not restart a server until it has one.'))),
    h('table.servers', null, h('thead', null, h('tr', null, h('th', null, 'Server'), h('th', null, 'Safe to restart?'))), h('tbody', null, S.ensemble.servers.map(unknown))));
}

/** @returns {any} */
export function ensembleScreen() {
  if (!isCurrent()) return unknownScreen();
  const e = S.ensemble;
  const fact = (n, what) => h('span', null, h('b', null, n), ' ' + what);
  const total = (n, isPartial) => (isPartial ? '≥ ' : '') + num(n);
  const events = S.allEvents ? e.events : e.events.slice(0, 8);
  const list = h('ul.events', null, events.map((event) => {
    const time = h('time', { title: when(event.at) }, took(Math.max(0, now() - event.at)));
    live.push(() => { time.textContent = took(Math.max(0, now() - event.at)); });
    return h('li', null, time, h('span', null, eventText(event), S.about?.records && S.about.super && event.sid === e.own && [' ', diagramButton('Message diagram', event.at)]));
  }));
  return h('div.page', null,
    h('div.answer', null, h('div', null, h('h1', null, e.verdict.text), h('p', null, e.verdict.more)),
      h('div.facts', null, fact(total(e.rate, e.rate_is_partial), 'requests per second'), fact(total(e.clients, e.clients_is_partial), e.clients === 1 ? 'client' : 'clients'), fact(num(e.znodes), 'znodes'))),
    e.findings.map(finding),
    isFirst() ? firstSteps() : null,
    table(e.servers),
    h('div.two', null,
      h('section', null, h('div.line', null, h('h2', null, 'Recent events'), h('span.grow'), diagramButton('Message diagram of the last minute')), list,
        events.length < e.events.length && h('button.plain', { onclick: () => { S.allEvents = true; frame.render(); } }, `Show all ${e.events.length}`)),
      e.servers.length > 1 && hasQuorum() && h('section', null, h('h2', null, 'Rolling restart order'),
        h('p.dim.small', null, 'Restart each server only when “Safe to restart?” says Yes.'),
        h('ol.order', null, e.order.map((step) => h('li', null, h('b', null, 's' + step.sid), h('span', null, step.why)))))));
}
