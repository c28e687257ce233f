/** The form that edits a value or creates a key, with a diff of the changes and the resolution of conflicts. */
import { UnknownOutcome } from './api.js';
import { TextArea } from './area.js';
import { idToHex } from './bytes.js';
import { diffView } from './diff.js';
import { button, errorBox, h, labelled, replace } from './dom.js';
import { mayDiscardDraft, protectDraft, releaseDraft } from './draft.js';
import { toEditable } from './editable.js';
import { isJson } from './json.js';
import { timeLeft } from './leases.js';
import { keyText, requireKey } from './show.js';
import { change, changeWithTtl } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */

/** The diff and the JSON check wait for this pause in typing. */
const PAUSE_MS = 400;
/** A longer text is checked and compared only on request, because either would delay the next keystroke. */
const AUTOMATIC_MAX = 100_000;
/** etcd's maximum lease TTL, in seconds. */
const TTL_MAX = 9_000_000_000;

/** @param {string} text @returns {number} seconds; 0 for an empty text */
function parseTtl(text) {
  const ttl = Number(text);
  if (text !== '' && (!/^\d+$/.test(text) || ttl < 1 || ttl > TTL_MAX)) {
    throw new Error(`The TTL must be a whole number of seconds from 1 to ${TTL_MAX}, or empty.`);
  }
  return ttl;
}

export class Editor {
  /**
   * @param {{base: Entry | null, prefix?: Bytes, onDone: (key: Bytes) => void, onCancel: () => void}} options
   *   `base` is the key as it was read, or null for a new key, whose name begins with `prefix`
   */
  constructor(options) {
    const { base, prefix = '' } = options;
    this.options = options;
    this.editable = toEditable(base?.value ?? '');
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    /** @type {Bytes | null} the value of a write that may have been applied although it failed */
    this.unconfirmed = null;
    /** @type {string | null} invalid JSON that the user has agreed to save with its line breaks */
    this.acceptedText = null;
    this.name = h('input', { type: 'text', autocomplete: 'off', spellcheck: 'false', value: keyText(prefix), input: () => this.onInput() });
    this.ttl = h('input', { type: 'text', inputmode: 'numeric', autocomplete: 'off', placeholder: 'none', input: () => this.onInput() });
    this.area = new TextArea(this.editable.text, this.editable.label, this.editable.hint, () => this.onInput());
    this.note = h('p', { class: 'note', role: 'status' });
    this.outcome = h('div', {});
    this.review = h('div', { class: 'review' });
    this.save = h('button', { class: 'main', type: 'submit' }, base ? 'Save' : 'Create');
    this.element = h('form', {
      class: 'editor', submit: (/** @type {Event} */ event) => this.submit(event), keydown: (/** @type {KeyboardEvent} */ event) => this.onKey(event),
    },
    !base && labelled('Key', this.name, 'With escapes where needed: \\n, \\xff, \\\\ for a backslash.'),
    this.area.element,
    !base && labelled('TTL in seconds', this.ttl, 'With a TTL, the key gets a new lease and is deleted when it expires.'),
    h('div', { class: 'actions' }, this.save, base && button('Show changes', () => this.showChanges()), button('Cancel', () => this.cancel()),
      h('span', { class: 'quiet wide' }, 'Ctrl+Enter saves, Escape cancels')),
    this.note, this.outcome, this.review);
    protectDraft(this.element, () => this.area.text() !== this.editable.text || this.name.value !== keyText(prefix) || this.ttl.value !== '');
  }

  focus() {
    (this.options.base ? this.area : this.name).focus();
  }

  onInput() {
    clearTimeout(this.timer);
    // A question and a diff apply only to the name, the value and the TTL that they were shown for.
    this.outcome.querySelector('.conflict')?.remove();
    this.review.classList.add('outdated');
    this.timer = setTimeout(() => {
      if (this.area.length() <= AUTOMATIC_MAX) {
        this.showChanges();
      } else {
        replace(this.review);
        replace(this.note);
      }
    }, PAUSE_MS);
  }

  showChanges() {
    const { base } = this.options;
    const text = this.area.text();
    this.review.classList.remove('outdated');
    replace(this.note, this.editable.isJson && !isJson(text) && 'The value is no longer valid JSON.');
    try {
      // The editor displays the stored value, so there is no secret left to mask.
      replace(this.review, base && [h('h3', {}, 'Changes to be saved'), diffView(base.key, base.value, this.editable.toValue(text), { showsSecrets: true })]);
    } catch (error) {
      replace(this.review, errorBox(error));
    }
  }

  /** @param {KeyboardEvent} event */
  onKey(event) {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) {
      this.submit(event);
    } else if (event.key === 'Escape' && !event.isComposing) {
      event.stopPropagation();
      this.cancel();
    }
  }

  cancel() {
    if (mayDiscardDraft()) {
      this.options.onCancel();
    }
  }

  /** @param {Event} event */
  submit(event) {
    event.preventDefault();
    void this.write(this.options.base);
  }

  /**
   * @param {Entry | null} expected what the key must hold for the write to happen
   * @param {string} [lease] by default, an existing key keeps its lease
   */
  async write(expected, lease) {
    if (this.save.disabled) {
      return;
    }
    const text = this.area.text();
    if (this.editable.isIndented && text.includes('\n') && text !== this.acceptedText && !isJson(text)) {
      this.prompt('The value is not valid JSON, so it cannot be saved on one line.', 'Correct it, or save it with its line breaks and indentation.',
        button('Save as shown', () => {
          this.acceptedText = text;
          void this.write(expected, lease);
        }, 'danger'));
      return;
    }
    clearTimeout(this.timer);
    this.setBusy(true);
    let value = '';
    try {
      const key = this.options.base?.key ?? requireKey(this.name.value);
      value = this.editable.toValue(text);
      const ttl = parseTtl(this.ttl.value.trim());
      const { isDone, current } = await (ttl > 0 ? changeWithTtl(key, value, expected, ttl) : change(key, value, expected, lease));
      if (!isDone) {
        await this.showConflict(key, current, value, ttl);
      } else if (this.element.isConnected) {
        releaseDraft();
        this.options.onDone(key);
      }
    } catch (error) {
      this.unconfirmed = error instanceof UnknownOutcome ? value : this.unconfirmed;
      replace(this.outcome, errorBox(error));
    }
    this.setBusy(false);
  }

  /** Text that is typed while a request is in flight would be lost, or would not match the question that follows. @param {boolean} isBusy */
  setBusy(isBusy) {
    this.save.disabled = isBusy;
    this.element.querySelectorAll('input, textarea').forEach((field) => field.toggleAttribute('readonly', isBusy));
  }

  /** @param {string} title @param {import('./dom.js').Child} text @param {import('./dom.js').Child} actions @param {Node | null} [diff] */
  prompt(title, text, actions, diff) {
    replace(this.outcome, h('div', { class: 'conflict', role: 'alert' }, h('strong', {}, title), h('p', {}, text), diff,
      h('div', { class: 'actions' }, actions)));
  }

  /**
   * Reports a conflict, and offers to write anyway. If the key has lost its lease, the buttons state whether it is reattached.
   * @param {Bytes} key @param {Entry | null} current @param {Bytes} mine @param {number} ttl of a new key, or 0
   */
  async showConflict(key, current, mine, ttl) {
    const { base } = this.options;
    const before = base?.lease ?? '0';
    const now = current?.lease ?? '0';
    const isLost = before !== '0' && now === '0';
    const canReattach = isLost && await timeLeft(before) > 0;
    const title = !current ? 'This key has been deleted.'
      : current.value === this.unconfirmed ? `The key has the value of your earlier attempt, since revision ${current.mod}.`
        : !base ? 'This key already exists.' : `Another client has changed this key, at revision ${current.mod}.`;
    const leaseNote = isLost ? ` The key had the lease ${idToHex(before)}, which ${canReattach ? 'still exists' : 'has ended'}. Without a lease, it never expires.`
      : now !== before && ` The key has the lease ${idToHex(now)}, which overwriting ${ttl > 0 ? 'replaces' : 'keeps'}.`;
    const verb = current ? 'Overwrite' : 'Create';
    replace(this.review);
    this.prompt(title, [current?.value === mine ? 'Nothing was written now.' : 'Your change has not been saved.', leaseNote, current && ' Current value (−) and your value (+):'], [
      canReattach && button(`${verb} with the lease`, () => this.write(current, before), 'danger'),
      button(`${verb} ${isLost ? 'without a lease' : 'with my value'}`, () => this.write(current), 'danger'),
      button(current ? 'Keep the current value' : 'Discard my value', () => {
        releaseDraft();
        this.options.onCancel();
      })], current && diffView(key, current.value, mine));
  }
}
