// Charts of the last hour. They share one time axis, so that pointing at one reads all.
import { get } from './api.js';
import { HOUR, h, now, num, pick, took } from './dom.js';
import { lane } from './ensemble.js';
import { set, status, whenKnown } from './state.js';
import { know } from './store.js';

/** The time between two points, in ms. */
const PACE = 10000;
/** The number of newest points that a later request asks for. */
const NEWEST = 12;
/** The server that is shown, or 0 for all, and the index of the point under the cursor. @type {{server: number, pointed: number | null}} */
const view = { server: 0, pointed: null };

/** Returns the points of each server, oldest first: those of the `last` response, and the new ones. */
async function load(_, signal, last) {
  const { step, points, others } = await get('hour', { last: last && NEWEST }, signal);
  const reports = [{ server: status().last.own, points }, ...(others ?? [])];
  const newest = (server) => last?.known.get(server)?.at(-1)?.at ?? 0;
  // A server that is new, or was away for long, has a gap to fill.
  if (last && reports.some((report) => report.points.length === NEWEST && report.points[0].at > newest(report.server) + step)) return load(_, signal, undefined);
  const known = new Map(last?.known);
  for (const { server, points } of reports) {
    // Clocks differ a little, so a point counts as new when it is half a step later.
    const all = [...known.get(server) ?? [], ...points.filter((point) => point.at > newest(server) + step / 2)];
    known.set(server, all.filter((point) => point.at >= all.at(-1).at - HOUR));
  }
  return { step, known };
}

const nice = (top) => {
  const unit = 10 ** Math.floor(Math.log10(Math.max(1, top)));
  return [1, 2, 5, 10].map((k) => k * unit).find((x) => x >= top) || 10;
};
const most = (values) => values.reduce((a, b) => (b === null || b === undefined ? a : a === null ? b : Math.max(a, b)), null);
const sum = (values) => values.reduce((a, b) => (b === null || b === undefined ? a : (a ?? 0) + b), null);

/** Times of the last hour in which nobody led. */
function leaderless(e) {
  const begin = now() - HOUR;
  const stays = e.servers.flatMap((s) => s.stays.map((stay, i) => ({ from: stay.since, to: s.stays[i + 1]?.since ?? now(), leads: ['leader', 'standalone'].includes(stay.role) })));
  const led = stays.filter((stay) => stay.leads).sort((a, b) => a.from - b.from);
  const gaps = [];
  let end = Math.max(begin, Math.min(...stays.map((stay) => stay.from)));
  for (const { from, to } of [...led, { from: now(), to: now() }]) {
    if (from > end) gaps.push([Math.max(begin, end), from]);
    end = Math.max(end, to);
  }
  return gaps;
}

function charts(e, { step, known }, chosen) {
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
  const gaps = leaderless(e);
  const pointed = Math.min(view.pointed ?? count, count - 1);
  const cursor = () => view.pointed !== null && h('span.cursor', { style: `left:${(pointed / (count - 1)) * 100}%` });
  const point = (x) => set({ pointed: Math.max(0, Math.min(count - 1, Math.round(x))) }, view);
  const pointedAt = begin + pointed * step;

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
    const onkeydown = (event) => {
      const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (!by) return;
      event.preventDefault();
      point(pointed + by * (event.shiftKey ? 10 : 1));
    };
    const onpointermove = ({ clientX, currentTarget: box }) => point(((clientX - box.getBoundingClientRect().left) / box.clientWidth) * (count - 1));
    const area = h('div.area', { tabindex: 0, role: 'img', 'aria-label': `${title}, last ${took(end - begin)}`, onkeydown, onpointermove, onpointerleave: () => set({ pointed: null }, view) },
      h('svg', { viewBox: `0 0 ${count - 1} 100`, preserveAspectRatio: 'none' },
        gaps.map(([from, to]) => h('rect', { x: (from - begin) / step, width: Math.max(count / 360, (to - from) / step), y: 0, height: 100 })),
        marks.map((m) => h('path.grid', { d: `M0 ${y(m)}H${count}` })),
        lines.map(({ colour, values }) => h('path', { style: `stroke:var(--${colour})`, d: path(values) }))),
      marks.map((m) => h('small', { style: `top:${y(m)}%` }, num(m))), cursor());
    const named = lines.filter((line) => line.name);
    const legend = named.map(({ name, colour, values, read = values }) => h('span', h('i', { style: `background:var(--${colour})` }), name, ' ', h('b', num(read[pointed]))));
    // The name of each line stands at its end, so that nobody needs to tell colours apart.
    let low = -9;
    const names = (named.length > 1 ? named : []).map(({ name, values }) => [y(values.findLast((value) => value !== null) ?? 0) * 1.64, name]).sort((a, b) => a[0] - b[0]).map(([at, name], i, all) => {
      low = Math.min(Math.max(at, low + 12), 164 - 12 * (all.length - 1 - i));
      return h('small', { style: `top:${low}px` }, name.replace(/^the |,.*/g, ''));
    });
    return h('section.plot', h('header', h('b', title, h('span', ' ' + unit)), legend), h('div.drawn', area, h('div.names', names)));
  }

  /** One line for each server. The one that a finding is about has a name and a colour; otherwise the slowest is read. */
  function fsyncs() {
    const odd = e.findings.flatMap((f) => f.shown_by).find(([sid, name]) => name === 'fsync_ms' && slots.has(sid))?.[0];
    const values = (sid) => (slots.get(sid) || []).map((slot) => slot?.fsync ?? null);
    if (sids.length === 1) return [{ name: 'fsync', colour: 'p3', values: values(sids[0]) }];
    const others = sids.filter((sid) => sid !== odd);
    const rest = others.map(values);
    const read = Array.from({ length: count }, (_, i) => most(rest.map((row) => row[i])));
    const grey = rest.map((row, i) => ({ name: i ? '' : odd ? 'others, maximum' : 'slowest server', colour: 'p0', values: row, read }));
    return odd ? [...grey, { name: 's' + odd, colour: 'fault', values: values(odd) }] : grey;
  }

  const whose = chosen ? `, on s${chosen}` : sids.length > 1 ? ', on all servers' : '';
  const worst = !chosen && sids.length > 1 ? 'ms, slowest server' : 'ms';
  return h('div.plots',
    h('section.plot.all', h('header', h('b', 'Role history'), h('span.dim', `${time(pointedAt)}, ${took(Math.max(0, now() - pointedAt))} ago`)),
      h('div', { style: 'position:relative' }, h('ul', e.servers.map((s) => h('li', h('b', 's' + s.sid), lane(e, s, begin, end)))),
        h('div', { style: 'position:absolute;inset:0 0 0 30px;pointer-events:none' }, cursor())),
      h('div.times', [0, 1, 2, 3, 4].map((i) => h('span', time(begin + (i * (end - begin)) / 4))))),
    plot('Requests', 'per second' + whose, [{ name: 'reads', colour: 'p1', values: of('reads', sum) }, { name: 'writes', colour: 'p4', values: of('writes', sum) }]),
    plot('Latency', worst, [['p50', 'p50', 'p0'], ['p99', 'p99', 'p1'], ['p99.9', 'p999', 'p2']].map(([name, key, colour]) => ({ name, colour, values: of(key, most) })), true),
    plot('fsync', 'ms, 99th percentile', fsyncs()),
    plot('Outstanding', 'requests awaiting a response' + whose, [{ name: 'requests', colour: 'p3', values: of('outstanding', sum) }]));
}

export function metricsScreen() {
  const hour = know('hour', {}, { pace: PACE, load });
  return h('div.page', whenKnown(status(), (e) => whenKnown(hour, (history) => {
    const isSilent = (sid) => !history.known.get(sid)?.length;
    const silent = e.servers.filter(({ sid }) => isSilent(sid));
    if (silent.length === e.servers.length) {
      return h('div.empty', h('h1', 'No metrics yet'), h('p', 'Each server keeps the last hour in memory, with one data point every 10 seconds. The first appears within 20 seconds.'));
    }
    const chosen = isSilent(view.server) ? 0 : view.server;
    const servers = [[0, 'All servers'], ...e.servers.map(({ sid }) => [sid, 's' + sid, isSilent(sid) && 'No metrics are available from this server'])];
    return [e.servers.length > 1 && h('div.bar.flush', pick('Server', servers, chosen, (server) => set({ server }, view))), charts(e, history, chosen),
      h('p.dim.small.request', 'Up to the last hour, with one data point every 10 seconds. Use the Prometheus metrics for a longer history. Yellow marks periods without a leader.',
        silent.length > 0 && ` No data from ${silent.map(({ sid }) => 's' + sid).join(', ')}.`)];
  })));
}
