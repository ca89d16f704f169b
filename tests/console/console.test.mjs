// The console in a browser, against three real servers (docs/console.md).
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { DESK, PHONE, launch, logIn, pathOf, visit } from './browser.mjs';
import { Ensemble, OPS, eventually } from './servers.mjs';

/** Children of one znode: enough for hundreds of pages. */
const MANY = 20000;
const EVIL = '<img src=x onerror=alert(1)>';
// An emoji is no name: ZooKeeper refuses it.
const ODD_NAMES = ['50%', 'a#b', 'c?d=e&f', 'ünï€', '"quoted"', 'עברית', EVIL];

/** @type {Ensemble} */
let ensemble;
/** @type {import('playwright-core').Browser} */
let browser;

before(async () => {
  ensemble = await Ensemble.start(3, 'quorate.administrator=' + OPS);
  await ensemble.cli('create', '/config', '');
  await ensemble.cli('create', '/odd', '');
  await ensemble.cli('create', '/ledgers', '');
  // A login that fits no access list counts as a failure.
  await ensemble.cli('create', '/private', 'secret value', OPS + ':cdrwa');
  await ensemble.plant('/config', {
    '/limits': JSON.stringify({ rate: 400, burst: 1200, id: 12345678901234567890n.toString(), regions: ['north', 'south'] }, null, 2),
    '/big': Buffer.from({ length: 1000000 }, (_, i) => (i * i * 31) & 255),
    '/blob': Buffer.alloc(50000),
    '/fake.gz': Buffer.from([0x1f, 0x8b, 1, 2, 3]),
    '/windows': 'one\r\ntwo\r\n',
    '/evil': EVIL,
    '/empty': '',
  });
  await ensemble.cli('create', '/config/changed', 'one');
  await ensemble.cli('set', '/config/changed', 'two');
  await ensemble.cli('set', '/config/changed', 'three');
  await ensemble.plant('/odd', Object.fromEntries(ODD_NAMES.map((name) => ['/' + name, name + ' 😀'])));
  await ensemble.plant('/ledgers', Object.fromEntries(Array.from({ length: MANY }, (_, i) => [`/L${String(i).padStart(10, '0')}`, `length=${i}`])));
  browser = await launch();
});

after(async () => {
  await browser?.close();
  await ensemble?.stop();
});

const on = (sid, hash, act, options) => visit(browser, ensemble.url(sid, hash), act, options);
const value = (page) => page.locator('.value pre').innerText();
/** Finds the element and reads its position in one step, so that a redraw cannot come in between. */
const scrollTop = (list) => list.evaluateAll(([box]) => box.scrollTop);
const chosen = (page, name) => page.locator('.branches [aria-selected=true]', { hasText: name }).waitFor();

/**
 * Waits until the page finds nothing wrong but what the machine is to blame for: one stall makes a server slow for a minute, and its disk
 * may be nearly full. The first line must then count these findings, and say "Healthy." if there is none.
 */
async function allIsWell(page) {
  let said;
  const isWell = async () => {
    said = await page.evaluate(() => [...document.querySelectorAll('.answer h1, .finding b')].map((line) => line.textContent));
    return said.length > 0 && said[0] !== 'Status unknown.' && said.slice(1).every((title) => /(is responding slowly|disk is slow|disk is nearly full)$/.test(title));
  };
  await eventually('all is well', isWell).catch((error) => assert.fail(`${error.message}; the page says: ${said.join(' | ')}`));
  const [verdict, ...findings] = said;
  assert.equal(verdict, ['Healthy.', 'Serving. 1 problem to fix.'][findings.length] ?? `Serving. ${findings.length} problems to fix.`);
}

describe('each screen', () => {
  for (const [size, viewport] of Object.entries({ desk: DESK, phone: PHONE })) {
    for (const colorScheme of ['light', 'dark']) {
      it(`fits a ${size}, ${colorScheme}`, () => on(1, '', async (page) => {
        for (const [hash, there] of [['#/ensemble', '.servers'], ['#/tree', '.branches .vrow'], [pathOf('/config/limits'), '.value pre'], ['#/sessions', '.sessions .cells, .sessions .bar'], ['#/recipes', '.empty'], ['#/metrics', '.page']]) {
          await page.goto(ensemble.url(1, hash));
          await page.locator(there).first().waitFor();
          const [wide, room] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth]);
          assert.ok(wide <= room, `${hash} is ${wide} wide on a screen of ${room}`);
        }
      }, { viewport, colorScheme }));
    }
  }
});

it('says that all is well, and which server may be restarted', () => on(2, '', async (page) => {
  await allIsWell(page);
  assert.equal(await page.locator('.servers tr.click').count(), 3);
  assert.deepEqual(await page.locator('.may .sign').allInnerTexts().then((all) => all.map((t) => t.split(',')[0])), ['Yes', 'Yes', 'Yes']);
  assert.match(await page.locator('.order li').last().innerText(), /is the leader: restart it last/);
}));

it('is used by keys alone', () => on(1, '#/ensemble', async (page) => {
  await page.locator('.servers').waitFor();
  await logIn(page);
  await page.keyboard.press('2');
  await page.locator('.branches .vrow', { hasText: 'config' }).waitFor();
  await page.keyboard.press('ArrowDown');
  await chosen(page, 'config');
  await page.keyboard.press('ArrowRight');
  await page.locator('.branches .vrow', { hasText: 'windows' }).waitFor();
  while (!page.url().endsWith('windows')) await page.keyboard.press('ArrowDown');
  await page.locator('.value pre', { hasText: /one\s+two/ }).waitFor();
  await page.keyboard.press('e');
  await page.locator('textarea').waitFor();
  await page.keyboard.press('Control+End');
  await page.keyboard.type('three');
  // Leaving asks first, and stays.
  await page.keyboard.press('Escape');
  await page.locator('dialog', { hasText: 'Leave without saving?' }).waitFor();
  await page.keyboard.press('Escape');
  await page.locator('textarea').focus();
  await page.keyboard.press('Control+Enter');
  await page.locator('#toast', { hasText: 'Saved as version 1' }).waitFor();
  assert.equal(await ensemble.cli('get', '/config/windows').then((text) => text.trimEnd()), 'one\r\ntwo\r\nthree', 'line ends stay');
  await page.keyboard.press('/');
  await page.keyboard.type('LIMIT');
  await page.locator('#found a', { hasText: '/config/limits' }).waitFor();
  await page.keyboard.press('Enter');
  await page.locator('.crumbs b', { hasText: 'limits' }).waitFor();
  await page.keyboard.press('?');
  await page.locator('dialog', { hasText: 'Keyboard shortcuts' }).waitFor();
}));

it('shows a znode that appears by itself, and one that goes', () => on(3, '#/tree', async (page, isLive) => {
  await eventually('the page follows the tree', isLive);
  await page.locator('.branches footer .sign.yes').waitFor();
  await page.locator('.branches .vrow', { hasText: 'config' }).waitFor();
  await ensemble.cli('create', '/appeared', 'hello');
  const row = page.locator('.branches .vrow', { hasText: 'appeared' });
  await row.waitFor();
  await row.locator('.fresh').waitFor();
  await ensemble.cli('delete', '/appeared');
  await row.waitFor({ state: 'detached' });
}));

it('costs the server nothing when nobody looks', async () => {
  const connections = async () => (await (await fetch(`http://127.0.0.1:${ensemble.of(2).admin}/commands/srvr`)).json()).server_stats.num_alive_client_connections;
  await on(2, '#/tree', async (page) => {
    await page.locator('.branches footer .sign.yes').waitFor();
    await eventually('a session follows the tree', async () => (await connections()) === 1);
  });
  await eventually('its session ends with the page', async () => (await connections()) === 0);
});

it('creates and deletes', () => on(1, pathOf('/config'), async (page) => {
  await logIn(page);
  await page.locator('.node button', { hasText: 'New child' }).click();
  await page.fill('dialog label:has-text("Name") input', 'made here');
  await page.fill('dialog textarea', 'by hand');
  await page.locator('dialog button.main').click();
  await page.locator('.value pre', { hasText: 'by hand' }).waitFor();
  await chosen(page, 'made here');
  await ensemble.cli('create', '/config/made here/below', 'x');
  await eventually('the page knows of the child', () => page.locator('.side', { hasText: /Children\s*1/ }).count());
  await page.locator('.node header button', { hasText: 'Delete' }).click();
  const dialog = page.locator('dialog');
  await dialog.locator('button.danger', { hasText: 'Delete 2 znodes' }).click();
  await dialog.locator('[role=alert]', { hasText: 'Type made here first' }).waitFor();
  // Somebody adds one meanwhile: what was not shown does not go.
  await ensemble.cli('create', '/config/made here/more', 'x');
  await dialog.locator('label input').fill('made here');
  await dialog.locator('button.danger').click();
  await dialog.locator('[role=alert]', { hasText: 'nothing was deleted' }).waitFor();
  await page.keyboard.press('Escape');
  await page.locator('.node header button', { hasText: 'Delete' }).click();
  await dialog.locator('label input').fill('made here');
  await dialog.locator('button.danger', { hasText: 'Delete 3 znodes' }).click();
  await page.locator('#toast', { hasText: 'Deleted /config/made here' }).waitFor();
  assert.doesNotMatch(await ensemble.cli('ls', '/config'), /made here/);
}));

describe('values and names are shown as what they are', () => {
  it('markup, quotes, right to left, emoji', () => on(1, pathOf('/config/evil'), async (page) => {
    await page.locator('.value pre', { hasText: EVIL }).waitFor();
    for (const name of ODD_NAMES) {
      await page.goto(ensemble.url(1, pathOf('/odd/' + name)));
      await page.locator('.crumbs b', { hasText: name }).waitFor();
      await page.locator('.value pre', { hasText: name + ' 😀' }).waitFor();
      await chosen(page, name);
    }
    assert.equal(await page.locator('img').count(), 0);
  }));

  it('a megabyte of bytes, no bytes, and what only claims to be gzip', () => on(1, pathOf('/config/big'), async (page) => {
    const hex = page.locator('.hex');
    await hex.locator('.vrow', { hasText: '000000' }).waitFor();
    await hex.focus();
    await hex.evaluateAll(([box]) => { box.scrollTop = box.scrollHeight; });
    await hex.locator('.vrow', { hasText: '0f4230' }).waitFor();
    assert.ok((await page.locator('.hex .vrow').count()) < 100);
    // A new child redraws the znode, which must keep the scroll position.
    const end = await scrollTop(hex);
    await ensemble.cli('create', '/config/big/child', '');
    await page.locator('.side', { hasText: /Children\s*1/ }).waitFor();
    assert.equal(await scrollTop(hex), end);
    // Another znode starts at the top.
    await page.locator('.branches .vrow', { hasText: 'blob' }).click();
    await page.locator('.value .bar', { hasText: '50.0 kB' }).waitFor();
    await hex.locator('.vrow', { hasText: '000000' }).waitFor();
    assert.equal(await scrollTop(hex), 0);
    await page.goto(ensemble.url(1, pathOf('/config/empty')));
    await page.locator('.value', { hasText: 'Empty value and no children' }).waitFor();
    await page.goto(ensemble.url(1, pathOf('/config/fake.gz')));
    await page.locator('.value', { hasText: 'has a gzip header but cannot be decompressed' }).waitFor();
  }));

  it('numbers with more digits than the page counts with', () => on(1, pathOf('/config/long'), async (page) => {
    await page.locator('.value pre').waitFor();
    assert.equal(await value(page), '{\n  "id": 12345678901234567890,\n  "x": 1.0\n}');
  }));
  before(() => ensemble.cli('create', '/config/long', '{"id":12345678901234567890,"x":1.0}'));
});

it('many children cost what few do', () => on(2, pathOf('/ledgers/L0000017479'), async (page) => {
  await chosen(page, 'L0000017479');
  await page.locator('.value pre', { hasText: 'length=17479' }).waitFor();
  const frames = await page.evaluate(async () => {
    const box = document.querySelector('.branches .vlist');
    const times = [];
    let most = 0;
    for (let i = 0; i < 120; i++) {
      const began = performance.now();
      box.scrollTop += 900;
      box.dispatchEvent(new Event('scroll'));
      await new Promise((done) => requestAnimationFrame(done));
      most = Math.max(most, document.querySelectorAll('.branches .vrow').length);
      times.push(performance.now() - began);
    }
    return { most, median: times.sort((a, b) => a - b)[60] };
  });
  assert.ok(frames.most < 100, `${frames.most} rows in the page`);
  await page.goto(ensemble.url(2, pathOf('/ledgers')));
  await page.fill('.children ~ .bar input, input[aria-label="Filter children"]', '1999');
  await page.locator('.value .bar', { hasText: `12 of ${MANY.toLocaleString('en-US')}` }).waitFor();
  // A redraw keeps the filter, its focus and the scroll position.
  const [filter, list] = [page.locator('input[aria-label="Filter children"]'), page.locator('.value .children')];
  await filter.fill('L000001');
  await page.locator('.value .bar', { hasText: '10,000 of' }).waitFor();
  await list.evaluateAll(([box]) => { box.scrollTop = box.scrollHeight; });
  await list.locator('.vrow', { hasText: 'L0000019999' }).waitFor();
  await ensemble.cli('create', '/ledgers/L0000019999/child', '');
  await page.locator('.side', { hasText: '20,001' }).waitFor();
  await list.locator('.vrow', { hasText: 'L0000019999' }).waitFor();
  assert.equal(await filter.inputValue(), 'L000001');
  await eventually('the filter keeps the focus', () => filter.evaluate((el) => el === document.activeElement));
}));

it('search goes on where it stopped', () => on(1, '#/ensemble', async (page) => {
  await page.locator('.servers').waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('L0');
  const hits = page.locator('#found a', { hasText: '/ledgers/L0' });
  await page.locator('#found a', { hasText: 'Continue searching' }).waitFor();
  const first = await hits.count();
  // The last line is one up from the first.
  await page.keyboard.press('ArrowUp');
  await page.keyboard.press('Enter');
  await eventually('more hits', async () => (await hits.count()) > first);
  const names = await hits.locator('.what').allInnerTexts();
  assert.equal(new Set(names).size, names.length, 'none is there twice');
}));

it('shows what a znode said before, and who changed it', () => on(1, pathOf('/config/changed'), async (page) => {
  await page.locator('.value pre', { hasText: 'three' }).waitFor();
  await logIn(page);
  await page.locator('.side button', { hasText: 'Earlier versions' }).click();
  await page.locator('.versions li').nth(1).waitFor();
  assert.deepEqual(await page.locator('.versions button').allInnerTexts(), ['version 1', 'version 0']);
  assert.match(await page.locator('.versions li span').first().getAttribute('title'), /by session 0x/);
  await page.locator('.versions button', { hasText: 'version 0' }).click();
  const dialog = page.locator('dialog');
  await dialog.locator('pre').first().waitFor();
  assert.deepEqual(await dialog.locator('pre').allInnerTexts(), ['one', 'three']);
  await dialog.locator('button', { hasText: 'Restore version 0' }).click();
  await page.locator('.value pre', { hasText: 'one' }).waitFor();
}));

describe('a deleted subtree', () => {
  it('is listed below its parent, previewed and restored', async () => {
    await ensemble.cli('create', '/shop', '');
    await ensemble.plant('/shop/' + EVIL, { '': 'top', '/cart': '', '/cart/item': 'book', '/stale': '' });
    await ensemble.cli('delete', `/shop/${EVIL}/stale`);
    await ensemble.cli('deleteall', '/shop/' + EVIL);
    await on(1, pathOf('/shop'), async (page) => {
      await logIn(page);
      await page.getByText('Empty value and no children').waitFor();
      await page.locator('.side button', { hasText: 'Deleted children' }).click();
      await page.locator('.deleted li', { hasText: EVIL }).locator('button', { hasText: 'Restore this deleted subtree' }).click();
      const dialog = page.locator('dialog');
      await dialog.locator('.paths').waitFor();
      assert.deepEqual(await dialog.locator('.paths li').allInnerTexts(), ['', '/cart', '/cart/item'].map((below) => `/shop/${EVIL}${below}`));
      await dialog.locator('button', { hasText: 'Restore 3 znodes' }).click();
      await page.locator('.value pre', { hasText: 'top' }).waitFor();
    });
    await eventually('every server has it', async () => (await ensemble.cli('get', `/shop/${EVIL}/cart/item`).catch(() => '')).trim() === 'book');
  });

  it('is restored from the address of a znode in it, by a user whom its ACLs admit', async () => {
    await ensemble.cli('create', '/vault', '');
    await ensemble.cli('create', '/vault/key', 'hidden', OPS + ':cdrwa');
    ensemble.client('delete /vault/key', 'delete /vault', 'close');
    await eventually('it is deleted', () => ensemble.cli('stat', '/vault').then(() => false, () => true));
    await ensemble.cli('create', '/guests', '', 'digest:guest:' + createHash('sha1').update('guest:secret').digest('base64') + ':r');
    const api = (method, query, user) => fetch(`${ensemble.url(1)}api/undelete?${query}`, { method, headers: user ? { Authorization: `digest ${user}:secret` } : {} });
    await eventually('server 1 has the deletions', async () => (await fetch(`${ensemble.url(1)}api/node?path=/guests`)).status !== 404);
    assert.equal((await api('GET', 'path=/vault')).status, 401);
    assert.equal((await api('GET', 'path=/vault', 'guest')).status, 403);
    assert.equal((await api('GET', 'path=/never', 'ops')).status, 404);
    assert.equal((await api('GET', 'path=/config', 'ops')).status, 409);
    await on(1, pathOf('/vault/key'), async (page) => {
      await logIn(page);
      await page.locator('button', { hasText: 'Restore this deleted subtree' }).click();
      await page.locator('dialog h1', { hasText: 'Restore /vault?' }).waitFor();
      await page.locator('dialog button', { hasText: 'Restore 2 znodes' }).click();
      await page.locator('.crumbs b', { hasText: 'vault' }).waitFor();
    });
    assert.equal((await api('POST', 'path=/vault&zxid=1', 'ops')).status, 409);
  });
});

describe('what clients do together', () => {
  it('is there as it changes, also below a row that was opened', () => on(2, '#/recipes', async (page) => {
    await page.locator('.page .bar').waitFor();
    await ensemble.cli('create', '/locks', '');
    await ensemble.cli('create', '/locks/report', '');
    // Three times somebody has it for a moment.
    for (let i = 0; i < 3; i++) {
      ensemble.client(`create -e -s /locks/report/_c_${i}-lock- short`, 'close');
      await eventually('it was held, and is free', async () => /cversion = (\d+)/i.exec(await ensemble.cli('stat', '/locks/report'))?.[1] === String(2 * i + 2));
    }
    const holder = ensemble.client('create -e -s /locks/report/_c_1-lock- first');
    const row = page.locator('.recipes tr.click', { hasText: '/locks/report' });
    await row.locator('td', { hasText: 'none waiting' }).first().waitFor();
    await row.locator('td', { hasText: /^usually / }).waitFor();
    await row.focus();
    await page.keyboard.press('Enter');
    await page.locator('.members li', { hasText: 'first' }).waitFor();
    const waiter = ensemble.client('create -e -s /locks/report/_c_2-lock- second');
    await row.locator('td', { hasText: '1 waiting' }).first().waitFor();
    await eventually('the row keeps the focus', () => row.evaluate((el) => el === document.activeElement));
    holder.end();
    await row.locator('td', { hasText: 'none waiting' }).first().waitFor();
    await row.locator('a', { hasText: 'second' }).waitFor();
    waiter.end();
  }));

  it('a session is closed, and with it what it owns', () => on(3, '#/sessions', async (page) => {
    await ensemble.cli('create', '/workers', '');
    ensemble.client('create -e /workers/stray x');
    await page.locator('.sessions .bar').waitFor();
    await logIn(page);
    const row = page.locator('.sessions .vrow', { hasText: '/workers/stray' });
    await row.click();
    await page.locator('.side a', { hasText: '/workers/stray' }).waitFor();
    await page.locator('.side button', { hasText: 'Close this session' }).click();
    const dialog = page.locator('dialog');
    await dialog.locator('li', { hasText: '/workers/stray' }).waitFor();
    await dialog.locator('button.danger').click();
    await page.locator('#toast', { hasText: 'closed' }).waitFor();
    await row.waitFor({ state: 'detached' });
    assert.doesNotMatch(await ensemble.cli('ls', '/workers'), /stray/);
    await eventually('the audit entry', () => /user=ops\tip=127.0.0.1\toperation=console.closeSession\tsession=0x[0-9a-f]+\tresult=success/.test(ensemble.log(3)));
  }));
});

it('all servers tell of the last hour, and one of them alone', () => on(2, '#/metrics', async (page) => {
  const one = page.locator('.pick button:not(:disabled)', { hasText: 's3' });
  await one.waitFor({ timeout: 40000 });
  await page.locator('.plot header', { hasText: 'Requests per second, on all servers' }).waitFor();
  await one.click();
  await page.locator('.plot header', { hasText: 'Requests per second, on s3' }).waitFor();
  await page.locator('.plot', { hasText: 'Outstanding' }).locator('.area').hover();
  await page.locator('.plot.all header span', { hasText: ' ago' }).waitFor();
}));

it('the charts cover the time for which there is data', () => on(1, '#/metrics', async (page) => {
  // Each look finds and measures the elements in one step, so that a redraw cannot come in between.
  const share = (selector) => page.evaluate((css) => {
    const parts = [...document.querySelectorAll(css)];
    const whole = parts[0]?.closest('svg, .lane').getBoundingClientRect();
    const boxes = parts.map((part) => part.getBoundingClientRect()).filter((box) => box.width > 0);
    return whole ? (Math.max(...boxes.map((box) => box.right)) - Math.min(...boxes.map((box) => box.left))) / whole.width : 0;
  }, selector);
  await eventually('a line across its chart', async () => (await share('.plot:nth-child(2) path:not(.grid)')) > 0.9, 60000);
  await page.goto(ensemble.url(1, '#/ensemble'));
  await eventually('a role history across its lane', async () => (await share('.servers .lane .seg')) > 0.9);
}));

it('the sessions are sorted by their request rate', () => on(2, '#/sessions', async (page) => {
  const idle = ensemble.client('create -e /idle x');
  const busy = ensemble.client('create -e /busy x');
  const load = setInterval(() => busy.type('get /busy\n'.repeat(10).trim()), 100);
  try {
    await page.locator('.cells button', { hasText: 'Requests/s' }).dispatchEvent('click');
    await page.locator('.cells button[aria-pressed=true]', { hasText: 'Requests/s' }).waitFor();
    const rows = () => page.evaluate(() => [...document.querySelectorAll('.sessions .vrow')]
      .sort((a, b) => a.getBoundingClientRect().top - b.getBoundingClientRect().top)
      .map((row) => ({ text: row.textContent, rate: Number(row.querySelector('.rate')?.textContent.replace(',', '')) })));
    await eventually('the busy client above the idle one', async () => {
      const all = await rows();
      return all[0]?.text.includes('/busy') && all[0].rate > all.find((row) => row.text.includes('/idle'))?.rate;
    }, 60000);
  } finally {
    clearInterval(load);
    busy.end();
    idle.end();
  }
}));

it('hands over the lead and takes a snapshot, for who may', () => on(1, '#/ensemble', async (page) => {
  await allIsWell(page);
  const leader = await ensemble.leader();
  const other = [1, 2, 3].find((sid) => sid !== leader);
  await page.locator(`#s-${other}`).click();
  // Who has not logged in is asked to.
  await page.locator('.detail button', { hasText: 'Make leader' }).dispatchEvent('click');
  await page.locator('dialog', { hasText: 'Log in to' }).waitFor();
  await page.keyboard.press('Escape');
  await logIn(page);
  await page.locator('.detail button', { hasText: 'Take a snapshot' }).click();
  await page.locator('dialog button.main').click();
  await page.locator('#toast', { hasText: `s${other} wrote a snapshot` }).waitFor();
  await page.locator('.detail button', { hasText: 'Make leader' }).click();
  await page.locator('dialog button.main').click();
  await page.locator('#toast', { hasText: `s${other} is now the leader` }).waitFor();
  assert.equal(await ensemble.leader(), other);
  await page.locator(`#s-${other} .role`, { hasText: 'leading' }).waitFor();
  await eventually('the audit entry', () => ensemble.log(1).includes(`operation=console.lead\tserver=${other}\tresult=success`));
}));

it('what an access list closes is closed', async () => {
  const api = (path, headers = {}) => fetch(`http://localhost:${ensemble.of(1).admin}/console/api/${path}`, { headers });
  assert.equal((await api('value?path=/private')).status, 403);
  const found = await (await api('find?q=secret%20value')).json();
  assert.deepEqual(found.values, []);
  assert.equal((await api('ensemble', { Origin: 'http://evil.example' })).status, 403);
  const set = await fetch(`http://localhost:${ensemble.of(1).admin}/console/api/value?path=/config/empty&version=0`, { method: 'PUT', body: 'x' });
  assert.equal(set.status, 401);
});

describe('one server', () => {
  /** Opens a page of a server that stands alone. */
  const alone = async (lines, hash, act) => {
    const one = await Ensemble.start(1, lines);
    await visit(browser, one.url(1, hash), (page) => act(page, one)).finally(() => one.stop());
  };

  it('at its first start says what to do, and notices the first znode', () => alone('', '#/ensemble', async (page, one) => {
    await page.locator('.first', { hasText: 'Create your first znode' }).waitFor();
    await one.cli('create', '/hello', 'world');
    await page.locator('.first').waitFor({ state: 'detached' });
    await allIsWell(page);
  }));

  it('that records shows the last minute, message by message', () => alone('quorate.record=RECORDING\nDigestAuthenticationProvider.superDigest=super:xQJmxLMiHGwaqBvst5y6rkB6HQs=', '#/ensemble', async (page, one) => {
    await one.cli('create', '/recorded', 'x');
    await page.locator('.events').waitFor();
    const button = page.locator('button', { hasText: 'Message diagram of the last minute' });
    // A forced click is not retried, so it fails if the page redraws the button meanwhile.
    await button.dispatchEvent('click');
    await page.locator('#toast', { hasText: 'Only the super user' }).waitFor();
    await logIn(page, 'super', 'admin');
    await button.click();
    const frame = page.frameLocator('dialog.diagram iframe');
    await frame.locator('#title', { hasText: 'recording of server' }).waitFor({ timeout: 60000 });
    assert.equal(await frame.locator('#banner').isVisible(), false);
    assert.equal(await frame.locator('body').evaluate(() => origin), 'null', 'its scripts are those of no site');
    await page.locator('dialog.diagram button', { hasText: 'Close' }).click();
    await frame.locator('#title').waitFor({ state: 'detached' });
  }));

  it('that serves only who has logged in asks for a login', () => alone('enforce.auth.enabled=true\nenforce.auth.schemes=digest', '#/tree', async (page) => {
    const form = page.locator('form.login');
    await form.locator('input[autocomplete=username]').fill('ops');
    await form.locator('input[type=password]').fill('secret');
    await page.keyboard.press('Enter');
    await page.locator('.branches .vrow', { hasText: 'zookeeper' }).waitFor();
    await page.locator('.branches footer .sign.yes').waitFor();
  }));

  it('without writes says so', () => alone('quorate.console.writes=nobody', '#/tree', async (page) => {
    await page.locator('#notice', { hasText: 'quorate.console.writes=nobody' }).waitFor();
    await page.locator('.side').waitFor();
    await page.keyboard.press('n');
    await page.locator('#toast', { hasText: 'nobody' }).waitFor();
    assert.equal(await page.locator('dialog[open]').count(), 0);
  }));
});

/** Checks that the page claims nothing about the ensemble, and offers the other consoles of server 1. */
async function knowsNothing(page) {
  await page.locator('#verdict', { hasText: 'unknown' }).waitFor({ timeout: 9000 });
  assert.doesNotMatch(await page.title() + await page.locator('body').innerText(), /healthy|\bYes\b/i);
  await page.locator('#notice', { hasText: 'is not responding' }).waitFor();
  const links = await page.locator('#notice a').evaluateAll((all) => all.map((a) => a.href));
  assert.deepEqual(links, [2, 3].map((sid) => `http://127.0.0.1:${ensemble.of(sid).admin}/console/`));
}

describe('an outdated status is not shown, and the page recovers by itself,', () => {
  for (const hash of ['#/ensemble', '#/sessions']) {
    it(`on ${hash} when its server and another hang`, () => on(1, hash, async (page) => {
      const signal = (name) => [1, 2].forEach((sid) => ensemble.of(sid).process.kill(name));
      const healthy = page.locator('#verdict', { hasText: /healthy/i });
      await healthy.waitFor();
      signal('SIGSTOP');
      try {
        await knowsNothing(page);
      } finally {
        signal('SIGCONT');
      }
      await healthy.waitFor({ timeout: 60000 });
      assert.ok(await page.locator('#notice').isHidden());
    }));
  }

  it('when requests fail while the stream stays open', () => on(1, '#/ensemble', async (page) => {
    await allIsWell(page);
    await page.route('**/api/ensemble', (route) => route.fulfill({ status: 503, json: { error: 'the main thread is not responding' } }));
    await knowsNothing(page);
    await page.unroute('**/api/ensemble');
    await allIsWell(page);
  }));
});

it('the leader is killed while one looks, and then this server', async () => {
  const leader = await ensemble.leader();
  const other = [1, 2, 3].find((sid) => sid !== leader);
  await on(other, '#/ensemble', async (page) => {
    await allIsWell(page);
    await ensemble.kill(leader);
    await page.locator('.finding', { hasText: `s${leader} is not responding` }).waitFor();
    await page.locator('.may .sign.no').first().waitFor();
    const last = [1, 2, 3].find((sid) => sid !== leader && sid !== other);
    await ensemble.kill(last);
    await page.locator('h1', { hasText: 'No quorum' }).waitFor();
    await ensemble.kill(other);
    await page.locator('#notice', { hasText: 'is not responding' }).waitFor();
    assert.equal(await page.locator('.servers .may', { hasText: 'Unknown' }).count(), 3);
    [1, 2, 3].forEach((sid) => ensemble.run(sid));
    await allIsWell(page);
    assert.ok(await page.locator('#notice').isHidden());
  });
});
