/** The differences between two values, as hunks whose context expands. `etcdctl ui` computes them (src/programs/ui/decode.h). */
import { toBase64 } from './bytes.js';
import { post } from './api.js';
import { errorBox, h, replace } from './dom.js';
import { count, textNodes } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{op: 'equal' | 'removed' | 'added', lines: string[]}} Run */
/** @typedef {{masked: boolean, truncated: boolean, note: string, runs: Run[]}} Diff */
/** @typedef {{op: Run['op'], text: string}} Line */
/** @typedef {Line | {hidden: Line[]}} Part a line, or unchanged lines that are collapsed */

const CONTEXT = 3;
const LINES_MAX = 400;
/** Lines that one click adds; more would block the browser noticeably. */
const EXPAND_LINES = 2000;
const STYLES = { equal: ['same', ' '], removed: ['removed', '-'], added: ['added', '+'] };

/** @param {Run[]} runs @returns {Part[]} */
function toParts(runs) {
  return runs.flatMap(({ op, lines }, i) => {
    const all = lines.map((text) => ({ op, text }));
    const from = i === 0 ? 0 : CONTEXT;
    const to = all.length - (i === runs.length - 1 ? 0 : CONTEXT);
    return op !== 'equal' || to - from < 2 ? all : [...all.slice(0, from), { hidden: all.slice(from, to) }, ...all.slice(to)];
  });
}

/** @param {Part[]} parts @param {string} label @returns {HTMLElement} a button that is replaced by the parts */
function expander(parts, label) {
  const row = h('div', { class: 'expand' }, h('button', {
    type: 'button', class: 'plain', click: () => row.replaceWith(...drawParts(parts, EXPAND_LINES)),
  }, `Show ${count(parts.length)} ${label} ${parts.length === 1 ? 'line' : 'lines'}`));
  return row;
}

/** @param {Part[]} parts @param {number} linesMax @returns {HTMLElement[]} */
function drawParts(parts, linesMax) {
  const rows = parts.slice(0, linesMax).map((part) => 'hidden' in part ? expander(part.hidden, 'unchanged')
    : h('div', { class: STYLES[part.op][0] }, h('span', { class: 'diff-sign' }, STYLES[part.op][1]), textNodes(part.text)));
  return parts.length > linesMax ? [...rows, expander(parts.slice(linesMax), 'more')] : rows;
}

/**
 * @param {Bytes} key @param {Bytes} before @param {Bytes} after
 * @param {{linesMax?: number, showsSecrets?: boolean}} [options]
 * @returns {HTMLElement} is filled when the response arrives
 */
export function diffView(key, before, after, { linesMax = LINES_MAX, showsSecrets = false } = {}) {
  if (before === after) {
    return h('p', { class: 'quiet' }, 'The value is the same.');
  }
  const element = h('div', {}, h('p', { class: 'quiet' }, 'Comparing …'));
  /** @param {boolean} isRevealed */
  const load = async (isRevealed) => {
    try {
      /** @type {Diff} */
      const diff = await post('/ui/diff', { key: toBase64(key), old: toBase64(before), new: toBase64(after), show_secrets: isRevealed });
      replace(element,
        diff.runs.some(({ op }) => op !== 'equal') &&
          h('div', { class: 'diff scroll-x', tabindex: 0, role: 'region', 'aria-label': 'Differences' }, drawParts(toParts(diff.runs), linesMax)),
        diff.note !== '' && h('p', { class: 'quiet' }, diff.note),
        diff.truncated && h('p', { class: 'quiet' }, 'The values are too large to compare in full.'),
        diff.masked && h('button', { type: 'button', class: 'plain', click: () => load(true) }, 'Reveal secrets'));
    } catch (error) {
      replace(element, errorBox(error), h('button', { type: 'button', click: () => load(isRevealed) }, 'Compare again'));
    }
  };
  void load(showsSecrets);
  return element;
}
