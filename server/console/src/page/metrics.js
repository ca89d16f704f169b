// What happened at 14:32? One time for all plots: pointing at one reads all.
import { get } from './api.js';
import { HOUR, h, now, num, svg, took } from './dom.js';
import { lane } from './ensemble.js';
import { S, live } from './state.js';

/** Asked for again so often, ms. */
const PACE = 10000;
/** Points that are asked for again: the newest ones. */
const NEWEST = 12;
/** Points of each server that tells them, oldest first. @type {Map<number, any[]>} */
const known = new Map();
let step = PACE;
/** The server that is looked at; 0: all. */
let chosen = 0;
let failed = '';

/** Adds what is new. A server's clock may be off by a little, so a point counts as new when it is half a step later. */
function add(sid, points) {
  const all = known.get(sid) || [];
  const last = all.at(-1)?.at ?? 0;
  all.push(...points.filter((point) => point.at > last + step / 2));
  while (all.length && all[0].at < all[all.length - 1].at - HOUR) all.shift();
  known.set(sid, all);
}

async function load() {
  const said = await get('hour', { last: known.size ? NEWEST : undefined });
  step = said.step;
  const others = said.others || [];
  // Who was away for longer comes back as a whole.
  const late = [...known.values()].some((all) => all.length && all[all.length - 1].at < now() - (NEWEST - 2) * step);
  if (known.size && (late || others.some((other) => !known.has(other.server)))) {
    known.clear();
    return load();
  }
  add(S.ensemble.own, said.points);
  others.forEach((other) => add(other.server, other.points));
}

const nice = (top) => {
  const unit = 10 ** Math.floor(Math.log10(Math.max(1, top)));
  return [1, 2, 5, 10].map((k) => k * unit).find((x) => x >= top) || 10;
};
const most = (values) => values.reduce((a, b) => (b === null || b === undefined ? a : a === null ? b : Math.max(a, b)), null);
const sum = (values) => values.reduce((a, b) => (b === null || b === undefined ? a : (a ?? 0) + b), null);

/** Times of the last hour in which nobody led. */
function leaderless() {
  const begin = now() - HOUR;
  const stays = S.ensemble.servers.flatMap((s) => s.stays.map((stay, i) => ({ from: stay.since, to: s.stays[i + 1]?.since ?? now(), leads: ['leader', 'standalone'].includes(stay.role) })));
  const led = stays.filter((stay) => stay.leads).sort((a, b) => a.from - b.from);
  const gaps = [];
  let end = Math.max(begin, Math.min(...stays.map((stay) => stay.from)));
  for (const { from, to } of [...led, { from: now(), to: now() }]) {
    if (from > end) gaps.push([Math.max(begin, end), from]);
    end = Math.max(end, to);
  }
  return gaps;
}

function draw() {
  const end = Math.max(...[...known.values()].map((points) => points.at(-1)?.at ?? 0));
  // The charts cover the time for which there are points.
  const first = Math.min(...[...known.values()].map((points) => points[0]?.at ?? end));
  const count = Math.max(2, Math.min(Math.round(HOUR / step), Math.round((end - first) / step) + 1));
  const begin = end - (count - 1) * step;
  const time = (at) => new Date(at).toLocaleTimeString('en-GB');
  // Where a point stands: gaps stay gaps.
  const place = (at) => count - 1 - Math.round((end - at) / step);
  const sids = chosen ? [chosen] : [...known.keys()].sort((a, b) => a - b);
  const slots = new Map(sids.map((sid) => {
    const row = Array(count).fill(null);
    for (const point of known.get(sid) || []) if (place(point.at) >= 0) row[place(point.at)] = point;
    return [sid, row];
  }));
  const of = (key, join) => Array.from({ length: count }, (_, i) => join(sids.map((sid) => slots.get(sid)?.[i]?.[key])));
  const reads = [];
  const cursors = [];
  const clock = h('span.dim');
  const gaps = leaderless();
  let pointed = null;

  function point(i) {
    pointed = i;
    reads.forEach((read) => read(i ?? count - 1));
    for (const cursor of cursors) {
      cursor.hidden = i === null;
      cursor.style.left = ((i ?? 0) / (count - 1)) * 100 + '%';
    }
    const at = end - (count - 1 - (i ?? 0)) * step;
    clock.textContent = i === null ? 'now' : `${time(at)}, ${took(Math.max(0, now() - at))} ago`;
  }

  /** `lines`: names, colours and values. One without a name is drawn and not read; `read` is read in place of the values. */
  function plot(title, unit, lines, log = false) {
    const top = nice(Math.max(log ? 10 : 2, ...lines.flatMap((line) => line.values.map((value) => value ?? 0))));
    const y = (v) => 100 - Math.max(0, Math.min(1, log ? Math.log10(Math.max(1, v)) / Math.log10(top) : v / top)) * 97;
    const marks = log ? [1, 10, 100, 1000, 10000].filter((m) => m <= top) : [top / 2, top];
    const path = (values) => {
      let text = '';
      let pen = 'M';
      values.forEach((value, i) => {
        if (value === null || value === undefined) pen = 'M';
        else {
          // A single point is a short line.
          const isSingle = pen === 'M' && (values[i + 1] ?? null) === null;
          text += isSingle ? `M${i - 0.3} ${y(value).toFixed(1)}h0.6` : `${pen}${i} ${y(value).toFixed(1)}`;
          pen = 'L';
        }
      });
      return text;
    };
    const cursor = h('span.cursor', { hidden: true });
    cursors.push(cursor);
    const area = h('div.area', { tabindex: 0, role: 'img', 'aria-label': `${title}, last ${took(end - begin)}` },
      svg('svg', { viewBox: `0 0 ${count - 1} 100`, preserveAspectRatio: 'none' },
        gaps.map(([from, to]) => svg('rect', { x: (from - begin) / step, width: Math.max(count / 360, (to - from) / step), y: 0, height: 100 })),
        marks.map((m) => svg('path', { class: 'grid', d: `M0 ${y(m)}H${count}` })),
        lines.map(({ colour, values }) => svg('path', { css: `stroke:var(--${colour})`, d: path(values) }))),
      marks.map((m) => h('small', { css: `top:${y(m)}%` }, num(m))), cursor);
    const named = lines.filter((line) => line.name);
    const legend = named.map(({ name, colour, values, read = values }) => {
      const value = h('b');
      reads.push((i) => { value.textContent = num(read[i]); });
      return h('span', null, h('i', { css: `background:var(--${colour})` }), name, ' ', value);
    });
    const to = (x) => point(Math.max(0, Math.min(count - 1, Math.round(x))));
    area.addEventListener('pointermove', (event) => to((event.offsetX / area.clientWidth) * (count - 1)));
    area.addEventListener('pointerleave', () => point(null));
    area.addEventListener('keydown', (event) => {
      const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (!by) return;
      event.preventDefault();
      event.stopPropagation();
      to((pointed ?? count - 1) + by * (event.shiftKey ? 10 : 1));
    });
    // The name of each line stands at its end, so that nobody needs to tell colours apart.
    let low = -9;
    const names = (named.length > 1 ? named : []).map(({ name, values }) => [y(values.findLast((value) => value !== null) ?? 0) * 1.64, name]).sort((a, b) => a[0] - b[0]).map(([at, name], i, all) => {
      low = Math.min(Math.max(at, low + 12), 164 - 12 * (all.length - 1 - i));
      return h('small', { css: `top:${low}px` }, name.replace(/^the |,.*/g, ''));
    });
    return h('section.plot', null, h('header', null, h('b', null, title, h('span', null, ' ' + unit)), legend), h('div.drawn', null, area, h('div.names', null, names)));
  }

  /** One line for each server. The one that a finding is about has a name and a colour; otherwise the slowest is read. */
  function fsyncs() {
    const odd = S.ensemble.findings.flatMap((f) => f.shown_by).find(([sid, name]) => name === 'fsync_ms' && slots.has(sid))?.[0];
    const values = (sid) => (slots.get(sid) || []).map((slot) => slot?.fsync ?? null);
    if (sids.length === 1) return [{ name: 'fsync', colour: 'p3', values: values(sids[0]) }];
    const others = sids.filter((sid) => sid !== odd);
    const rest = others.map(values);
    const read = Array.from({ length: count }, (_, i) => most(rest.map((row) => row[i])));
    const grey = rest.map((row, i) => ({ name: i ? '' : odd ? 'others, maximum' : 'slowest server', colour: 'p0', values: row, read }));
    return odd ? [...grey, { name: 's' + odd, colour: 'fault', values: values(odd) }] : grey;
  }

  const laneCursor = h('span.cursor', { hidden: true });
  cursors.push(laneCursor);
  const whose = chosen ? `, on s${chosen}` : sids.length > 1 ? ', on all servers' : '';
  const worst = !chosen && sids.length > 1 ? 'ms, slowest server' : 'ms';
  const box = h('div.plots', null,
    h('section.plot.all', null, h('header', null, h('b', null, 'Role history'), clock),
      h('div', { css: 'position:relative' }, h('ul', null, S.ensemble.servers.map((s) => h('li', null, h('b', null, 's' + s.sid), lane(s, begin, end)))),
        h('div', { css: 'position:absolute;inset:0 0 0 30px;pointer-events:none' }, laneCursor)),
      h('div.times', null, [0, 1, 2, 3, 4].map((i) => h('span', null, time(begin + (i * (end - begin)) / 4))))),
    plot('Requests', 'per second' + whose, [{ name: 'reads', colour: 'p1', values: of('reads', sum) }, { name: 'writes', colour: 'p4', values: of('writes', sum) }]),
    plot('Latency', worst, [['p50', 'p50', 'p0'], ['p99', 'p99', 'p1'], ['p99.9', 'p999', 'p2']].map(([name, key, colour]) => ({ name, colour, values: of(key, most) })), true),
    plot('fsync', 'ms, 99th percentile', fsyncs()),
    plot('Outstanding', 'requests awaiting a response' + whose, [{ name: 'requests', colour: 'p3', values: of('outstanding', sum) }]));
  point(null);
  return box;
}

function picks(again) {
  const servers = S.ensemble.servers;
  if (servers.length < 2) return null;
  const one = (sid, text) => h('button', { 'aria-pressed': chosen === sid, disabled: sid > 0 && !known.get(sid)?.length, title: sid && !known.get(sid)?.length ? 'No metrics are available from this server' : null, onclick: () => { chosen = sid; again(); } }, text);
  return h('div.bar', { css: 'padding:0 0 10px' }, h('span.pick', { role: 'group', 'aria-label': 'Server' }, one(0, 'All servers'), servers.map((s) => one(s.sid, 's' + s.sid))));
}

export function metricsScreen() {
  const box = h('div.page');
  const show = () => {
    if (!known.get(chosen)) chosen = 0;
    const some = [...known.values()].some((points) => points.length);
    const silent = S.ensemble.servers.filter((s) => !known.get(s.sid)?.length).map((s) => 's' + s.sid).join(', ');
    const empty = () => h('div.empty', null, h('h1', null, failed || (known.size ? 'No metrics yet' : 'Loading …')), h('p', null, 'Each server keeps the last hour in memory, with one data point every 10 seconds. The first appears within 20 seconds.'));
    box.replaceChildren(...[some && picks(show), some ? draw() : empty(),
      h('p.dim.small', { css: 'margin-top:14px' }, 'Up to the last hour, with one data point every 10 seconds. Use the Prometheus metrics for a longer history. Yellow marks periods without a leader.', some && silent ? ` No data from ${silent}.` : '')].filter(Boolean));
  };
  const refresh = async () => {
    try {
      await load();
      failed = '';
    } catch (error) {
      if (!known.size) failed = error.message;
    }
    // Whoever reads a plot goes on reading it.
    if (!box.querySelector('.area:hover') && !document.activeElement?.closest('.area')) show();
  };
  show();
  refresh();
  let asked = Date.now();
  live.push(() => {
    if (Date.now() - asked < PACE) return;
    asked = Date.now();
    refresh();
  });
  return box;
}
