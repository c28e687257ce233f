/** The slider over the store's revisions, from the last compaction to the present, and a field for an exact one. */
import { isDenied } from './api.js';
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
    this.isClosed = false;
    this.control = new AbortController();
    /** @type {ReturnType<typeof setTimeout> | undefined} is set while the user slides */
    this.timer = undefined;
    this.input = h('input', { type: 'range', 'aria-label': 'Revision of the store', step: 1, disabled: true, input: () => this.onSlide() });
    this.number = h('input', {
      type: 'text', inputmode: 'numeric', autocomplete: 'off', 'aria-label': 'Revision number', placeholder: lastLabel,
      // A field that is removed with the view may still report a change.
      input: () => this.number.setCustomValidity(''), change: () => this.isClosed || this.onNumber(),
    });
    this.reset = h('a', { class: 'button absent', href: link('keys') }, lastLabel === 'now' ? 'Now' : 'Reset');
    this.element = h('div', { class: 'time' }, h('span', { class: 'quiet' }, 'Revision'), this.input, this.number, this.reset);
    new Follower({
      name: 'revision range', element: this.input, signal: this.control.signal, intervalMs: INTERVAL_MS, read: (isFull) => this.read(isFull),
      onError: (error) => {
        // A user who may not read all keys has no slider; the field and the history of each key remain.
        if (isDenied(error)) {
          this.input.classList.add('absent');
          this.control.abort();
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
      this.placeThumb();
    }
  }

  placeThumb() {
    this.input.value = this.revision > 0 ? String(this.revision) : this.input.max;
  }

  /** @param {number} revision */
  show(revision) {
    this.revision = revision;
    this.placeThumb();
    this.number.value = revision > 0 ? String(revision) : '';
    this.number.setCustomValidity('');
    this.reset.classList.toggle('absent', revision === 0);
    this.input.setAttribute('aria-valuetext', revision > 0 ? `revision ${revision}` : this.lastLabel);
  }

  /** The server decides whether the revision can be read, because the ends of the slider may be seconds old. */
  onNumber() {
    const text = this.number.value.trim();
    if (/^\d{0,15}$/.test(text)) {
      this.onChoose(Number(text));
    } else {
      this.number.setCustomValidity('A revision is a number, such as 42.');
      this.number.reportValidity();
    }
  }

  onSlide() {
    const revision = this.input.value === this.input.max ? 0 : Number(this.input.value);
    this.number.value = revision > 0 ? String(revision) : '';
    clearTimeout(this.timer);
    this.timer = setTimeout(() => {
      this.timer = undefined;
      this.onChoose(revision);
    }, SLIDING_MS);
  }

  close() {
    this.isClosed = true;
    clearTimeout(this.timer);
    this.control.abort();
  }
}
