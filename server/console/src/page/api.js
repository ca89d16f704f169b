// Requests to the page's server. The login token is kept only in this module, not in a cookie, so no other site can use it.

/** @type {{token: string | null}} */
export const login = { token: null };

/** The server's response to a request that failed. `details` is its JSON body. */
export class Refused extends Error {
  constructor(status, details) {
    super(details.error || `The server responded with HTTP status ${status}`);
    this.status = status;
    this.details = details;
  }
}

/**
 * @param {string} method @param {string} name @param {Record<string, any>} [params]
 * @param {{body?: BodyInit, signal?: AbortSignal}} [options]
 */
export async function send(method, name, params = {}, { body, signal = AbortSignal.timeout(15000) } = {}) {
  const query = Object.entries(params).filter(([, value]) => (value ?? '') !== '').map(([key, value]) => `${key}=${encodeURIComponent(value)}`).join('&');
  // Authorization stays free for a reverse proxy that asks for a password.
  const headers = login.token ? { 'Quorate-Token': login.token } : undefined;
  const response = await fetch(`api/${name}${query && '?'}${query}`, { method, body, headers, signal, cache: 'no-store' }).catch((cause) => {
    throw new Error('The server is not responding' + (method === 'GET' ? '' : ', so the change may or may not have been applied'), { cause });
  });
  if (response.ok) return response;
  throw new Refused(response.status, await response.text().then(parse).catch(() => ({})));
}

/** Parses JSON. An integer that a number would round, such as a zxid after a restore, stays a string. */
export const parse = (text) => JSON.parse(text, (_, value, /** @type {any} */ context = {}) => (typeof value === 'number' && value > Number.MAX_SAFE_INTEGER && context.source) || value);

/** @param {string} name @param {Record<string, any>} [params] @param {AbortSignal} [signal] */
export const get = async (name, params, signal) => parse(await (await send('GET', name, params, { signal })).text());

/** Yields the name and data of each server-sent event, and an empty pair for a keepalive. `EventSource` cannot send the token. */
export async function* events(params, signal) {
  const body = /** @type {ReadableStream} */ ((await send('GET', 'live', params, { signal })).body);
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let held = '';
  for (let chunk; !(chunk = await reader.read()).done;) {
    const messages = (held + chunk.value).split('\n\n');
    held = messages.pop() ?? '';
    for (const message of messages) {
      const found = /^event: (.*)\ndata: (.*)$/s.exec(message);
      yield found ? [found[1], parse(found[2])] : [];
    }
  }
}
