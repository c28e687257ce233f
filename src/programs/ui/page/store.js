/** Key-value operations: reads, compare-and-swap writes, and listings that skip the contents of subfolders. */
import { END, fromBase64, prefixEnd, rangeOfPrefix, successor, toBase64 } from './bytes.js';
import { call, isDenied, ApiError, RESOURCE_EXHAUSTED, UNAVAILABLE, withContext, write } from './api.js';
import { counted } from './show.js';
import { Watch } from './watch.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./bytes.js').KeyRange} KeyRange */
/** @typedef {import('./api.js').RangeResponse} RangeResponse */

/**
 * @typedef {object} Entry a key as of one revision
 * @property {Bytes} key
 * @property {Bytes} value
 * @property {number} create revision that created it
 * @property {number} mod revision that changed it last
 * @property {number} version changes since it was created, counted from 1
 * @property {string} lease decimal; '0' for none
 */

/** @param {import('./api.js').KvMessage} kv @returns {Entry} */
export function toEntry(kv) {
  return {
    key: fromBase64(kv.key),
    value: fromBase64(kv.value),
    create: Number(kv.create_revision ?? 0),
    mod: Number(kv.mod_revision ?? 0),
    version: Number(kv.version ?? 0),
    lease: kv.lease ?? '0',
  };
}

/** @typedef {{cluster: string, revision: number}} Position */

/** The timeout of the small reads that views repeat. It exceeds the default --command-timeout, whose error is more specific. */
const PROBE_MS = 8000;
const COMPACTION_MS = 5000;

/** @param {object} request @param {AbortSignal} [signal] @returns {Promise<RangeResponse>} */
export function range(request, signal) {
  return call('kv/range', request, signal);
}

/** @param {KeyRange} keys @returns {{key: string, range_end: string}} */
export function encodeRange({ start, end }) {
  return { key: toBase64(start || '\0'), range_end: toBase64(end) };
}

/** @param {unknown} error @returns {boolean} */
export function isCompacted(error) {
  return error instanceof ApiError && error.type === 'compacted';
}

/** @param {unknown} error @returns {boolean} */
export function isFuture(error) {
  return error instanceof ApiError && error.type === 'future';
}

/** @param {Bytes} key @param {number} [revision] 0 for the present @returns {Promise<Entry | null>} */
export async function get(key, revision = 0) {
  const response = await range({ key: toBase64(key), revision: String(revision) });
  return response.kvs ? toEntry(response.kvs[0]) : null;
}

/**
 * Reads a key without its value, and the position of the store.
 * @param {Bytes} key @param {number} [revision] @returns {Promise<Position & {entry: Entry | null}>}
 */
export async function peek(key, revision = 0) {
  const { header, kvs } = await range({ key: toBase64(key), keys_only: true, revision: String(revision) }, AbortSignal.timeout(PROBE_MS));
  return { entry: kvs ? toEntry(kvs[0]) : null, cluster: header.cluster_id ?? '', revision: Number(header.revision) };
}

/** @param {Bytes} prefix one that the user may read @returns {Promise<Position>} */
export function readPosition(prefix) {
  return peek(prefix || '\0');
}

/** Throws unless the cluster completes a linearizable read. A denied read counts, because any user must be able to call this. */
export async function requireQuorum() {
  try {
    await readPosition('');
  } catch (error) {
    if (!isDenied(error)) {
      throw error;
    }
  }
}

/**
 * Wraps the read of a Follower, so that it is skipped while the store's revision is unchanged.
 * @param {Bytes} prefix one that the user may read @param {() => Promise<void>} read
 * @returns {(isFull: boolean) => Promise<void>}
 */
export function whenChanged(prefix, read) {
  let seen = 0;
  return async (isFull) => {
    const { revision } = await readPosition(prefix);
    if (isFull || revision !== seen) {
      await read();
      seen = revision;
    }
  };
}

/** @param {KeyRange} keys @param {number} revision @returns {Promise<number>} */
export async function countRange(keys, revision) {
  return Number((await range({ ...encodeRange(keys), count_only: true, revision: String(revision) })).count ?? 0);
}

/** @param {Bytes} prefix @param {number} revision @returns {Promise<number>} */
export function countKeys(prefix, revision) {
  return countRange(rangeOfPrefix(prefix), revision);
}

/** @typedef {{response_range?: RangeResponse, response_delete_range?: {deleted?: string}}} ResponseOp */
/** @typedef {{header: import('./api.js').Header, succeeded?: boolean, responses?: ResponseOp[]}} TxnResponse */

/** @param {Bytes} key @param {Entry | null} base @returns {object} a comparison: the key is as it was read, or still absent */
function isUnchanged(key, base) {
  return { key: toBase64(key), target: 'MOD', result: 'EQUAL', mod_revision: String(base?.mod ?? 0) };
}

/**
 * Writes or deletes a key if nobody has changed it since it was read.
 * @param {Bytes} key
 * @param {Bytes | null} value null deletes
 * @param {Entry | null} base what was read; null if there was no such key
 * @param {string} [lease] by default, an existing key keeps its lease
 * @returns {Promise<{isDone: boolean, revision: number, current: Entry | null}>} on a conflict, `current` is the stored key
 */
export async function change(key, value, base, lease) {
  const encoded = toBase64(key);
  const leasing = lease ? { lease } : { ignore_lease: base !== null };
  /** @type {TxnResponse} */
  const response = await write('kv/txn', {
    compare: [isUnchanged(key, base)],
    success: [value === null ? { request_delete_range: { key: encoded } } : { request_put: { key: encoded, value: toBase64(value), ...leasing } }],
    failure: [{ request_range: { key: encoded } }],
  });
  const kv = response.responses?.[0]?.response_range?.kvs?.[0];
  return { isDone: response.succeeded === true, revision: Number(response.header.revision), current: kv ? toEntry(kv) : null };
}

/**
 * Like change(), with a new lease. If the request fails, the lease is left to expire, because the key may have been written.
 * @param {Bytes} key @param {Bytes} value @param {Entry | null} base @param {number} ttl in seconds
 * @returns {ReturnType<typeof change>}
 */
export async function changeWithTtl(key, value, base, ttl) {
  /** @type {{ID: string}} */
  const { ID } = await call('lease/grant', { TTL: String(ttl) }).catch((error) => {
    throw withContext('The key was not written, because no lease was granted.', error);
  });
  const result = await change(key, value, base, ID);
  if (!result.isDone) {
    // The conflict is what the user must see; a lease without keys expires harmlessly.
    await call('lease/revoke', { ID }).catch(() => {});
  }
  return result;
}

/** Moves a key with its value and lease in one transaction, or throws. @param {Entry} entry @param {Bytes} target */
export async function rename(entry, target) {
  /** @type {TxnResponse} */
  const response = await write('kv/txn', {
    compare: [isUnchanged(entry.key, entry), isUnchanged(target, null)],
    success: [{ request_put: { key: toBase64(target), value: toBase64(entry.value), lease: entry.lease } },
      { request_delete_range: { key: toBase64(entry.key) } }],
    failure: [{ request_range: { key: toBase64(target), count_only: true } }],
  });
  if (!response.succeeded) {
    throw new Error(Number(response.responses?.[0]?.response_range?.count ?? 0) > 0 ? 'A key with that name exists. Nothing was changed.'
      : 'Another client has changed this key. Nothing was changed: review the change first.');
  }
}

/**
 * @typedef {object} Census a folder at one revision
 * @property {KeyRange} folder
 * @property {number} revision
 * @property {number} total keys, including the leased ones
 * @property {number} leased
 * @property {Set<string>} leases of those keys
 * @property {KeyRange[]} unleased ranges that contain all keys without a lease, and no others
 */

const PAGE_KEYS = 5000;
/** Each range has two comparisons, and --max-txn-ops is 128 by default. */
const RANGES_PER_TXN = 64;

/** @param {KeyRange} keys @returns {object} a comparison */
function hasNoLease(keys) {
  return { ...encodeRange(keys), target: 'LEASE', result: 'EQUAL', lease: '0' };
}

/** @param {KeyRange} folder @param {number} revision @param {boolean} keysOnly @returns {Promise<Pick<Census, 'leased' | 'leases' | 'unleased'>>} */
async function findLeased(folder, revision, keysOnly) {
  /** @type {KeyRange[]} */
  const unleased = [];
  const leases = new Set();
  let leased = 0;
  let isInRun = false;
  for (let start = folder.start, limit = PAGE_KEYS, hasMore = true; hasMore;) {
    let page;
    try {
      page = await range({ ...encodeRange({ start, end: folder.end }), keys_only: keysOnly, limit: String(limit), revision: String(revision) });
    } catch (error) {
      if (!(error instanceof ApiError && error.code === RESOURCE_EXHAUSTED) || limit === 1) {
        throw error;
      }
      limit = Math.ceil(limit / 8);
      continue;
    }
    for (const { key, lease } of (page.kvs ?? []).map(toEntry)) {
      start = successor(key);
      if (lease !== '0') {
        leased++;
        leases.add(lease);
      } else if (isInRun) {
        unleased[unleased.length - 1].end = start;
      } else {
        unleased.push({ start: key, end: start });
      }
      isInRun = lease === '0';
    }
    hasMore = page.more === true;
  }
  return { leased, leases, unleased };
}

/** @param {Bytes} prefix @returns {Promise<Census>} */
export function countFolder(prefix) {
  return takeCensus(rangeOfPrefix(prefix));
}

/** @param {KeyRange} folder @returns {Promise<Census>} */
export async function takeCensus(folder) {
  const count = [{ request_range: { ...encodeRange(folder), count_only: true } }];
  /** @type {TxnResponse} */
  const response = await call('kv/txn', { compare: [hasNoLease(folder)], success: count, failure: count });
  const revision = Number(response.header.revision);
  const total = Number(response.responses?.[0]?.response_range?.count ?? 0);
  if (response.succeeded) {
    return { folder, revision, total, leased: 0, leases: new Set(), unleased: [folder] };
  }
  // Some key has a lease. A server that reads keys_only from its index omits the leases, and then has to send values.
  const found = await findLeased(folder, revision, true);
  return { folder, revision, total, ...found.leased > 0 ? found : await findLeased(folder, revision, false) };
}

/**
 * Deletes a folder within the count that the user has confirmed. Each transaction compares the ranges that it deletes,
 * so it cannot remove a key that was created after the count, or one that has been attached to a lease since.
 * One transaction suffices unless many leased keys split the folder.
 * @param {Census} census @param {boolean} includesLeased
 * @returns {Promise<{deleted: number, isComplete: boolean}>} it is incomplete if the folder no longer matches the census
 */
export async function deleteCounted(census, includesLeased) {
  const ranges = includesLeased ? [census.folder] : census.unleased;
  let deleted = 0;
  for (let i = 0; i < ranges.length; i += RANGES_PER_TXN) {
    const batch = ranges.slice(i, i + RANGES_PER_TXN);
    /** @type {TxnResponse} */
    const response = await write('kv/txn', {
      compare: [...batch.map((keys) => ({ ...encodeRange(keys), target: 'CREATE', result: 'LESS', create_revision: String(census.revision + 1) })),
        ...includesLeased ? [] : batch.map(hasNoLease)],
      success: batch.map((keys) => ({ request_delete_range: encodeRange(keys) })),
    }).catch((error) => {
      throw deleted > 0 ? withContext(`Deleted ${counted(deleted, 'key')}; the next transaction failed.`, error) : error;
    });
    if (!response.succeeded) {
      return { deleted, isComplete: false };
    }
    for (const op of response.responses ?? []) {
      deleted += Number(op.response_delete_range?.deleted ?? 0);
    }
  }
  return { deleted, isComplete: true };
}

/** @typedef {{key: Bytes, isFolder: boolean}} Child a key, or the prefix that all keys of a folder share */
/** @typedef {{children: Child[], next: Bytes | null, count: number, isDense: boolean, revision: number}} Page */

const LIMIT_MIN = 8;
const LIMIT_MAX = 5000;
/** The time limit for one page, so that thousands of subfolders appear incrementally. */
const PAGE_MS = 250;

/**
 * Lists one page of a folder's children, starting at `from`. Keys inside a subfolder are not listed: the first of them
 * reveals the subfolder, and the next request starts after it. The limit of the requests shrinks while most keys lie in
 * subfolders, and grows while most are direct children.
 * @param {Bytes} base the folder
 * @param {Bytes} separator
 * @param {Bytes} from
 * @param {Bytes} end
 * @param {number} revision 0 for the present
 * @param {number} wanted the approximate number of children
 * @returns {Promise<Page>} `next` is where the next page begins, `count` the number of keys from `from` on, including subfolders
 */
export async function listPage(base, separator, from, end, revision, wanted) {
  /** @type {Page} */
  const page = { children: [], next: from, count: -1, isDense: false, revision: 0 };
  const begin = performance.now();
  let limit = Math.min(wanted, LIMIT_MAX);
  while (page.next !== null && page.children.length < wanted && (page.revision === 0 || performance.now() - begin < PAGE_MS)) {
    /** @type {RangeResponse} */
    const response = await call('kv/range', {
      key: toBase64(page.next || '\0'), range_end: toBase64(end), keys_only: true, limit: String(limit), revision: String(revision),
    });
    const kvs = response.kvs ?? [];
    const found = page.children.length;
    let next = page.next;
    for (const kv of kvs) {
      const key = fromBase64(kv.key);
      if (next === END || key < next) {
        continue; // inside the folder found last
      }
      const cut = separator === '' ? -1 : key.indexOf(separator, base.length);
      const child = cut < 0 ? key : key.slice(0, cut + separator.length);
      page.children.push({ key: child, isFolder: cut >= 0 });
      next = cut < 0 ? successor(key) : prefixEnd(child);
    }
    page.count = page.count < 0 ? Number(response.count ?? 0) : page.count;
    page.revision = Number(response.header.revision);
    page.next = response.more && next !== END && (end === END || next < end) ? next : null;
    page.isDense = page.children.length - found > limit / 2;
    limit = page.isDense ? Math.min(limit * 4, LIMIT_MAX) : Math.max(limit >> 2, LIMIT_MIN);
  }
  return page;
}

/**
 * Returns the compaction revision, or 0 if revision 1 can be read. No request returns it, but a watch that starts
 * before it is canceled with it.
 * @param {Bytes} key one that the user may read
 * @param {number} known the previous result, which is confirmed with one read
 * @returns {Promise<number>}
 */
export async function firstRevision(key, known) {
  try {
    await peek(key, Math.max(known, 1));
    // After a restore, older revisions may be readable again; callers pass 0 after an interruption.
    return known;
  } catch (error) {
    if (known > 0 && isFuture(error)) {
      return firstRevision(key, 0);
    }
    if (!isCompacted(error)) {
      throw error;
    }
  }
  return new Promise((resolve, reject) => {
    const watch = new Watch({ key: toBase64(key), start_revision: '1', filters: ['NOPUT', 'NODELETE'] }, () => {}, ({ compactRevision, error }) => {
      clearTimeout(timer);
      return compactRevision > 0 ? resolve(compactRevision) : reject(error);
    });
    const timer = setTimeout(() => watch.end(new ApiError('The server did not report its compaction revision.', UNAVAILABLE, '')), COMPACTION_MS);
  });
}
