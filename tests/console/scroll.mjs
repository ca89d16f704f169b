// How much a frame costs while a long list scrolls. Exits with 1 below 60 frames a second, so it needs an idle machine.
//   node tests/console/scroll.mjs [CHILDREN]     900,000 if none are given
import { launch, open } from './browser.mjs';
import { Ensemble } from './servers.mjs';

const many = Number(process.argv[2] || 900000);
const FRAMES = 300;
const ensemble = await Ensemble.start(1);
const browser = await launch();
try {
  const name = (i) => 'L' + String(i).padStart(10, '0');
  await ensemble.cli('create', '/ledgers', '');
  // In parts, because a file of a million is long.
  for (let from = 0; from < many; from += 100000) {
    const znodes = Array.from({ length: Math.min(100000, many - from) }, (_, i) => ['/' + name(from + i), `ensemble=3 length=${i}`]);
    await ensemble.plant('/ledgers', Object.fromEntries(znodes));
  }
  const began = performance.now();
  const { page } = await open(browser, ensemble.url(1, '#/tree/ledgers/' + name(Math.floor(many / 2))));
  await page.locator('.branches [aria-selected=true]', { hasText: name(Math.floor(many / 2)) }).waitFor({ timeout: 60000 });
  console.log(`${many} children: the chosen one is in view after ${Math.round(performance.now() - began)} ms`);
  const cdp = await page.context().newCDPSession(page);
  await cdp.send('Performance.enable', { timeDomain: 'threadTicks' });
  const spent = async () => Object.fromEntries((await cdp.send('Performance.getMetrics')).metrics.map(({ name: key, value }) => [key, value * 1000]));
  for (const [what, step] of [['a wheel', 100], ['page by page', 700]]) {
    const before = await spent();
    const times = await page.evaluate(async ([frames, by]) => {
      const box = document.querySelector('.branches .vlist');
      const all = [];
      let last = await new Promise(requestAnimationFrame);
      for (let i = 0; i < frames; i++) {
        box.scrollTop += by;
        const now = await new Promise(requestAnimationFrame);
        all.push(now - last);
        last = now;
      }
      return all.sort((a, b) => a - b);
    }, [FRAMES, step]);
    const after = await spent();
    if (times[Math.floor(FRAMES * 0.95)] > 1000 / 55) process.exitCode = 1;
    const each = (key) => ((after[key] - before[key]) / FRAMES).toFixed(2);
    console.log(`${what}: median ${times[FRAMES / 2].toFixed(1)} ms from frame to frame, 95 % within ${times[Math.floor(FRAMES * 0.95)].toFixed(1)} ms; CPU time of the main thread ${each('TaskDuration')} ms each `
      + `(scripts ${each('ScriptDuration')}, style ${each('RecalcStyleDuration')}, layout ${each('LayoutDuration')})`);
  }
} finally {
  await browser.close();
  await ensemble.stop();
}
