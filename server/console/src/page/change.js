// Creates and deletes znodes, and changes ACLs.
import { get, send } from './api.js';
import { addressOf, h, join, nameOf, num, parentOf, plural, sign } from './dom.js';
import { ask, go, set, toast } from './state.js';
import { redraw } from './store.js';

export const RIGHTS = { c: 'create children', r: 'read', w: 'write', d: 'delete children', a: 'admin: change the ACL' };

export const checkbox = (name, text, checked = false) => h('label.check', h('input', { name, type: 'checkbox', defaultChecked: checked }), text);

/** Creates a child, with the ACL that the user sees on its parent. */
export function create({ path, czxid, aversion }) {
  const body = () => [
    h('label', 'Name', h('input', { name: 'child', required: true, autofocus: true, spellcheck: false, autocomplete: 'off' })),
    h('label', 'Value', h('textarea', { name: 'data', rows: 4, spellcheck: false })),
    checkbox('sequential', 'Sequential: append an increasing number to the name'),
    checkbox('container', 'Container: delete it when its last child is deleted'),
    h('p.dim.small', 'The new znode gets its parent’s ACL. The console cannot create ephemeral znodes, because its sessions are short-lived.'),
  ];
  ask({ title: 'New child of ' + path, yes: 'Create', body, then: async ({ child, data, sequential, container }) => {
    if (child.value.includes('/')) return 'The name must not contain a slash. Create one level at a time.';
    if (sequential.checked && container.checked) return 'A znode cannot be both sequential and a container.';
    const mode = sequential.checked ? 'sequential' : container.checked ? 'container' : 'persistent';
    const created = await (await send('POST', 'node', { path: join(path, child.value), mode, czxid, aversion }, { body: data.value })).json();
    toast('Created ' + created.path);
    go(addressOf(created.path));
  } });
}

/** Deletes a subtree: exactly the znodes that the question counts. */
export async function remove({ path, czxid, version }) {
  const { refusal, below, ephemerals, watchers, zxid } = await get('below', { path }).catch((error) => ({ refusal: error.message }));
  if (refusal) return ask({ title: `Cannot delete ${path}`, body: () => h('p', refusal) });
  const body = () => [
    below ? h('p', 'This also deletes ', h('b', plural(below, 'znode')), ' below it. Persistent znodes can be restored only while this server’s logs or a backup still hold them.')
      : h('p', `The znode is deleted only if it is still at version ${num(version)}.`),
    ephemerals > 0 && h('p', sign('wait', plural(ephemerals, 'ephemeral znode belongs to a live session.', 'ephemeral znodes belong to live sessions.')),
      h('span.dim', ' The owning clients may lose a lock or a service registration.')),
    watchers > 0 && h('p.dim', `On this server, ${plural(watchers, 'session watches', 'sessions watch')} ${path}.`),
    below > 0 && h('label', `Type ${nameOf(path)} to confirm`, h('input', { name: 'typed', spellcheck: false, autocomplete: 'off' })),
  ];
  return ask({ title: `Delete ${path}?`, danger: true, yes: below ? `Delete ${plural(below + 1, 'znode')}` : 'Delete', body, then: async ({ typed }) => {
    if (below && typed.value !== nameOf(path)) return `Type ${nameOf(path)} first.`;
    await send('DELETE', 'node', { path, czxid, version, below, zxid });
    toast('Deleted ' + path);
    go(addressOf(parentOf(path)));
  } });
}

/** Whether a row names a digest user without a hash, and so needs a password. */
const needsPassword = ({ who }) => /^digest:[^:]*:?$/.test(who.trim());

/** Returns the entry that a row stands for. As in zkCli, an id is stored as it is typed. */
function entryOf(row) {
  const [scheme, ...rest] = row.who.trim().replace(/^everyone$/, 'world:anyone').split(':');
  const [id, { may, password }] = [rest.join(':'), row];
  if (needsPassword(row)) {
    if (!rest[0] || !password) throw new Error('Enter digest:NAME and a password, or digest:NAME:HASH.');
    return { scheme, id: `${rest[0]}:${password}`, may, plain: true };
  }
  if (scheme === 'digest' && row.who !== row.stored && !/^[^:]+:[\w+/]{27,}=*$/.test(id)) {
    throw new Error(`What follows digest:${rest[0]} is not a hash. To use a password, enter only digest:${rest[0]}, and the password below it.`);
  }
  return { scheme, id, may };
}

export function editAcl({ path, czxid, aversion, acl }) {
  const rows = acl.map(({ scheme, id, may }) => ({ who: `${scheme}:${id}`, stored: `${scheme}:${id}`, may }));
  /** The ACL that the server has warned about. */
  let warned = '';
  // zkCli's form ends with the permissions.
  const takePermissions = (row) => {
    const [, who, may] = /^(digest:[^:]+:[^:]+|(?!digest:)\w+:[^:]+):([cdrwa]+)$/.exec(row.who.trim()) ?? [];
    if (who) set({ who, may }, row);
  };
  const line = (row, i) => [
    h('input.who', { value: row.who, 'aria-label': 'Identity', spellcheck: false, oninput: (event) => set({ who: event.target.value }, row), onchange: () => takePermissions(row) }),
    Object.entries(RIGHTS).map(([letter, text]) => h('input', { type: 'checkbox', 'aria-label': text, title: text, checked: row.may.includes(letter),
      onclick: () => set({ may: row.may.includes(letter) ? row.may.replaceAll(letter, '') : row.may + letter }, row) })),
    h('button.plain', { type: 'button', 'aria-label': 'Remove', onclick: () => { rows.splice(i, 1); redraw(); } }, '✕'),
    needsPassword(row) && h('input.password', { type: 'password', value: row.password ?? '', placeholder: 'Password', 'aria-label': 'Password', autocomplete: 'new-password',
      oninput: (event) => set({ password: event.target.value }, row) }),
  ];
  const body = () => [
    h('div.rights', h('span.dim.small.who', 'Identity'), Object.values(RIGHTS).map((text) => h('span.dim.small', { title: text }, text.replace(/\W.*/, ''))), h('span'), rows.map(line)),
    h('button', { type: 'button', onclick: () => { rows.push({ who: 'digest:', may: 'r' }); redraw(); } }, 'Add'),
    h('p.dim.small', 'Identities are written as in zkCli: world:anyone, ip:10.0.0.0/8 or digest:NAME:HASH. For digest:NAME, the console hashes a password. Create and delete apply to children.'),
    warned && checkbox('lockout', 'Save it although I lose access'),
  ];
  ask({ title: 'ACL of ' + path, look: 'broad', yes: 'Save', body, then: async ({ lockout }) => {
    const entries = JSON.stringify(rows.map(entryOf));
    const isAccepted = warned === entries && lockout.checked;
    await send('PUT', 'acl', { path, czxid, aversion, lockout: isAccepted ? undefined : 'refuse' }, { body: entries }).catch((error) => {
      if (error.details?.lockout) warned = entries;
      throw error;
    });
    toast('Saved');
  } });
}
