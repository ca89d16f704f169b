// The space-time diagram of this server's recording, in a frame with an origin of its own.
import { send } from './api.js';
import { h, save } from './dom.js';
import { about, ask, set, toast } from './state.js';

/** How long rendering may take, in ms. */
const TIMEOUT = 90000;
const render = (method, at) => send(method, 'picture', { at }, { signal: AbortSignal.timeout(TIMEOUT) });

async function open(at) {
  const { server } = about();
  const shown = { view: h('p.dim', { role: 'status' }, 'Rendering …') };
  const download = () => render('GET', at).then(async (response) => save(await response.blob(), `quorate-s${server}-${at || 'now'}.html`), (error) => toast(error.message));
  ask({ title: `${at ? 'Messages around this event' : 'Messages in the last minute'}, recorded by s${server}`, look: 'diagram',
    body: () => [shown.view, h('button', { type: 'button', onclick: download }, 'Download')] });
  try {
    const { id, ago, span } = await (await render('POST', at)).json();
    const dark = Number(document.documentElement.classList.contains('dark'));
    set({ view: h('iframe', { src: `api/picture/${id}#ago=${ago}&span=${span}&dark=${dark}`, title: 'Space-time diagram' }) }, shown);
  } catch (error) {
    set({ view: h('p', { role: 'alert' }, error.message) }, shown);
  }
}

/** Returns a button that opens the diagram around a time, or else of the last minute. */
export function diagramButton(text, at = undefined) {
  const denial = !about().records ? 'Recording is off. Set quorate.record=FILE in this server’s configuration.'
    : !about().super && 'Only the super user may view a recording, because it contains all data and passwords.';
  return h('button.plain.link', { 'aria-disabled': !!denial, title: denial || 'Open a space-time diagram that shows each message as an arrow', onclick: () => (denial ? toast(denial) : open(at)) }, text);
}
