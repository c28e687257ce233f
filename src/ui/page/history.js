/**
 * What has become of a key. Its revisions are read backwards, each a range at the revision before the
 * last one found. Such a walk ends where the key was created; a watch for deletions since the first
 * revision that the server has finds the lives before, and stays for those to come.
 */
import { fromBase64, toBase64 } from './bytes.js';
import { Refusal, watch } from './api.js';
import { diffView } from './diff.js';
import { errorBox, h, replace } from './dom.js';
import { previewNodes, size } from './show.js';
import { get, toEntry } from './store.js';
import { timeOf } from './times.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */

/** @param {number} revision @returns {HTMLElement} empty until its time is known */
function timeNode(revision) {
  const node = h('time', { class: 'quiet' });
  void timeOf(revision).then((time) => {
    if (time) {
      node.setAttribute('datetime', time.toISOString());
      node.textContent = time.toLocaleString('sv-SE'); // 2026-12-23 10:41:07, in local time
    }
  });
  return node;
}

const STEPS = 20;
const DIFF_LINES = 24;

export class History {
  /**
   * @param {Bytes} key
   * @param {{onOpen: (revision: number) => void, onRestore: ((entry: Entry) => void) | null}} options
   */
  constructor(key, options) {
    this.key = key;
    this.options = options;
    /** @type {Map<number, Entry | null>} by revision; null is a deletion */
    this.changes = new Map();
    /** @type {Set<number>} revisions whose value is still to be read */
    this.ahead = new Set([0]);
    this.first = 0;
    this.isReading = false;
    this.control = new AbortController();
    this.list = h('ol', { class: 'timeline' });
    this.foot = h('div', {});
    this.element = h('div', {}, this.list, this.foot);
    void this.read();
    void this.findDeletions(1);
  }

  /** Reads the next revisions, newest first. */
  async read() {
    if (this.isReading) {
      return;
    }
    this.isReading = true;
    try {
      for (let step = 0; step < STEPS && this.ahead.size > 0 && !this.control.signal.aborted; step++) {
        const revision = this.ahead.has(0) ? 0 : Math.max(...this.ahead);
        this.ahead.delete(revision);
        const entry = revision > 0 && revision < this.first ? null : await get(this.key, revision);
        if (entry && !this.changes.has(entry.mod)) {
          this.changes.set(entry.mod, entry);
          if (entry.version > 1) {
            this.ahead.add(entry.mod - 1);
          }
        }
      }
      this.draw();
    } catch (error) {
      if (error instanceof Refusal && /compacted/.test(error.message)) {
        this.ahead.clear();
        this.draw();
      } else {
        replace(this.foot, errorBox(error));
      }
    }
    this.isReading = false;
  }

  /** @param {number} revision */
  async findDeletions(revision) {
    const create = { key: toBase64(this.key), start_revision: String(revision), filters: ['NOPUT'] };
    try {
      for await (const answer of watch(create, this.control.signal)) {
        if (answer.compact_revision) {
          this.first = Number(answer.compact_revision);
          this.draw();
          return void this.findDeletions(this.first);
        }
        for (const event of answer.events ?? []) {
          const deleted = Number(event.kv.mod_revision);
          this.changes.set(deleted, null);
          this.ahead.add(deleted - 1);
        }
        if (answer.events) {
          await this.read();
        }
      }
    } catch (error) {
      if (!this.control.signal.aborted) {
        replace(this.foot, errorBox(error));
      }
    }
  }

  /** Reads what is new since. */
  refresh() {
    this.ahead.add(0);
    void this.read();
  }

  draw() {
    const revisions = [...this.changes.keys()].sort((a, b) => b - a);
    replace(this.list, revisions.map((revision, i) => this.drawChange(revision, this.changes.get(revisions[i + 1]) ?? null)));
    replace(this.foot, this.ahead.size > 0
      ? h('button', { type: 'button', click: () => this.read() }, 'Older')
      : h('p', { class: 'quiet' }, revisions.length === 0 ? 'This key has no history. ' : '',
        this.first > 0 ? `History before revision ${this.first} has been compacted.` : 'This is the complete history.'));
  }

  /** @param {number} revision @param {Entry | null} before @returns {HTMLElement} */
  drawChange(revision, before) {
    const entry = this.changes.get(revision);
    if (!entry) {
      return h('li', { class: 'deleted' }, h('div', { class: 'change' }, h('strong', {}, String(revision)), ' deleted', timeNode(revision)));
    }
    const { onRestore } = this.options;
    const isKnown = entry.version === 1 || before !== null;
    return h('li', {},
      h('div', { class: 'change' }, h('strong', {}, String(revision)), entry.version === 1 ? ' created' : ` changed, version ${entry.version}`,
        h('span', { class: 'quiet' }, size(entry.value.length)), timeNode(revision),
        h('button', { type: 'button', class: 'plain', click: () => this.options.onOpen(revision) }, 'Open'),
        onRestore && h('button', { type: 'button', class: 'plain', click: () => onRestore(entry) }, 'Restore')),
      entry.version > 1 && before ? diffView(before.value, entry.value, DIFF_LINES)
        : h('p', { class: 'preview' }, previewNodes(entry.value, 200), !isKnown && h('span', { class: 'quiet' }, ' (the previous value is not loaded yet, or was compacted)')));
  }

  close() {
    this.control.abort();
  }
}

/**
 * Tells of each later change of a key.
 * @param {Bytes} key @param {number} revision the first of interest @param {AbortSignal} signal
 * @param {(entry: Entry, isDeleted: boolean) => void} onChange
 */
export async function follow(key, revision, signal, onChange) {
  for await (const answer of watch({ key: toBase64(key), start_revision: String(revision) }, signal)) {
    const event = answer.events?.at(-1);
    if (event && fromBase64(event.kv.key) === key) {
      onChange(toEntry(event.kv), event.type === 'DELETE');
    }
  }
}
