/**
 * The changes in a range of keys, in order, with every gap reported.
 *
 * A watch delivers the changes, and is resumed at the next revision when it ends. Because a watch can
 * also fall silent, check() looks in the store for evidence of a change that has not arrived.
 */
import { ApiError, UNAVAILABLE } from './api.js';
import { END } from './bytes.js';
import { countRange, encodeRange, get, isCompacted, isFuture, range, readPosition, toEntry } from './store.js';
import { forgetTimes } from './times.js';
import { Watch } from './watch.js';

/** @typedef {import('./store.js').Entry} Entry */
/**
 * @typedef {object} FeedListener
 * @property {(entry: Entry, isDeleted: boolean, isReplayed: boolean) => void} onChange
 * @property {(from: number, to: number) => void} onGap changes in these revisions were compacted before they were read
 * @property {() => void} onRestore the changes so far belong to a history that the store no longer has
 * @property {(watch: Watch) => void} onEnd the watch has ended; the next check() resumes it
 */

/** A watch that has yet to deliver a known change is replaced after this much silence. The time doubles, so that a slow replay can finish. */
const STALL_TIMEOUT_MS = 3000;
/** The store is searched for missed changes after this much silence, and at most this often. */
const AUDIT_MS = 2000;
/** Upstream etcd reads every value to filter by revision. A silent watch of a larger range is renewed instead. */
const AUDIT_KEYS_MAX = 5000;
const RENEW_FACTOR = 10;
/** A replay counts as in progress for this long after its latest change. */
const REPLAYING_MS = 300;

export class Feed {
  /** @param {import('./bytes.js').KeyRange} keys @param {number} from the first revision; 0 for the next one @param {FeedListener} listener */
  constructor(keys, from, listener) {
    this.keys = keys;
    this.listener = listener;
    /** The first revision that has not been delivered. */
    this.next = from;
    /** The range is known to have a change at or after this revision. */
    this.awaitedRevision = 0;
    /** Changes up to this revision happened before the watch could deliver them. */
    this.replayedUntil = 0;
    /** When such a change last arrived. */
    this.replayedAt = 0;
    this.stallTimeoutMs = STALL_TIMEOUT_MS;
    this.position = { cluster: '', revision: 0 };
    /** @type {Entry | null} the last put that was delivered */
    this.lastPut = null;
    /** @type {{revision: number, count: number, at: number} | null} */
    this.audited = null;
    /** @type {Watch | null} */
    this.watch = null;
    this.isClosed = false;
  }

  /** Resumes the watch if necessary. Throws unless every change that is known to exist has been delivered. */
  async check() {
    const position = await readPosition(this.keys.start);
    const isBehind = this.next <= this.awaitedRevision;
    // A change that the previous check saw in the store, and that arrives only now, is too late for its arrival time to count.
    this.replayedUntil = this.position.revision;
    if (await this.isRestored(position)) {
      this.watch?.close();
      Object.assign(this, { watch: null, next: 0, awaitedRevision: 0, lastPut: null, audited: null });
      this.listener.onRestore();
    }
    this.position = position;
    this.next ||= position.revision + 1;
    if (isBehind) {
      this.dropIfSilent(this.stallTimeoutMs);
    }
    if (!this.watch || this.watch.error) {
      await this.resume();
    }
    if (this.next <= this.awaitedRevision || Date.now() - this.replayedAt < REPLAYING_MS) {
      throw new ApiError('Some changes have not arrived yet.', UNAVAILABLE, '');
    }
    if (this.keys.start === '' && this.keys.end === END) {
      // Every revision after the first changes some key.
      this.awaitedRevision = position.revision > 1 ? position.revision : 0;
    } else if (this.next <= position.revision) {
      await this.audit(position.revision);
    }
  }

  /** @param {import('./store.js').Position} position @returns {Promise<boolean>} */
  async isRestored({ cluster, revision }) {
    const { lastPut, position } = this;
    // Linearizable reads never return a lower revision than an earlier one.
    if (position.revision > 0 && (cluster !== position.cluster || revision < position.revision)) {
      return true;
    }
    if (!lastPut || (this.watch && !this.watch.error)) {
      return false;
    }
    // New writes may have overtaken the old revision during the outage.
    try {
      const stored = await get(lastPut.key, lastPut.mod);
      return stored?.mod !== lastPut.mod || stored.value !== lastPut.value;
    } catch (error) {
      if (isCompacted(error) || isFuture(error)) {
        return isFuture(error);
      }
      throw error;
    }
  }

  /** @param {number} limitMs */
  dropIfSilent(limitMs) {
    if (this.watch && !this.watch.error && Date.now() - this.watch.lastResponseAt > limitMs) {
      this.watch.close();
      this.watch = null;
      this.stallTimeoutMs *= 2;
    }
  }

  async resume() {
    if (this.isClosed) {
      return;
    }
    const first = this.watch?.compactRevision ?? 0;
    if (first > this.next) {
      this.listener.onGap(this.next, first - 1);
      Object.assign(this, { next: first, awaitedRevision: 0, audited: null });
    }
    forgetTimes();
    this.replayedUntil = this.position.revision;
    const watch = new Watch({ ...encodeRange(this.keys), start_revision: String(this.next) },
      (events) => this.deliver(events), this.listener.onEnd);
    this.watch = watch;
    await watch.ready;
    if (watch.error) {
      throw watch.error;
    }
  }

  /** @param {import('./api.js').EventMessage[]} events whole revisions */
  deliver(events) {
    const first = this.next;
    for (const { type, kv } of events) {
      const entry = toEntry(kv);
      if (entry.mod >= first) {
        const isReplayed = entry.mod <= this.replayedUntil;
        this.replayedAt = isReplayed ? Date.now() : this.replayedAt;
        this.next = entry.mod + 1;
        this.lastPut = type === 'DELETE' ? this.lastPut : entry;
        this.listener.onChange(entry, type === 'DELETE', isReplayed);
      }
    }
    this.stallTimeoutMs = STALL_TIMEOUT_MS;
  }

  /** Looks for a put that has not arrived, and for a deletion, which changes the count. @param {number} revision */
  async audit(revision) {
    const { next, audited, watch } = this;
    if (!watch || audited?.revision === revision || Date.now() - Math.max(watch.lastResponseAt, audited?.at ?? 0) < AUDIT_MS) {
      return;
    }
    const before = audited && audited.revision >= next - 1 ? audited : await this.countAt(next - 1);
    const count = await countRange(this.keys, revision);
    if (before && before.count !== count) {
      this.awaitedRevision = before.revision + 1;
    } else if (count > AUDIT_KEYS_MAX) {
      this.dropIfSilent(this.stallTimeoutMs * RENEW_FACTOR);
    } else if ((await range({ ...encodeRange(this.keys), keys_only: true, limit: '1', min_mod_revision: String(next) })).kvs) {
      this.awaitedRevision = next;
    }
    this.audited = { revision, count, at: Date.now() };
  }

  /** @param {number} revision @returns {Promise<{revision: number, count: number} | null>} null if it has been compacted */
  async countAt(revision) {
    try {
      return { revision, count: revision === 0 ? 0 : await countRange(this.keys, revision) };
    } catch (error) {
      if (isCompacted(error)) {
        return null;
      }
      throw error;
    }
  }

  close() {
    this.isClosed = true;
    this.watch?.close();
  }
}
