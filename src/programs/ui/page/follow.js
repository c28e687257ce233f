/**
 * Keeps a view current, or marks it stale.
 *
 * Every view that shows the present has a Follower, which repeats a linearizable read. Views poll
 * instead of watching, because a watch cannot prove that it is alive: a silent connection looks like
 * a quiet key. A poll also needs no history, so compactions, restarts and restores need no special
 * handling, and it occupies none of the browser's six connections between reads.
 *
 * Invariant: a view that is not marked stale was confirmed by a read that began at most its interval
 * plus GRACE_MS ago, and no read has failed since.
 */
import { ApiError, UNAVAILABLE } from './api.js';
import { byId, h, patch, withDocs } from './dom.js';
import { clockTime } from './show.js';

/**
 * @typedef {object} FollowerOptions
 * @property {string} name of the view, for the banner
 * @property {HTMLElement} element gets `data-state`: loading, current or stale
 * @property {AbortSignal} signal stops the follower
 * @property {(isFull: boolean) => Promise<void>} read brings the view up to date, or throws. With `isFull` it must
 *   not skip work because a revision is unchanged: after a restore, the same revision may have other contents
 * @property {(error: unknown) => void} [onError] shows why the first read failed; the banner shows later failures
 * @property {() => boolean} [isPartial] whether the view displays something that its last read did not cover
 * @property {number} [intervalMs]
 * @property {number} [graceMs] replaces GRACE_MS
 * @property {boolean} [runsHidden] whether it continues in a background tab
 */

const INTERVAL_MS = 1000;
/** A read of several round trips of 100 ms fits in this time. A slower view is marked stale between its reads. */
const GRACE_MS = 4000;
const FULL_MS = 15_000;
/** Errors such as a wrong password rarely go away, and each attempt costs the server a password hash. */
const REJECTED_MS = 5000;
/** The pause after a read is at least this multiple of its duration, which limits the load on a large store. */
const PAUSE_FACTOR = 2;
const PAUSE_MAX_MS = 10_000;
const MARK_MS = 500;

/** @type {Set<Follower>} */
const followers = new Set();

/** Updates every mark and the banner. */
function markAll() {
  const stale = [...followers].filter((follower) => follower.mark() === 'stale');
  const error = stale.find((follower) => follower.error !== null)?.error;
  document.body.classList.toggle('has-stale', stale.length > 0);
  patch(byId('stale'), stale.length > 0 && h('p', {},
    h('strong', {}, `Stale: ${stale.map(({ options }) => options.name).join(', ')}. `),
    `Last confirmed at ${clockTime(new Date(Math.min(...stale.map(({ confirmedAt }) => confirmedAt))))}; retrying. `,
    error instanceof Error && `${error.message} `, error instanceof ApiError && withDocs(error.advice)));
}

setInterval(markAll, MARK_MS);
document.addEventListener('visibilitychange', () => {
  markAll();
  followers.forEach((follower) => follower.wake());
});

export class Follower {
  /** Starts the first read once the caller's constructor has returned. @param {FollowerOptions} options */
  constructor(options) {
    this.options = options;
    this.intervalMs = options.intervalMs ?? INTERVAL_MS;
    /** When the last successful read began; 0 before the first. The wall clock also counts a laptop's sleep. */
    this.confirmedAt = 0;
    this.fullAt = 0;
    /** @type {unknown} of the last read */
    this.error = null;
    this.isRequested = false;
    /** Ends the current pause. */
    this.wake = () => {};
    followers.add(this);
    options.signal.addEventListener('abort', () => {
      followers.delete(this);
      delete options.element.dataset.state;
      this.wake();
      markAll();
    }, { once: true });
    this.mark();
    queueMicrotask(() => void this.run());
  }

  /** Reads again without waiting for the interval. */
  refresh() {
    this.isRequested = true;
    this.wake();
  }

  /** Marks the view stale until the next successful read. @param {unknown} error */
  fail(error) {
    if (this.options.signal.aborted) {
      return;
    }
    this.error = error;
    if (this.confirmedAt === 0) {
      this.options.onError?.(error);
    }
    markAll();
  }

  /** @returns {'loading' | 'current' | 'stale'} */
  mark() {
    const isOld = Math.abs(Date.now() - this.confirmedAt) > this.intervalMs + (this.options.graceMs ?? GRACE_MS);
    const state = this.confirmedAt === 0 ? 'loading' : isOld || this.error !== null ? 'stale'
      : this.options.isPartial?.() ? 'loading' : 'current';
    this.options.element.dataset.state = state;
    return state;
  }

  /** @returns {Promise<number>} the pause before the next read, in milliseconds */
  async attempt() {
    const began = Date.now();
    const isFull = this.error !== null || began - this.fullAt > FULL_MS;
    try {
      await this.options.read(isFull);
    } catch (error) {
      this.fail(error);
      return error instanceof ApiError && error.code !== UNAVAILABLE ? REJECTED_MS : this.intervalMs;
    }
    this.error = null;
    this.confirmedAt = began;
    this.fullAt = isFull ? began : this.fullAt;
    markAll();
    return Math.max(this.intervalMs, Math.min((Date.now() - began) * PAUSE_FACTOR, PAUSE_MAX_MS));
  }

  async run() {
    while (!this.options.signal.aborted) {
      this.isRequested = false;
      const isWanted = !document.hidden || this.options.runsHidden || this.confirmedAt === 0;
      const pause = isWanted ? await this.attempt() : this.intervalMs;
      if (!this.isRequested) {
        await new Promise((resolve) => {
          this.wake = () => resolve(null);
          setTimeout(resolve, pause);
        });
      }
    }
  }
}
