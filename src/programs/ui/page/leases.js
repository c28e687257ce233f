/**
 * Leases with their keys. Each contender for a lock or an election has the key NAME/LEASE, the lease in hexadecimal,
 * and the oldest such key holds it. Service registries name their keys in the same way, and the store cannot
 * distinguish the two. So the view lists such keys by age, and does not call any of them a holder.
 */
import { readableParts } from './access.js';
import { fromBase64, idToHex, rangeOfPrefix } from './bytes.js';
import { call, isDenied, readEach, withContext, write } from './api.js';
import { confirm } from './dialogs.js';
import { errorBox, h, patch, replace, searchField, table } from './dom.js';
import { Follower } from './follow.js';
import { Pager } from './list.js';
import { link } from './route.js';
import { count, counted, keyNodes, keyText, parseTyped, previewNodes, ttlText } from './show.js';
import { encodeRange, range, requireQuorum, takeCensus, toEntry } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./dom.js').Child} Child */
/** @typedef {{id: string, ttl: number, granted: number, keys: Bytes[], isHidden?: boolean}} Lease `isHidden`: the user may not read all its keys */

const KEYS_SHOWN = 5;
const OLDEST_MAX = 100;
const TYPED_KEYS_MAX = 20;
const INTERVAL_MS = 2000;
/** Each lease takes a request, so a read spends only this long on those that are not shown. The next read continues with the others. */
const RESCAN_MS = 400;
const FIRST_SCAN_MS = 2000;

/** @param {unknown} error */
const nullIfDenied = (error) => isDenied(error) ? null : Promise.reject(error);

/** @param {string} id @param {boolean} hasKeys @returns {Promise<Lease>} */
async function readLease(id, hasKeys) {
  /** @type {{TTL?: string, grantedTTL?: string, keys?: string[]}} */
  const response = await call('lease/timetolive', { ID: id, keys: hasKeys });
  return { id, ttl: Number(response.TTL ?? 0), granted: Number(response.grantedTTL ?? 0), keys: (response.keys ?? []).map(fromBase64) };
}

/** @param {string} id @returns {Promise<number>} seconds; negative if there is no such lease */
export async function timeLeft(id) {
  return (await readLease(id, false)).ttl;
}

/** @param {string} id @returns {string} as clients write it in a key, without leading zeros */
function idInKey(id) {
  return BigInt(id).toString(16);
}

/** @returns {Promise<{ids: string[], isOwn: boolean}>} a user who may not list all leases gets those of the keys that it may read */
async function listLeases() {
  try {
    /** @type {{leases?: {ID: string}[]}} */
    const { leases = [] } = await call('lease/leases', {});
    return { ids: leases.map(({ ID }) => ID), isOwn: false };
  } catch (error) {
    const parts = await readEach(await readableParts(rangeOfPrefix(''), error), takeCensus);
    return { ids: [...new Set(parts.flatMap(({ leases }) => [...leases]))], isOwn: true };
  }
}

/** @param {Bytes | null} prefix @returns {Promise<string[]>} the leases of its first keys, which saves waiting for all leases to be read */
async function leasesBelow(prefix) {
  const response = prefix && await range({ ...encodeRange(rangeOfPrefix(prefix)), keys_only: true, limit: String(TYPED_KEYS_MAX) }).catch(nullIfDenied);
  return response ? [...new Set(response.kvs?.flatMap(({ lease }) => lease ?? []))] : [];
}

/** @param {Lease} lease @returns {Bytes[]} the prefixes of its keys that end with its ID, each with its slash */
function namesOf({ id, keys }) {
  const end = `/${idInKey(id)}`;
  return keys.filter((key) => key.endsWith(end)).map((key) => key.slice(0, key.length - end.length + 1));
}

/** @param {Bytes} key @returns {HTMLElement} */
const keyLink = (key) => h('a', { href: link('keys', key) }, h('code', {}, keyNodes(key)));

/** @param {Bytes[]} keys @param {(key: Bytes) => Node} draw @returns {HTMLElement} the first ones */
function keyList(keys, draw) {
  return h('ul', { class: 'plain-list' }, keys.slice(0, KEYS_SHOWN).map((key) => h('li', {}, draw(key))),
    keys.length > KEYS_SHOWN && h('li', { class: 'quiet' }, `and ${count(keys.length - KEYS_SHOWN)} more`));
}

export class LeasesView {
  /** @param {HTMLElement} element @param {import('./api.js').Info} info */
  constructor(element, info) {
    this.info = info;
    /** @type {Map<string, Lease>} by ID; the one that was read longest ago is first */
    this.known = new Map();
    const refresh = () => this.follower.refresh();
    this.filter = searchField('Filter by key or lease', { input: refresh });
    this.lockPager = new Pager(refresh);
    this.leasePager = new Pager(refresh);
    this.notices = h('section', { role: 'status' });
    this.locks = h('div', {}, h('p', { class: 'quiet' }, 'Reading leases …'));
    this.leases = h('div', {});
    this.control = new AbortController();
    const page = h('div', { class: 'page' }, h('search', { class: 'bar' }, this.filter), this.notices,
      h('h1', {}, 'Keys named after their lease'), this.locks, h('h1', {}, 'Leases'), this.leases);
    replace(element, page);
    this.follower = new Follower({
      name: 'leases', element: page, signal: this.control.signal, intervalMs: INTERVAL_MS, read: () => this.read(),
      onError: (error) => replace(this.locks, errorBox(error)),
    });
  }

  /** @param {string} id @returns {Promise<Lease>} */
  async load(id) {
    this.control.signal.throwIfAborted();
    const lease = await readLease(id, true).catch(nullIfDenied) ?? { ...await readLease(id, false), isHidden: true };
    this.known.delete(id);
    this.known.set(id, lease);
    return lease;
  }

  async read() {
    // Upstream etcd lists leases from the member's own state, even without quorum; this read needs a leader.
    await requireQuorum();
    const { ids, isOwn } = await listLeases();
    const listed = new Set(ids);
    const known = this.known = new Map([...this.known].filter(([id]) => listed.has(id)));
    const text = this.filter.value;
    const sorted = Array.from(BigInt64Array.from(ids, BigInt).sort(), String);
    const typed = await readEach((await leasesBelow(parseTyped(text))).filter((id) => listed.has(id)), (id) => this.load(id));
    const deadline = Date.now() + (known.size < ids.length ? FIRST_SCAN_MS : RESCAN_MS);
    // A member assigns ascending IDs, and a new lease is the most likely to be looked for.
    const due = [...sorted.filter((id) => !known.has(id)).reverse(), ...known.keys()];
    const scanned = new Set([...typed, ...await readEach(due, async (id) => Date.now() < deadline && this.load(id))]);
    const isMatch = (/** @type {Bytes} */ key) => keyText(key).includes(text);
    // The order by ID keeps the rows in place while leases are renewed.
    const matching = sorted.filter((id) => idToHex(id).includes(text) || known.get(id)?.keys.some(isMatch));
    const [shown, leasePages] = this.leasePager.cut(matching, text);
    const leases = await readEach(shown, async (id) => {
      const lease = known.get(id);
      return lease && scanned.has(lease) ? lease : this.load(id);
    });
    const [names, lockPages] = this.lockPager.cut([...new Set(matching.flatMap((id) => known.get(id) ?? []).flatMap(namesOf))].sort(), text);
    const locks = (await readEach(names, (name) => this.readLock(name))).filter((row) => row !== null);
    const unread = ids.length - known.size;
    patch(this.notices, isOwn && h('p', { class: 'notice' }, 'Only the leases of keys that the user may read are shown.'),
      unread > 0 && h('p', { class: 'notice' }, `Still reading the keys of ${counted(unread, 'lease')} …`));
    patch(this.locks, lockPages, locks.length === 0 ? h('p', { class: 'quiet' }, 'None were found.')
      : [h('p', { class: 'quiet' }, 'Locks, elections and service registries create such keys. In a lock or an election, the oldest key wins.'),
        table(['Prefix', 'Keys', 'Leases and values, oldest first'], locks)]);
    patch(this.leases, leasePages, leases.length === 0 ? h('p', { class: 'quiet' }, text === '' ? 'There are no leases.' : 'No lease matches.')
      : table(['Lease', 'Time left', 'Of', 'Keys', ...this.info.write ? [''] : []], leases.filter(({ ttl }) => ttl >= 0).map(({ id, ttl, granted, keys, isHidden }) => [
        h('code', {}, idToHex(id)), ttlText(ttl), ttlText(granted),
        isHidden ? 'The user may not read all of them.' : keyList(keys.toSorted((a, b) => Number(isMatch(b)) - Number(isMatch(a))), keyLink),
        ...this.info.write ? [this.revokeButton(id)] : []])));
    if (unread > 0) {
      this.follower.refresh();
    }
  }

  /** A contender waits for every older key with the prefix, also for those of a lock with a longer name. @param {Bytes} name @returns {Promise<Child[] | null>} a row */
  async readLock(name) {
    const request = { ...encodeRange(rangeOfPrefix(name)), sort_target: 'CREATE', sort_order: 'ASCEND', limit: String(OLDEST_MAX) };
    const response = await range(request).catch(nullIfDenied);
    if (!response) {
      return [h('code', {}, keyNodes(name)), 'unknown', 'The user may not read the whole prefix.'];
    }
    const oldest = (response.kvs ?? []).map(toEntry);
    const own = oldest.filter(({ key, lease }) => key === `${name}${idInKey(lease)}`);
    const others = oldest.filter((entry) => !own.includes(entry));
    /** @param {number} create the revision of a contender */
    const waits = (create) => {
      const older = others.filter((other) => other.create < create);
      return older.length > 0 && h('div', { class: 'warn' }, 'As a lock, it waits for ', keyLink(older[0].key), older.length > 1 && ` and ${count(older.length - 1)} more`, '.');
    };
    return own.length === 0 && !response.more ? null : [h('code', {}, keyNodes(name)), `${response.more ? 'at least ' : ''}${counted(own.length, 'leased key')}`,
      h('ol', { class: 'plain-list' }, own.map(({ key, lease, value, create }) => h('li', {},
        h('a', { href: link('keys', key) }, h('code', {}, idToHex(lease))), value !== '' && [' ', previewNodes(value, 60)],
        this.info.write && [' ', this.revokeButton(lease)], waits(create))),
      response.more && h('li', { class: 'quiet' }, `Only the oldest ${OLDEST_MAX} keys with this prefix were read; the table of leases has the others.`,
        own.length === 0 && waits(Infinity)))];
  }

  /** @param {string} id @returns {HTMLElement} */
  revokeButton(id) {
    return h('button', { type: 'button', class: 'plain', 'data-lease': id, click: () => this.revoke(id) }, 'Revoke');
  }

  /** A revocation cannot be conditional, so the keys are read again just before it. @param {string} id */
  revoke(id) {
    let confirmed = new Set(this.known.get(id)?.keys);
    const prompt = h('div', {});
    const draw = () => replace(prompt, h('p', {}, 'Revoke the lease ', h('code', {}, idToHex(id)), `? That deletes its ${counted(confirmed.size, 'key')} immediately.`),
      keyList([...confirmed], (key) => h('code', {}, keyNodes(key))));
    draw();
    confirm(prompt, 'Revoke', async () => {
      const { keys } = await readLease(id, true).catch((error) => {
        throw withContext('The lease was not revoked.', error);
      });
      if (keys.some((key) => !confirmed.has(key))) {
        confirmed = new Set(keys);
        draw();
        this.follower.refresh();
        throw new Error('Keys were attached to this lease meanwhile. It was not revoked: check its keys.');
      }
      await write('lease/revoke', { ID: id });
      this.follower.refresh();
    });
  }

  close() {
    this.control.abort();
  }
}
