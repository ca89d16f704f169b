// The console shows only what it knows, writes only over what the user saw, and cuts nothing silently (docs/console.md).
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { edit, launch, logIn, pathOf, press, shows, visit } from './browser.mjs';
import { Ensemble, OPS, eventually } from './servers.mjs';

/** @type {Ensemble} */
let ensemble;
let browser;

before(async () => {
  [ensemble, browser] = await Promise.all([Ensemble.start(3, 'quorate.administrator=' + OPS), launch()]);
});

after(async () => {
  await browser?.close();
  await ensemble?.stop();
});

const cli = (...command) => ensemble.cli(...command);
const api = (what, user = 'ops') => fetch(`${ensemble.url(1)}api/${what}`, { headers: user ? { Authorization: `digest ${user}:secret` } : {} });
const valueOf = async (path) => (await api('value?path=' + path)).text();
const aclOf = async (path, user) => (await (await api('node?path=' + path, user)).json()).acl;
const digest = (user) => `digest:${user}:${createHash('sha1').update(user + ':secret').digest('base64')}`;

/** Opens a page of server 1 as ops. */
const asOps = (hash, act) => visit(browser, ensemble.url(1, hash), async (page) => {
  await logIn(page);
  await act(page);
});

/** Creates a znode with the value "first", and opens it as ops. */
async function onNew(path, act, ...acl) {
  await cli('create', path, 'first', ...acl);
  await asOps(pathOf(path), async (page) => {
    await shows(page, '.value pre', 'first');
    await act(page);
  });
}

async function replace(path, value) {
  await cli('delete', path);
  await cli('create', path, value);
}

describe('what is on the screen is the present state:', () => {
  it('after a cancelled edit', () => onNew('/cancelled', async (page) => {
    await press(page, 'Edit');
    await page.locator('.value textarea').waitFor();
    await cli('set', '/cancelled', 'second');
    // The change must have reached the page while the editor is open.
    await cli('create', '/cancelled-later', '');
    await shows(page, '.branches .vrow', 'cancelled-later');
    await press(page, 'Cancel');
    await shows(page, '.value pre', 'second');
  }));

  it('in the details of a session, and in the question about closing it', () => asOps('#/sessions', async (page) => {
    const holder = ensemble.client('create -e /held x');
    await page.locator('.sessions .vrow', { hasText: '/held' }).click();
    await shows(page, '.side a', '/held');
    await press(page, 'Close this session …');
    holder.type('create -e /held-too x');
    await shows(page, 'dialog', '/held-too');
    holder.end();
    await shows(page, '.side', 'has ended');
    assert.doesNotMatch(await page.locator('.side').innerText(), /held/);
  }));

  it('or unknown, on every screen while requests fail', () => onNew('/aging', async (page) => {
    const holder = ensemble.client('create /aging-lock ""', 'create -e -s /aging-lock/_c_1-lock- holder');
    for (const [hash, route, fact] of [[pathOf('/aging'), 'node', /first/], ['#/sessions', 'sessions', /aging-lock/], ['#/recipes', 'recipes', /holder/]]) {
      await page.goto(ensemble.url(1, hash));
      await shows(page, '#screen', fact);
      await page.route(`**/api/${route}*`, (request) => request.abort());
      await shows(page, '#screen', 'Unknown');
      assert.doesNotMatch(await page.locator('#screen').innerText(), fact);
      await page.unrouteAll();
      await shows(page, '#screen', fact);
    }
    holder.end();
  }));
});

describe('the page recovers by itself', () => {
  for (const [how, lose] of [['fails', (request) => request.abort()], ['is never answered', () => {}]]) {
    const path = '/lost-' + how.replaceAll(' ', '-');
    it(`when one request ${how}`, () => onNew(path, async (page) => {
      // After this change, the lost request is the only one that the next change causes.
      await cli('set', path, 'settled');
      await shows(page, '.value pre', 'settled');
      await page.route('**/api/value?*', lose, { times: 1 });
      await cli('set', path, 'second');
      await shows(page, '.value pre', 'second');
      await edit(page, 'third');
      await press(page, 'Save');
      await shows(page, '#toast', 'Saved as version 3');
      assert.ok(await page.locator('#notice').isHidden());
    }));
  }

  it('without an event stream', async () => {
    await cli('create', '/polled', 'first');
    await visit(browser, ensemble.url(1, '#/ensemble'), async (page) => {
      await page.route('**/api/live*', () => {});
      await page.goto(ensemble.url(1, pathOf('/polled')));
      await shows(page, '.value pre', 'first');
      await cli('set', '/polled', 'second');
      await shows(page, '.value pre', 'second');
    });
  });
});

describe('a write names the znode that the user saw:', () => {
  it('a save does not overwrite a recreated znode', () => onNew('/recreated', async (page) => {
    // The page must not be what notices.
    await page.route('**/api/value?*', async (request) => {
      if (request.request().method() === 'PUT') await replace('/recreated', 'theirs');
      await request.continue();
    });
    await edit(page, 'mine');
    await press(page, 'Save');
    await shows(page, '.value', 'deleted this znode and created it again');
    assert.equal(await valueOf('/recreated'), 'theirs');
    await press(page, 'Keep theirs');
    await shows(page, '.value pre', 'theirs');
  }));

  for (const [button, confirm] of [['Delete', 'Delete'], ['Change', 'Save'], ['New child', 'Create']]) {
    it(`nor does "${button}" touch one`, () => onNew('/other-' + confirm, async (page) => {
      await press(page, button);
      await page.locator('dialog[open]').waitFor();
      if (confirm === 'Create') await page.locator('dialog input').first().fill('child');
      await replace('/other-' + confirm, 'theirs');
      await press(page, confirm);
      await shows(page, 'dialog [role=alert]', 'created it again');
    }));
  }

  it('a conflict shows both values, and only "Overwrite theirs" replaces the one that is shown', () => onNew('/conflict', async (page) => {
    await edit(page, 'mine');
    await cli('set', '/conflict', 'theirs');
    await press(page, 'Save');
    await shows(page, '.both pre', 'theirs');
    assert.equal(await page.inputValue('.value textarea'), 'mine');
    await page.fill('.value textarea', 'mine again');
    await cli('set', '/conflict', 'theirs again');
    await page.keyboard.press('Control+Enter');
    await shows(page, '.both pre', 'theirs again');
    await cli('set', '/conflict', 'theirs once more');
    await press(page, 'Overwrite theirs');
    await shows(page, '.both pre', 'theirs once more');
    assert.equal(await valueOf('/conflict'), 'theirs once more');
    await press(page, 'Overwrite theirs');
    await shows(page, '#toast', 'Saved as version 4');
    assert.equal(await valueOf('/conflict'), 'mine again');
  }));
});

describe('a secret stays protected', () => {
  it('when its znode is recreated', () => onNew('/secret', async (page) => {
    await edit(page, 'new secret');
    await cli('delete', '/secret');
    await press(page, 'Recreate znode');
    await shows(page, '.value pre', 'new secret');
    assert.equal((await api('value?path=/secret', '')).status, 403);
  }, OPS + ':cdrwa'));

  it('or is not recreated, if its ACL is hidden', () => onNew('/masked', async (page) => {
    await edit(page, 'new secret');
    await cli('delete', '/masked');
    await shows(page, '.value', 'cannot recreate it');
    assert.equal(await page.getByText('Recreate znode').count(), 0);
  }, OPS + ':rw'));

  it('after logging out, even if the server does not respond', () => onNew('/left-open', async (page) => {
    await edit(page, 'first and more');
    await page.route('**/api/**', () => {});
    await page.click('#who');
    await press(page, 'Leave');
    await shows(page, '#who', 'Log in');
    assert.equal(await page.locator('textarea').count(), 0);
    assert.doesNotMatch(await page.locator('body').innerText(), /first/);
  }, OPS + ':cdrwa'));
});

describe('an ACL', () => {
  it('is taken as zkCli takes it, or with a password', () => onNew('/acl', async (page) => {
    await press(page, 'Change');
    for (const text of [digest('carol'), digest('dave') + ':ra', 'digest:erin:secret']) {
      await press(page, 'Add');
      await page.locator('dialog input.who').last().fill(text);
    }
    await press(page, 'Save');
    await shows(page, 'dialog [role=alert]', 'is not a hash');
    await page.locator('dialog input.who').last().fill('digest:erin');
    await page.fill('dialog input[type=password]', 'secret');
    await press(page, 'Save');
    await shows(page, '#toast', 'Saved');
    const entries = (await aclOf('/acl')).map(({ scheme, id, may }) => `${scheme}:${id}:${may}`);
    assert.deepEqual(entries, ['world:anyone:cdrwa', digest('carol') + ':r', digest('dave') + ':ra', digest('erin') + ':r']);
  }));

  it('that locks the user out is saved only after a warning', () => onNew('/lockout', async (page) => {
    await press(page, 'Change');
    await page.fill('dialog input.who', digest('carol'));
    await press(page, 'Save');
    await shows(page, 'dialog [role=alert]', 'you could no longer read /lockout');
    assert.equal(await valueOf('/lockout'), 'first');
    await page.getByLabel('Save it although I lose access').check();
    await press(page, 'Save');
    await shows(page, '.value', 'Access denied');
    assert.equal((await aclOf('/lockout', 'carol')).length, 1);
  }));
});

describe('watches', () => {
  before(async () => {
    await ensemble.plant('/watched', { '': 'v', '/a': '', '/b': '' });
    ensemble.clientOf(2, 'sync /', 'get -w /watched', 'ls -w /watched', 'ls -w /watched/a', 'addWatch -m PERSISTENT_RECURSIVE /watched/b', 'create -e /four x');
    ensemble.clientOf(1, 'ls -w /watched', 'create -e /one x');
  });

  it('of a session are all counted, and listed for an administrator', () => visit(browser, ensemble.url(1, '#/sessions'), async (page) => {
    for (const [name, count] of [['/one', '1'], ['/four', '4']]) {
      await page.locator('.sessions .vrow', { hasText: name }).locator('> :nth-child(6)', { hasText: count }).waitFor();
    }
    await page.locator('.sessions .vrow', { hasText: '/four' }).click();
    await shows(page, '.side', /4 watches\s*Requires an administrator/);
    await logIn(page);
    await shows(page, '.watched li', '/watched/b');
    assert.deepEqual(await page.locator('.watched li').allInnerTexts(), ['/watched value', '/watched children', '/watched/a children', '/watched/b recursive']);
  }));

  it('on a znode are listed from all servers', () => asOps(pathOf('/watched'), async (page) => {
    await press(page, 'Sessions on all servers …');
    for (const watch of [/children, from .* on s1/, /value, from .* on s2/, /children, from .* on s2/]) await shows(page, '.watched li', watch);
    await page.locator('.watched li', { hasText: 'on s2' }).first().locator('a').click();
    await shows(page, '.side a', '/four');
  }));
});

describe('nothing is cut silently:', () => {
  it('a value as Base64', async () => {
    const [whole, long] = [randomBytes(60000), randomBytes(70000)];
    await ensemble.plant('/bytes', { '': whole, '/long': long });
    await asOps(pathOf('/bytes'), async (page) => {
      await press(page, 'Base64');
      assert.ok(await page.locator('.value pre').textContent() === whole.toString('base64'));
      await page.goto(ensemble.url(1, pathOf('/bytes/long')));
      await shows(page, '.value .bar', '70.0 kB');
      await press(page, 'Base64');
      await press(page, 'Show all');
      assert.ok(await page.locator('.value pre').textContent() === long.toString('base64'));
    });
  });

  it('a value that may not be read', async () => {
    await cli('create', '/admin-only', 'hidden', 'world:anyone:a');
    await asOps(pathOf('/admin-only'), (page) => shows(page, '.value', 'Access denied'));
  });

  it('the ephemeral znodes that the filter of sessions searches', () => asOps('#/sessions', async (page) => {
    await cli('create', '/members', '');
    ensemble.client(...[...'abcdef'].map((name) => `create -e /members/${name} x`));
    await shows(page, '.sessions .vrow', 'and 5 more');
    for (const name of 'abcdef') {
      await page.fill('.sessions input', 'members/' + name);
      await shows(page, '.sessions .vrow', `/members/${name} and 5 more`);
    }
  }));

  it('the children of a znode that has a value', () => onNew('/parent', async (page) => {
    await cli('create', '/parent/child', 'below');
    await shows(page, '.value .children .vrow', 'below');
    await shows(page, '.value pre', 'first');
  }));
});

describe('the search', () => {
  before(() => ensemble.plant('/words', { '': '', '/apple': '', '/pear-tree': '', '/pear': '', '/greeting': 'Привет, мир' }));

  it('opens the typed name if Enter follows at once', () => asOps('#/ensemble', async (page) => {
    await page.fill('#find', 'apple');
    await shows(page, '#found a', '/words/apple');
    await page.evaluate(() => {
      const field = document.getElementById('find');
      field.value = 'pear';
      field.dispatchEvent(new Event('input'));
      return Promise.resolve().then(() => field.dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter' })));
    });
    await shows(page, '.value', 'no children');
    assert.equal(await page.locator('.crumbs b').innerText(), 'pear');
    await page.locator('#found').waitFor({ state: 'hidden' });
  }));

  it('ignores the case of all letters', () => asOps('#/ensemble', async (page) => {
    await page.fill('#find', 'привет');
    await shows(page, '#found a', 'Привет, мир');
  }));
});

it('a reload asks before it loses text', () => onNew('/unsaved', async (page) => {
  await edit(page, 'typed');
  const asked = page.waitForEvent('dialog');
  await page.evaluate(() => { setTimeout(() => location.reload()); });
  await (await asked).dismiss();
  assert.equal(await page.inputValue('.value textarea'), 'typed');
}));

it('a delete that is too large is refused before the confirmation', async () => {
  await ensemble.plant('/large', { '': '', ...Object.fromEntries(Array.from({ length: 5000 }, (_, i) => ['/' + i, ''])) });
  await asOps(pathOf('/large'), async (page) => {
    await press(page, 'Delete');
    await shows(page, 'dialog', 'quorate cli deleteall /large');
    assert.equal(await page.locator('dialog button.danger').count(), 0);
  });
});

it('a subtree is exported as the shell exports it, and imported', async () => {
  await ensemble.plant('/source', { '': 'top', '/b': Buffer.from([0xff, 0]), '/a': null, '/a/deep': 'ü "quoted"\n' });
  await cli('setAcl', '/source/b', 'world:anyone:ra');
  ensemble.client('create -e /source/ephemeral x');
  await eventually('the ephemeral znode', async () => (await api('node?path=/source/ephemeral')).ok);
  const [file, exported] = [join(ensemble.dir, 'source.json'), await cli('export', '/source')];
  await ensemble.plant('/copy', { '': 'top' });
  await asOps(pathOf('/source'), async (page) => {
    await press(page, 'Export …');
    const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Export')]);
    await shows(page, '#toast', 'Exported 4 znodes, and left out 1 ephemeral one');
    await download.saveAs(file);
    assert.equal(readFileSync(file, 'utf8'), exported);
    await press(page, 'Import …');
    await page.setInputFiles('dialog input[type=file]', file);
    await page.fill('dialog input[name=root]', '/copy');
    await press(page, 'Preview');
    await shows(page, 'dialog', /1 znode exists and stays unchanged:\s*\/copy/);
    await press(page, 'Create 3 znodes');
    await shows(page, '.crumbs b', 'copy');
  });
  assert.equal(await cli('export', '/copy'), exported.replace('/source', '/copy'));
});
