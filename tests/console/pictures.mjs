// The pictures of the documents: small, and of a real ensemble.
import { dirname, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { launch, open } from './browser.mjs';
import { Ensemble } from './servers.mjs';

const docs = resolve(dirname(fileURLToPath(import.meta.url)), '../../docs');
const ensemble = await Ensemble.start(3);
const browser = await launch();
try {
  await ensemble.cli('create', '/config', '');
  await ensemble.cli('create', '/config/limits', JSON.stringify({ requestsPerSecond: 400, burst: 1200, regions: ['north', 'south'] }));
  for (const path of ['/locks', '/locks/nightly-report', '/locks/invoices', '/queues', '/queues/exports', '/services', '/services/search']) await ensemble.cli('create', path, '');
  // A lock that has been held for a moment a few times, and is held.
  for (let i = 0; i < 4; i++) ensemble.client('create -e -s /locks/invoices/_c_1-lock- billing-1', 'close');
  for (let i = 1; i < 4; i++) ensemble.client(`create -e -s /locks/nightly-report/_c_${i}-lock- reports-${i}`, `create -e /services/search/search-${i} 10.0.0.${i}:8400`);
  ensemble.client('create -e -s /locks/invoices/_c_2-lock- billing-2');
  for (let i = 0; i < 7; i++) await ensemble.cli('create', '-s', '/queues/exports/qn-', 'job');
  const { page } = await open(browser, ensemble.url(await ensemble.leader()), { viewport: { width: 1180, height: 500 } });
  await page.locator('h1', { hasText: 'Healthy.' }).waitFor();
  await page.screenshot({ path: `${docs}/console.png` });
  await page.goto(ensemble.url(await ensemble.leader(), '#/tree/config/limits'));
  await page.locator('.value pre').waitFor();
  await page.locator('.branches [aria-selected=true]').waitFor();
  await page.screenshot({ path: `${docs}/console-tree.png` });
  await page.goto(ensemble.url(await ensemble.leader(), '#/recipes'));
  await page.locator('.recipes', { hasText: 'reports-' }).waitFor();
  await page.locator('.recipes', { hasText: 'billing-2' }).waitFor();
  await page.screenshot({ path: `${docs}/console-recipes.png` });
} finally {
  await browser.close();
  await ensemble.stop();
}
