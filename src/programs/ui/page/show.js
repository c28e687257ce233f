/**
 * Formats keys, values, numbers and times for display. Stored bytes always become text nodes. A character that is
 * invisible, or could reorder the text around it, is shown as an escape: `\n`, `\x1b`, `\u{202e}`, and `\xff` for a byte
 * that is not valid UTF-8. parseTyped() reads the same escapes, so that any key can be typed as it is shown.
 */
import { fromText, toText } from './bytes.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{text: string, isEscape: boolean}} Piece */

/** Matches a run of ASCII, a run of valid multibyte UTF-8 sequences, or one invalid byte. */
const UTF8 = new RegExp(
  '[^\\x80-\\xff]+|(?:[\\xc2-\\xdf][\\x80-\\xbf]|\\xe0[\\xa0-\\xbf][\\x80-\\xbf]|\\xed[\\x80-\\x9f][\\x80-\\xbf]|' +
  '[\\xe1-\\xec\\xee\\xef][\\x80-\\xbf]{2}|\\xf0[\\x90-\\xbf][\\x80-\\xbf]{2}|[\\xf1-\\xf3][\\x80-\\xbf]{3}|' +
  '\\xf4[\\x80-\\x8f][\\x80-\\xbf]{2})+|[\\x80-\\xff]', 'g');

/** Control and format characters, separators other than the space, and characters without a glyph. */
const UNSEEN = /[\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]|(?! )\p{Zs}/u;
const UNSEEN_ALL = new RegExp(UNSEEN, 'gu');
const PLAIN_KEY = /^[!-[\]-~]*$/;

const SHORT = new Map([['\n', '\\n'], ['\r', '\\r'], ['\t', '\\t']]);

/** @param {string} character @returns {string} */
function escapeOf(character) {
  const code = character.codePointAt(0) ?? 0;
  return SHORT.get(character) ??
    (code < 0x80 ? `\\x${code.toString(16).padStart(2, '0')}` : `\\u{${code.toString(16)}}`);
}

/** @param {string} text @param {RegExp} unseen with the flag g @param {Piece[]} pieces receives the result */
function splitText(text, unseen, pieces) {
  let end = 0;
  for (const match of text.matchAll(unseen)) {
    if (match.index > end) {
      pieces.push({ text: text.slice(end, match.index), isEscape: false });
    }
    pieces.push({ text: match[0] === '\\' ? '\\\\' : escapeOf(match[0]), isEscape: true });
    end = match.index + match[0].length;
  }
  if (end < text.length) {
    pieces.push({ text: text.slice(end), isEscape: false });
  }
}

/** @param {Bytes} bytes @param {RegExp} unseen @returns {Piece[]} */
function split(bytes, unseen) {
  /** @type {Piece[]} */
  const pieces = [];
  for (const [run] of bytes.matchAll(UTF8)) {
    const text = toText(run);
    if (text === null) {
      pieces.push({ text: `\\x${run.charCodeAt(0).toString(16)}`, isEscape: true });
    } else {
      splitText(text, unseen, pieces);
    }
  }
  return pieces;
}

/** In a key a backslash is escaped, too, and so are leading and trailing spaces. */
const UNSEEN_IN_KEY = new RegExp(`${UNSEEN.source}|\\\\|^ | $`, 'gu');

/** @param {Piece[]} pieces @returns {DocumentFragment} */
function toNodes(pieces) {
  const fragment = document.createDocumentFragment();
  for (const piece of pieces) {
    if (piece.isEscape) {
      const span = document.createElement('span');
      span.className = 'escape';
      span.textContent = piece.text;
      fragment.append(span);
    } else {
      fragment.append(piece.text);
    }
  }
  return fragment;
}

/** @param {Bytes} key @returns {Node} the key with escapes */
export function keyNodes(key) {
  return PLAIN_KEY.test(key) ? document.createTextNode(key) : toNodes(split(key, UNSEEN_IN_KEY));
}

/** @param {Bytes} key @returns {string} the key with escapes, as parseTyped() reads it */
export function keyText(key) {
  return PLAIN_KEY.test(key) ? key : split(key, UNSEEN_IN_KEY).map((piece) => piece.text).join('');
}

/** Like UNSEEN, except for newlines and tabs: for values in an element that preserves white space. */
const UNSEEN_IN_LINES = new RegExp(`(?![\\n\\t])(?:${UNSEEN.source})`, 'gu');

/** @param {Bytes} value @returns {DocumentFragment} */
export function valueNodes(value) {
  return toNodes(split(value, UNSEEN_IN_LINES));
}

/** @param {string} text @returns {DocumentFragment} a piece of a value that has been decoded */
export function textNodes(text) {
  /** @type {Piece[]} */
  const pieces = [];
  splitText(text, UNSEEN_IN_LINES, pieces);
  return toNodes(pieces);
}

/** @param {Bytes} value @param {number} length @returns {DocumentFragment} its beginning, on one line */
export function previewNodes(value, length) {
  const nodes = toNodes(split(value.slice(0, length), UNSEEN_ALL));
  if (value.length > length) {
    nodes.append('…');
  }
  return nodes;
}

/** @param {string} text @returns {boolean} whether it has characters that valueNodes() shows as escapes */
export function hasUnseen(text) {
  return text.search(UNSEEN_IN_LINES) >= 0;
}

export const BAD_ESCAPE = 'A backslash starts an escape sequence, as in \\n, \\xff or \\\\.';

/** Only the digits may be uppercase: `CORP\Robert` is a mistake, not a carriage return. */
const ESCAPE = /\\(?:x([0-9a-fA-F]{2})|u\{([0-9a-fA-F]{1,6})\}|([nrt\\]))|([^\\]+)|(\\)/gu;
const LONG = new Map([['n', '\n'], ['r', '\r'], ['t', '\t'], ['\\', '\\']]);

/**
 * @param {string} typed a key with escapes as keyText() writes them
 * @returns {Bytes | null} null if a backslash begins no escape
 */
export function parseTyped(typed) {
  let bytes = '';
  for (const [, byte, code, short, text, stray] of typed.matchAll(ESCAPE)) {
    const point = code ? parseInt(code, 16) : 0;
    // A surrogate has no UTF-8, and would be encoded as U+FFFD.
    if (stray || point > 0x10ffff || (point >= 0xd800 && point <= 0xdfff)) {
      return null;
    }
    bytes += byte ? String.fromCharCode(parseInt(byte, 16))
      : code ? fromText(String.fromCodePoint(point))
        : fromText(short ? LONG.get(short) ?? '' : text);
  }
  return bytes;
}

/** @param {string} typed @returns {Bytes} the key; throws if it is empty or has an invalid escape */
export function requireKey(typed) {
  const key = parseTyped(typed);
  if (!key) {
    throw new Error(key === '' ? 'The key must not be empty.' : BAD_ESCAPE);
  }
  return key;
}

const number = new Intl.NumberFormat('en-US', { maximumFractionDigits: 1 });

/** @param {number} value @returns {string} */
export function count(value) {
  return number.format(value);
}

/** @param {number} value @param {string} noun in the singular @returns {string} such as "1 key" or "2 keys" */
export function counted(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
}

/** @param {Date} time @returns {string} local time, with the date unless it is today */
export function clockTime(time) {
  return time.toDateString() === new Date().toDateString() ? time.toLocaleTimeString('sv-SE') : time.toLocaleString('sv-SE');
}

/** The time of a revision that comes from an older release, a backup or a clock that has jumped since. */
export class UnverifiedTime extends Date {}

/** @param {Date} time @returns {string} local time with its zone, such as 2026-12-23 10:41:07 UTC+01:00 */
export function zonedTime(time) {
  const doubt = time instanceof UnverifiedTime ? ' (unverified)' : '';
  const minutes = -time.getTimezoneOffset();
  const offset = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  return `${time.toLocaleString('sv-SE')} UTC${minutes === 0 ? '' : (minutes < 0 ? '-' : '+') + offset}${doubt}`;
}

/** @param {number} bytes @returns {string} */
export function size(bytes) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  let unit = 0;
  while (bytes >= 1000 && unit < units.length - 1) {
    bytes /= 1000;
    unit++;
  }
  return `${bytes < 10 && unit > 0 ? bytes.toFixed(1) : Math.round(bytes)} ${units[unit]}`;
}

/** @param {number} seconds @returns {string} */
export function duration(seconds) {
  if (seconds < 1) {
    return seconds < 0.001 ? `${Math.round(seconds * 1e6)} µs` : `${(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)} ms`;
  }
  if (seconds < 120) {
    return `${Math.round(seconds)} s`;
  }
  const whole = Math.round(seconds);
  const parts = { d: Math.floor(whole / 86_400), h: Math.floor(whole / 3600) % 24, min: Math.floor(whole / 60) % 60, s: whole % 60 };
  return Object.entries(parts).filter(([, amount]) => amount > 0).map(([unit, amount]) => `${count(amount)} ${unit}`).join(' ');
}

/** @param {number} seconds of a lease @returns {string} the number that etcdctl prints, and a long time also in larger units */
export function ttlText(seconds) {
  return `${count(seconds)} s${seconds < 120 ? '' : ` (${duration(seconds)})`}`;
}
