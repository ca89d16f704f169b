// Random faults while a user reads and edits, and another client writes. Within five seconds the page must agree with `quorate status`
// or say that it does not know, and no acknowledged write may be lost.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createHash, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open, pathOf, shows } from './browser.mjs';
import { QUORATE, eventually, run } from './servers.mjs';

const SEED = process.env.SEED ?? randomInt(1e9);
const KINDS = ['pause', 'kill', 'partition', 'lose requests'];
const ROUNDS = Number(process.env.ROUNDS ?? KINDS.length);
/** How long the page may lag behind, in ms. */
const LAG_MAX = 5000;
const ROLES = { leader: 'leading', follower: 'following', recovering: 'starting' };

/** Returns a generator of numbers below `n`. Each actor has its own, so that the faults depend only on the seed. */
function generator(name) {
  let count = 0;
  return (n) => createHash('sha256').update(`${SEED} ${name} ${count++}`).digest().readUInt32BE() % n;
}

/** Starts `quorate dev`, which ends when its command's input is closed. */
async function startDev(test) {
  const dir = mkdtempSync(join(tmpdir(), 'quorate-console-'));
  const child = spawn(QUORATE, ['dev', '--dir', dir, '--json', '--set', 'quorate.console.writes=anyone', '--', 'cat'], { stdio: ['pipe', 'pipe', 'ignore'] });
  const exited = once(child, 'exit');
  test.after(async () => {
    child.stdin.end();
    await exited;
    rmSync(dir, { recursive: true });
  });
  const { servers, connect } = JSON.parse(await once(createInterface(child.stdout), 'line'));
  const admins = servers.map((server) => `127.0.0.1:${server.admin_port}`);
  return {
    url: `http://${admins[0]}/console/`,
    command: (...words) => run(QUORATE, ['dev', '--dir', dir, ...words]),
    cli: async (...words) => (await run(QUORATE, ['cli', '-q', '-server', connect, ...words], { timeout: 5000 })).stdout,
    /** Returns whether there is a quorum, and each member's role. */
    async status() {
      const { stdout } = await run(QUORATE, ['status', '--json', '--admin', admins.join()]).catch((error) => error);
      const { level, members } = JSON.parse(stdout);
      return [level === 'bad' ? 'no quorum' : 'quorum', ...members.map(({ role }) => ROLES[role] ?? role)];
    },
  };
}

/** Returns the same as `status`, or `null` if the page says that it does not know. */
const statusOn = (page) => page.evaluate(() => {
  if (document.querySelector('.answer h1').textContent === 'Status unknown.') return null;
  return [document.querySelector('#verdict .sign.no') ? 'no quorum' : 'quorum', ...[...document.querySelectorAll('.servers .role')].map((role) => role.textContent)];
});

/** Waits until `quorate status` has said the same for five seconds, and compares the page at that moment. */
async function compare(dev, page) {
  for (;;) {
    let shown;
    const reading = sleep(LAG_MAX).then(async () => { shown = await statusOn(page); });
    const said = [];
    while (shown === undefined) {
      said.push(await dev.status());
      await sleep(200);
    }
    await reading;
    said.push(await dev.status());
    if (said.some((one) => String(one) !== String(said[0]))) continue;
    if (shown) assert.deepEqual(shown.map((word, i) => (word === 'unknown' ? said[0][i] : word)), said[0]);
    return `status: ${said[0]}; page: ${shown ?? 'unknown'}`;
  }
}

it(`agrees with quorate status and loses no write, with SEED=${SEED}`, async (test) => {
  const dev = await startDev(test);
  const browser = await launch();
  test.after(() => browser.close());
  await dev.cli('create', '/list', 'start');
  const [overview, tree] = [await open(browser, dev.url), await open(browser, dev.url + pathOf('/list'))];
  /** The words that were appended to the value, and when each was acknowledged. */
  const acknowledged = new Map();
  const counts = { theirs: 0, recreated: 0, saved: 0, conflicts: 0, read: 0 };
  let isCalm = true;
  let isOver = false;

  async function otherClient(random = generator('client')) {
    for (let n = 0; !isOver; n++) {
      await sleep(random(1500));
      const [, value, version] = /^(.*)\n[^]*dataVersion = (\d+)/.exec(await dev.cli('get', '-s', '/list').catch(() => '')) ?? [];
      if (!value) continue;
      const next = `${value} theirs-${n}`;
      // A write whose outcome is unknown could land after a later delete, so only a calm ensemble sees deletes.
      const recreates = isCalm && random(2) > 0;
      const write = recreates ? dev.cli('delete', '-v', version, '/list') : dev.cli('set', '-v', version, '/list', next);
      const isDone = await write.then(() => true, () => false);
      // The delete may have been applied although it failed.
      if (recreates) await eventually('the znode exists again', () => dev.cli('create', '/list', isDone ? next : value).then(() => true, (error) => /already exists/.test(error.stderr)));
      if (!isDone) continue;
      acknowledged.set(`theirs-${n}`, Date.now());
      counts[recreates ? 'recreated' : 'theirs']++;
    }
  }

  /** Takes one step, as the screen allows. In a conflict, the user appends to the other client's value. */
  async function user(random = generator('user')) {
    const { page } = tree;
    const click = (name) => page.getByRole('button', { name, exact: true }).dispatchEvent('click', {}, { timeout: 500 });
    const type = (text) => page.fill('.value textarea', text, { timeout: 500 });
    for (let n = 0; !isOver; n++) {
      await sleep(random(500));
      const due = [...acknowledged].filter(([, at]) => at < Date.now() - LAG_MAX).map(([word]) => word);
      const { live, value, theirs, draft } = await page.evaluate(() => ({
        live: !!document.querySelector('.branches footer .sign.yes'), value: document.querySelector('.shown pre')?.textContent,
        theirs: document.querySelector('.both pre')?.textContent, draft: document.querySelector('.value textarea')?.value,
      }));
      if (live && value) {
        assert.deepEqual(due.filter((word) => !value.split(' ').includes(word)), [], 'a value that is marked live is outdated');
        counts.read++;
      }
      counts.conflicts += Number(!!theirs);
      const step = async () => {
        if (draft === undefined) return click('Edit');
        await type(`${theirs ?? draft} mine-${n}`);
        // The value that is overwritten must be the one that was copied.
        return page.evaluate((copied) => {
          const button = document.querySelector('.value :is(.danger, .main)');
          if (document.querySelector('.both pre')?.textContent === copied) button?.click();
        }, theirs);
      };
      await step().catch((error) => assert.equal(error.name, 'TimeoutError'));
    }
  }
  tree.page.on('response', (response) => {
    if (response.request().method() !== 'PUT' || !response.ok()) return;
    acknowledged.set(response.request().postData().split(' ').at(-1), Date.now());
    counts.saved++;
  });

  async function faults(random = generator('faults')) {
    const first = random(KINDS.length);
    const fates = generator('requests');
    // A request fails, is never answered, or loses its response.
    const losses = [(route) => route.abort(), () => {}, (route) => route.fetch().then(() => route.abort()).catch(() => {})];
    const unreliable = (route) => (losses[fates(6)] ?? (() => route.fallback()))(route);
    for (let round = 0; round < ROUNDS; round++) {
      const kind = KINDS[(first + round) % KINDS.length];
      const servers = ['1', '2', '3', '1,2', '2,3'][random(5)];
      isCalm = false;
      if (kind === 'lose requests') for (const { page } of [overview, tree]) await page.route('**/api/**', unreliable);
      else await dev.command(kind, servers);
      test.diagnostic(`${kind} ${kind === 'lose requests' ? '' : servers}: ${await compare(dev, overview.page)}`);
      if (kind === 'partition') {
        // The servers notice silence only after a timeout.
        await eventually('the partition has an effect', async () => (await dev.status()).includes('looking'));
        test.diagnostic(`then ${await compare(dev, overview.page)}`);
      }
      for (const { page } of [overview, tree]) await page.unroute('**/api/**');
      for (const repair of ['heal', 'resume all', 'start all', 'wait']) await dev.command(...repair.split(' '));
      await eventually('the page recovers', async () => String(await statusOn(overview.page)) === String(await dev.status()));
      isCalm = true;
      const { saved } = counts;
      await eventually('the user saves again', () => counts.saved > saved);
    }
    await eventually('a conflict and a recreation', () => counts.conflicts && counts.recreated);
  }

  await Promise.all([shows(overview.page, '.answer', 'voters in sync'), shows(tree.page, '.value pre', 'start')]);
  const ends = await Promise.allSettled([otherClient, user, faults].map((actor) => actor().finally(() => { isOver = true; })));
  ends.forEach(({ reason }) => assert.ifError(reason));
  test.diagnostic(JSON.stringify(counts));
  await eventually('every acknowledged write is in the value', async () => {
    const words = (await dev.cli('get', '/list')).trim().split(' ');
    return [...acknowledged.keys()].every((word) => words.includes(word));
  }, 10000);
  assert.deepEqual([...overview.problems, ...tree.problems], []);
});
