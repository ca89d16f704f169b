// What the user has chosen and typed, the dialog and the toast, and what the user may do now.
import { get, send } from './api.js';
import { h, setClock, sign } from './dom.js';
import { know, outdate, redraw, setToken } from './store.js';

/** The state of the controls. Facts about the server belong in the store. @type {any} */
export const S = {
  screen: 'ensemble',
  /** The chosen znode, server, session and recipe. */
  path: '/',
  server: null,
  session: null,
  recipe: null,
  /** The expanded znodes. */
  open: new Set(),
  /** On a phone: the znode is shown in place of the tree. */
  inside: false,
  /** How the chosen znode is shown. */
  view: {},
  /** The value that is being edited; see edit.js. */
  draft: null,
  dialog: null,
  toast: null,
  find: null,
  hasExpired: false,
};

/** Changes the state, or the part `of` it, and draws the page. */
export function set(changes, of = S) {
  Object.assign(of, changes);
  return redraw();
}

export function go(hash) {
  if (location.hash === hash) dispatchEvent(new Event('hashchange'));
  else location.hash = hash;
}

/** Moves the focus once the page has been drawn. */
export async function focus(selector = '#screen .vlist') {
  await redraw();
  /** @type {HTMLElement | null} */ (document.querySelector(selector))?.focus({ preventScroll: true });
}

export const toast = (text) => void set({ toast: { text, at: Date.now() } });

export function copy(text) {
  if (navigator.clipboard) navigator.clipboard.writeText(text).then(() => toast('Copied ' + text), () => toast('Cannot copy: the browser denied access to the clipboard'));
  else toast('Cannot copy: the browser allows clipboard access only over HTTPS or on localhost');
}

/**
 * Opens a dialog. `then` gets the form's fields by name, and keeps the dialog open by throwing or by returning a message.
 * Without `then`, the dialog can only be closed.
 * @param {{title: string, body: () => any, yes?: string, danger?: boolean, look?: string, then?: (fields: any) => any, no?: () => void}} dialog
 */
export const ask = (dialog) => void set({ dialog: { ...dialog, id: Symbol() } });

export const problem = (text) => text && h('p', { role: 'alert' }, sign('no', ''), ' ' + text);

/** Returns the handler of a form that runs `owner.then`, and then `done` if that succeeded. */
export const submitter = (owner, done = () => {}) => async (event) => {
  event.preventDefault();
  if (owner.isBusy) return;
  set({ isBusy: true }, owner);
  const error = await (async () => owner.then(event.target.elements))().catch((error) => error.message);
  set({ isBusy: false, error }, owner);
  if (!error) done();
  outdate();
};

export function dialog() {
  const d = S.dialog;
  const close = () => S.dialog === d && set({ dialog: null });
  const cancel = () => { d.no?.(); close(); };
  const ref = (/** @type {HTMLDialogElement | null} */ box) => {
    if (!d) box?.close();
    else if (box && !d.isShown) box.showModal();
    if (d && box) d.isShown = true;
  };
  // The event of one dialog may arrive when the next one is open.
  const onclose = (event) => { if (d && !event.target.open) cancel(); };
  return h('dialog', { ref, onclose, class: d?.look }, d && h('form', { key: d.id, onsubmit: submitter(d, close) }, h('h1', d.title), h('div.fields', d.body()), problem(d.error),
    h('div.ends', h('button', { type: 'button', onclick: cancel }, d.then ? 'Cancel' : 'Close'), d.then && h('button.' + (d.danger ? 'danger' : 'main'), { disabled: !!d.isBusy }, d.yes))));
}

/** Draws a value of the store, or says why there is none. @param {ReturnType<typeof know>} known @param {(value: any) => any} draw */
export function whenKnown({ value, error, at, isLate }, draw) {
  if (value) return draw(value);
  if (error) return h('p.missing', { role: 'status' }, sign('off', error.message));
  if (!isLate) return h('p.missing.dim', { 'aria-busy': true }, 'Loading …');
  return h('p.missing', { role: 'status' }, sign('hold', 'Unknown'), h('span.dim', at ? ` No response since ${new Date(at).toLocaleTimeString('en-GB')}.` : ' No response yet.'));
}

async function loadStatus(_, signal) {
  const value = await get('ensemble', {}, signal);
  setClock(value.at);
  return value;
}

export const status = () => know('ensemble', {}, { load: loadStatus });
/** The server's settings and the login's permissions, which change only with a restart or another login. */
export const about = () => know('about', {}, { pace: 5000 }).last;
export const ownServer = (ensemble) => ensemble?.servers.find((server) => server.sid === ensemble.own);
export const hasQuorum = () => status().value?.verdict.level !== 'bad';
/** Whether this server is known to receive every change to the tree. */
export const isInSync = () => !!ownServer(status().value)?.in_step && hasQuorum();

export const LOG_IN = 'Log in to make changes';

/** Why nothing can be changed now, or `null`. */
export function whyNot() {
  if (!status().value) return 'The state of the ensemble is unknown';
  if (!hasQuorum()) return 'No quorum: the ensemble cannot accept writes';
  if (about()?.writes === 'nobody') return 'Changes are disabled in this console (quorate.console.writes=nobody)';
  return about()?.writes === 'login' && !about().user ? LOG_IN : null;
}

/** Runs `act` if changes are possible and `denial` is empty, and otherwise says why not. */
export function attempt(act, denial = '') {
  const why = whyNot() || denial;
  if (!why) act();
  else if (why === LOG_IN) logIn();
  else toast(why);
}

export const unless = (isAllowed) => (isAllowed ? '' : 'The ACL does not grant you this permission');

/** A button that says why it is off. */
export function writeButton(text, act, denial = '', look = '') {
  const why = whyNot() || denial;
  return h('button' + look, { type: 'button', 'aria-disabled': !!why, title: why || null, onclick: () => attempt(act, denial) }, text);
}

export const ADMINISTRATOR = 'Requires an administrator: the super user, or an identity in quorate.administrator';
export const operateButton = (text, act, look = '') => writeButton(text, act, about()?.operates ? '' : ADMINISTRATOR, look);

export const loginFields = () => [
  h('p.dim', 'Enter the credentials that a client would use for digest authentication. The znodes’ ACLs determine what you can see and change.'),
  h('label', 'User name', h('input', { name: 'user', autocomplete: 'username', autofocus: true, required: true, spellcheck: false })),
  h('label', 'Password', h('input', { name: 'password', type: 'password', autocomplete: 'current-password' })),
];

export async function submitLogin({ user, password }) {
  const { token, name, known } = await (await send('POST', 'login', {}, { body: JSON.stringify({ name: user.value, password: password.value }) })).json();
  // A text that was kept when a login expired is only for that user.
  if (S.draft?.user && S.draft.user !== name) S.draft = null;
  S.hasExpired = false;
  setToken(token);
  toast(known ? `Logged in as ${name}` : `No ACL matches ${name} with this password, so you have no additional permissions`);
}

export const logIn = () => ask({ title: 'Log in to ' + location.host, yes: 'Log in', body: loginFields, then: submitLogin });

export const hasUnsavedText = () => !!S.draft && S.draft.text !== S.draft.from;

/** Closes the editor and runs `then`. If that would lose text, it asks first, and runs `stay` if the user declines. */
export function leave(then = () => {}, stay = () => {}) {
  const close = () => { set({ draft: null }); then(); };
  if (!hasUnsavedText()) return close();
  const { path } = S.draft.seen;
  ask({ title: 'Leave without saving?', danger: true, yes: 'Leave', body: () => h('p', 'Your changes to ', h('code', path), ' will be lost.'), then: close, no: stay });
}
