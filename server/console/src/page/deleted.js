// Deleted subtrees: lists them from the server's logs, and restores one after a preview.
import { get, send } from './api.js';
import { addressOf, ago, h, nameOf, pathList, plural, when, zxid } from './dom.js';
import { S, ask, go, operateButton, set, toast, whenKnown } from './state.js';
import { ONCE, know } from './store.js';

/** How long the server may take to rebuild an earlier tree, in ms. */
const REBUILD_TIMEOUT = 300e3;
/** The number of deleted children that the server lists. */
const LISTED_MAX = 50;

/** Returns a button that shows the deleted subtree at `path`, and restores it once the user has confirmed. */
export const restoreButton = (path, look = '') => operateButton('Restore this deleted subtree', async () => {
  ask({ title: `Restore ${path}?`, body: () => h('p.dim', 'Reading the logs …') });
  const waiting = S.dialog;
  const found = await get('undelete', { path }, AbortSignal.timeout(REBUILD_TIMEOUT)).catch((error) => error);
  if (S.dialog !== waiting) return;
  if (found instanceof Error) ask({ title: `Cannot restore ${path}`, body: () => h('p', found.message) });
  else confirmRestore(found);
}, look);

function confirmRestore(found) {
  const body = () => [
    h('p', 'Session ', h('span.mono', found.session), ` deleted it ${ago(found.time)} (${when(found.time)}). `,
      'These znodes are created with the values and ACLs that they had just before, at zxid ', zxid(found.zxid), ':'),
    pathList(found.paths, found.znodes),
    h('p.dim.small', 'They get new versions and times. Ephemeral znodes are not restored.'),
  ];
  ask({ title: `Restore ${found.path}?`, yes: `Restore ${plural(found.znodes, 'znode')}`, body, then: async () => {
    await send('POST', 'undelete', { path: found.path, zxid: found.zxid }, { signal: AbortSignal.timeout(REBUILD_TIMEOUT) });
    toast('Restored ' + found.path);
    go(addressOf(found.path));
  } });
}

export function deletedChildren(path) {
  const item = (child) => h('li', h('span.mono', h('bdi', nameOf(child.path))),
    h('span.dim', { title: `${when(child.time)}, by session ${child.session}` }, ago(child.time)), restoreButton(child.path, '.plain'));
  const known = know('deleted', { path }, ONCE);
  return whenKnown(known, ({ deleted, complete }) => [h('ul.versions.deleted', deleted.map(item)),
    h('p.dim.small', deleted.length >= LISTED_MAX ? `Only the last ${LISTED_MAX} are listed. ` : !complete ? 'The older logs were not searched, because that takes too long. '
      : !deleted.length && 'The transaction logs show no deleted children. ', `Searched at ${new Date(known.at).toLocaleTimeString('en-GB')}.`),
    h('button.plain', { onclick: () => set({ deleted: false }, S.view) }, 'Hide')]);
}
