/** Long lists: one that is shown page by page, and a virtual one. */
import { h } from './dom.js';
import { count } from './show.js';

/** Rows drawn above and below the visible ones. */
const MARGIN = 8;
const PAGE_ROWS = 50;

export class Pager {
  /** @param {() => void} onTurn draws the list again */
  constructor(onTurn) {
    this.onTurn = onTurn;
    this.page = 0;
    this.filter = '';
  }

  /** Another filter begins at the first page. @template T @param {T[]} items @returns {[T[], HTMLElement | false]} one page, and the buttons for the others */
  cut(items, filter = '') {
    const last = Math.max(0, Math.ceil(items.length / PAGE_ROWS) - 1);
    Object.assign(this, { filter, page: filter === this.filter ? Math.max(0, Math.min(this.page, last)) : 0 });
    const first = this.page * PAGE_ROWS;
    const shown = items.slice(first, first + PAGE_ROWS);
    /** @param {string} label @param {number} step @param {boolean} disabled */
    const turn = (label, step, disabled) => h('button', {
      type: 'button', disabled, click: () => {
        this.page += step;
        this.onTurn();
      },
    }, label);
    return [shown, last > 0 && h('p', { class: 'actions' }, turn('Previous', -1, this.page === 0), turn('Next', 1, this.page === last),
      `${count(first + 1)} to ${count(first + shown.length)} of ${count(items.length)}`)];
  }
}

/** A virtual list has DOM elements only for the visible rows. All rows have the same height. */
export class VirtualList {
  /**
   * @param {HTMLElement} scroller the scroll container; its children are replaced
   * @param {number} rowHeight in pixels, as in the style sheet
   * @param {(index: number) => HTMLElement} draw
   */
  constructor(scroller, rowHeight, draw) {
    this.scroller = scroller;
    this.rowHeight = rowHeight;
    this.draw = draw;
    this.count = 0;
    /** @type {Map<number, HTMLElement>} */
    this.drawn = new Map();
    this.space = document.createElement('div');
    this.space.className = 'list-space';
    this.space.setAttribute('role', 'presentation');
    scroller.replaceChildren(this.space);
    scroller.addEventListener('scroll', () => this.update(), { passive: true });
    this.observer = new ResizeObserver(() => this.update());
    this.observer.observe(scroller);
  }

  /** Redraws the rows. Those that are unchanged keep their elements, so that a click on them is not lost. @param {number} count */
  reset(count) {
    this.count = count;
    this.space.style.height = `${count * this.rowHeight}px`;
    for (const [index, old] of this.drawn) {
      const row = index < count ? this.place(index) : old;
      if (!row.isEqualNode(old)) {
        old.replaceWith(row);
        this.drawn.set(index, row);
      }
    }
    this.update();
  }

  /** @param {number} index @returns {HTMLElement} */
  place(index) {
    const row = this.draw(index);
    row.style.top = `${index * this.rowHeight}px`;
    return row;
  }

  /** Draws the rows that have come into view, and removes those that have left it. */
  update() {
    const top = this.scroller.scrollTop;
    const first = Math.max(0, Math.floor(top / this.rowHeight) - MARGIN);
    const last = Math.min(this.count - 1, Math.ceil((top + this.scroller.clientHeight) / this.rowHeight) + MARGIN);
    for (const [index, row] of this.drawn) {
      if (index < first || index > last) {
        row.remove();
        this.drawn.delete(index);
      }
    }
    for (let index = first; index <= last; index++) {
      if (!this.drawn.has(index)) {
        const row = this.place(index);
        this.drawn.set(index, row);
        // Screen readers and the Tab key follow the order of the elements.
        this.space.insertBefore(row, this.space.children[index - first] ?? null);
      }
    }
  }

  /** @param {number} index */
  scrollTo(index) {
    const top = index * this.rowHeight;
    const height = this.scroller.clientHeight;
    if (top < this.scroller.scrollTop) {
      this.scroller.scrollTop = top;
    } else if (top + this.rowHeight > this.scroller.scrollTop + height) {
      this.scroller.scrollTop = top + this.rowHeight - height;
    }
    this.update();
  }

  close() {
    this.observer.disconnect();
  }
}
