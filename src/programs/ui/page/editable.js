/**
 * Converts a value to the text of an editor and back. Bytes that the user does not touch are preserved exactly,
 * although a text field turns every CR into LF.
 */
import { fromHex, fromText, toHex, toText } from './bytes.js';
import { toLines } from './fold.js';
import { compactJson, isJson, parseJson } from './json.js';
import { hasUnseen } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * @typedef {object} Editable
 * @property {string} text
 * @property {string} label
 * @property {string} hint explains how the text differs from the value
 * @property {boolean} isJson
 * @property {boolean} [isIndented] the text has line breaks that the value lacks; only valid JSON loses them again
 * @property {(text: string) => Bytes} toValue throws if the text is invalid
 */

/** One of these stands for CR in a value with mixed line endings: the first that the value does not contain. */
const CR_SYMBOLS = ['␍', '↵', '⏎', '¤'];
/** Indentation grows with the square of the depth, so JSON that would exceed this length stays on one line. */
const INDENTED_MAX = 16 * 1024 * 1024;
const DEPTH_MAX = 100;

/** @param {Bytes} value @returns {Editable} */
function asHex(value) {
  return {
    text: (toHex(value).match(/.{1,32}/g) ?? []).join('\n'), label: 'Value in hexadecimal, because it is not text', hint: '', isJson: false,
    toValue: (text) => {
      const bytes = fromHex(text);
      if (bytes === null) {
        throw new Error('Invalid hexadecimal: write each byte as two digits from 0 to 9 and a to f.');
      }
      return bytes;
    },
  };
}

/** @param {string} text @returns {string | null} indented, or null unless it is JSON on one line */
function indent(text) {
  const json = parseJson(text);
  if (!json || compactJson(text) !== text) {
    return null;
  }
  let length = text.length;
  for (let depth = 0, level = [json]; level.length > 0; depth++, level = level.flatMap(({ children }) => children)) {
    length += 4 * depth * level.length;
    if (depth > DEPTH_MAX || length > INDENTED_MAX) {
      return null;
    }
  }
  return toLines(json).join('\n');
}

/** @param {Bytes} value @returns {Editable} */
export function toEditable(value) {
  const text = toText(value);
  if (text === null || text.includes('\0')) {
    return asHex(value);
  }
  const unseen = hasUnseen(text.replaceAll('\r', '')) ? ' Invisible characters are preserved; the diff shows them as escapes.' : '';
  /** @param {string} shown @param {string} hint @param {(typed: string) => string} restore @returns {Editable} */
  const asText = (shown, hint, restore) =>
    ({ text: shown, label: 'Value', hint: (hint + unseen).trim(), isJson: isJson(text), toValue: (typed) => fromText(restore(typed)) });
  const indented = indent(text);
  if (indented !== null) {
    return { ...asText(indented, 'Valid JSON is saved on one line, like the original.', (typed) => isJson(typed) ? compactJson(typed) : typed), isIndented: true };
  }
  if (!text.includes('\r')) {
    return asText(text, '', (typed) => typed);
  }
  if (!/\r(?!\n)|(?<!\r)\n/.test(text)) {
    return asText(text.replaceAll('\r\n', '\n'), 'Lines are saved with CRLF, like the original.', (typed) => typed.replaceAll('\n', '\r\n'));
  }
  const symbol = CR_SYMBOLS.find((candidate) => !text.includes(candidate));
  return symbol ? asText(text.replaceAll('\r', symbol), `The line endings are mixed: ${symbol} stands for a carriage return.`,
    (typed) => typed.replaceAll(symbol, '\r')) : asHex(value);
}
