/** A time series plot with a line per member. The legend shows the values under the pointer, or else the latest. */
import { h, replace, svg } from './dom.js';

/** @typedef {{time: number, value: number | null}} Point `time` in seconds */
/** @typedef {{name: string, points: Point[]}} Series */

const WIDTH = 320;
const HEIGHT = 112;
const LEFT = 46;
const BOTTOM = 16;
const TOP = 6;
/** The line is interrupted between two samples that are further apart than this. */
const GAP_SECONDS = 16;

/** @param {number} value @returns {number} the next of 1, 2, 5, 10, ... */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].map((step) => step * power).find((step) => step >= value * 0.9999) ?? value;
}

export class Plot {
  /** @param {string} title @param {number} axisTopMin the lowest value for the top of the y axis @param {(value: number) => string} format */
  constructor(title, axisTopMin, format) {
    this.axisTopMin = axisTopMin;
    this.format = format;
    this.span = 1;
    /** @type {Series[]} */
    this.series = [];
    this.now = 0;
    /** @type {number | null} */
    this.pointer = null;
    this.drawing = svg('svg', {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: 'img', 'aria-label': title,
      pointermove: (/** @type {PointerEvent} */ event) => this.point(event),
      pointerleave: () => {
        this.pointer = null;
        this.draw();
      },
    });
    this.legend = h('div', { class: 'legend' });
    this.element = h('figure', { class: 'plot' }, h('figcaption', {}, title), this.drawing, this.legend);
  }

  /** @param {Series[]} series @param {number} now in seconds @param {number} span seconds that are shown */
  update(series, now, span) {
    this.series = series;
    this.span = span;
    this.now = now;
    this.draw();
  }

  /** @param {PointerEvent} event */
  point(event) {
    const box = this.drawing.getBoundingClientRect();
    const x = (event.clientX - box.left) * WIDTH / box.width;
    this.pointer = Math.min(this.now, this.now - this.span + (x - LEFT) / (WIDTH - LEFT) * this.span);
    this.draw();
  }

  /** @param {number} time */
  x(time) {
    return LEFT + (time - this.now + this.span) / this.span * (WIDTH - LEFT);
  }

  draw() {
    const values = this.series.flatMap(({ points }) => points.map(({ value }) => value ?? 0));
    const top = roundUp(Math.max(...values, this.axisTopMin));
    const y = (/** @type {number} */ value) => HEIGHT - BOTTOM - value / top * (HEIGHT - BOTTOM - TOP);
    const grid = [0, top / 2, top].map((value) => [
      svg('line', { x1: LEFT, x2: WIDTH, y1: y(value), y2: y(value), class: value === 0 ? 'axis' : 'grid' }),
      svg('text', { x: LEFT - 6, y: y(value) + 3.5, 'text-anchor': 'end' }, value === 0 ? '0' : this.format(value)),
    ]);
    const lines = this.series.map(({ points }, i) => {
      let path = '';
      let last = -Infinity;
      for (const { time, value } of points) {
        if (value !== null && time >= this.now - this.span) {
          path += `${time - last > GAP_SECONDS ? 'M' : 'L'}${this.x(time).toFixed(1)} ${y(value).toFixed(1)}`;
          last = time;
        }
      }
      return svg('path', { d: path, class: `line series-${i % 6}` });
    });
    replace(this.drawing, grid, lines,
      this.pointer !== null && svg('line', { x1: this.x(this.pointer), x2: this.x(this.pointer), y1: TOP, y2: HEIGHT - BOTTOM, class: 'pointer' }),
      svg('text', { x: LEFT, y: HEIGHT - 3 }, `−${Math.round(this.span / 60)} min`),
      svg('text', { x: WIDTH, y: HEIGHT - 3, 'text-anchor': 'end' }, 'now'));
    replace(this.legend, this.series.map(({ name, points }, i) => {
      const { value } = this.nearest(points) ?? { value: null };
      return h('span', {}, svg('svg', { viewBox: '0 0 12 4', 'aria-hidden': 'true' }, svg('line', { x1: 0, x2: 12, y1: 2, y2: 2, class: `line series-${i % 6}` })),
        `${name} `, h('b', {}, value === null ? '–' : this.format(value)));
    }));
  }

  /** @param {Point[]} points @returns {Point | undefined} the one at the pointer or the present, if there is a reading near that time */
  nearest(points) {
    const time = this.pointer ?? this.now;
    return points.filter((point) => Math.abs(point.time - time) <= GAP_SECONDS)
      .sort((a, b) => Math.abs(a.time - time) - Math.abs(b.time - time))[0];
  }
}
