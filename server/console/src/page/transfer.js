// Exports and imports a subtree in the format of `quorate cli export`.
import { send } from './api.js';
import { checkbox } from './change.js';
import { addressOf, h, nameOf, pathList, plural, save } from './dom.js';
import { ask, go, toast } from './state.js';

/** How long an import may take to raise sequence counters, in ms. */
const IMPORT_TIMEOUT = 300e3;

export function exportSubtree(path) {
  const body = () => [h('p', 'The file holds the values of this znode and all below it, without the ephemeral ones. ', h('code', 'quorate cli import'), ' reads it too.'),
    checkbox('acl', 'Include the ACLs, with their password hashes', true)];
  ask({ title: 'Export ' + path, yes: 'Export', body, then: async ({ acl }) => {
    const response = await send('GET', 'export', { path, acl: acl.checked });
    save(await response.blob(), `${nameOf(path) || 'root'}.json`);
    const [znodes, ephemerals] = ['Znodes', 'Ephemerals'].map((name) => Number(response.headers.get(name)));
    toast(`Exported ${plural(znodes, 'znode')}` + (ephemerals ? `, and left out ${plural(ephemerals, 'ephemeral one')}` : ''));
  } });
}

export function importSubtree(path) {
  const body = () => [h('label', 'File', h('input', { name: 'file', type: 'file', accept: '.json', required: true })),
    h('label', 'Path of the subtree’s top znode', h('input', { name: 'root', defaultValue: path, required: true, spellcheck: false, autocomplete: 'off' }))];
  ask({ title: 'Import a subtree', yes: 'Preview', body, then: async ({ file, root }) => {
    // The file could change after the preview.
    const [bytes, top] = [await file.files[0].arrayBuffer(), root.value];
    const run = async (isDryRun) => (await send('POST', 'import', { path: top, dry_run: isDryRun }, { body: bytes, signal: AbortSignal.timeout(IMPORT_TIMEOUT) })).json();
    confirmImport(top, await run(true), run);
  } });
}

function confirmImport(top, plan, run) {
  const body = () => [
    h('p', `This creates ${plural(plan.created, 'znode')} in one transaction. One without an ACL in the file gets its parent’s.`), pathList(plan.created_paths, plan.created),
    plan.existing > 0 && [h('p', plural(plan.existing, 'znode exists and stays unchanged:', 'znodes exist and stay unchanged:')), pathList(plan.existing_paths, plan.existing)],
  ];
  const then = async () => {
    const { created, warnings } = await run(false);
    const done = `Imported ${plural(created, 'znode')}`;
    if (warnings.length) ask({ title: done, body: () => warnings.map((text) => h('p', 'Warning: ' + text)) });
    else toast(done);
    go(addressOf(top));
  };
  ask({ title: `Import into ${top}?`, yes: `Create ${plural(plan.created, 'znode')}`, body, then: plan.created ? then : undefined });
}
