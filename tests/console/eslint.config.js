import js from '@eslint/js';
import globals from 'globals';

const rules = {
  ...js.configs.recommended.rules,
  eqeqeq: 'error',
  'no-eval': 'error',
  'no-implied-eval': 'error',
  'no-var': 'error',
  'prefer-const': 'error',
  // Values of users reach the page as text only.
  'no-restricted-properties': ['error', ...['innerHTML', 'outerHTML', 'insertAdjacentHTML'].map((property) => ({ property, message: 'h() makes text of it' }))],
  'no-restricted-syntax': ['error', { selector: 'Identifier[name=dangerouslySetInnerHTML]', message: 'h() makes text of it' }],
  'no-control-regex': 'off',
};

export default [
  { files: ['**/*.js'], languageOptions: { globals: globals.browser }, rules },
  { files: ['**/*.mjs', '*.js'], languageOptions: { globals: { ...globals.node, ...globals.browser } }, rules },
  // The scripts of a run's diagram are joined into one, and share `Q`.
  { files: ['**/src/picture/*.js'], languageOptions: { sourceType: 'script', globals: { Q: 'readonly' } }, rules: { 'no-redeclare': ['error', { builtinGlobals: false }] } },
];
