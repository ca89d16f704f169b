// The console over TLS, behind a reverse proxy, beside a ZooKeeper member, after a restore, and after a login has expired.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { renameSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { join } from 'node:path';
import { after, before, it } from 'node:test';
import { edit, launch, logIn, pathOf, press, shows, visit } from './browser.mjs';
import { Ensemble, OPS, QUORATE, eventually, root, run } from './servers.mjs';

let browser;
before(async () => { browser = await launch(); });
after(() => browser?.close());

/** Starts an ensemble for one test, with the znode /a. */
async function start(test, ...settings) {
  const ensemble = await Ensemble.start(...settings);
  test.after(() => ensemble.stop());
  await ensemble.cli('create', '/a', 'first');
  return ensemble;
}

/** Follows another client's write to /a, and edits it. */
async function readsAndWrites(page, ensemble, isLive) {
  await eventually('the event stream', isLive);
  await shows(page, '.branches footer .sign.yes', 'live');
  await ensemble.cli('set', '/a', 'second');
  await shows(page, '.value pre', 'second');
  await edit(page, 'third');
  await press(page, 'Save');
  await shows(page, '#toast', 'Saved');
  await eventually('the write', async () => (await ensemble.cli('get', '/a')).trim() === 'third');
}

it('works after an offline restore, whose zxids are too large for a number', async (test) => {
  const ensemble = await start(test, 1, 'quorate.console.writes=anyone');
  const [data, old] = ['data1', 'old'].map((name) => join(ensemble.dir, name));
  await ensemble.kill(1);
  renameSync(data, old);
  await run(QUORATE, ['restore', '--from', old, '--data-dir', data]);
  ensemble.run(1);
  await ensemble.ready();
  await ensemble.cli('delete', '/a');
  await ensemble.cli('create', '/a', 'first');
  const [, czxid] = /cZxid = (0x\w+)/.exec(await ensemble.cli('stat', '/a'));
  assert.notEqual(BigInt(Number(czxid)), BigInt(czxid));
  await visit(browser, ensemble.url(1, pathOf('/a')), async (page, isLive) => {
    await readsAndWrites(page, ensemble, isLive);
    await shows(page, '.side', czxid);
  });
});

it('works over TLS, with a client certificate as the login', async (test) => {
  const file = (name) => join(root, 'server/tests/vectors/security/certificates', name);
  const alice = 'CN=alice,OU=People,O=Quorate Test,C=XX';
  const ensemble = await start(test, 3, ['admin.portUnification=true', 'admin.needClientAuth=true', `quorate.administrator=x509:${alice}`,
    `ssl.quorum.keyStore.location=${file('server.pem')}`, `ssl.quorum.trustStore.location=${file('ca.pem')}`].join('\n'));
  const url = ensemble.url(1, pathOf('/a')).replace('http:', 'https:');
  // The browser does not know the tests' CA.
  const options = { ignoreHTTPSErrors: true, clientCertificates: [{ origin: new URL(url).origin, certPath: file('client-alice.pem'), keyPath: file('client.key') }] };
  await visit(browser, url, async (page, isLive) => {
    await shows(page, '#who', alice);
    await readsAndWrites(page, ensemble, isLive);
    // A certificate cannot be forwarded.
    await press(page, 'Sessions on all servers …');
    await shows(page, '.side', 'Unknown on s2, s3');
    await page.keyboard.press('1');
    await shows(page, '.answer', '3/3 voters in sync');
    await shows(page, '#s-3', /\d+\.\d+\.\d+.*Yes/);
  }, options);
});

it('works behind a reverse proxy with a path prefix and a password of its own', async (test) => {
  const ensemble = await start(test, 1, 'quorate.console.hosts=proxy.localhost');
  const proxy = createServer((incoming, outgoing) => {
    if (incoming.headers.authorization !== 'Basic ' + btoa('gate:keeper')) return outgoing.writeHead(401, { 'WWW-Authenticate': 'Basic' }).end();
    if (!incoming.url.startsWith('/zk/one/')) return outgoing.writeHead(404).end();
    const { method, headers } = incoming;
    const forwarded = request({ host: '127.0.0.1', port: ensemble.of(1).admin, path: incoming.url.slice('/zk/one'.length), method, headers, agent: false }, (response) => {
      outgoing.writeHead(response.statusCode, response.headers).flushHeaders();
      response.pipe(outgoing);
    });
    outgoing.on('close', () => forwarded.destroy());
    return incoming.pipe(forwarded.on('error', () => outgoing.destroy()));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  test.after(() => proxy.close().closeAllConnections());
  await visit(browser, `http://proxy.localhost:${proxy.address().port}/zk/one/console${pathOf('/a')}`, async (page, isLive) => {
    await logIn(page);
    await readsAndWrites(page, ensemble, isLive);
  }, { httpCredentials: { username: 'gate', password: 'keeper' } });
});

it('works beside a ZooKeeper member that leads', async (test) => {
  const script = 'from clients.maven import zookeeper_classpath; print(zookeeper_classpath())';
  const { stdout } = await run('python3', ['-B', '-c', script], { cwd: root, env: { ...process.env, PYTHONPATH: 'tests' } });
  const ensemble = await start(test, 3, `quorate.administrator=${OPS}\n4lw.commands.whitelist=*`, stdout.trim());
  const isServing = async () => /Mode: /.test(await ensemble.word(3, 'srvr'));
  // An election among servers with the same history chooses the highest id.
  await eventually('ZooKeeper leads', async () => {
    await eventually('ZooKeeper serves', isServing);
    await ensemble.ready();
    const leader = await ensemble.leader();
    if (leader !== 3) await ensemble.restart(leader);
    return leader === 3;
  }, 180000);
  await visit(browser, ensemble.url(1, pathOf('/a')), async (page, isLive) => {
    await logIn(page);
    await readsAndWrites(page, ensemble, isLive);
    await shows(page, '.value pre', 'third');
    await edit(page, 'mine');
    await ensemble.cli('delete', '/a');
    await ensemble.cli('create', '/a', 'theirs');
    for (const value of ['theirs 1', 'theirs 2']) await ensemble.cli('set', '/a', value);
    await press(page, 'Save');
    await shows(page, '.both pre', 'theirs 2');
    await press(page, 'Keep theirs');
    await press(page, 'Sessions on all servers …');
    await shows(page, '.side', 'Unknown on s3');
    await press(page, 'Delete');
    await shows(page, 'dialog', 'Delete /a?');
    await press(page, 'Delete');
    await shows(page, '#toast', 'Deleted /a');
    await page.keyboard.press('1');
    await shows(page, '.answer', '3/3 voters in sync');
    await shows(page, '#s-3', /leading.*3\.10\.0/);
  });
});

it('hides a secret when the login expires, and keeps the unsaved text for that user', async (test) => {
  const ensemble = await start(test, 1);
  await ensemble.cli('setAcl', '/a', OPS + ':cdrwa');
  await visit(browser, ensemble.url(1, pathOf('/a')), async (page) => {
    await logIn(page);
    await edit(page, 'first and more');
    await ensemble.restart(1);
    await shows(page, '#notice', 'Your login has expired');
    await shows(page, '.node', 'Log in as ops to continue');
    assert.equal(await page.locator('textarea').count(), 0);
    await logIn(page);
    assert.equal(await page.inputValue('.value textarea'), 'first and more');
    await press(page, 'Save');
    await shows(page, '.value pre', 'first and more');
  });
});
