/** The times of revisions. etcd.c records them; upstream etcd does not, so they are unknown there. */
import { call, ApiError, UNIMPLEMENTED } from './api.js';
import { h } from './dom.js';
import { UnverifiedTime, zonedTime } from './show.js';

/** @typedef {{times?: string[], revisions?: string[], confirmed?: string[], now?: string}} PointsResponse revisions[i] was current at times[i] */
/** @typedef {{after: number, last: number, time: Date | null}} Span the revisions in (after, last] share a time */

const POINTS = 200;
const SPANS_MAX = 5000;

/** @type {Span[]} */
let spans = [];
let isUnsupported = false;
/** Requests run one at a time, because one response usually covers the neighbouring revisions too. */
let queue = Promise.resolve();

/**
 * A longer window encloses a downtime or a stall, as in timeline_is_known() of src/state/timeline.c.
 * @param {boolean} isVerified @param {number} age in ms @returns {number}
 */
const windowMax = (isVerified, age) => (isVerified ? 2000 : 5000) + age / 3600;

/** @param {number} revision */
async function readSpans(revision) {
  /** @type {PointsResponse} */
  const response = await call('timeline/points', { revision: String(Math.max(1, revision - POINTS / 4)), limit: String(POINTS) });
  addSpans(response);
  if (!findSpan(revision)) {
    addSpans(await call('timeline/points', { revision: String(revision), limit: '2' }));
  }
}

/** @param {PointsResponse} response */
function addSpans(response) {
  const times = (response.times ?? []).map(Number);
  const revisions = (response.revisions ?? []).map(Number);
  const confirmed = (response.confirmed ?? []).map(Number);
  spans = spans.slice(-SPANS_MAX);
  for (let i = 1; i < times.length; i++) {
    const isExact = times[i] - (confirmed[i - 1] || times[i - 1]) <= windowMax(confirmed[i - 1] > 0, Number(response.now) - times[i]);
    if (revisions[i] > revisions[i - 1]) {
      const time = new (confirmed[i] === 0 ? UnverifiedTime : Date)(times[i]);
      spans.push({ after: revisions[i - 1], last: revisions[i], time: isExact ? time : null });
    }
  }
}

/** @param {number} revision @returns {Span | undefined} */
function findSpan(revision) {
  return spans.find(({ after, last }) => after < revision && revision <= last);
}

/**
 * @param {number} revision
 * @param {() => boolean} isWanted is called before a request is sent; rows scroll out of view while they wait
 * @returns {Promise<Date | null>} accurate to a second; null if the time is unknown or cannot be read
 */
export async function timeOf(revision, isWanted = () => true) {
  if (!findSpan(revision)) {
    queue = queue.then(() => isUnsupported || findSpan(revision) || !isWanted() ? undefined : readSpans(revision)).catch((error) => {
      isUnsupported = error instanceof ApiError && error.code === UNIMPLEMENTED;
    });
    await queue;
  }
  return findSpan(revision)?.time ?? null;
}

/** @param {number} revision @returns {HTMLElement} empty unless its time is known */
export function timeNode(revision) {
  const node = h('time', { class: 'quiet' });
  void timeOf(revision).then((time) => {
    if (time) {
      node.setAttribute('datetime', time.toISOString());
      node.textContent = zonedTime(time);
    }
  });
  return node;
}

/** Empties the cache. After an interruption, the store may have been restored and may reuse revisions. */
export function forgetTimes() {
  spans = [];
}
