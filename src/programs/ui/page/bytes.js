/**
 * Keys and values as raw bytes, and key ranges.
 *
 * A `Bytes` is a string with one character, 0 to 255, for each byte. So `<` compares in the store's
 * order, `+` appends, and base64 is atob() and btoa(). show.js formats them for display.
 * @typedef {string} Bytes
 */

/** The `range_end` that means "up to the last key" in etcd's API. */
export const END = '\0';

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** @param {Bytes} bytes @returns {Uint8Array} */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) {
    array[i] = bytes.charCodeAt(i);
  }
  return array;
}

/** @param {Uint8Array} array @returns {Bytes} */
export function fromArray(array) {
  const parts = [];
  // Convert in chunks: each byte becomes an argument, and their number is limited.
  for (let i = 0; i < array.length; i += 8192) {
    parts.push(String.fromCharCode(...array.subarray(i, i + 8192)));
  }
  return parts.join('');
}

/** @param {string} text @returns {Bytes} its UTF-8 */
export function fromText(text) {
  return fromArray(encoder.encode(text));
}

/** @param {Bytes} bytes @returns {string | null} null if they are not valid UTF-8 */
export function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** @param {string | undefined} base64 a field from the gateway, which omits empty ones @returns {Bytes} */
export function fromBase64(base64) {
  return base64 ? atob(base64) : '';
}

/** @param {Bytes} bytes @returns {string} */
export function toBase64(bytes) {
  return btoa(bytes);
}

/** @param {Bytes} prefix @returns {Bytes} the end of the range of all keys that begin with the prefix */
export function prefixEnd(prefix) {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix.charCodeAt(i);
    if (byte < 0xff) {
      return prefix.slice(0, i) + String.fromCharCode(byte + 1);
    }
  }
  return END;
}

/** @param {Bytes} key @returns {Bytes} the smallest key after this one */
export function successor(key) {
  return key + '\0';
}

/** @typedef {{start: Bytes, end: Bytes}} KeyRange `end` is excluded, and may be END */

/** @param {Bytes} prefix @returns {KeyRange} */
export function rangeOfPrefix(prefix) {
  return { start: prefix, end: prefixEnd(prefix) };
}

/** @param {{start: Bytes, end: Bytes}} keys as in the API: `end` is empty for the key `start` alone @returns {KeyRange} */
export function toKeyRange({ start, end }) {
  return { start, end: end || successor(start) };
}

/** @param {KeyRange} a @param {KeyRange} b @returns {KeyRange | null} the keys that are in both; null if there can be none */
export function intersect(a, b) {
  const start = a.start > b.start ? a.start : b.start;
  const end = a.end === END || (b.end !== END && b.end < a.end) ? b.end : a.end;
  return end === END || start < end ? { start, end } : null;
}

/** @param {Bytes} bytes @returns {string} two digits for each byte */
export function toHex(bytes) {
  return Array.from(bytes, (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join('');
}

/** @param {string} hex digits, with any white space @returns {Bytes | null} null if the text is invalid */
export function fromHex(hex) {
  const digits = hex.replace(/\s+/g, '');
  if (digits.length % 2 !== 0 || !/^[0-9a-f]*$/i.test(digits)) {
    return null;
  }
  return (digits.match(/../g) ?? []).map((pair) => String.fromCharCode(parseInt(pair, 16))).join('');
}

/** @param {string} decimal a lease ID of the gateway @returns {string} as `etcdctl lease list` prints it */
export function idToHex(decimal) {
  const hex = BigInt(decimal).toString(16);
  return hex.startsWith('-') ? `-${hex.slice(1).padStart(15, '0')}` : hex.padStart(16, '0');
}
