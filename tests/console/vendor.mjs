// Prints the page's copy of Preact: the package's module, after its licence. The copy is committed, so that a build needs no Node.js.
import { readFileSync } from 'node:fs';

const read = (name) => readFileSync(new URL('node_modules/preact/' + name, import.meta.url), 'utf8');
const code = read('dist/preact.mjs').replace(/^\/\/# sourceMappingURL.*\n?/m, '');
process.stdout.write(`/*! Preact ${JSON.parse(read('package.json')).version}\n\n${read('LICENSE')}*/\n${code}`);
