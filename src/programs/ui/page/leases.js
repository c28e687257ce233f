/**
 * Leases with their keys, and the locks and elections among them. etcd's clients and its Lock and Election
 * services make both alike: each contender has the key NAME/LEASE, the lease in hexadecimal, and the oldest
 * such key holds. An election's key has a value, a lock's is empty.
 */
import { fromBase64, idToHex, prefixEnd, toBase64 } from './bytes.js';
import { call } from './api.js';
import { confirm } from './dialogs.js';
import { errorBox, h, patch, replace, table } from './dom.js';
import { Follower } from './follow.js';
import { link } from './route.js';
import { count, counted, duration, keyNodes, previewNodes } from './show.js';
import { requireQuorum, toEntry } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */
/** @typedef {{id: string, ttl: number, granted: number, keys: Bytes[]}} Lease */

const SHOWN_MAX = 500;
const AT_ONCE = 4;
const KEYS_SHOWN = 5;
const INTERVAL_MS = 2000;

/** @param {string} id @param {boolean} hasKeys @returns {Promise<Lease>} */
async function readLease(id, hasKeys) {
  /** @type {{TTL?: string, grantedTTL?: string, keys?: string[]}} */
  const answer = await call('lease/timetolive', { ID: id, keys: hasKeys });
  return { id, ttl: Number(answer.TTL ?? 0), granted: Number(answer.grantedTTL ?? 0), keys: (answer.keys ?? []).map(fromBase64) };
}

/** @param {string} id @returns {Promise<number>} seconds; negative if there is no such lease */
export async function timeLeft(id) {
  return (await readLease(id, false)).ttl;
}

/** @param {Lease[]} leases @returns {Set<Bytes>} names of locks and elections, each with its slash */
function findNames(leases) {
  const names = new Set();
  for (const { id, keys } of leases) {
    const end = `/${idToHex(id)}`;
    for (const key of keys.filter((one) => one.endsWith(end))) {
      names.add(key.slice(0, key.length - end.length + 1));
    }
  }
  return names;
}

/** @param {Bytes} name @returns {Promise<Entry[]>} who holds it first, then who waits, in turn */
async function contenders(name) {
  /** @type {import('./api.js').RangeAnswer} */
  const answer = await call('kv/range', {
    key: toBase64(name), range_end: toBase64(prefixEnd(name)), sort_target: 'CREATE', sort_order: 'ASCEND', limit: '100',
  });
  return (answer.kvs ?? []).map(toEntry).filter((entry) => entry.key === `${name}${idToHex(entry.lease)}`);
}

export class LeasesView {
  /** @param {HTMLElement} element @param {import('./api.js').Info} info */
  constructor(element, info) {
    this.info = info;
    this.locks = h('div', {}, h('p', { class: 'quiet' }, 'Reading leases …'));
    this.leases = h('div', {});
    this.control = new AbortController();
    const page = h('div', { class: 'page' }, h('h1', {}, 'Locks and elections'), this.locks, h('h1', {}, 'Leases'), this.leases);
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
    const answer = await call('lease/leases', {});
    // The order by ID keeps the rows in place while leases are renewed.
    const ids = (answer.leases ?? []).map(({ ID }) => ID).sort((a, b) => BigInt(a) < BigInt(b) ? -1 : 1);
    /** @type {Lease[]} */
    const leases = [];
    for (let i = 0; i < Math.min(ids.length, SHOWN_MAX); i += AT_ONCE) {
      this.control.signal.throwIfAborted();
      leases.push(...await Promise.all(ids.slice(i, i + AT_ONCE).map((id) => readLease(id, true))));
    }
    this.drawLeases(leases.filter(({ ttl }) => ttl >= 0), ids.length);
    await this.drawLocks([...findNames(leases)].sort(), ids.length > SHOWN_MAX);
  }

  /** @param {Bytes[]} names @param {boolean} isPartial whether some leases were not read */
  async drawLocks(names, isPartial) {
    const rows = [];
    for (const name of names) {
      const [holder, ...waiting] = await contenders(name);
      if (holder) {
        rows.push([h('code', {}, keyNodes(name.slice(0, -1))), holder.value === '' ? 'lock' : 'election',
          [h('a', { href: link('keys', holder.key) }, h('code', {}, idToHex(holder.lease))), holder.value !== '' && [' ', previewNodes(holder.value, 60)]],
          waiting.length === 0 ? 'nobody' : h('ol', { class: 'plain-list' }, waiting.map((entry) =>
            h('li', {}, h('a', { href: link('keys', entry.key) }, h('code', {}, idToHex(entry.lease))), entry.value !== '' && [' ', previewNodes(entry.value, 60)])))]);
      }
    }
    patch(this.locks, isPartial && h('p', { class: 'notice' }, `Only the first ${SHOWN_MAX} leases were searched for locks and elections.`),
      rows.length > 0 ? table(['Name', 'Kind', 'Held by', 'Waiting'], rows)
        : !isPartial && h('p', { class: 'quiet' }, 'No client holds a lock or leads an election.'));
  }

  /** @param {Lease[]} leases @param {number} all */
  drawLeases(leases, all) {
    patch(this.leases, all > SHOWN_MAX && h('p', { class: 'notice' }, `${SHOWN_MAX} of ${count(all)} leases are shown.`),
      leases.length === 0 ? h('p', { class: 'quiet' }, 'There are no leases.')
        : table(['Lease', 'Time left', 'Of', 'Keys'].concat(this.info.write ? [''] : []), leases.map((lease) => [
          h('code', {}, idToHex(lease.id)), duration(lease.ttl), duration(lease.granted),
          h('ul', { class: 'plain-list' }, lease.keys.slice(0, KEYS_SHOWN).map((key) => h('li', {}, h('a', { href: link('keys', key) }, h('code', {}, keyNodes(key))))),
            lease.keys.length > KEYS_SHOWN && h('li', { class: 'quiet' }, `and ${count(lease.keys.length - KEYS_SHOWN)} more`)),
        ].concat(this.info.write ? [h('button', {
          type: 'button', class: 'plain', 'data-lease': `${lease.id} ${lease.keys.length}`, click: () => this.revoke(lease),
        }, 'Revoke')] : []))));
  }

  /** @param {Lease} lease */
  revoke(lease) {
    confirm(h('p', {}, 'Revoke the lease ', h('code', {}, idToHex(lease.id)), `? That deletes its ${counted(lease.keys.length, 'key')} immediately.`),
      'Revoke', async () => {
        await call('lease/revoke', { ID: lease.id });
        this.follower.refresh();
      });
  }

  close() {
    this.control.abort();
  }
}
