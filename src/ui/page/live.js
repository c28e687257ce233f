/** Changes below a prefix as they happen, or from a past revision on: the newest first, so many and no more. */
import { fromBase64, prefixEnd, toBase64 } from './bytes.js';
import { Refusal, watch } from './api.js';
import { errorBox, h, replace } from './dom.js';
import { VirtualList } from './list.js';
import { link } from './route.js';
import { count, keyNodes, keyText, parseTyped, previewNodes, size } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{time: string, revision: number, kind: 'created' | 'changed' | 'deleted', key: Bytes, value: Bytes, size: number}} Change */

const KEPT_MAX = 5000;
const VALUE_KEPT = 200;
const ROW_HEIGHT = 26;
const DRAW_MS = 150;
const RETRY_MS = 2000;

export class LiveView {
  /** @param {HTMLElement} element */
  constructor(element) {
    /** @type {Change[]} oldest first */
    this.changes = [];
    /** @type {Change[]} newest first, those that the filter lets through */
    this.shown = [];
    this.seen = 0;
    this.drawnAt = 0;
    this.isPaused = false;
    this.isWatching = false;
    this.control = new AbortController();
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;

    const restart = () => this.start();
    this.prefix = h('input', { type: 'text', id: 'search', spellcheck: false, autocomplete: 'off', placeholder: 'All keys, or a prefix', 'aria-label': 'Below the prefix', change: restart });
    this.from = h('input', { type: 'text', inputmode: 'numeric', size: 9, placeholder: 'now', 'aria-label': 'From revision', change: restart });
    this.filter = h('input', { type: 'text', spellcheck: false, autocomplete: 'off', placeholder: 'Filter by text …', 'aria-label': 'Only keys and values with this text', input: () => this.draw() });
    this.kind = h('select', { 'aria-label': 'Kind of change', change: () => this.draw() },
      ['all changes', 'created', 'changed', 'deleted'].map((kind) => h('option', {}, kind)));
    this.pause = h('button', { type: 'button', 'aria-pressed': 'false', click: () => this.togglePause() }, 'Pause');
    this.state = h('p', { class: 'quiet state', role: 'status' });
    this.listElement = h('div', { class: 'live', tabindex: 0, role: 'region', 'aria-label': 'Changes' });
    replace(element, h('div', { class: 'live-page' },
      h('div', { class: 'bar' }, this.prefix, h('label', { class: 'inline' }, 'from revision ', this.from), this.filter, this.kind, this.pause,
        h('button', { type: 'button', click: () => this.clear() }, 'Clear')),
      this.state, this.listElement));
    this.list = new VirtualList(this.listElement, ROW_HEIGHT, (index) => this.drawRow(index));
  }

  /** @param {import('./route.js').Route} route */
  update(route) {
    this.prefix.value = keyText(route.key);
    this.start();
  }

  start() {
    this.isWatching = false;
    this.clear();
    const prefix = parseTyped(this.prefix.value);
    const revision = Number(this.from.value.trim() || 0);
    if (prefix === null || !Number.isSafeInteger(revision) || revision < 0) {
      replace(this.state, prefix === null ? 'A backslash starts an escape sequence, as in \\n, \\xff or \\\\.' : 'A revision is a number, such as 42.');
      return;
    }
    this.control.abort();
    this.control = new AbortController();
    void this.run(prefix, revision, this.control.signal);
  }

  /** Watches, and again from where it was after a lost connection. @param {Bytes} prefix @param {number} next @param {AbortSignal} signal */
  async run(prefix, next, signal) {
    while (!signal.aborted) {
      try {
        const create = { key: toBase64(prefix || '\0'), range_end: toBase64(prefixEnd(prefix)), start_revision: String(next) };
        for await (const answer of watch(create, signal)) {
          if (answer.compact_revision) {
            next = Number(answer.compact_revision);
            break;
          }
          if (answer.canceled) {
            throw new Refusal(answer.cancel_reason || 'The server canceled the watch.', 7);
          }
          this.isWatching = true;
          next = next || Number(answer.header.revision) + 1;
          for (const event of answer.events ?? []) {
            this.add(event);
            next = Number(event.kv.mod_revision) + 1;
          }
          this.drawSoon();
        }
      } catch (error) {
        if (signal.aborted) {
          return;
        }
        replace(this.state, errorBox(error));
        if (!(error instanceof Refusal) || error.code !== 14) {
          return;
        }
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  /** @param {import('./api.js').EventMessage} event */
  add({ type, kv }) {
    const value = fromBase64(kv.value);
    this.changes.push({
      time: new Date().toLocaleTimeString('en-GB'), revision: Number(kv.mod_revision),
      kind: type === 'DELETE' ? 'deleted' : kv.version === '1' ? 'created' : 'changed',
      key: fromBase64(kv.key), value: value.slice(0, VALUE_KEPT), size: value.length,
    });
    this.seen++;
    // In steps, since each removal moves all that stay.
    if (this.changes.length > KEPT_MAX * 1.2) {
      this.changes.splice(0, this.changes.length - KEPT_MAX);
    }
  }

  drawSoon() {
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      if (!this.isPaused) {
        this.draw();
      } else {
        this.drawState();
      }
    }, DRAW_MS);
  }

  draw() {
    const text = this.filter.value;
    const kind = this.kind.value;
    this.shown = this.changes.filter((change) => (this.kind.selectedIndex === 0 || change.kind === kind) &&
      (text === '' || keyText(change.key).includes(text) || keyText(change.value).includes(text))).reverse();
    this.list.reset(this.shown.length);
    this.drawnAt = this.seen;
    this.drawState();
  }

  drawState() {
    const kept = this.changes.length < this.seen ? `, the last ${count(this.changes.length)} are kept` : '';
    this.state.textContent = this.isPaused ? `Paused; ${count(this.seen - this.drawnAt)} changes since.`
      : !this.isWatching ? 'Connecting …' : this.seen === 0 ? 'Waiting for changes.' : `${count(this.seen)} ${this.seen === 1 ? 'change' : 'changes'}${kept}.`;
  }

  /** @param {number} index @returns {HTMLElement} */
  drawRow(index) {
    const { time, revision, kind, key, value, size: bytes } = this.shown[index];
    // The value that a deletion took is that of the revision before.
    const href = link('keys', key, kind === 'deleted' ? revision - 1 : revision);
    return h('a', { class: `live-row ${kind}`, href, title: keyText(key) },
      h('span', { class: 'when' }, time), h('span', { class: 'revision' }, String(revision)), h('span', { class: 'kind' }, kind),
      h('span', { class: 'name' }, keyNodes(key)), h('span', { class: 'preview' }, previewNodes(value, VALUE_KEPT - 1)),
      h('span', { class: 'size' }, kind === 'deleted' ? '' : size(bytes)));
  }

  togglePause() {
    this.isPaused = !this.isPaused;
    this.pause.setAttribute('aria-pressed', String(this.isPaused));
    this.pause.textContent = this.isPaused ? 'Resume' : 'Pause';
    this.draw();
  }

  clear() {
    this.changes = [];
    this.seen = 0;
    this.draw();
  }

  close() {
    clearTimeout(this.timer);
    this.control.abort();
    this.list.close();
  }
}
