/** Writing a key: its value, a new one, and what to do when somebody else has changed it meanwhile. */
import { fromHex, fromText, toHex, toText } from './bytes.js';
import { diffView } from './diff.js';
import { errorBox, h, replace } from './dom.js';
import { toLines } from './fold.js';
import { compactJson, parseJson } from './json.js';
import { isEditableText, keyNodes, parseTyped, keyText } from './show.js';
import { change } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */

let lastId = 0;

/** @param {string} text @param {HTMLElement} field @param {string} [hint] @returns {HTMLElement} */
export function labelled(text, field, hint) {
  field.id = `field-${++lastId}`;
  return h('div', { class: 'field' }, h('label', { for: field.id }, text), field, hint && h('p', { class: 'quiet' }, hint));
}

/**
 * A form for the value of a key.
 * @param {{key: Bytes | null, prefix?: Bytes, value: Bytes, base: Entry | null, onDone: (key: Bytes) => void, onCancel: () => void}} options
 *   `key` is null if it is to be typed; `base` is what the key held when it was read
 * @returns {HTMLElement}
 */
export function editor({ key, prefix = '', value, base, onDone, onCancel }) {
  const isText = isEditableText(value);
  const name = h('input', { type: 'text', autocomplete: 'off', spellcheck: false, value: keyText(prefix) });
  const area = h('textarea', { rows: 18, spellcheck: false });
  const text = toText(value) ?? '';
  const json = isText ? parseJson(text) : null;
  // JSON on one line is edited on many, and becomes one line again.
  const isCompact = json !== null && compactJson(text) === text;
  area.value = isCompact ? toLines(json).join('\n') : isText ? text : (toHex(value).match(/.{1,32}/g) ?? []).join('\n');
  const note = h('p', { class: 'note', role: 'status' });
  const outcome = h('div', {});
  const save = h('button', { class: 'main', type: 'submit' }, key === null ? 'Create' : 'Save');

  area.addEventListener('input', () => {
    note.textContent = json && !parseJson(area.value) ? 'The value is no longer valid JSON.' : '';
  });

  /** @param {Bytes} target @param {Entry | null} from */
  const write = async (target, from) => {
    const isStillJson = isCompact && parseJson(area.value) !== null;
    const bytes = isText ? fromText(isStillJson ? compactJson(area.value) : area.value) : fromHex(area.value);
    if (bytes === null) {
      replace(outcome, errorBox('Invalid hexadecimal: write each byte as two digits from 0 to 9 and a to f.'));
      return;
    }
    save.disabled = true;
    try {
      const result = await change(target, bytes, from);
      if (result.isDone) {
        onDone(target);
      } else {
        replace(outcome, conflict(result.current, bytes, () => write(target, result.current), onCancel));
      }
    } catch (error) {
      replace(outcome, errorBox(error));
    }
    save.disabled = false;
  };

  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const target = key ?? parseTyped(name.value);
    if (target === null || target === '') {
      replace(outcome, errorBox(target === '' ? 'The key must not be empty.' : 'A backslash starts an escape sequence: \\\\ \\n \\t \\xff \\u{1f600}.'));
    } else {
      void write(target, base);
    }
  };
  return h('form', {
    class: 'editor', submit, keydown: (/** @type {KeyboardEvent} */ event) => {
      if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) {
        submit(event);
      } else if (event.key === 'Escape') {
        event.stopPropagation();
        onCancel();
      }
    },
  },
  key === null && labelled('Key', name, 'With escapes where needed: \\n, \\xff, \\\\ for a backslash.'),
  labelled(isText ? 'Value' : 'Value in hexadecimal, because it is not plain text', area,
    isCompact ? 'Saved on one line, like the original.' : undefined),
  note, outcome,
  h('div', { class: 'actions' }, save, h('button', { type: 'button', click: onCancel }, 'Cancel'),
    h('span', { class: 'quiet wide' }, 'Ctrl+Enter saves, Escape cancels')));
}

/** @param {Entry | null} current @param {Bytes} mine @param {() => void} onOverwrite @param {() => void} onTake @returns {HTMLElement} */
function conflict(current, mine, onOverwrite, onTake) {
  return h('div', { class: 'conflict', role: 'alert' },
    h('strong', {}, current ? `Somebody else has changed this key, at revision ${current.mod}.` : 'Somebody else has deleted this key.'),
    h('p', {}, 'Your change has not been saved.', current && ' Current value (−) and your value (+):'),
    current && diffView(current.value, mine),
    h('div', { class: 'actions' }, h('button', { type: 'button', class: 'danger', click: onOverwrite }, 'Overwrite with my value'),
      h('button', { type: 'button', click: onTake }, 'Keep the current value')));
}

/**
 * Asks before something that cannot be taken back at once.
 * @param {import('./dom.js').Child} question @param {string} verb @param {() => Promise<void>} act may throw
 */
export function confirm(question, verb, act) {
  const outcome = h('div', {});
  const button = h('button', {
    type: 'button', class: 'danger', click: async () => {
      button.disabled = true;
      try {
        await act();
        dialog.close();
      } catch (error) {
        replace(outcome, errorBox(error));
        button.disabled = false;
      }
    },
  }, verb);
  const dialog = h('dialog', { close: () => dialog.remove() }, h('div', {}, question), outcome,
    h('div', { class: 'actions' }, button, h('button', { type: 'button', autofocus: true, click: () => dialog.close() }, 'Cancel')));
  document.body.append(dialog);
  dialog.showModal();
}

/** @param {Entry} entry @param {() => void} onDone */
export function confirmDelete(entry, onDone) {
  confirm(h('p', {}, 'Delete ', h('code', {}, keyNodes(entry.key)), '? It can be restored from its history until the next compaction.'),
    'Delete', async () => {
      const result = await change(entry.key, null, entry);
      if (!result.isDone && result.current) {
        throw new Error(`Somebody else has changed this key, at revision ${result.current.mod}. It was not deleted: review the change first.`);
      }
      onDone();
    });
}

/** Writes an old value again. @param {Entry} old @param {Entry | null} current @param {() => void} onDone */
export function confirmRestore(old, current, onDone) {
  confirm(h('div', {},
    h('p', {}, current ? 'Give ' : 'Create ', h('code', {}, keyNodes(old.key)), ` ${current ? '' : 'again with '}the value of revision ${old.mod}`, current ? ' again?' : '?'),
    current && diffView(current.value, old.value)),
  current ? 'Revert' : 'Undelete', async () => {
    const result = await change(old.key, old.value, current);
    if (!result.isDone) {
      throw new Error('Somebody else has changed this key meanwhile. Nothing was written: review the change first.');
    }
    onDone();
  });
}
