// Lists that draw and request only the rows in view.
import { h } from './dom.js';
import { Component } from './preact.js';
import { know, redraw } from './store.js';

/** The height in pixels of the longest box that browsers lay out. A longer list scrolls by more than its scroll bar. */
const HEIGHT_MAX = 8e6;
/** How long after a scroll the page is drawn, which requests the new rows, in ms. */
const SCROLL_PAUSE = 120;
/** The number of rows in one response. */
export const PAGE = 100;

/** Returns what is known about the page of a route that holds row `i`. */
export const pageOf = (name, params, i, pace = 2000) => know(name, { ...params, from: i - (i % PAGE), limit: PAGE }, { pace });

/**
 * `row` returns the contents of a row. `move` selects a row, and returns false while that row is not loaded. The row `selected` is
 * scrolled into view whenever `chosen` changes. `footer` gets the first row in view.
 * @typedef {{label: string, look?: string, height: number, count: number, row: (i: number) => any, selected?: number, chosen?: any,
 *   move?: (i: number, isClick: boolean) => any, enter?: () => void, press?: (key: string, list: List) => any, footer?: (top: number) => any}} ListProps
 */

/** @extends {Component<ListProps>} */
export class List extends Component {
  /** @type {any} */
  box = null;
  top = 0;
  room = 0;
  /** The row that a key has selected, until it is loaded. */
  wanted = -1;
  revealed = null;
  timer = 0;
  /** The rows since the page was last drawn. A scroll draws only those that it brings into view. */
  drawn = new Map();
  measure = () => {
    [this.top, this.room] = [this.box.scrollTop, this.box.clientHeight];
    this.forceUpdate();
    this.timer ||= setTimeout(() => { this.timer = 0; redraw(); }, SCROLL_PAUSE);
  };
  observer = new ResizeObserver(this.measure);
  keep = (box) => { this.box = box ?? this.box; };

  componentDidMount() {
    this.observer.observe(this.box);
  }
  componentWillReceiveProps() {
    this.drawn.clear();
  }
  componentWillUnmount() {
    this.observer.disconnect();
  }
  componentDidUpdate() {
    const { selected = -1, chosen, move } = this.props;
    if (this.wanted >= 0 && move?.(this.wanted, false)) this.wanted = -1;
    if (selected < 0 || chosen === this.revealed || !this.room) return;
    this.revealed = chosen;
    this.show(selected);
  }
  /** The pixels of the list for each pixel of the scroll bar. */
  ratio() {
    const total = this.props.count * this.props.height;
    return total <= HEIGHT_MAX ? 1 : (total - this.room) / (HEIGHT_MAX - this.room);
  }
  show(i) {
    const [y, at, { height }] = [this.box.scrollTop * this.ratio(), i * this.props.height, this.props];
    if (at < y) this.box.scrollTop = at / this.ratio();
    else if (at + height > y + this.room) this.box.scrollTop = (at + height - this.room) / this.ratio();
  }
  select(i) {
    this.wanted = Math.min(Math.max(0, i), this.props.count - 1);
    this.show(this.wanted);
    redraw();
  }
  onkeydown = (event) => {
    const { count, height, selected = -1, move, enter, press } = this.props;
    if (event.target !== this.box || event.ctrlKey || event.metaKey || event.altKey) return;
    const [at, page] = [this.wanted < 0 ? selected : this.wanted, Math.max(1, Math.floor(this.room / height) - 1)];
    const to = { ArrowDown: at + 1, ArrowUp: at - 1, PageDown: at + page, PageUp: at - page, Home: 0, End: count - 1 }[event.key];
    if (to !== undefined && move) this.select(to);
    else if (event.key === 'Enter' && enter) enter();
    else if (!press?.(event.key, this)) return;
    event.preventDefault();
  };

  render() {
    const { label, look = '', height, count, row, selected, move, footer } = this.props;
    const y = this.top * this.ratio();
    const first = Math.max(0, Math.floor(y / height) - 2);
    const length = Math.max(0, Math.min(count, Math.ceil((y + this.room) / height) + 2) - first);
    const draw = (i) => h('div.vrow', {
      key: i, id: label + i, role: 'option', 'aria-selected': i === selected, 'aria-setsize': count, 'aria-posinset': i + 1,
      onclick: (event) => event.target.closest('a, button') || move?.(i, true),
    }, row(i));
    this.drawn = new Map(Array.from({ length }, (_, n) => [first + n, this.drawn.get(first + n) ?? draw(first + n)]));
    return [
      h('div.vlist' + look, {
        ref: this.keep, tabindex: 0, role: 'listbox', 'aria-label': label, 'aria-activedescendant': label + selected, style: `--row:${height}px`,
        onscroll: this.measure, onkeydown: this.onkeydown,
      }, h('div.space', { style: `height:${Math.min(count * height, HEIGHT_MAX)}px` }),
      h('div.vrows', { style: `transform:translateY(${Math.round(this.top - y + first * height)}px)` }, [...this.drawn.values()])),
      footer?.(Math.round(y / height)),
    ];
  }
}
