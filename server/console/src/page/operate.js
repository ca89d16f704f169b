// The admin actions. Each asks first.
import { send } from './api.js';
import { h, much, pathList, plural, took } from './dom.js';
import { ask, status, toast, whenKnown } from './state.js';
import { know } from './store.js';

/** How long a leader transfer or a snapshot may take, in ms. */
const TIMEOUT = 130000;
const post = async (name, params) => (await send('POST', name, params, { signal: AbortSignal.timeout(TIMEOUT) })).json();

/** Transfers leadership to the server `to`, or to one that the user chooses. */
export function handOver(to) {
  const body = () => whenKnown(status(), ({ servers }) => {
    const able = servers.filter((server) => server.votes && server.in_step && server.role !== 'leader');
    const leader = servers.find((server) => server.role === 'leader');
    const option = ({ sid }) => h('option', { key: sid, value: sid, defaultSelected: sid === to }, `s${sid}`);
    return [h('p', leader && `s${leader.sid} is the current leader. `, 'Clients keep their sessions, and writes pause briefly.'),
      able.length > 0 && h('label', 'New leader ', h('select', { name: 'server' }, able.map(option)))];
  });
  ask({ title: 'Transfer leadership?', yes: 'Transfer', body, then: async ({ server }) => {
    if (!server) return 'No other voter is known to be in sync.';
    const done = await post('lead', { server: server.value });
    toast(`s${done.leader} is now the leader (took ${took(done.took_ms)})`);
  } });
}

export function takeSnapshot(sid) {
  const body = () => h('p', 'The server writes its whole tree to disk while it continues to serve clients. Old snapshots and logs remain until autopurge deletes them.');
  ask({ title: `Take a snapshot of s${sid}?`, yes: 'Take snapshot', body, then: async () => {
    const { bytes } = await post('snapshot', { server: sid });
    toast(`s${sid} wrote a snapshot${bytes === null ? '' : ', ' + much(bytes)}`);
  } });
}

/** Closes a session, and then calls `done`. */
export function closeSession(id, done) {
  const body = () => whenKnown(know('sessions', { id }), ({ connection, owned, paths }) => [
    h('p', connection ? `The client at ${connection.remote} will see its session expire. Most clients then open a new session.`
      : 'The session has no known connection. Its client will see that it has expired when it reconnects.'),
    owned ? [h('p', 'This deletes ', h('b', plural(owned, 'ephemeral znode')), ':'), pathList(paths, owned)] : h('p.dim', 'The session has no ephemeral znodes.'),
  ]);
  ask({ title: `Close session ${id}?`, danger: true, yes: 'Close session', body, then: async () => {
    await send('DELETE', 'sessions', { id });
    toast('Session closed');
    done();
  } });
}
