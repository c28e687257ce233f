/**
 * Leases with their keys. Each contender for a lock or an election has the key NAME/LEASE, the lease in hexadecimal,
 * and the oldest such key holds it. Service registries name their keys in the same way, and the store cannot
 * distinguish the two. So the view lists such keys by age, and does not call any of them a holder.
 */
import { fromBase64, idToHex } from './bytes.js';
import { call, withContext, write } from './api.js';
import { confirm } from './dialogs.js';
import { errorBox, h, patch, replace, table } from './dom.js';
import { Follower } from './follow.js';
import { link } from './route.js';
import { count, counted, keyNodes, previewNodes, ttlText } from './show.js';
import { prefixRange, range, requireQuorum, toEntry } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */
/** @typedef {{id: string, ttl: number, granted: number, keys: Bytes[]}} Lease */

const SHOWN_MAX = 500;
const CONCURRENT_REQUESTS = 4;
const KEYS_SHOWN = 5;
const OLDEST_MAX = 100;
const INTERVAL_MS = 2000;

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

/** @param {Lease[]} leases @returns {Set<Bytes>} the prefixes of keys that end with their lease, each with its slash */
function findNames(leases) {
  const names = new Set();
  for (const { id, keys } of leases) {
    const end = `/${idInKey(id)}`;
    for (const key of keys.filter((one) => one.endsWith(end))) {
      names.add(key.slice(0, key.length - end.length + 1));
    }
  }
  return names;
}

/** @param {Bytes} name @returns {Promise<{entries: Entry[], isPartial: boolean}>} oldest first */
async function namedAfterLease(name) {
  const { kvs = [], more = false } = await range({ ...prefixRange(name), sort_target: 'CREATE', sort_order: 'ASCEND', limit: String(OLDEST_MAX) });
  return { entries: kvs.map(toEntry).filter((entry) => entry.key === `${name}${idInKey(entry.lease)}`), isPartial: more };
}

export class LeasesView {
  /** @param {HTMLElement} element @param {import('./api.js').Info} info */
  constructor(element, info) {
    this.info = info;
    this.locks = h('div', {}, h('p', { class: 'quiet' }, 'Reading leases …'));
    this.leases = h('div', {});
    this.control = new AbortController();
    const page = h('div', { class: 'page' }, h('h1', {}, 'Keys named after their lease'), this.locks, h('h1', {}, 'Leases'), this.leases);
    replace(element, page);
    this.follower = new Follower({
      name: 'leases', element: page, signal: this.control.signal, intervalMs: INTERVAL_MS, read: () => this.read(),
      onError: (error) => replace(this.locks, errorBox(error)),
    });
  }

  async read() {
    // Upstream etcd lists leases from the member's own state, even without quorum; this read needs a leader.
    await requireQuorum();
    /** @type {{leases?: {ID: string}[]}} */
    const response = await call('lease/leases', {});
    // The order by ID keeps the rows in place while leases are renewed.
    const ids = (response.leases ?? []).map(({ ID }) => ID).sort((a, b) => BigInt(a) < BigInt(b) ? -1 : 1);
    /** @type {Lease[]} */
    const leases = [];
    for (let i = 0; i < Math.min(ids.length, SHOWN_MAX); i += CONCURRENT_REQUESTS) {
      this.control.signal.throwIfAborted();
      leases.push(...await Promise.all(ids.slice(i, i + CONCURRENT_REQUESTS).map((id) => readLease(id, true))));
    }
    this.drawLeases(leases.filter(({ ttl }) => ttl >= 0), ids.length);
    await this.drawLocks([...findNames(leases)].sort(), ids.length > SHOWN_MAX);
  }

  /** @param {Bytes[]} names @param {boolean} isPartial whether some leases were not read */
  async drawLocks(names, isPartial) {
    const rows = [];
    for (const name of names) {
      const { entries, isPartial: hasMore } = await namedAfterLease(name);
      if (entries.length > 0 || hasMore) {
        rows.push([h('code', {}, keyNodes(name)), `${hasMore ? 'at least ' : ''}${counted(entries.length, 'leased key')}`,
          h('ol', { class: 'plain-list' }, entries.map(({ key, lease, value }) =>
            h('li', {}, h('a', { href: link('keys', key) }, h('code', {}, idToHex(lease))), value !== '' && [' ', previewNodes(value, 60)])),
          hasMore && h('li', { class: 'quiet' }, `Only the oldest ${OLDEST_MAX} keys with this prefix were read.`))]);
      }
    }
    patch(this.locks, isPartial && h('p', { class: 'notice' }, `Only the first ${SHOWN_MAX} leases were searched for such keys.`),
      rows.length > 0 ? [h('p', { class: 'quiet' }, 'Locks, elections and service registries create such keys. In a lock or an election, the oldest key wins.'),
        table(['Prefix', 'Keys', 'Leases and values, oldest first'], rows)]
        : !isPartial && h('p', { class: 'quiet' }, 'There are none, so no client holds a lock or leads an election.'));
  }

  /** @param {Lease[]} leases @param {number} all */
  drawLeases(leases, all) {
    patch(this.leases, all > SHOWN_MAX && h('p', { class: 'notice' }, `${SHOWN_MAX} of ${count(all)} leases are shown.`),
      leases.length === 0 ? h('p', { class: 'quiet' }, 'There are no leases.')
        : table(['Lease', 'Time left', 'Of', 'Keys'].concat(this.info.write ? [''] : []), leases.map((lease) => [
          h('code', {}, idToHex(lease.id)), ttlText(lease.ttl), ttlText(lease.granted),
          h('ul', { class: 'plain-list' }, lease.keys.slice(0, KEYS_SHOWN).map((key) => h('li', {}, h('a', { href: link('keys', key) }, h('code', {}, keyNodes(key))))),
            lease.keys.length > KEYS_SHOWN && h('li', { class: 'quiet' }, `and ${count(lease.keys.length - KEYS_SHOWN)} more`)),
        ].concat(this.info.write ? [h('button', {
          type: 'button', class: 'plain', 'data-lease': `${lease.id} ${lease.keys.length}`, click: () => this.revoke(lease),
        }, 'Revoke')] : []))));
  }

  /** A revocation cannot be conditional, so the keys are read again just before it. @param {Lease} lease */
  revoke(lease) {
    let confirmed = new Set(lease.keys);
    const prompt = h('p', {});
    const draw = () => replace(prompt, 'Revoke the lease ', h('code', {}, idToHex(lease.id)), `? That deletes its ${counted(confirmed.size, 'key')} immediately.`);
    draw();
    confirm(prompt, 'Revoke', async () => {
      const { keys } = await readLease(lease.id, true).catch((error) => {
        throw withContext('The lease was not revoked.', error);
      });
      if (keys.some((key) => !confirmed.has(key))) {
        confirmed = new Set(keys);
        draw();
        this.follower.refresh();
        throw new Error('Keys were attached to this lease meanwhile. It was not revoked: check its keys.');
      }
      await write('lease/revoke', { ID: lease.id });
      this.follower.refresh();
    });
  }

  close() {
    this.control.abort();
  }
}
