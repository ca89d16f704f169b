// What the page knows, and who may do what with it.
import { h, toast } from './dom.js';

/** @type {any} */
export const S = {
  /** What the server says of itself and of this login. */
  about: null,
  /** How the ensemble is, as last heard. */
  ensemble: null,
  /** When that was heard. */
  heard: 0,
  /** Whether the server does not answer. */
  lost: false,
  screen: 'ensemble',
  /** The chosen znode, server, session and recipe. */
  path: '/',
  server: null,
  sid: null,
  recipe: null,
  /** On a phone: the znode is shown in place of the tree. */
  inside: false,
  /** What is being edited: {path, from, text, version, theirs, gone, packed}. */
  editing: null,
};

/** What the frame does, for the screens. @type {any} */
export const frame = {};

/** What is brought up to date every second, on the screen that is shown. @type {(() => void)[]} */
export const live = [];
/** The same for one element, for as long as it is in the page. @type {Map<any, () => void>} */
export const fresh = new Map();

/** A status that is older than this is shown as unknown, in ms. */
const STATUS_AGE_MAX = 5000;
/** Whether the status may be shown as the present one. */
export const isCurrent = () => !S.lost && Date.now() - S.heard < STATUS_AGE_MAX;

export const hasQuorum = () => S.ensemble?.verdict.level !== 'bad';
export const isFirst = () => S.ensemble && S.ensemble.servers.length === 1 && S.ensemble.znodes !== null && S.ensemble.znodes <= 4;

/** Since when this server hears of no changes any more, and shows its tree all the same; `null`: it does hear. */
export function outdated() {
  const own = S.ensemble?.servers.find((s) => s.sid === S.ensemble.own);
  const last = own?.stays.findLastIndex((stay) => ['leader', 'follower', 'observer', 'standalone'].includes(stay.role));
  return own?.role === 'read-only' ? own.stays[last + 1]?.since ?? null : null;
}

/** Why nothing can be changed now; `null`: it can. */
export function whyNot() {
  if (S.lost) return 'This server is not responding';
  if (!hasQuorum()) return 'No quorum: the ensemble cannot accept writes';
  if (S.about?.writes === 'nobody') return 'Changes are disabled in this console (quorate.console.writes=nobody)';
  return S.about?.writes === 'login' && !S.about.user ? 'Log in to make changes' : null;
}

/** A button that says why it is off. `may`: whether the access lists allow it, and `not` what it says if they do not. */
export function writeButton(text, onclick, { cls = '', may = true, not = 'The ACL does not grant you this permission' } = {}) {
  const reason = () => whyNot() || (may ? null : not);
  const click = (event) => {
    event.stopPropagation();
    // Asked again: meanwhile the quorum may have gone, or come.
    const why = reason();
    if (!why) onclick();
    else if (why.startsWith('Log in')) frame.logIn();
    else toast(why);
  };
  const button = h('button' + cls, { type: 'button', onclick: click }, text);
  const say = () => {
    button.setAttribute('aria-disabled', String(!!reason()));
    button.title = reason() || '';
  };
  say();
  fresh.set(button, say);
  return button;
}

/** One for what concerns the ensemble and no znode. */
export const operateButton = (text, onclick, cls = '') =>
  writeButton(text, onclick, { cls, may: !!S.about?.operates, not: 'Requires an administrator: the super user, or an identity in quorate.administrator' });
