// The frame around the screens: the address, the header, the notices and the keyboard.
import { login, send } from './api.js';
import { addressOf, ago, h, isNarrow, much, sign } from './dom.js';
import { znode } from './edit.js';
import { LEVELS, ensembleScreen, roleOf } from './ensemble.js';
import { finder } from './find.js';
import { metricsScreen } from './metrics.js';
import { actions } from './node.js';
import { render } from './preact.js';
import { recipesScreen } from './recipes.js';
import { sessionsScreen } from './sessions.js';
import {
  LOG_IN, S, about, ask, attempt, copy, dialog, focus, go, hasQuorum, hasUnsavedText, isInSync, leave, logIn, loginFields, ownServer, problem, set, status,
  submitLogin, submitter, toast, whyNot,
} from './state.js';
import { follow, redraw, reload, setToken, start } from './store.js';
import { choose, treeScreen } from './tree.js';

/** How long a toast is shown, in ms. */
const TOAST_TIME = 3500;

const SCREENS = {
  ensemble: { name: 'Ensemble', draw: ensembleScreen, icon: 'M3 5h14M3 10h14M3 15h14', isPublic: true },
  tree: { name: 'Tree', draw: treeScreen, icon: 'M4 4h5M7 4v12M7 10h8M7 16h8' },
  sessions: { name: 'Sessions', draw: sessionsScreen, icon: 'M6 4v12M14 4v12M6 7h8M6 13h8' },
  recipes: { name: 'Recipes', draw: recipesScreen, icon: 'M4 4h3v12H4zM10 4v12M14 4v12M17 4v12' },
  metrics: { name: 'Metrics', draw: metricsScreen, icon: 'M3 15l4-6 4 3 6-8', isPublic: true },
};
const hashOf = (screen) => (screen === 'tree' ? addressOf(S.path) : '#/' + screen);

function badge() {
  const { value, error, at, isLate } = status();
  return value?.verdict.badge ?? (at || error || isLate ? 'unknown' : 'loading');
}

const toggleTheme = () => document.documentElement.classList.toggle('dark');

function header() {
  const { value, last } = status();
  const pip = (server) => h('i.' + (!value ? 'unknown' : server.role && !server.in_step ? 'late' : roleOf(server)));
  const tab = ([key, { name, icon }]) => h('a', { href: hashOf(key), 'aria-current': S.screen === key ? 'page' : null },
    h('svg', { viewBox: '0 0 20 20', 'aria-hidden': true }, h('path', { d: icon })), name);
  return h('header', { id: 'top' },
    h('a', { id: 'home', href: '#/ensemble' },
      h('span.pips', { role: 'img', 'aria-label': value?.verdict.more ?? 'Status unknown' }, (last?.servers.filter((server) => server.votes) ?? [{}]).map(pip)), h('span', { id: 'name' }, location.host)),
    h('span', { id: 'verdict', role: 'status' }, sign(LEVELS[value?.verdict.level] ?? 'off', badge())),
    h('nav', { id: 'tabs', 'aria-label': 'Pages' }, Object.entries(SCREENS).map(tab)),
    h('span.grow'), finder(Object.entries(SCREENS).map(([key, { name }]) => [key, name])),
    h('button', { id: 'who', title: 'Current user. Click to log in or out', onclick: () => (login.token ? leave(logOut) : logIn()) }, about()?.user || 'Log in'),
    h('button.wide', { title: 'Toggle dark mode (d)', 'aria-label': 'Toggle dark mode', onclick: toggleTheme }, '◐'),
    h('button.wide', { title: 'Keyboard shortcuts (?)', 'aria-label': 'Keyboard shortcuts', onclick: help }, '?'));
}

function notice() {
  const { value, error, last, at, isLate } = status();
  const say = (look, title, text, ...more) => h('div' + look, { id: 'notice', role: 'status' }, h('b', title), h('span', text), more);
  const others = last?.servers.filter((server) => server.console).map((server) => h('a', { href: `//${server.console}/console/` }, `Open s${server.sid}’s console`));
  const loginButton = (text) => h('button.plain.link', { onclick: logIn }, text);
  if (error || isLate) {
    const why = error ? `${error.message}. ` : at ? `Its last response was at ${new Date(at).toLocaleTimeString('en-GB')}. ` : '';
    return say('.no', `${location.host} is not responding.`, why + 'Reconnecting automatically.', others, h('button', { onclick: () => reload('ensemble', {}) }, 'Retry now'));
  }
  const expiry = S.hasExpired && say('', 'Your login has expired.', 'A restart of the server ends all logins.', loginButton('Log in again'));
  if (!value || S.screen === 'ensemble') return expiry;
  const { role, stays } = ownServer(value) ?? {};
  const served = stays?.findLastIndex((stay) => ['leader', 'follower', 'observer', 'standalone'].includes(stay.role));
  const shown = role === 'read-only' ? `Showing s${value.own}’s data as of ${ago(stays[served + 1]?.since)}.` : 'What this server shows may be outdated.';
  if (!hasQuorum()) return say('.no', 'No quorum.', shown + ' Changes are not possible.', h('a', { href: '#/ensemble' }, 'What to do'));
  if (!isInSync()) return say('.no', `s${value.own} is not in sync with the leader.`, shown, others);
  if (expiry) return expiry;
  const why = S.screen === 'tree' && whyNot();
  return why && (why === LOG_IN ? say('', 'Read-only.', 'You are not logged in, so znodes that require a login are hidden.', loginButton(why)) : say('', 'Read-only.', why));
}

const loginForm = { then: submitLogin, error: '' };

function screen() {
  const { value, last } = status();
  const reading = ownServer(value)?.reading;
  const empty = (title, text = '') => h('div.empty', h('h1', title), h('p', text));
  if (!last || !about()) return empty(`Connecting to ${location.host} …`);
  if (reading && S.screen !== 'ensemble') return empty(`${location.host} is starting`, `Loading ${reading.file}: ${much(reading.read)}${reading.of ? ' of ' + much(reading.of) : ''}`);
  if (!about().must_log_in || SCREENS[S.screen].isPublic) return SCREENS[S.screen].draw();
  if (about().locked) return empty('The tree is not available here', about().locked);
  return h('form.empty.login', { onsubmit: submitter(loginForm) }, h('h1', 'Log in to ' + location.host), loginFields(), problem(loginForm.error), h('button.main', 'Log in'));
}

function draw() {
  render([
    header(), notice(), h('main', { id: 'screen', key: S.screen, tabindex: -1 }, screen()), dialog(),
    Date.now() - S.toast?.at < TOAST_TIME && h('div', { id: 'toast', role: 'status' }, S.toast.text),
  ], /** @type {HTMLElement} */ (document.getElementById('app')));
  // A hidden page asks for nothing, so its title cannot stay true.
  const title = document.hidden ? location.host : `${badge()}: ${location.host}`;
  if (document.title !== title) document.title = title;
  follow(document.hidden || !about() ? null : S.screen === 'tree' && !about().must_log_in ? '/' : '');
  // The arrow keys work without a click.
  if (document.activeElement === document.body && !isNarrow() && getSelection()?.isCollapsed) {
    /** @type {HTMLElement | null} */ (document.querySelector('#screen .vlist'))?.focus({ preventScroll: true });
  }
}

/** Forgets the login and all that it has revealed, apart from a draft. */
function endLogin() {
  Object.assign(S, { dialog: null, find: null, view: {} });
  setToken(null);
}

function logOut() {
  // The screen is cleared even if the server does not respond.
  send('DELETE', 'login').catch(() => {});
  endLogin();
  toast('Logged out');
}

function route() {
  let parts = [];
  try {
    parts = location.hash.replace(/^#\/?/, '').split('/').map(decodeURIComponent);
  } catch {
    // A malformed address opens the first screen.
  }
  const [name, ...rest] = parts;
  leave(() => {
    const next = Object.hasOwn(SCREENS, name) ? name : 'ensemble';
    // The new screen's list takes the focus.
    if (next !== S.screen) /** @type {HTMLElement | null} */ (document.querySelector('#top :is(a, button):focus'))?.blur();
    S.screen = next;
    if (S.screen === 'tree') choose('/' + rest.filter(Boolean).join('/'));
    if (S.screen === 'tree' && rest.length) S.inside = true;
    if (S.screen === 'sessions') S.session = rest[0] || null;
    if (S.screen === 'ensemble') S.server = Number(rest[0]) || null;
  }, () => history.replaceState(null, '', addressOf(S.path)));
}

function help() {
  const rows = [['/', 'find a path, value, session or server'], ['1 … 5', 'switch pages'], ['↑ ↓', 'move in a list'], ['→ ←', 'expand or collapse a znode'], ['Enter', 'open the selected item'],
    ['Esc', 'back, close, cancel'], ['e', 'edit the value'], ['n', 'create a child'], ['Delete', 'delete the znode (asks for confirmation)'], ['y', 'copy the path'], ['d', 'toggle dark mode'], ['?', 'show this help']];
  const keys = (text) => text.split(' ').map((key) => [key === '…' ? key : h('kbd', key), ' ']);
  ask({ title: 'Keyboard shortcuts', body: () => h('table', rows.map(([key, text]) => h('tr', h('td', keys(key)), h('td', text)))) });
}

function moveInTable(step) {
  const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('#screen tr.click')]);
  rows[Math.max(0, rows.findIndex((row) => row === document.activeElement) + step)]?.focus();
}

addEventListener('keydown', (event) => {
  const isTyping = /** @type {HTMLElement} */ (event.target).matches('input, textarea, select');
  if (isTyping || event.defaultPrevented || document.querySelector('dialog[open]') || event.ctrlKey || event.metaKey || event.altKey) return;
  const keys = { '/': () => document.getElementById('find')?.focus(), '?': help, d: toggleTheme, Escape: () => set({ inside: false, server: null, session: null }).then(() => focus()) };
  Object.keys(SCREENS).forEach((key, i) => { keys[i + 1] = () => go(hashOf(key)); });
  if (['ensemble', 'recipes'].includes(S.screen)) Object.assign(keys, { ArrowDown: () => moveInTable(1), ArrowUp: () => moveInTable(-1) });
  const info = S.screen === 'tree' && !S.draft && znode(S.path).value;
  for (const { key, act, denial } of info ? actions(info) : []) keys[key] = () => attempt(act, denial);
  if (info) keys.y = () => copy(S.path);
  if (!keys[event.key]) return;
  event.preventDefault();
  keys[event.key]();
});

addEventListener('beforeunload', (event) => {
  if (hasUnsavedText() || /** @type {HTMLTextAreaElement | null} */ (document.querySelector('dialog textarea'))?.value) event.preventDefault();
});
addEventListener('hashchange', route);
addEventListener('resize', redraw);
if (matchMedia('(prefers-color-scheme: dark)').matches) toggleTheme();
start({ draw, expire: () => { S.hasExpired = true; endLogin(); } });
route();
