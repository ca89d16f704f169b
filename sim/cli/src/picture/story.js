// The story of a simulated run: charts of the whole run above the diagram, and its summary in the side panel.
(function () {
  const AXIS = 18, BAND = 15, FAULT = 13, CHART = 42, GAP = 4, RIGHT = 10;
  // The zoom, in pixels per ms, at which single messages can be read.
  const MESSAGE_ZOOM = 40;
  const duration = (ms) => (ms < 1000 ? Math.round(ms) + ' ms' : (ms / 1000).toFixed(1) + ' s');
  const reasonOf = (outage) => (outage.reason === 'no-connection' ? 'no client connected' : outage.reason.replace('-', ' '));

  // Returns the smallest of 1, 2, 5, 10, 20 and so on that is at least `value`.
  function roundUp(value) {
    const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
    return [1, 2, 5, 10].find((step) => step * power >= value) * power;
  }

  // Puts each fault on the first line that has room for its bar and its label.
  function faultBars(story, x, measure) {
    const isFew = story.faults.length <= 12, ends = new Array(isFew ? 5 : 3).fill(-Infinity);
    return story.faults.map((fault) => {
      const from = x(fault.at_ms), to = Math.max(x(fault.until_ms ?? fault.at_ms), from + 2);
      const free = ends.findIndex((end) => end <= from);
      const line = free < 0 ? ends.indexOf(Math.min(...ends)) : free;
      const labelled = free >= 0 && isFew;
      ends[line] = Math.max(ends[line], to, labelled ? from + measure(fault.text) + 10 : 0);
      return { fault, from, to, line, labelled };
    });
  }

  Q.storyCharts = function (app) {
    const { v, m } = app, { story, timeline } = m.about;
    const canvas = /** @type {HTMLCanvasElement} */ (document.getElementById('story')), c = canvas.getContext('2d'), tip = document.getElementById('tip');
    const start = m.start / 1000, end = m.end / 1000, step = timeline.interval_ms;
    let width = 0, targets = [], drag = null;
    const x = (ms) => Q.LEFT + Math.min(1, Math.max(0, (ms - start) / Math.max(end - start, 1))) * (width - Q.LEFT - RIGHT);
    const timeAt = (px) => Math.min(end, Math.max(start, start + (px - Q.LEFT) / (width - Q.LEFT - RIGHT) * (end - start)));

    function text(words, px, py, colour, align) {
      c.fillStyle = colour;
      c.textAlign = align || 'left';
      c.fillText(words, px, py);
    }
    function box(from, to, top, height, colour, alpha) {
      c.globalAlpha = alpha || 1;
      c.fillStyle = colour;
      c.fillRect(from, top, Math.max(to - from, 1), height);
      c.globalAlpha = 1;
    }
    // Draws a bar with the first of `labels` that fits into it.
    function band(from, to, top, colour, labels, ink) {
      box(from, to, top, BAND, colour);
      const label = labels.find((words) => c.measureText(words).width + 8 <= to - from);
      if (label) text(label, from + 4, top + BAND / 2 + 1, ink);
    }
    const describe = (from, to, top, height, words, at) => targets.push({ from, to, top, height, words, at });

    function drawAxis(height) {
      const every = roundUp((end - start) / Math.max((width - Q.LEFT) / 90, 1));
      for (let ms = Math.ceil(start / every) * every; ms <= end; ms += every) {
        box(x(ms), x(ms), AXIS - 4, height, v.colours.line, 0.4);
        if (x(ms) < width - 30) text(every < 1000 ? ms + ' ms' : ms / 1000 + ' s', x(ms), 8, v.colours.dim, 'center');
      }
    }

    function drawLeaders(top) {
      for (const leader of story.leaders) {
        const from = x(leader.from_ms), to = x(leader.until_ms ?? end), name = `${leader.server}, epoch ${leader.epoch}`;
        band(from, to - 1, top, v.colours.roles.leading, [name, leader.server], v.colours.text);
        describe(from, to, top, BAND, `${name}: leads from ${duration(leader.from_ms)}`, leader.from_ms);
      }
    }

    function drawFaults(top, bars) {
      for (const { fault, from, to, line, labelled } of bars) {
        const y = top + line * FAULT, lasts = fault.until_ms === null ? '' : ' for ' + duration(fault.until_ms - fault.at_ms);
        box(from, to, y, FAULT - 1, v.colours.fault, 0.2);
        box(from, from + 2, y, FAULT - 1, v.colours.fault);
        const fits = from + c.measureText(fault.text).width + 5 < width;
        if (labelled) text(fault.text, fits ? from + 5 : from - 3, y + FAULT / 2, v.colours.text, fits ? 'left' : 'right');
        describe(from, to, y, FAULT, `${fault.text} at ${duration(fault.at_ms)}${lasts}`, fault.at_ms);
      }
    }

    function drawAvailability(top) {
      const C = v.colours;
      if (story.leaders.length) box(x(story.leaders[0].from_ms), x(end), top, BAND, C.ok);
      for (const outage of story.outages) {
        const from = x(outage.from_ms), to = x(outage.from_ms + outage.length_ms), length = duration(outage.length_ms);
        const words = `outage of ${length}: ${reasonOf(outage)}`;
        band(from, to, top, C.red, [words, 'outage ' + length, length], C.bg);
        box(from, to, top + BAND, 2 * (CHART + GAP), C.red, 0.07);
        describe(from, to, top, BAND, words + (outage.after ? ' after ' + outage.after : ''), outage.from_ms);
      }
    }

    // Draws one column per interval. `layers` gives each layer's name, colour and value; later ones are drawn in front.
    function drawChart(top, layers, scale, maximumText, words) {
      const most = roundUp(Math.max(0, ...timeline.intervals.map(layers[0][2])));
      box(Q.LEFT, width - RIGHT, top + CHART - 1, 1, v.colours.line);
      timeline.intervals.forEach((interval, i) => {
        const from = x(i * step), to = x((i + 1) * step);
        for (const [, colour, value] of layers) {
          const height = value(interval) > 0 ? Math.max(1, scale(value(interval)) / scale(most) * (CHART - 2)) : 0;
          box(from, to - (to - from > 3 ? 1 : 0), top + CHART - 1 - height, height, colour);
        }
        describe(from, to, top, CHART, `${duration(i * step)}, for ${duration(step)}: ${words(interval)}`);
      });
      c.font = Q.SMALL;
      if (timeline.intervals.length) text(maximumText(most), 10, top + 20, v.colours.dim);
      let left = 10;
      for (const [name, colour] of layers) {
        box(left, left + 6, top + 29, 6, colour);
        text(name, left + 9, top + 33, v.colours.dim);
        left += c.measureText(name).width + 17;
      }
      c.font = Q.FONT;
      if (!timeline.intervals.length) text('no client requests', Q.LEFT + 4, top + CHART / 2, v.colours.dim);
    }

    function drawReplies(top) {
      const rate = (count) => count * 1000 / step;
      const layers = [['reads', v.colours.faint, (i) => rate(i.reads + i.writes)], ['writes', v.colours.classes[2], (i) => rate(i.writes)]];
      drawChart(top, layers, (n) => n, (most) => `0 to ${most}/s`, (i) => `${i.reads} reads and ${i.writes} writes answered, ${i.unanswered} writes unanswered`);
    }

    function drawLatency(top) {
      // A reply within the same ms still gets a visible column.
      const shown = (i, ms) => (i.writes ? Math.max(ms, 0.5) : 0), mean = (i) => i.total_latency_ms / i.writes;
      const layers = [['max', v.colours.epochs[1][0], (i) => shown(i, i.max_latency_ms)], ['mean', v.colours.classes[3], (i) => shown(i, mean(i))]];
      const words = (i) => (i.writes ? `write latency ${duration(mean(i))} (mean), ${duration(i.max_latency_ms)} (max)` : 'no writes answered');
      drawChart(top, layers, Math.log1p, (most) => `0 to ${duration(most)} (log)`, words);
    }

    function draw() {
      if (canvas.hidden) return;
      width = canvas.clientWidth;
      c.font = Q.FONT;
      const bars = faultBars(story, x, (words) => c.measureText(words).width);
      const faultLines = bars.reduce((lines, bar) => Math.max(lines, bar.line + 1), 1);
      /** @type {[string, number, (top: number) => void][]} */
      const rows = [
        ['leader', BAND, drawLeaders],
        ['faults', faultLines * FAULT, (top) => drawFaults(top, bars)],
        ['availability', BAND, drawAvailability],
        ['replies', CHART, drawReplies],
        ['write latency', CHART, drawLatency],
      ];
      const height = rows.reduce((sum, row) => sum + row[1] + GAP, AXIS);
      canvas.style.height = height + 'px';
      canvas.width = Math.round(width * v.dpr);
      canvas.height = Math.round(height * v.dpr);
      c.setTransform(v.dpr, 0, 0, v.dpr, 0, 0);
      c.font = Q.FONT;
      c.textBaseline = 'middle';
      targets = [];
      drawAxis(height);
      let top = AXIS;
      for (const [name, rowHeight, drawRow] of rows) {
        text(name, 10, top + 7, v.colours.text);
        drawRow(top);
        top += rowHeight + GAP;
      }
      if (m.violation) box(x(m.violation.at / 1000) - 1, x(m.violation.at / 1000) + 1.5, AXIS - 4, height, v.colours.red);
      if (drag) box(Math.min(drag.from, drag.to), Math.max(drag.from, drag.to), 0, height, v.colours.select, 0.2);
    }

    const targetAt = (ev) => targets.findLast((t) => ev.offsetX >= t.from - 1 && ev.offsetX <= t.to + 1 && ev.offsetY >= t.top && ev.offsetY < t.top + t.height);
    canvas.addEventListener('pointerdown', (ev) => {
      if (ev.button !== 0 || ev.offsetX < Q.LEFT) return;
      drag = { from: ev.offsetX, to: ev.offsetX };
      canvas.setPointerCapture(ev.pointerId);
    });
    canvas.addEventListener('pointermove', (ev) => {
      const target = drag ? null : targetAt(ev);
      tip.hidden = !target;
      if (drag) {
        drag.to = ev.offsetX;
        draw();
      } else if (target) {
        tip.replaceChildren(Q.element('div', {}, target.words), Q.element('div', { class: 'dim' }, 'Click or drag to see the messages'));
        tip.style.left = Math.min(ev.clientX + 14, window.innerWidth - tip.offsetWidth - 8) + 'px';
        tip.style.top = ev.clientY + 18 + 'px';
      }
    });
    canvas.addEventListener('pointerleave', () => { tip.hidden = true; });
    canvas.addEventListener('pointerup', (ev) => {
      if (!drag) return;
      const from = timeAt(Math.min(drag.from, ev.offsetX)), to = timeAt(Math.max(drag.from, ev.offsetX));
      if (Math.abs(ev.offsetX - drag.from) > 4) app.showPeriod(from * 1000, to * 1000);
      else app.showMoment((targetAt(ev)?.at ?? from) * 1000, MESSAGE_ZOOM);
      drag = null;
      draw();
    });
    canvas.addEventListener('pointercancel', () => { drag = null; draw(); });
    return { draw, x };
  };

  // Returns the contents of the side panel's Story tab.
  Q.storyTab = function (app) {
    const { about } = app.m, e = Q.element;
    const sections = [['failure', about.failures], ...about.story_sections].filter(([, lines]) => lines.length).flatMap(([heading, lines]) => [e('h3', {}, heading[0].toUpperCase() + heading.slice(1)), ...lines.map((line) => e('p', { class: 'line' }, line))]);
    return [...sections, e('h3', {}, 'Reproduce this run'), e('code', {}, about.command)];
  };
})();
