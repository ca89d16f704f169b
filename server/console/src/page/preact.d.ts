// The types of preact.js, which `npm run vendor` in tests/console copies from the same package.
export * from '../../../../tests/console/node_modules/preact/src/index.js';
