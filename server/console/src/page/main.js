// The frame around the screens: where one is, who one is, how the ensemble is, and what happens meanwhile.
import { Refused, Silent, follow, get, hasToken, send, setToken } from './api.js';
import { $, addressOf, ago, ask, copy, h, isNarrow, much, setClock, sign, svg, toast } from './dom.js';
import { create, remove } from './change.js';
import { ensembleScreen, levelSign, roleOf } from './ensemble.js';
import { startFinder } from './find.js';
import { metricsScreen } from './metrics.js';
import { edit, leave, showNode } from './node.js';
import { forgetRecipes, recipesScreen } from './recipes.js';
import { sessionsScreen } from './sessions.js';
import { S, frame, fresh, hasQuorum, isCurrent, live, outdated, whyNot } from './state.js';
import { focusTree, forgetTree, hearTree, refreshTree, treeScreen } from './tree.js';

/** Before a server that was lost is asked again, ms. */
const AGAIN = 2000;
/** The status is asked for again once it is this old, ms. */
const STATUS_REFRESH = 1500;
/** A server that takes longer than this for its status counts as not responding, ms. */
const STATUS_TIMEOUT = 4000;

const SCREENS = {
  ensemble: ['Ensemble', ensembleScreen, 'M3 5h14M3 10h14M3 15h14'], tree: ['Tree', treeScreen, 'M4 4h5M7 4v12M7 10h8M7 16h8'],
  sessions: ['Sessions', sessionsScreen, 'M6 4v12M14 4v12M6 7h8M6 13h8'], recipes: ['Recipes', recipesScreen, 'M4 4h3v12H4zM10 4v12M14 4v12M17 4v12'],
  metrics: ['Metrics', metricsScreen, 'M3 15l4-6 4 3 6-8'],
};

function tabs() {
  $('tabs').replaceChildren(...Object.entries(SCREENS).map(([key, [text, , d]]) =>
    h('a', { href: key === 'tree' ? addressOf(S.path) : '#/' + key, 'aria-current': S.screen === key ? 'page' : null },
      svg('svg', { viewBox: '0 0 20 20', width: 20, height: 20, 'aria-hidden': 'true' }, svg('path', { d, css: 'fill:none;stroke:currentColor;stroke-width:1.8' })), text)));
}

function pips() {
  const voters = S.ensemble?.servers.filter((s) => s.votes) || [{}];
  const kind = (s) => (!isCurrent() ? 'unknown' : !s.role ? roleOf(s) : s.in_step ? roleOf(s) : 'late');
  $('pips').replaceChildren(...voters.map((s) => h('i.' + kind(s))));
  $('pips').setAttribute('aria-label', isCurrent() ? S.ensemble.verdict.more : 'Status unknown');
}

function notice() {
  const n = $('notice');
  const say = (cls, ...text) => {
    n.hidden = false;
    n.className = cls;
    // Replacing an unchanged link would lose its focus, or a click on it.
    if (n.textContent !== text.map((part) => part.textContent).join('')) n.replaceChildren(...text);
  };
  const why = whyNot();
  const link = (text, onclick) => h('a', { href: '#', onclick: (event) => { event.preventDefault(); onclick(); } }, text);
  if (S.lost) {
    const last = S.heard ? `Its last response was at ${new Date(S.heard).toLocaleTimeString('en-GB')}. ` : '';
    const others = (S.ensemble?.servers || []).filter((s) => s.console).map((s) => h('a', { href: `//${s.console}/console/` }, `Open s${s.sid}’s console`));
    say('no', h('b', null, `${location.host} is not responding.`), h('span', null, last + 'Reconnecting automatically.'), ...others, h('button', { onclick: () => connect() }, 'Retry now'));
  } else if (!hasQuorum() && S.screen !== 'ensemble') {
    const since = outdated();
    const what = since ? `Showing s${S.ensemble.own}’s data as of ${ago(since)}. Changes are not possible.` : 'This server cannot serve reads or writes. Set readonlymode.enabled=true to allow reads without a quorum.';
    say('no', h('b', null, 'No quorum.'), h('span', null, S.screen === 'tree' ? what : 'Changes are not possible.'), h('a', { href: '#/ensemble' }, 'What to do'));
  } else if (S.screen === 'tree' && why) {
    if (why.startsWith('Log in')) say('', h('b', null, 'Read-only.'), h('span', null, 'You are not logged in, so znodes that require a login are hidden.'), link('Log in to make changes', logIn));
    else say('', h('b', null, 'Read-only.'), h('span', null, why));
  } else {
    n.hidden = true;
  }
}

/** Whether the header shows a current status. */
let showsCurrent = false;

function header() {
  showsCurrent = isCurrent();
  const verdict = showsCurrent ? S.ensemble.verdict : null;
  const badge = verdict?.badge || (S.ensemble || S.lost ? 'unknown' : 'loading');
  pips();
  $('name').textContent = location.host;
  $('verdict').replaceChildren(sign(verdict ? levelSign(verdict.level) : 'off', badge));
  // A hidden page asks for nothing, so its title cannot stay true.
  document.title = document.hidden ? location.host : `${badge}: ${location.host}`;
  $('who').textContent = S.about?.user || 'Log in';
  notice();
}

/** This server, while it reads its data. */
const reading = () => S.ensemble?.servers.find((s) => s.sid === S.ensemble.own)?.reading;

function waiting() {
  const r = reading();
  return h('div.page.bones', { 'aria-busy': true }, h('h1', { css: 'font-size:21px' }, r ? `${location.host} is starting` : `Connecting to ${location.host} …`),
    r && h('p.dim', null, `Loading ${r.file}: ${much(r.read)}${r.of ? ' of ' + much(r.of) : ''}`), [92, 70, 84, 60, 76].map((w) => h('i', { css: `width:${w}%` })));
}

/** The form of a login, and what it does. */
function loginForm() {
  const name = h('input', { autocomplete: 'username', autofocus: true, required: true, spellcheck: 'false' });
  const word = h('input', { type: 'password', autocomplete: 'current-password' });
  const body = [h('p.dim', null, 'Enter the credentials that a client would use for digest authentication. The znodes’ ACLs determine what you can see and change.'), h('label', null, 'User name', name), h('label', null, 'Password', word)];
  const check = async () => {
    try {
      const said = await (await send('POST', 'login', {}, { body: JSON.stringify({ name: name.value, password: word.value }) })).json();
      setToken(said.token);
      toast(said.known ? `Logged in as ${said.name}` : `No ACL matches ${said.name} with this password, so you have no additional permissions`);
    } catch (error) {
      return error.message;
    }
    await newLogin();
  };
  return { body, check };
}

function logIn() {
  const form = loginForm();
  ask({ title: 'Log in to ' + location.host, yes: 'Log in', body: form.body, then: form.check });
}

/** Somebody else sees another tree. */
async function newLogin() {
  forgetTree();
  forgetRecipes();
  await connect();
  render();
}

async function logOut() {
  await send('DELETE', 'login').catch(() => {});
  setToken(null);
  toast('Logged out');
  newLogin();
}

function lockedScreen() {
  if (S.about.locked) return h('div.empty', null, h('h1', null, 'The tree is not available here'), h('p', null, S.about.locked));
  const form = loginForm();
  const wrong = h('p', { role: 'alert' });
  const submit = async (event) => {
    event.preventDefault();
    const bad = await form.check();
    if (bad) wrong.replaceChildren(sign('no', ''), ' ' + bad);
  };
  return h('form.empty.login', { onsubmit: submit }, h('h1', null, 'Log in to ' + location.host), form.body, wrong, h('button.main', null, 'Log in'));
}

function render() {
  live.length = 0;
  tabs();
  header();
  const main = $('screen');
  const top = main.scrollTop;
  const locked = !!S.about?.must_log_in && S.screen !== 'ensemble' && S.screen !== 'metrics';
  main.classList.toggle('stale', S.lost && S.screen !== 'ensemble');
  main.replaceChildren(!S.ensemble || (reading() && S.screen !== 'ensemble') ? waiting() : locked ? lockedScreen() : SCREENS[S.screen][1]());
  main.scrollTop = top;
  // Arrows work at once, without a click.
  if (!isNarrow() && !document.activeElement?.closest('#screen, #finder, dialog')) focus();
}

const focus = () => (S.screen === 'tree' ? focusTree() : /** @type {any} */ (document.querySelector('#screen .vlist'))?.focus({ preventScroll: true }));

function go(hash) {
  if (location.hash === hash) route();
  else location.hash = hash;
}

function route() {
  let parts;
  try {
    parts = location.hash.replace(/^#\/?/, '').split('/').map(decodeURIComponent);
  } catch {
    parts = ['ensemble'];
  }
  const [screen, ...rest] = parts;
  const path = '/' + rest.join('/');
  leave(() => {
    S.screen = SCREENS[screen] ? screen : 'ensemble';
    if (S.screen === 'tree') {
      S.path = path;
      if (rest.length) S.inside = true;
    }
    if (S.screen === 'sessions') S.sid = rest[0] || null;
    if (S.screen === 'ensemble') S.server = Number(rest[0]) || null;
    render();
    // Before it is known who one is, nothing can be followed.
    if (S.about) listen();
  }, () => history.replaceState(null, '', addressOf(S.path)));
}

/** A request came to nothing. */
function complain(error) {
  if (error instanceof Silent) return lose();
  if (error instanceof Refused && error.status === 401 && hasToken()) {
    setToken(null);
    newLogin();
  }
  toast(error.message);
}

/** Gives the server up until `connect` succeeds. What the old stream still delivers would be outdated. */
function lose() {
  if (S.lost) return;
  S.lost = true;
  stream?.abort();
  clearTimeout(retry);
  retry = setTimeout(connect, AGAIN);
  main.classList.add('stale');
  showStatus();
}

const main = $('screen');

function hearEnsemble(ensemble) {
  S.ensemble = ensemble;
  S.heard = Date.now();
  setClock(ensemble.at);
  showStatus();
}

function showStatus() {
  header();
  if (S.screen === 'ensemble' || reading() || main.querySelector('.bones[aria-busy] > h1')) redraw();
}

/** When a button of the mouse went down: what is below it stays until it is released, or for this time. Scroll bars tell of no release. */
let pressed = 0;
const PRESS = 1000;
let waits = false;
addEventListener('pointerdown', () => { pressed = Date.now(); }, true);
for (const end of ['pointerup', 'pointercancel']) {
  addEventListener(end, () => {
    pressed = 0;
    // The click comes first.
    if (waits) setTimeout(redraw);
    waits = false;
  }, true);
}

/** Only what is looked at is drawn again, and nothing that has the focus goes away. */
function redraw() {
  if (Date.now() - pressed < PRESS) {
    waits = true;
    return;
  }
  const id = document.activeElement?.id;
  render();
  if (id) document.getElementById(id)?.focus({ preventScroll: true });
}

/** The stream that is listened to, and below it what it is about. @type {AbortController | null} */
let stream = null;
/** @type {string | null} */
let streamed = null;
let retry = 0;

/** Follows the ensemble, and on its screen the tree. A page that nobody looks at follows nothing. */
async function listen(anew = false) {
  const wanted = document.hidden || S.lost ? null : S.screen === 'tree' && !S.about?.must_log_in ? '/' : '';
  if (wanted === streamed && !anew) return;
  stream?.abort();
  clearTimeout(retry);
  streamed = wanted;
  if (wanted === null) return;
  const mine = (stream = new AbortController());
  const hear = (event, data) => {
    if (event === 'ensemble') hearEnsemble(data);
    if (S.screen !== 'tree') return;
    if (event === 'tree') hearTree(data.znodes);
    // Changes made before the stream opened are not reported.
    if (event === 'many' || event === 'open') refreshTree();
  };
  try {
    await follow(wanted ? { path: wanted } : {}, hear, mine.signal);
  } catch (error) {
    if (mine.signal.aborted) return;
    if (error instanceof Refused && error.status !== 503) complain(error);
    retry = setTimeout(connect, error instanceof Refused ? AGAIN : 300);
  }
}

/** Counts the calls of `connect`, so that a slow response from before a login cannot replace a newer one. */
let connects = 0;

/** Asks the server who it is and how all are, and listens again. */
async function connect() {
  clearTimeout(retry);
  const mine = ++connects;
  try {
    const limit = AbortSignal.timeout(STATUS_TIMEOUT);
    const [about, ensemble] = await Promise.all([get('about', {}, limit), get('ensemble', {}, limit)]);
    if (mine !== connects) return;
    const anew = S.lost || !S.about;
    S.about = about;
    S.lost = false;
    hearEnsemble(ensemble);
    if (anew) {
      render();
      refreshTree();
    }
    listen(true);
  } catch (error) {
    if (mine !== connects) return;
    if (error instanceof Refused && error.status === 401) {
      setToken(null);
      toast(error.message);
      retry = setTimeout(connect, 100);
      return;
    }
    if (S.lost) retry = setTimeout(connect, AGAIN);
    else lose();
  }
}

function help() {
  const rows = [['/', 'find a path, value, session or server'], ['1 … 5', 'switch pages'], ['↑ ↓', 'move in a list'], ['→ ←', 'expand or collapse a znode'], ['Enter', 'open the selected item'],
    ['Esc', 'back, close, cancel'], ['e', 'edit the value'], ['n', 'create a child'], ['Delete', 'delete the znode (asks for confirmation)'], ['y', 'copy the path'], ['d', 'toggle dark mode'], ['?', 'show this help']];
  const keys = (text) => text.split(' ').map((x) => (x === '…' ? ' … ' : h('kbd', { css: 'margin-right:3px' }, x)));
  ask({ title: 'Keyboard shortcuts', yes: 'Close', then: () => null, body: h('table', null, rows.map(([key, text]) => h('tr', null, h('td', null, keys(key)), h('td', null, text)))) });
}

const theme = (dark) => document.documentElement.classList.toggle('dark', dark);

function back() {
  S.inside = false;
  S.server = null;
  S.sid = null;
  render();
  focus();
}

const writing = (act) => () => {
  const why = whyNot();
  if (!why) act();
  else if (why.startsWith('Log in')) logIn();
  else toast(why);
};

document.addEventListener('keydown', (event) => {
  const target = /** @type {HTMLElement} */ (event.target);
  if (target.matches('input, textarea, select') || document.querySelector('dialog[open]') || event.ctrlKey || event.metaKey || event.altKey) return;
  const onTree = S.screen === 'tree' && !S.editing;
  const keys = { '/': () => $('find').focus(), '?': help, d: () => $('theme').click(), Escape: back };
  if (onTree) Object.assign(keys, { e: writing(edit), n: writing(create), y: () => copy(S.path) }, S.path === '/' ? {} : { Delete: writing(remove) });
  const screen = Object.keys(SCREENS)[Number(event.key) - 1];
  if (keys[event.key]) keys[event.key]();
  else if (screen) go(screen === 'tree' ? addressOf(S.path) : '#/' + screen);
  else if (['ArrowDown', 'ArrowUp'].includes(event.key) && ['ensemble', 'recipes'].includes(S.screen)) {
    /** @type {HTMLElement[]} */
    const rows = [...document.querySelectorAll('#screen tr.click')].map((row) => /** @type {HTMLElement} */ (row));
    const i = rows.indexOf(/** @type {HTMLElement} */ (document.activeElement));
    rows[Math.max(0, Math.min(rows.length - 1, i + (event.key === 'ArrowDown' ? 1 : -1)))]?.focus();
  } else return;
  event.preventDefault();
});

let isLooking = false;

/** Asks for the status. The stream alone is not enough, because it is also silent when the server hangs. */
async function look() {
  if (isLooking) return;
  isLooking = true;
  try {
    hearEnsemble(await get('ensemble', {}, AbortSignal.timeout(STATUS_TIMEOUT)));
  } catch (error) {
    if (error instanceof Refused && error.status === 401) connect();
    else lose();
  } finally {
    isLooking = false;
  }
}

Object.assign(frame, { render, redraw, go, focus, complain, logIn, tabs, look, refresh: () => showNode(true) });
$('theme').addEventListener('click', () => theme(!document.documentElement.classList.contains('dark')));
$('help').addEventListener('click', help);
$('who').addEventListener('click', () => (hasToken() ? logOut() : logIn()));
startFinder(Object.entries(SCREENS).map(([key, [text]]) => [key, String(text)]));
if (isNarrow()) $('find').placeholder = 'Find';
theme(matchMedia('(prefers-color-scheme: dark)').matches);
addEventListener('hashchange', route);
document.addEventListener('visibilitychange', () => {
  showStatus();
  if (document.hidden) listen();
  else connect();
});
setInterval(() => {
  if (document.hidden) return;
  if (showsCurrent !== isCurrent()) showStatus();
  live.forEach((update) => update());
  for (const [el, update] of fresh) {
    if (el.isConnected) update();
    else fresh.delete(el);
  }
  if (S.ensemble && !S.lost && Date.now() - S.heard > STATUS_REFRESH) look();
}, 1000);
route();
connect();
