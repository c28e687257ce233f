/**
 * The history of a key. Its revisions are read backwards, each with a range at the revision before the
 * last one found. That walk ends where the key was created; a watch for deletions finds its earlier generations.
 */
import { toBase64 } from './bytes.js';
import { ApiError, UNAVAILABLE } from './api.js';
import { diffView } from './diff.js';
import { errorBox, h, patch, replace } from './dom.js';
import { Follower } from './follow.js';
import { size } from './show.js';
import { firstRevision, get, peek } from './store.js';
import { forgetTimes, timeNode } from './times.js';
import { valuePreview } from './value.js';
import { Watch } from './watch.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */
/** @typedef {{revision: number, entry: Entry | null}} Change `entry` is null for a deletion */

const STEP = 20;
const DIFF_LINES = 24;
/** A watch does not report the end of its replay, so the history counts as complete after this much silence. */
const REPLAY_MS = 500;
/** A watch that has yet to deliver a known deletion is replaced after this much silence. */
const STALL_TIMEOUT_MS = 3000;

export class History {
  /**
   * @param {Bytes} key
   * @param {AbortSignal} signal closes it
   * @param {{onOpen: (revision: number) => void, onRestore: ((entry: Entry) => void) | null}} options
   */
  constructor(key, signal, options) {
    this.key = key;
    this.signal = signal;
    this.options = options;
    this.limit = STEP;
    /** The compaction revision; 0 if there was no compaction. */
    this.first = 0;
    /** The store's revision at the last read. */
    this.revision = 0;
    /** @type {Change[]} newest first; one more than `limit` if there are older ones */
    this.changes = [];
    /** @type {number[]} in ascending order */
    this.deletions = [];
    /** @type {Map<number, Entry | null>} the key as of a revision */
    this.cache = new Map();
    /** @type {Map<string, HTMLElement>} rows are reused, so that expanded diffs stay expanded */
    this.rows = new Map();
    /** @type {Watch | null} */
    this.watch = null;
    this.list = h('ol', { class: 'timeline' });
    this.foot = h('div', {}, h('p', { class: 'quiet' }, 'Reading the history …'));
    this.element = h('div', { class: 'history' }, this.list, this.foot);
    this.follower = new Follower({
      name: 'history', element: this.element, signal, read: () => this.read(), onError: (error) => replace(this.foot, errorBox(error)),
    });
    signal.addEventListener('abort', () => this.watch?.close(), { once: true });
  }

  async read() {
    const first = await firstRevision(this.key, this.watch?.error ? 0 : this.first);
    const { entry, revision } = await peek(this.key);
    if (!this.watch || this.watch.error || first !== this.first || revision < this.revision) {
      await this.restart(first, revision);
    }
    this.revision = revision;
    this.checkDeletion(entry);
    this.changes = await this.walk(entry, revision);
    this.draw();
  }

  /** Forgets everything, because the store may have been compacted or restored. @param {number} first @param {number} revision */
  async restart(first, revision) {
    this.signal.throwIfAborted();
    this.watch?.close();
    Object.assign(this, { first, revision, changes: [], deletions: [], cache: new Map(), rows: new Map() });
    forgetTimes();
    const request = { key: toBase64(this.key), start_revision: String(Math.max(first, 1)), filters: ['NOPUT'] };
    const watch = new Watch(request, (events) => {
      events.forEach(({ kv }) => this.deletions.push(Number(kv.mod_revision)));
      this.follower.refresh();
    }, ({ error }) => this.follower.fail(error));
    this.watch = watch;
    await watch.ready;
    if (watch.error) {
      throw watch.error;
    }
  }

  /** Throws if the key was deleted since the last read, and the watch has not reported it. @param {Entry | null} current */
  checkDeletion(current) {
    const shown = this.changes[0]?.entry;
    if (shown && current?.create !== shown.create && (this.deletions.at(-1) ?? 0) < shown.mod) {
      if (this.watch && Date.now() - Math.max(this.watch.lastResponseAt, this.follower.confirmedAt) > STALL_TIMEOUT_MS) {
        this.watch.close();
        this.watch = null;
      }
      throw new ApiError('A deletion has not arrived yet.', UNAVAILABLE, '');
    }
  }

  /** @param {Entry | null} current without its value @param {number} revision of the store @returns {Promise<Change[]>} */
  async walk(current, revision) {
    const oldest = Math.max(this.first, 1);
    const cache = new Map();
    /** @type {Change[]} */
    const changes = [];
    let exists = current !== null;
    let at = current ? Math.max(current.mod, oldest) : revision;
    while (at >= oldest && changes.length <= this.limit && !this.signal.aborted) {
      /** @type {Entry | null} */
      const entry = exists ? this.cache.get(at) ?? await get(this.key, at) : null;
      const changed = entry ? entry.mod : this.deletions.filter((deletion) => deletion <= at).at(-1);
      if (changed === undefined) {
        break;
      }
      cache.set(at, entry);
      changes.push({ revision: changed, entry });
      exists = entry?.version !== 1;
      at = changed - 1;
    }
    this.cache = cache;
    return changes;
  }

  draw() {
    const { changes, limit } = this;
    /** @type {Map<string, HTMLElement>} */
    const rows = new Map();
    changes.slice(0, limit).forEach((change, i) => {
      const before = change.entry?.version === 1 ? null : changes[i + 1]?.entry ?? null;
      const id = `${change.revision} ${before?.mod}`;
      rows.set(id, this.rows.get(id) ?? this.drawChange(change, before));
    });
    this.rows = rows;
    const wanted = new Set(rows.values());
    [...this.list.children].filter((row) => !wanted.has(/** @type {HTMLElement} */ (row))).forEach((row) => row.remove());
    [...wanted].forEach((row, i) => this.list.children[i] === row || this.list.insertBefore(row, this.list.children[i] ?? null));

    const isReplayed = Date.now() - (this.watch?.lastResponseAt ?? 0) > REPLAY_MS;
    patch(this.foot, changes.length > limit ? h('button', { type: 'button', click: () => this.showOlder() }, 'Older')
      : h('p', { class: 'quiet' }, !isReplayed ? 'Looking for deletions …' : [changes.length === 0 && 'This key has no history. ',
        this.first > 0 ? `History before revision ${this.first} has been compacted.` : 'This is the complete history.']));
  }

  showOlder() {
    this.limit += STEP;
    this.follower.refresh();
  }

  /** @param {Change} change @param {Entry | null} before @returns {HTMLElement} */
  drawChange({ revision, entry }, before) {
    if (!entry) {
      return h('li', { class: 'deleted' }, h('div', { class: 'change' }, h('strong', {}, String(revision)), ' deleted', timeNode(revision)));
    }
    const { onOpen, onRestore } = this.options;
    return h('li', {},
      h('div', { class: 'change' }, h('strong', {}, String(revision)), entry.version === 1 ? ' created' : ` changed, version ${entry.version}`,
        h('span', { class: 'quiet' }, size(entry.value.length)), timeNode(revision),
        // A value that is older than the compaction can only be read at the compaction revision or later.
        h('button', { type: 'button', class: 'plain', click: () => onOpen(Math.max(revision, this.first)) }, 'Open'),
        onRestore && h('button', { type: 'button', class: 'plain', click: () => onRestore(entry) }, 'Restore')),
      before ? diffView(this.key, before.value, entry.value, { linesMax: DIFF_LINES })
        : h('p', { class: 'preview' }, valuePreview(this.key, entry.value),
          entry.version > 1 && h('span', { class: 'quiet' }, ' (the previous value has been compacted)')));
  }
}
