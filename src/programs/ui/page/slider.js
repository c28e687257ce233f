/** The slider over the store's revisions, from the last compaction to the present. */
import { PERMISSION_DENIED, Refusal } from './api.js';
import { h } from './dom.js';
import { Follower } from './follow.js';
import { link } from './route.js';
import { firstRevision, readPosition } from './store.js';

const INTERVAL_MS = 2000;
const SLIDING_MS = 200;

export class Slider {
  /** @param {string} lastLabel names the right end @param {(revision: number) => void} onChoose 0 is the right end */
  constructor(lastLabel, onChoose) {
    this.lastLabel = lastLabel;
    this.onChoose = onChoose;
    this.revision = 0;
    this.first = 0;
    this.control = new AbortController();
    /** @type {ReturnType<typeof setTimeout> | undefined} is set while the user slides */
    this.timer = undefined;
    this.input = h('input', { type: 'range', 'aria-label': 'Revision of the store', step: 1, disabled: true, input: () => this.onSlide() });
    this.number = h('output', {}, lastLabel);
    this.reset = h('a', { class: 'button absent', href: link('keys') }, lastLabel === 'now' ? 'Now' : 'Reset');
    this.element = h('div', { class: 'time' }, h('span', { class: 'quiet' }, 'Revision'), this.input, this.number, this.reset);
    new Follower({
      name: 'revision range', element: this.input, signal: this.control.signal, intervalMs: INTERVAL_MS, read: (isFull) => this.read(isFull),
      onError: (error) => {
        // A user who may not read all keys has no slider; the history of each key remains.
        if (error instanceof Refusal && error.code === PERMISSION_DENIED) {
          this.input.classList.add('absent');
          this.close();
        }
      },
    });
  }

  /** @param {boolean} isFull */
  async read(isFull) {
    const { revision } = await readPosition('');
    this.first = await firstRevision('\0', isFull ? 0 : this.first);
    if (this.timer === undefined && !this.input.matches(':active')) {
      Object.assign(this.input, { max: String(Math.max(revision, this.first)), min: String(Math.max(this.first, 1)), disabled: false });
      this.show(this.revision);
    }
  }

  /** @param {number} revision */
  show(revision) {
    this.revision = revision;
    this.input.value = revision > 0 ? String(revision) : this.input.max;
    this.number.textContent = revision > 0 ? String(revision) : this.lastLabel;
    this.reset.classList.toggle('absent', revision === 0);
    this.input.setAttribute('aria-valuetext', revision > 0 ? `revision ${revision}` : this.lastLabel);
  }

  onSlide() {
    const revision = this.input.value === this.input.max ? 0 : Number(this.input.value);
    this.number.textContent = revision > 0 ? String(revision) : this.lastLabel;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => {
      this.timer = undefined;
      this.onChoose(revision);
    }, SLIDING_MS);
  }

  close() {
    clearTimeout(this.timer);
    this.control.abort();
  }
}
