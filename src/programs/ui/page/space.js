/** The bytes that the database holds per prefix, with old revisions and deleted keys, as `etcdctl du --history` counts them. */
import { readableParts } from './access.js';
import { call, withContext, ApiError, UNIMPLEMENTED } from './api.js';
import { END, fromBase64, fromText, rangeOfPrefix, toBase64 } from './bytes.js';
import { button, errorBox, h, patch, replace, searchField, table } from './dom.js';
import { Pager } from './list.js';
import { quotaTable, readQuotas } from './quotas.js';
import { link } from './route.js';
import { BAD_ESCAPE, count, keyNodes, keyText, parseTyped, size } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{prefix: Bytes, bytes: number, current: number, keys: number, revisions: number}} Row */
/** @typedef {{prefix?: string, bytes?: string, current_bytes?: string, keys?: string, revisions?: string}} RowMessage */
/** @typedef {{prefixes?: RowMessage[], next_key?: string, next_revision?: string, revision: string}} PrefixesResponse */

const ROWS_MAX = 100;
/** The server groups keys only by slashes. At this depth it returns each key, to be grouped here by another separator. */
const EVERY_KEY = 2 ** 31 - 1;

/** @param {Bytes} prefix @returns {Row} */
const emptyRow = (prefix) => ({ prefix, bytes: 0, current: 0, keys: 0, revisions: 0 });

/** @param {Row} sum @param {RowMessage} message */
function add(sum, message) {
  sum.bytes += Number(message.bytes ?? 0);
  sum.current += Number(message.current_bytes ?? 0);
  sum.keys += Number(message.keys ?? 0);
  sum.revisions += Number(message.revisions ?? 0);
}

/** @param {Row[]} rows @returns {Row[]} */
const largest = (rows) => rows.sort((a, b) => b.bytes - a.bytes).slice(0, ROWS_MAX);

/** @param {Bytes} key @param {number} from @param {Bytes} separator @returns {Bytes} the key up to the end of its next level */
function nextLevel(key, from, separator) {
  // As on the server, a level is not empty: the first level of /registry/pods is /registry/.
  const cut = key.indexOf(separator, key.startsWith(separator, from) ? from + separator.length : from);
  return cut < 0 ? key : key.slice(0, cut + separator.length);
}

/**
 * @param {Bytes} prefix @param {import('./bytes.js').KeyRange[]} parts of the prefix, in key order @param {Bytes} separator @param {AbortSignal} signal
 * @returns {Promise<{rows: Row[], total: Row, revision: string}>}
 */
async function measure(prefix, parts, separator, signal) {
  const total = emptyRow(prefix);
  /** The last one may continue in the next response. @type {Row[]} */
  let rows = [];
  /** @type {PrefixesResponse} */
  let response = { revision: '0' };
  for (let part = 0; part < parts.length; part += response.next_key ? 0 : 1) {
    response = await call('space/prefixes', {
      key: response.next_key ?? toBase64(parts[part].start || END), range_end: toBase64(parts[part].end), base_length: prefix.length,
      depth: separator === '/' ? 1 : EVERY_KEY, from_revision: response.next_revision,
    }, signal);
    for (const message of response.prefixes ?? []) {
      const reported = fromBase64(message.prefix ?? '');
      const name = separator === '/' ? reported : nextLevel(reported, prefix.length, separator);
      if (rows[rows.length - 1]?.prefix !== name) {
        rows = rows.length < 2 * ROWS_MAX ? rows : largest(rows);
        rows.push(emptyRow(name));
      }
      add(rows[rows.length - 1], message);
      add(total, message);
    }
  }
  return { rows: largest(rows), total, revision: response.revision };
}

/** @param {Bytes} prefix @param {Bytes} separator @returns {import('./dom.js').Child} links to the levels above */
function trail(prefix, separator) {
  /** @type {number[]} */
  const ends = [];
  for (let end = 0; end < prefix.length; ends.push(end)) {
    end = nextLevel(prefix, end, separator).length;
  }
  return [h('a', { href: link('space') }, 'All keys'), ends.map((end, i) =>
    [' › ', h('a', { href: link('space', prefix.slice(0, end)) }, h('code', {}, keyNodes(prefix.slice(ends[i - 1] ?? 0, end))))])];
}

export class SpaceView {
  /** @param {HTMLElement} element @param {import('./api.js').Info} info */
  constructor(element, info) {
    this.separator = fromText(info.separator || '/');
    this.control = new AbortController();
    this.trail = h('p', {});
    this.result = h('div', {});
    this.quotas = h('div', {});
    // A field that is removed with the view may still report a change.
    this.prefix = searchField('All keys, or a prefix', { change: () => this.control.signal.aborted || this.onPrefix() });
    replace(element, h('div', { class: 'page space' }, h('h1', {}, 'Space'), h('search', { class: 'bar' }, this.prefix), this.trail, this.quotas, this.result));
  }

  onPrefix() {
    const prefix = parseTyped(this.prefix.value);
    if (prefix === null) {
      replace(this.result, errorBox(BAD_ESCAPE));
    } else {
      location.hash = link('space', prefix);
    }
  }

  /** @param {import('./route.js').Route} route its key is the prefix */
  update(route) {
    replace(this.trail, trail(route.key, this.separator));
    this.prefix.value = keyText(route.key);
    void this.read(route.key);
  }

  /** Shows the quotas that contain the prefix or lie in it. @param {Bytes} prefix @param {AbortSignal} signal */
  async showQuotas(prefix, signal) {
    try {
      const quotas = (await readQuotas(signal)).filter((quota) => quota.prefix.startsWith(prefix) || prefix.startsWith(quota.prefix));
      signal.throwIfAborted();
      const draw = () => {
        const [shown, pages] = pager.cut(quotas);
        patch(this.quotas, pages, shown.length > 0 && quotaTable(shown));
      };
      const pager = new Pager(draw);
      draw();
    } catch (error) {
      signal.throwIfAborted();
      replace(this.quotas, errorBox(withContext('The quotas cannot be read.', error)));
    }
  }

  /** A measurement visits every key of the prefix, so it is repeated only on request. @param {Bytes} prefix */
  async read(prefix) {
    this.control.abort();
    this.control = new AbortController();
    const { signal } = this.control;
    replace(this.result, h('p', { class: 'quiet' }, 'Measuring …'));
    replace(this.quotas);
    const whole = rangeOfPrefix(prefix);
    let parts = [whole];
    try {
      const { rows, total, revision } = await measure(prefix, parts, this.separator, signal).catch(async (error) => {
        parts = await readableParts(whole, error);
        return measure(prefix, parts, this.separator, signal);
      });
      await this.showQuotas(prefix, signal);
      signal.throwIfAborted();
      /** @param {import('./dom.js').Child} name @param {Row} row */
      const cells = (name, row) => [name, [h('meter', { value: row.bytes / (total.bytes || 1), 'aria-label': 'Share of the total' }), ` ${size(row.bytes)}`],
        size(row.current), size(row.bytes - row.current), count(row.keys), count(row.revisions)];
      const target = (/** @type {Bytes} */ name) => link(name.endsWith(this.separator) && name !== prefix ? 'space' : 'keys', name);
      replace(this.result, parts[0] !== whole && h('p', { class: 'notice' }, 'Only the keys that the user may read are counted.'),
        table(['Prefix', 'Size', 'Current', 'History', 'Keys', 'Revisions'],
          [...rows.map((row) => cells(h('a', { href: target(row.prefix) }, h('code', {}, keyNodes(row.prefix))), row)), cells(h('b', {}, 'Total'), total)]),
        h('p', { class: 'quiet' }, rows.length === ROWS_MAX && `The ${ROWS_MAX} largest are listed; type a longer prefix to see others. `,
          `Measured at revision ${revision}. History is old revisions and deleted keys; compaction removes it. `,
          button('Measure again', () => this.read(prefix), 'plain')));
    } catch (error) {
      if (!signal.aborted) {
        replace(this.result, errorBox(error instanceof ApiError && error.code === UNIMPLEMENTED
          ? new ApiError('This endpoint does not report its space per prefix.', UNIMPLEMENTED,
            'With upstream etcd or a proxy, run etcdctl du --history, which downloads the retained revisions.') : error));
      }
    }
  }

  close() {
    this.control.abort();
  }
}
