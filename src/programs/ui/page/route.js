/** Routes, which are encoded in the URL fragment: `#/keys/registry%2Fpods?rev=7`. */
import { keyText, parseTyped } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * `key` may be empty, `revision` is 0 for the present. A folder is a view of its own, since a key may have its name.
 * @typedef {{view: string, key: Bytes, isFolder: boolean, revision: number}} Route
 */

/** @param {string} hash @returns {Route} */
export function parseRoute(hash) {
  const [, view, key, revision] = /^#\/(\w+)(?:\/([^?]*))?(?:\?rev=(\d+))?/.exec(hash) ?? [];
  let typed = '';
  try {
    typed = decodeURIComponent(key ?? '');
  } catch {
    // The URL is truncated or malformed, so show the view without the key.
  }
  return {
    view: view === 'folder' || !view ? 'keys' : view, key: parseTyped(typed) ?? '', isFolder: view === 'folder',
    revision: Number(revision ?? 0),
  };
}

/** @param {string} view @param {Bytes} [key] @param {number} [revision] @returns {string} for an href */
export function link(view, key = '', revision = 0) {
  return `#/${view}${key === '' ? '' : `/${encodeURIComponent(keyText(key))}`}${revision > 0 ? `?rev=${revision}` : ''}`;
}
