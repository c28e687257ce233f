/** Copies keys and values to the clipboard, and downloads values. */
import { toArray, toBase64, toText } from './bytes.js';
import { h } from './dom.js';
import { keyText } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

/** The browser needs the URL until it has begun the download, and does not report when that is. */
const DOWNLOAD_MS = 60_000;

/** @param {Bytes} bytes @param {string} what "key" or "value" @returns {Promise<string>} a sentence that reports the result */
export async function copy(bytes, what) {
  const text = bytes.includes('\0') ? null : toText(bytes);
  await navigator.clipboard.writeText(text ?? toBase64(bytes));
  return text === null ? `Copied the ${what} as base64, because it is not text.` : `Copied the ${what}.`;
}

/** Saves the exact bytes in a file that is named after the key's last segment. @param {Bytes} key @param {Bytes} value */
export function download(key, value) {
  const href = URL.createObjectURL(new Blob([/** @type {BlobPart} */ (toArray(value))], { type: 'application/octet-stream' }));
  h('a', { href, download: keyText(key).split('/').filter((segment) => segment !== '').at(-1) ?? 'value' }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
}
