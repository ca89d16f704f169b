// Everything that the page knows about the server, each response with its age.
//
// A screen calls `know` while it is drawn, and keeps nothing. The store polls whatever the last drawing asked for, so a lost request
// needs no handling of its own. The event stream only makes it poll sooner.
import { Refused, events, get, login } from './api.js';

/** A response that is older than this is unknown, in ms. With one tick, that is within five seconds. */
export const AGE_MAX = 4500;
const TICK = 250;
/** The time between a response and the next request, in ms: by default, and after an event or near the age limit. */
const PACE = 1000;
const PACE_MIN = 200;
/** A request is abandoned after the first of these times, in ms. The time doubles with each failure, up to the second. */
const TIMEOUT = 4000;
const TIMEOUT_MAX = 16000;
/** A browser opens six connections to a host. The stream and the status have one each. */
const REQUESTS_MAX = 4;
/** How long a response is kept after its last use, in ms. */
const KEPT = 30000;
/** The server writes to a stream every ten seconds. One that is silent for this long is replaced, in ms. */
const SILENCE_MAX = 25000;
const STREAM_PAUSE = 2000;

/** The options for facts that cannot change, such as the past. They are requested once. */
export const ONCE = { pace: Infinity };

/** @type {Map<string, any>} */
const entries = new Map();
/** The entries that the last drawing used. @type {Set<any>} */
const shown = new Set();
let page = { draw: () => {}, expire: () => {} };

const age = (at) => Math.abs(Date.now() - at);
const keyOf = (name, params) => name + JSON.stringify(params);

/**
 * Returns what is known about a route of the API: its `value` or its `error` if the response is recent, and otherwise neither.
 * `last` is the last value of any age, which may determine a layout but must not be shown as the present state.
 * `isLate` says that the response is missing for another reason than that it was only just requested.
 * @param {string} name @param {Record<string, any>} [params]
 * @param {{pace?: number, load?: (params: any, signal: AbortSignal, last: any) => Promise<any>}} [options]
 * @returns {{value?: any, error?: Refused, last?: any, at: number, isLate: boolean}}
 */
export function know(name, params = {}, { pace = PACE, load } = {}) {
  const key = keyOf(name, params);
  if (!entries.has(key)) entries.set(key, { name, params, load, at: 0, asked: 0, ended: 0, failures: 0, request: null });
  const entry = entries.get(key);
  entry.pace = shown.has(entry) ? Math.min(entry.pace, pace) : pace;
  entry.used = Date.now();
  shown.add(entry);
  const { last, error, at } = entry;
  const isLate = entry.failures > 0 || (!!entry.request && age(entry.asked) > AGE_MAX / 2);
  const isRecent = at > 0 && age(at) < (pace > AGE_MAX ? pace + AGE_MAX : AGE_MAX);
  return isRecent ? { value: error ? undefined : last, error, last, at, isLate: false } : { last, at, isLate };
}

async function request(entry) {
  entry.request?.abort();
  const mine = new AbortController();
  Object.assign(entry, { request: mine, asked: Date.now(), isOutdated: false });
  const timeout = entry.pace === Infinity ? TIMEOUT_MAX : Math.min(TIMEOUT * 2 ** entry.failures, TIMEOUT_MAX);
  const signal = AbortSignal.any([mine.signal, AbortSignal.timeout(timeout)]);
  const loading = entry.load ? entry.load(entry.params, signal, entry.last) : get(entry.name, entry.params, signal);
  const { value, error } = await loading.then((value) => ({ value }), (error) => ({ error }));
  if (mine.signal.aborted) return;
  Object.assign(entry, { request: null, ended: Date.now() });
  if (error?.status === 401 && login.token) page.expire();
  else if (error && !(error instanceof Refused)) entry.failures++;
  // A server that cannot serve says nothing about what it had served before. A status is already `age_ms` old when it arrives.
  else Object.assign(entry, { last: error?.status >= 500 ? entry.last : value, error, at: Date.now() - (value?.age_ms ?? 0), failures: 0 });
  redraw();
}

/** Requests a route that is on the screen again, and returns its value if the server sent one. */
export async function reload(name, params) {
  const entry = entries.get(keyOf(name, params));
  if (!entry) return undefined;
  await request(entry);
  return entry.error || entry.failures ? undefined : entry.last;
}

function paceOf({ pace, failures, error, isOutdated, at }) {
  if (failures || error?.status >= 500) return Math.min(PACE, pace);
  return isOutdated || (pace < AGE_MAX && age(at) > AGE_MAX - PACE) ? PACE_MIN : pace;
}

function poll() {
  const due = [...shown].filter((entry) => !entry.request && (!entry.ended || age(entry.ended) >= paceOf(entry)));
  let free = REQUESTS_MAX;
  for (const [key, entry] of entries) {
    if (entry.request) free -= Number(entry.name !== 'ensemble');
    else if (!shown.has(entry) && (!entry.at || entry.pace === Infinity || age(entry.used) > KEPT)) entries.delete(key);
  }
  for (const entry of due.sort((a, b) => a.asked - b.asked)) if (entry.name === 'ensemble' || free-- > 0) request(entry);
}

/** Polls these routes soon, or else all. @param {(name: string, params: any) => any} [selects] */
export function outdate(selects = () => true) {
  for (const entry of entries.values()) entry.isOutdated ||= entry.pace < Infinity && !!selects(entry.name, entry.params);
  redraw();
}

/** Changes the login, and forgets all that it may have revealed. The status is the same for everyone. */
export function setToken(token) {
  login.token = token;
  for (const [key, entry] of entries) {
    entry.request?.abort();
    entry.request = null;
    if (entry.name !== 'ensemble') entries.delete(key);
  }
  follow(null);
  redraw();
}

/** @type {{path: string, control: AbortController, heard: number, hasEnded?: boolean} | null} */
let stream = null;

/** Keeps a stream open: of the status, and of the tree below `path` unless that is empty. `null` closes it. */
export function follow(path) {
  if (stream && stream.path === path && age(stream.heard) < (stream.hasEnded ? STREAM_PAUSE : SILENCE_MAX)) return;
  stream?.control.abort();
  stream = path === null ? null : { path, control: new AbortController(), heard: Date.now() };
  if (stream) listen(stream);
}

async function listen(mine) {
  try {
    for await (const [event, data] of events({ path: mine.path }, mine.control.signal)) {
      mine.heard = Date.now();
      if (event === 'ensemble') outdate((name) => name === 'ensemble');
      if (event === 'tree') outdate((_, { path }) => path && data.znodes.some((changed) => changed.path.startsWith(path)));
    }
  } catch {
    // Polling goes on, and `follow` opens another stream.
  }
  Object.assign(mine, { hasEnded: true, heard: Date.now() });
}

/** @type {Promise<void> | null} */
let drawing = null;

/** Draws the page once the present event has been handled. A hidden page sends no requests. */
export function redraw() {
  return (drawing ??= Promise.resolve().then(() => {
    drawing = null;
    shown.clear();
    page.draw();
    if (!document.hidden) poll();
  }));
}

/** @param {typeof page} hooks `expire` is called when the server no longer knows the login. */
export function start(hooks) {
  page = hooks;
  setInterval(() => document.hidden || redraw(), TICK);
  document.addEventListener('visibilitychange', redraw);
  redraw();
}
