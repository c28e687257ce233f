/** The changes under a prefix as they happen, or from a past revision on, newest first. */
import { chosenGrant, grantChooser } from './access.js';
import { fromText, prefixEnd, rangeOfPrefix, toKeyRange } from './bytes.js';
import { afterClick, h, patch, replace, searchField } from './dom.js';
import { Feed } from './feed.js';
import { Follower } from './follow.js';
import { VirtualList } from './list.js';
import { link } from './route.js';
import { BAD_ESCAPE, clockTime, count, counted, keyNodes, keyText, parseTyped, size, zonedTime } from './show.js';
import { timeOf } from './times.js';
import { valuePreview } from './value.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * @typedef {object} Change
 * @property {Date | null | undefined} time undefined until it has been looked up; null if it is unknown
 * @property {number} revision
 * @property {'created' | 'changed' | 'deleted'} kind
 * @property {Bytes} key
 * @property {Bytes} value
 * @property {boolean} [isMatch] whether it passes the current text filter; absent until it has been tested
 */

/** The oldest changes are dropped beyond either limit, and the status line reports it. */
const KEPT_MAX = 5000;
const KEPT_BYTES_MAX = 64 * 1024 * 1024;
/** Beyond this number, the oldest gaps are reported as one. */
const GAPS_MAX = 4;
const ROW_HEIGHT = 26;
const DRAW_MS = 150;
/** The rows stay in place for this long after the pointer has moved over them, so that a user can aim at one. */
const AIM_MS = 1000;

/** The view keeps its state after close(), so that a user who opens a change and returns finds the same list. */
export class LiveView {
  constructor() {
    /** @type {Feed | null} */
    this.feed = null;
    /** The prefix in the route. */
    this.followed = '';
    /** @type {{start: Bytes, end: Bytes} | null} a granted range that is followed instead of the prefix */
    this.granted = null;
    this.pointedAt = 0;
    this.isOpen = false;
    this.isReturning = false;
    this.scrollTop = 0;
    /** @type {Change[]} oldest first */
    this.changes = [];
    /** @type {Change[]} newest first, those that the filter lets through */
    this.shown = [];
    /** @type {Set<Change>} */
    this.pendingTimes = new Set();
    /** @type {{from: number, to: number}[]} */
    this.gaps = [];
    this.timesFrame = 0;
    this.keptBytes = 0;
    this.seen = 0;
    this.drawnAt = 0;
    this.isPaused = false;
    this.isWatching = false;
    this.control = new AbortController();
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;

    // A field that is removed with the view may still report a change.
    this.prefix = searchField('All keys, or a prefix', { change: () => this.isOpen && this.start(null) });
    this.from = h('input', { type: 'text', inputmode: 'numeric', size: 9, placeholder: 'now', 'aria-label': 'From revision', change: () => this.isOpen && this.start(this.granted) });
    this.filter = h('input', { type: 'text', spellcheck: 'false', autocomplete: 'off', placeholder: 'Filter by text …', 'aria-label': 'Only keys and values with this text', input: () => this.refilter() });
    this.kind = h('select', { 'aria-label': 'Kind of change', change: () => this.draw() },
      ['all changes', 'created', 'changed', 'deleted'].map((kind) => h('option', {}, kind)));
    this.pause = h('button', { type: 'button', 'aria-pressed': 'false', click: () => this.togglePause() }, 'Pause');
    this.state = h('p', { class: 'quiet state', role: 'status' });
    this.notices = h('div', { class: 'notices', role: 'status' });
    this.message = h('div', { class: 'notices' });
    this.listElement = h('div', { class: 'live', tabindex: 0, role: 'region', 'aria-label': 'Changes', pointermove: () => { this.pointedAt = Date.now(); } });
    this.element = h('div', { class: 'live-page' },
      h('div', { class: 'bar' }, this.prefix, h('label', { class: 'inline' }, 'from revision ', this.from), this.filter, this.kind, this.pause,
        h('button', { type: 'button', click: () => this.clear() }, 'Clear')),
      this.message, this.notices, this.state, this.listElement);
    this.list = new VirtualList(this.listElement, ROW_HEIGHT, (index) => this.drawRow(index));
  }

  /** @param {HTMLElement} parent @returns {LiveView} */
  open(parent) {
    replace(parent, this.element);
    this.isOpen = this.isReturning = true;
    return this;
  }

  /** @param {import('./route.js').Route} route */
  update(route) {
    const { feed, isReturning } = this;
    this.isReturning = false;
    // The tab in the header has no prefix, and also leads back to the list.
    if (isReturning && feed && (route.key === this.followed || route.key === '')) {
      this.listElement.scrollTop = this.scrollTop;
      this.list.update();
      this.follow(this.followed, feed.next, feed);
      this.drawSoon();
      return;
    }
    if (isReturning) {
      this.kind.selectedIndex = 0;
      this.from.value = this.filter.value = '';
    }
    this.prefix.value = keyText(route.key);
    this.start(null);
  }

  /** @param {{start: Bytes, end: Bytes}} grant on one key, a prefix or any other range */
  openGrant(grant) {
    const isPrefix = grant.end === prefixEnd(grant.start);
    this.prefix.value = isPrefix ? keyText(grant.start) : '';
    this.start(isPrefix ? null : grant);
  }

  /** @param {LiveView['granted']} granted */
  start(granted) {
    this.granted = granted;
    this.control.abort();
    this.feed = null;
    this.isWatching = false;
    replace(this.message);
    this.clear();
    const prefix = parseTyped(this.prefix.value);
    const revision = Number(this.from.value.trim() || 0);
    if (prefix === null || !Number.isSafeInteger(revision) || revision < 0) {
      replace(this.state, prefix === null ? BAD_ESCAPE : 'A revision is a number, such as 42.');
    } else {
      this.follow(prefix, revision, null);
    }
  }

  /** @param {Bytes} prefix @param {number} revision @param {Feed | null} previous the feed that this one continues */
  follow(prefix, revision, previous) {
    this.control = new AbortController();
    const { signal } = this.control;
    history.replaceState(null, '', link('live', prefix));
    this.followed = prefix;
    const feed = new Feed(this.granted ? toKeyRange(this.granted) : rangeOfPrefix(prefix), revision, {
      // The arrival time is the time of a change only while the connection is known to work.
      onChange: (entry, isDeleted, isReplayed) => this.add(entry, isDeleted, isReplayed || follower.mark() === 'stale' ? undefined : new Date()),
      onGap: (from, to) => this.addGap(from, to),
      onRestore: () => {
        if (!signal.aborted) {
          this.clear();
          replace(this.notices, h('p', { class: 'notice' }, 'The store was restored or replaced. The list has restarted at its current revision.'));
        }
      },
      onEnd: ({ error, compactRevision }) => compactRevision > 0 ? follower.refresh() : follower.fail(error),
    });
    if (previous) {
      // The feed needs the previous position and put to notice a restore that has happened in between.
      Object.assign(feed, { position: previous.position, lastPut: previous.lastPut });
    }
    this.feed = feed;
    const follower = new Follower({
      name: 'live changes', element: this.listElement, signal, runsHidden: true,
      onError: async (error) => {
        const chooser = await grantChooser(error, (grant) => this.openGrant(grant));
        if (!signal.aborted && follower.error !== null) {
          patch(this.message, chooser);
          replace(this.state);
        }
      },
      read: async () => {
        await feed.check();
        signal.throwIfAborted();
        this.isWatching = true;
        patch(this.message, this.granted && chosenGrant('Following ', this.granted, () => this.start(null)));
        this.drawState();
      },
    });
    signal.addEventListener('abort', () => feed.close(), { once: true });
  }

  /** @param {number} from @param {number} to */
  addGap(from, to) {
    const { gaps } = this;
    gaps.push({ from, to });
    if (gaps.length > GAPS_MAX) {
      gaps.splice(0, 2, { from: gaps[0].from, to: gaps[1].to });
    }
    this.notices.querySelector('.gaps')?.remove();
    this.notices.append(h('p', { class: 'notice gaps' }, `Changes in revisions ${gaps.map((gap) => `${gap.from} to ${gap.to}`).join(', ')} `,
      'may be missing: they were compacted before they could be read.'));
  }

  /** @param {import('./store.js').Entry} entry @param {boolean} isDeleted @param {Date | undefined} time */
  add({ key, value, mod, version }, isDeleted, time) {
    this.changes.push({ time, revision: mod, kind: isDeleted ? 'deleted' : version === 1 ? 'created' : 'changed', key, value });
    this.keptBytes += key.length + value.length;
    this.seen++;
    while (this.changes.length > KEPT_MAX || this.keptBytes > KEPT_BYTES_MAX) {
      const dropped = /** @type {Change} */ (this.changes.shift());
      this.keptBytes -= dropped.key.length + dropped.value.length;
    }
    this.drawSoon();
  }

  refilter() {
    this.changes.forEach((change) => delete change.isMatch);
    this.draw();
  }

  drawSoon() {
    this.timer ??= setTimeout(async () => {
      await afterClick();
      this.timer = undefined;
      if (this.isPaused) {
        this.drawState();
      } else if (Math.abs(Date.now() - this.pointedAt) < AIM_MS) {
        this.drawState();
        this.drawSoon();
      } else if (this.isOpen) {
        this.draw();
      }
    }, DRAW_MS);
  }

  draw() {
    // The text matches literally, and also with its escapes resolved.
    const needles = [...new Set([fromText(this.filter.value), parseTyped(this.filter.value)])].filter((needle) => needle !== null);
    const { scrollTop } = this.listElement;
    const top = Math.floor(scrollTop / ROW_HEIGHT);
    const anchor = scrollTop > 0 ? this.shown[top] : undefined;
    this.shown = this.changes.filter((change) => {
      change.isMatch ??= needles.some((needle) => change.key.includes(needle) || change.value.includes(needle));
      return change.isMatch && (this.kind.selectedIndex === 0 || change.kind === this.kind.value);
    }).reverse();
    this.list.reset(this.shown.length);
    // New changes are inserted above, and must not move the rows that a user has scrolled to.
    const newTop = anchor ? this.shown.indexOf(anchor) : -1;
    if (newTop >= 0) {
      this.listElement.scrollTop = scrollTop + (newTop - top) * ROW_HEIGHT;
      this.list.update();
    }
    this.drawnAt = this.seen;
    this.drawState();
  }

  drawState() {
    const kept = this.changes.length < this.seen ? `, the last ${count(this.changes.length)} are kept` : '';
    const text = this.isPaused ? `Paused; ${counted(this.seen - this.drawnAt, 'change')} since.`
      : this.seen > 0 ? `${counted(this.seen, 'change')}${kept}.` : this.isWatching ? 'Waiting for changes.' : 'Connecting …';
    if (this.state.textContent !== text) {
      this.state.textContent = text;
    }
  }

  /** Looks up the time of a replayed change, unless its row scrolls out of view first. @param {Change} change */
  async findTime(change) {
    const isDrawn = () => [...this.list.drawn.keys()].some((index) => this.shown[index] === change);
    this.pendingTimes.add(change);
    const time = await timeOf(change.revision, isDrawn);
    this.pendingTimes.delete(change);
    if (time || isDrawn()) {
      change.time = time;
      this.timesFrame ||= requestAnimationFrame(() => {
        this.timesFrame = 0;
        this.list.reset(this.shown.length);
      });
    }
  }

  /** @param {number} index @returns {HTMLElement} */
  drawRow(index) {
    const change = this.shown[index];
    const { time, revision, kind, key, value } = change;
    if (time === undefined && !this.pendingTimes.has(change)) {
      void this.findTime(change);
    }
    // The value that a deletion removed is that of the revision before.
    const href = link('keys', key, kind === 'deleted' ? revision - 1 : revision);
    return h('a', { class: `live-row ${kind}`, href, title: keyText(key) },
      h('span', { class: 'when', title: time ? zonedTime(time) : undefined }, time === undefined ? '…' : time === null ? 'unknown' : clockTime(time)),
      h('span', { class: 'revision' }, String(revision)), h('span', { class: 'kind' }, kind),
      h('span', { class: 'name' }, keyNodes(key)), h('span', { class: 'preview' }, valuePreview(key, value)),
      h('span', { class: 'size' }, kind === 'deleted' ? '' : size(value.length)));
  }

  togglePause() {
    this.isPaused = !this.isPaused;
    this.pause.setAttribute('aria-pressed', String(this.isPaused));
    this.pause.textContent = this.isPaused ? 'Resume' : 'Pause';
    this.draw();
  }

  clear() {
    this.changes = [];
    this.keptBytes = 0;
    this.seen = 0;
    this.gaps = [];
    replace(this.notices);
    this.draw();
  }

  close() {
    this.isOpen = false;
    clearTimeout(this.timer);
    this.timer = undefined;
    this.control.abort();
    this.scrollTop = this.listElement.scrollTop;
  }
}
