// Reads and edits a value. A write names the znode that the user saw, and in a conflict the user chooses between both values.
//
// `S.draft` holds the `text`, and `from` what it started. `seen` is the znode at that time, `latest` the same znode as it was last known,
// and `theirs` the one that made a save fail. `user` is the login that it belongs to, if any.
import { get, login, parse, send } from './api.js';
import { ago, h, nameOf, num, sign, size } from './dom.js';
import { S, about, ask, attempt, focus, leave, logIn, set, toast, writeButton } from './state.js';
import { know, outdate, reload } from './store.js';
import { isGzip, jsonError, linesOf, pack, textOf, unpack } from './value.js';

const PERMS = { r: 1, w: 2, c: 4, d: 8, a: 16 };

const contentOf = async (bytes) => ({ bytes, unpacked: isGzip(bytes) ? await unpack(bytes) : null });
const textIn = ({ bytes, unpacked }) => textOf(unpacked ?? bytes);

async function load({ path }, signal, last) {
  const info = await get('node', { path }, signal);
  if (last?.content && last.mzxid === info.mzxid && last.length === info.length) return { ...info, content: last.content };
  if (!info.length) return { ...info, content: info.may.read && await contentOf(new Uint8Array()) };
  const response = await send('GET', 'value', { path }, { signal });
  const [czxid, mzxid, version, mtime] = ['Czxid', 'Mzxid', 'Version', 'Mtime'].map((name) => parse(response.headers.get(name) ?? '0'));
  const bytes = await response.bytes();
  // The znode may have changed between the two requests.
  return czxid === info.czxid ? { ...info, mzxid, version, mtime, length: bytes.length, content: await contentOf(bytes) } : load({ path }, signal, last);
}

/** Returns what is known about a znode, with its value as `content`. */
export const znode = (path) => know('node', { path }, { load });

export const identityOf = ({ scheme, id }) => (scheme === 'world' ? 'everyone' : `${scheme}:${scheme === 'digest' ? id.split(':')[0] : id}`);

/** Replaces the value of exactly this znode. */
async function replace({ path, czxid, version, aversion }, body) {
  const saved = parse(await (await send('PUT', 'value', { path, czxid, version, aversion }, { body })).text());
  await reload('node', { path });
  toast(`Saved as version ${num(saved.version)}`);
}

export function edit(seen) {
  const lines = linesOf(textIn(seen.content));
  if (lines) {
    S.draft = { seen, latest: seen, from: lines.text, ...lines, theirs: null, user: login.token && about().user };
    return focus('.value textarea');
  }
  const body = () => [h('p', 'This value is binary or has mixed line endings, so it cannot be edited in the browser. Upload a file to replace it.'),
    h('input', { name: 'file', type: 'file', required: true, 'aria-label': 'File' })];
  return ask({ title: 'Replace the value of ' + seen.path, yes: 'Replace', body, then: ({ file }) => replace(seen, file.files[0]) });
}

/** Runs a write of the draft's bytes, and closes the editor if it succeeds. */
async function finish(draft, write) {
  if (draft.isBusy) return;
  set({ isBusy: true }, draft);
  try {
    const bytes = new TextEncoder().encode(draft.crlf ? draft.text.replaceAll('\n', '\r\n') : draft.text);
    await write(draft.seen.content.unpacked ? await pack(bytes) : bytes);
    if (S.draft === draft) closeEditor();
  } catch (error) {
    const theirs = error.status === 409 && await reload('node', { path: draft.seen.path });
    if (theirs?.content) draft.theirs = theirs;
    else toast(error.message);
  }
  draft.isBusy = false;
  outdate();
}

function closeEditor() {
  S.draft = null;
  focus();
}

const saveOver = (draft, info) => finish(draft, (bytes) => replace(info, bytes));

const recreate = (draft) => finish(draft, async (bytes) => {
  const { path, acl } = draft.latest;
  const entries = acl.map(({ scheme, id, may }) => ({ scheme, id, perms: [...may].reduce((sum, letter) => sum + PERMS[letter], 0) }));
  const value = isGzip(bytes) ? { data_base64: bytes.toBase64() } : { data: new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes) };
  const body = JSON.stringify({ quorate_export: 1, znodes: [{ path: '', ...value, acl: entries }] });
  const { created } = await (await send('POST', 'import', { path }, { body })).json();
  if (!created) throw Object.assign(new Error(`Another client has created ${path}`), { status: 409 });
  await reload('node', { path });
  toast('Recreated ' + path);
});

const aclText = (info) => info.acl.map((entry) => `${identityOf(entry)} (${entry.may})`).join(', ');

function deletedBar(draft) {
  const { owner, may, acl } = draft.latest;
  const denial = owner ? 'It was not a persistent znode, so the console cannot recreate it'
    : !may.admin && acl.some(({ scheme }) => scheme === 'digest') ? 'Its ACL had password hashes that you may not see, so the console cannot recreate it' : '';
  return h('div.bar', sign('no', 'Another client deleted this znode'), h('span.dim', 'Your text has been kept. ', denial || `Recreating it restores the ACL that this page last saw: ${aclText(draft.latest)}.`),
    !denial && writeButton('Recreate znode', () => recreate(draft)));
}

const column = (title, content) => h('div.column', h('h2', title), content);
const shown = (content) => h('pre', { tabindex: 0 }, textIn(content) ?? `${size(content.bytes.length)} of binary data`);
const differs = (a, b) => a.mzxid !== b.mzxid || a.aversion !== b.aversion;

function conflictBar(draft, present) {
  const { seen, theirs } = draft;
  const what = theirs.czxid !== seen.czxid ? 'deleted this znode and created it again' : theirs.mzxid !== seen.mzxid ? `saved version ${num(theirs.version)} ${ago(theirs.mtime)}` : 'changed the ACL';
  return h('div.bar', { key: 'conflict' }, h('div', sign('wait', `Another client ${what}, while you were editing`),
    h('p.dim', 'Your text has not been saved. Copy into it what you want to keep of theirs.', aclText(theirs) !== aclText(seen) && ` The ACL is now: ${aclText(theirs)}.`,
      present && differs(present, theirs) && ' The znode has changed again since.')));
}

/** @param {ReturnType<typeof znode>} known */
export function editor({ value: present, error }) {
  const { draft } = S;
  const { seen, theirs } = draft;
  if (draft.user && draft.user !== about()?.user) {
    return h('div.bar', sign('hold', 'Your text has been kept'), h('button', { onclick: logIn }, `Log in as ${draft.user} to continue`), h('button', { onclick: () => leave() }, 'Cancel'));
  }
  if (present?.czxid === seen.czxid) draft.latest = present;
  const isGone = error?.status === 404;
  const isConflict = theirs && !isGone;
  if (draft.checked?.text !== draft.text) draft.checked = { text: draft.text, problem: /^\s*[{[]/.test(draft.from) && !jsonError(draft.from) && jsonError(draft.text) };
  const note = draft.checked.problem ? 'No longer valid JSON: ' + draft.checked.problem
    : present && differs(present, seen) ? 'Another client has changed this znode. Saving shows both values.' : `Saving succeeds only if the znode is still at version ${num(seen.version)}`;
  const onkeydown = (event) => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) attempt(() => saveOver(draft, seen));
    if (event.key !== 'Escape') return;
    event.preventDefault();
    leave(focus);
  };
  const text = h('textarea', { value: draft.text, readOnly: !!draft.isBusy, spellcheck: false, 'aria-label': 'Value', onkeydown, oninput: (event) => set({ text: event.target.value }, draft) });
  return h('section.value', isGone && deletedBar(draft),
    isConflict ? conflictBar(draft, present)
      : h('div.bar', h('span.dim', !isGone && note), h('span.grow'), h('button', { onclick: () => leave(focus) }, 'Cancel'), !isGone && writeButton('Save', () => saveOver(draft, seen), '', '.main')),
    h('div.both', column(isConflict && 'Yours', text), isConflict && column(`Theirs, version ${num(theirs.version)}`, shown(theirs.content))),
    // The choice is far from Save, so that a double click does not make it.
    isConflict ? h('div.bar', h('button', { onclick: closeEditor }, 'Keep theirs'), writeButton('Overwrite theirs', () => saveOver(draft, theirs), '', '.danger'))
      : h('div.bar.dim.small', h('span', h('kbd', 'Ctrl Enter'), ' save'), h('span', h('kbd', 'Esc'), ' cancel')));
}

/** Shows an earlier version beside the one that the user sees, and offers to restore it. */
export async function compare(seen, version) {
  try {
    const old = await contentOf(await (await send('GET', 'value', { path: seen.path, version })).bytes());
    const both = h('div.both', column(`Version ${num(version)}`, shown(old)), column(`Version ${num(seen.version)}`, shown(seen.content)));
    ask({ title: `An earlier version of ${nameOf(seen.path)}`, look: 'broad', yes: `Restore version ${num(version)}`, body: () => both, then: () => replace(seen, old.bytes) });
  } catch (error) {
    toast(error.message);
  }
}
