/** The search in key names and values. It repeats bounded steps at one revision (src/programs/ui/search.h). */
import { readableParts } from './access.js';
import { fromBase64, fromText, rangeOfPrefix, toBase64, toHex } from './bytes.js';
import { post } from './api.js';
import { button, errorBox, h, patch, replace } from './dom.js';
import { Follower } from './follow.js';
import { link } from './route.js';
import { BAD_ESCAPE, count, counted, keyNodes, keyText, parseTyped, textNodes } from './show.js';
import { encodeRange, readPosition } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{key: string, line_number: number, before: string, match: string, after: string, binary: boolean}} Match */
/** @typedef {{matches: Match[], skipped?: string[], masked: number, encrypted: number, scanned: number, total: number, revision: string, cursor?: string}} Step */
/**
 * `parts` are the ranges to search: the prefix, or with `isNarrowed` its readable parts. `part` is the current one, and `before` the keys in the earlier ones.
 * @typedef {{parts: import('./bytes.js').KeyRange[], isNarrowed: boolean, part: number, before: number, cursor?: string,
 *   found: number, scanned: number, total: number, revision: number, skipped: number, masked: number, encrypted: number}} Progress
 */

/** The search pauses after this many matches, and the next batch replaces them, so that memory is bounded. */
const BATCH_MATCHES = 1000;
const SKIPPED_SHOWN = 5;

/**
 * Plain text matches as it is typed, because values show their backslashes, and also with its escapes resolved,
 * because keys show escapes. A newline would separate two fixed patterns, so both forms become one expression.
 * @param {string} typed @param {boolean} isRegex @returns {{pattern: string, regex: boolean, base64?: boolean}}
 */
function patternOf(typed, isRegex) {
  const literal = fromText(typed);
  const resolved = parseTyped(typed);
  if (isRegex || resolved === null || resolved === literal) {
    return { pattern: typed, regex: isRegex };
  }
  const quoted = [resolved, literal].map((bytes) => bytes.replace(/[^\w\x80-\xff]/g, (byte) => `\\x${toHex(byte)}`));
  return { pattern: toBase64(quoted.join('|')), regex: true, base64: true };
}

export class Search {
  constructor() {
    this.pattern = '';
    /** The revision that the view shows; 0 for the present. */
    this.revision = 0;
    this.control = new AbortController();
    this.regex = h('input', { type: 'checkbox' });
    this.ignoreCase = h('input', { type: 'checkbox' });
    this.secrets = h('input', { type: 'checkbox' });
    this.where = h('select', { 'aria-label': 'Search in' }, ['Names and values', 'Names', 'Values'].map((label) => h('option', {}, label)));
    this.prefix = h('input', { type: 'text', spellcheck: 'false', autocomplete: 'off', placeholder: 'Under prefix', 'aria-label': 'Search under the prefix' });
    this.status = h('div', { class: 'search-status', role: 'status' });
    this.hidden = h('div', {});
    this.notes = h('div', {});
    this.results = h('div', { class: 'results' });
    this.element = h('div', { class: 'search absent' },
      h('div', { class: 'bar', change: () => this.start(this.pattern, this.revision) }, this.where, this.prefix,
        h('label', {}, this.regex, ' Regular expression'), h('label', {}, this.ignoreCase, ' Ignore case'), h('label', {}, this.secrets, ' In Secrets')),
      this.status, this.hidden, this.notes, this.results);
  }

  /** @param {string} pattern @param {number} revision */
  start(pattern, revision) {
    this.pattern = pattern;
    this.revision = revision;
    this.element.classList.remove('absent');
    const prefix = parseTyped(this.prefix.value);
    this.reset();
    if (prefix === null) {
      replace(this.notes, errorBox(BAD_ESCAPE));
      return;
    }
    void this.run({
      ...patternOf(pattern, this.regex.checked), prefix: toBase64(prefix), ignore_case: this.ignoreCase.checked, show_secrets: this.secrets.checked,
      keys: this.where.value !== 'Values', values: this.where.value !== 'Names',
    }, { parts: [rangeOfPrefix(prefix)], isNarrowed: false, part: 0, before: 0, found: 0, scanned: 0, total: 0, revision: 0, skipped: 0, masked: 0, encrypted: 0 });
  }

  reset() {
    this.control.abort();
    [this.status, this.hidden, this.notes, this.results].forEach((part) => replace(part));
  }

  /** Reads steps until the end, a full batch, an error or Cancel. @param {object} request @param {Progress} progress */
  async run(request, progress) {
    this.control.abort();
    this.control = new AbortController();
    this.notes.querySelector('.error')?.remove();
    if (this.results.childElementCount >= BATCH_MATCHES) {
      replace(this.results);
    }
    const { signal } = this.control;
    const steps = new AbortController();
    signal.addEventListener('abort', () => steps.abort(), { once: true });
    const hasMore = () => progress.part < progress.parts.length;
    const summary = () => `${counted(progress.found, 'matching key')} in ${count(progress.scanned)} of ${counted(progress.total, 'key')}`;
    let outcome;
    try {
      do {
        patch(this.status, h('progress', { max: progress.total || 1, value: progress.scanned, 'aria-label': 'Keys searched' }),
          h('span', {}, progress.total > 0 ? summary() : 'Searching …'), button('Cancel', () => steps.abort()));
        await this.step(request, progress, steps.signal);
      } while (hasMore() && this.results.childElementCount < BATCH_MATCHES);
      outcome = hasMore() ? 'Paused: ' : progress.skipped + progress.masked + progress.encrypted > 0 ? 'Incomplete: ' : '';
    } catch (error) {
      if (signal.aborted) {
        return;
      }
      outcome = steps.signal.aborted ? 'Canceled: ' : 'Incomplete: ';
      this.notes.append(steps.signal.aborted ? '' : errorBox(error));
    }
    const { revision } = progress;
    replace(this.status, h('span', {}, revision > 0 ? `${outcome}${summary()}, as of revision ${revision}.` : steps.signal.aborted && 'Canceled.'),
      revision > 0 && hasMore() && button(outcome === 'Paused: ' ? 'Next matches' : 'Continue', () => this.run(request, progress)));
    if (revision > 0 && this.revision === 0) {
      this.followStore(progress.parts[0].start, revision, signal);
    }
  }

  /** Reads and shows one step. If the prefix is denied, narrows the search instead. @param {object} request @param {Progress} progress @param {AbortSignal} signal */
  async step(request, progress, signal) {
    const { parts, part, before, cursor, revision } = progress;
    /** @type {Step} */
    let step;
    try {
      step = await post('/ui/search', { ...request, ...encodeRange(parts[part]), revision: String(revision || this.revision), cursor }, signal);
    } catch (error) {
      if (progress.isNarrowed || revision > 0) {
        throw error;
      }
      Object.assign(progress, { parts: await readableParts(parts[0], error), isNarrowed: true });
      signal.throwIfAborted();
      return;
    }
    signal.throwIfAborted();
    Object.assign(progress, {
      cursor: step.cursor, revision: Number(step.revision), scanned: before + step.scanned, total: before + step.total,
      found: progress.found + step.matches.length, skipped: this.reportSkipped(step.skipped ?? [], progress.skipped),
      masked: progress.masked + step.masked, encrypted: progress.encrypted + step.encrypted,
    }, !step.cursor && { part: part + 1, before: before + step.total });
    this.results.append(...step.matches.map((match) => this.drawMatch(match)));
    this.reportHidden(progress);
  }

  /** @param {Progress} progress */
  reportHidden({ isNarrowed, masked, encrypted }) {
    patch(this.hidden, isNarrowed && h('p', { class: 'notice' }, 'Only the keys that the user may read are searched.'),
      masked > 0 && h('p', { class: 'notice' }, `The masked data of ${counted(masked, 'Secret')} was not searched. Select "In Secrets" to search it.`),
      encrypted > 0 && h('p', { class: 'notice' }, `${counted(encrypted, 'value')} could not be searched because of encryption at rest.`));
  }

  /** @param {string[]} keys in base64 @param {number} before how many were skipped so far @returns {number} the new total */
  reportSkipped(keys, before) {
    const shown = keys.slice(0, Math.max(0, SKIPPED_SHOWN + 1 - before));
    this.notes.append(...shown.map((key, i) => h('p', { class: 'notice' }, before + i === SKIPPED_SHOWN ? 'Further values were not searched completely.'
      : ['Only a part of ', h('code', {}, keyNodes(fromBase64(key))), ' was searched: the value is too large, or the pattern too expensive.'])));
    return before + keys.length;
  }

  /** Reports when the results no longer describe the present. @param {Bytes} key a readable one @param {number} revision @param {AbortSignal} signal */
  followStore(key, revision, signal) {
    const note = h('div', {});
    this.notes.append(note);
    signal.addEventListener('abort', () => note.remove(), { once: true });
    new Follower({
      name: 'search results', element: this.results, signal, onError: (error) => patch(note, errorBox(error)),
      read: async () => patch(note, (await readPosition(key)).revision !== revision &&
        h('p', { class: 'quiet' }, 'The store has changed since. ', button('Search again', () => this.start(this.pattern, 0), 'plain'))),
    });
  }

  /** @param {Match} match @returns {HTMLElement} */
  drawMatch(match) {
    const key = fromBase64(match.key);
    return h('a', { class: 'result', href: link('keys', key, this.revision), title: keyText(key) }, h('span', { class: 'name' }, keyNodes(key)),
      match.binary ? h('span', { class: 'quiet' }, 'The binary value matches.') : match.line_number > 0 &&
        h('span', { class: 'quiet' }, `${match.line_number}: `, textNodes(match.before.trimStart()), h('mark', {}, textNodes(match.match)), textNodes(match.after)));
  }

  /** @returns {boolean} */
  isOpen() {
    return !this.element.classList.contains('absent');
  }

  close() {
    this.reset();
    this.element.classList.add('absent');
  }
}
