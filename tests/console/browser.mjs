// A headless Chromium, and pages in it that complain about exceptions and about requests to other hosts.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { chromium } from 'playwright-core';

const found = process.env.CHROMIUM || execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim();
/** A directory with the files of the page: changes of them need no build. */
const { PAGES } = process.env;
const FLAGS = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];

export const launch = () => chromium.launch({ executablePath: found, args: FLAGS });

export const DESK = { width: 1280, height: 800 };
export const PHONE = { width: 390, height: 844 };

/** A page of its own, with `problems` for what it must not do. `isLive` returns whether the server has started to send it tree changes. */
export async function open(browser, url, { viewport = DESK, ...options } = {}) {
  const context = await browser.newContext({ viewport, hasTouch: viewport.width < 800, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(20000);
  if (PAGES) {
    const isFile = ({ pathname }) => pathname.startsWith('/console/') && !pathname.startsWith('/console/api/');
    await context.route(isFile, (route) => route.fulfill({ path: join(PAGES, new URL(route.request().url()).pathname.slice('/console/'.length) || 'index.html') }));
  }
  const problems = [];
  const { host } = new URL(url);
  page.on('pageerror', (error) => problems.push(error.stack || String(error)));
  page.on('request', (request) => {
    const to = new URL(request.url());
    if (!['blob:', 'data:'].includes(to.protocol) && to.host !== host) problems.push('asks for ' + request.url());
  });
  page.on('console', (message) => {
    // Chromium itself reports refused requests, which the page handles.
    if (message.type() === 'error' && !/Failed to load resource|net::ERR/.test(message.text())) problems.push(message.text());
  });
  let live = false;
  page.on('response', (response) => { live ||= response.ok() && response.url().includes('/api/live?path='); });
  await page.goto(url);
  return { page, problems, isLive: () => live, close: () => context.close() };
}

/** Opens a page, hands it to `act`, and checks that it did nothing that it must not. */
export async function visit(browser, url, act, options) {
  const { page, problems, isLive, close } = await open(browser, url, options);
  try {
    await act(page, isLive);
    assert.deepEqual(problems, []);
  } catch (error) {
    throw new Error(`${error.message}\n${problems.join('\n')}\nThe page says:\n${(await page.locator('body').innerText()).slice(0, 2000)}`, { cause: error });
  } finally {
    await close();
  }
}

export const pathOf = (path) => '#/tree' + path.split('/').map(encodeURIComponent).join('/');
/** Waits until an element shows this text. */
export const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
export const press = (page, name) => page.getByRole('button', { name, exact: true }).last().click();

/** Opens the editor of the chosen znode, and types this text. */
export async function edit(page, text) {
  await press(page, 'Edit');
  await page.fill('.value textarea', text);
}

/** Logs in by the form. */
export async function logIn(page, name = 'ops', password = 'secret') {
  await page.click('#who');
  await page.fill('dialog input[autocomplete=username]', name);
  await page.fill('dialog input[type=password]', password);
  await page.keyboard.press('Enter');
  await page.waitForFunction((who) => document.getElementById('who').textContent === who, name);
}
