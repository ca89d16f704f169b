// Three real servers on loopback, each a process of its own.
import { execFile, spawn } from 'node:child_process';
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export const root = resolve(dirname(fileURLToPath(import.meta.url)), '../..');
export const QUORATE = process.env.QUORATE || join(process.env.CARGO_TARGET_DIR || join(root, 'target'), 'debug/quorate');
export const run = promisify(execFile);

/** The identity of the user ops with the password secret. */
export const OPS = 'digest:ops:w4PIv8/Wzcq4qj4/MfEQ8pvUSS4=';

/** Waits until there is something. */
export async function eventually(what, look, timeout = 60000) {
  const until = Date.now() + timeout;
  for (;;) {
    const found = await look();
    if (found) return found;
    if (Date.now() > until) throw new Error(`${what}: never`);
    await new Promise((done) => setTimeout(done, 20));
  }
}

/** Free ports, all open at once so that none is given twice. */
async function freePorts(count) {
  const held = await Promise.all(Array.from({ length: count }, () => new Promise((done, fail) => {
    const server = createServer().listen(0, '127.0.0.1', () => done(server)).on('error', fail);
  })));
  const ports = held.map((server) => server.address().port);
  await Promise.all(held.map((server) => new Promise((done) => server.close(done))));
  return ports;
}

export class Ensemble {
  /** Starts so many servers; `lines` are added to their files. With a class path in `zookeeper`, the last one is a ZooKeeper server. */
  static async start(count = 3, lines = '', zookeeper = '') {
    const e = new Ensemble();
    e.clients = [];
    e.dir = mkdtempSync(join(tmpdir(), 'quorate-console-'));
    const ports = await freePorts(count * 4);
    const of = (i) => ({ client: ports[4 * i], quorum: ports[4 * i + 1], election: ports[4 * i + 2], admin: ports[4 * i + 3] });
    e.servers = Array.from({ length: count }, (_, i) => ({ sid: i + 1, ...of(i), process: null, zookeeper: i === count - 1 && zookeeper }));
    const members = count > 1 ? e.servers.map((s) => `server.${s.sid}=127.0.0.1:${s.quorum}:${s.election};127.0.0.1:${s.client}`).join('\n') : '';
    const admin = e.servers.map((s) => `${s.sid}=127.0.0.1:${s.admin}`).join(',');
    for (const s of e.servers) {
      const data = join(e.dir, `data${s.sid}`);
      mkdirSync(data);
      writeFileSync(join(data, 'myid'), `${s.sid}\n`);
      writeFileSync(join(e.dir, `zoo${s.sid}.cfg`), [`dataDir=${data}`, `clientPort=${s.client}`, 'clientPortAddress=127.0.0.1', 'tickTime=500', 'initLimit=10', 'syncLimit=4',
        'admin.serverAddress=127.0.0.1', `admin.serverPort=${s.admin}`, `quorate.console.servers=${admin}`, members, lines.replaceAll('RECORDING', join(e.dir, `recording${s.sid}`)), ''].join('\n'));
      e.run(s.sid);
    }
    await e.ready();
    return e;
  }
  of(sid) {
    return this.servers[sid - 1];
  }
  url(sid, hash = '') {
    return `http://localhost:${this.of(sid).admin}/console/${hash}`;
  }
  run(sid) {
    const log = openSync(join(this.dir, `log${sid}`), 'a');
    const { zookeeper } = this.of(sid);
    const java = ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Dzookeeper.admin.enableServer=false', '-cp', zookeeper, 'org.apache.zookeeper.server.quorum.QuorumPeerMain'];
    const [program, ...args] = zookeeper ? java : [QUORATE, 'serve'];
    this.of(sid).process = spawn(program, [...args, join(this.dir, `zoo${sid}.cfg`)], { stdio: ['ignore', log, log] });
    closeSync(log);
  }
  /** Waits until all Quorate servers that run are serving. */
  async ready() {
    for (const s of this.servers.filter((one) => one.process && !one.zookeeper)) {
      await eventually(`server ${s.sid} is ready\n${this.log(s.sid)}`, () => fetch(`http://127.0.0.1:${s.admin}/commands/ready`).then((a) => a.ok, () => false));
    }
  }
  log(sid) {
    return readFileSync(join(this.dir, `log${sid}`), 'utf8');
  }
  async kill(sid) {
    const { process: child } = this.of(sid);
    const ended = new Promise((done) => child.once('exit', done));
    child.kill('SIGKILL');
    await ended;
    this.of(sid).process = null;
  }
  async restart(sid) {
    await this.kill(sid);
    this.run(sid);
  }
  /** Returns a server's response to a four-letter word, which is empty if there is none. */
  word(sid, word) {
    const socket = connect(this.of(sid).client, '127.0.0.1');
    socket.write(word);
    return text(socket).catch(() => '');
  }
  async leader() {
    for (const s of this.servers.filter((one) => one.process)) {
      const said = await fetch(`http://127.0.0.1:${s.admin}/commands/leader`).then((a) => a.json());
      if (said.leader_id) return said.leader_id;
    }
    throw new Error('nobody leads');
  }
  /** Runs a command of `quorate cli` on the first server that runs. */
  async cli(...command) {
    const server = `127.0.0.1:${this.servers.find((s) => s.process).client}`;
    return (await run(QUORATE, ['cli', '-q', '-server', server, ...command], { maxBuffer: 64 << 20 })).stdout;
  }
  /** Creates znodes from a table of paths below `top` and their values. */
  async plant(top, znodes) {
    const file = join(this.dir, 'plant.json');
    const all = Object.entries(znodes).map(([path, value]) => (Buffer.isBuffer(value) ? { path, data_base64: value.toString('base64') } : { path, data: value }));
    writeFileSync(file, JSON.stringify({ quorate_export: 1, path: top, znodes: all }));
    await this.cli('import', top, file);
  }
  /** A client that stays, and with it the ephemeral znodes that these commands make. */
  client(...commands) {
    return this.clientOf(this.servers.find((s) => s.process).sid, ...commands);
  }
  clientOf(sid, ...commands) {
    const child = spawn(QUORATE, ['cli', '-q', '-server', `127.0.0.1:${this.of(sid).client}`], { stdio: ['pipe', 'ignore', 'ignore'] });
    // What is written to one that has ended is nobody's concern.
    child.stdin.on('error', () => {});
    const type = (line) => child.stdin.write(line + '\n');
    commands.forEach(type);
    this.clients.push(child);
    return { type, end: () => type('close') };
  }
  async stop() {
    for (const child of this.clients) child.kill('SIGKILL');
    for (const s of this.servers) if (s.process) await this.kill(s.sid);
    rmSync(this.dir, { recursive: true, force: true });
  }
}
