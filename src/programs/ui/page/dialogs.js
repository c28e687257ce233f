/** Dialogs that confirm a deletion or a rename. */
import { withContext } from './api.js';
import { button, errorBox, h, labelled, replace } from './dom.js';
import { counted, keyNodes, keyText, requireKey } from './show.js';
import { change, countFolder, deleteCounted, rename } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */

/** @param {import('./dom.js').Child[]} children @returns {HTMLDialogElement} is removed when it closes */
export function openDialog(...children) {
  const dialog = h('dialog', { close: () => dialog.remove() }, ...children);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Prompts for confirmation before a change, and shows its error.
 * @param {import('./dom.js').Child} prompt @param {string} verb
 * @param {() => Promise<void>} act may throw, which keeps the dialog open
 * @returns {HTMLButtonElement} the button that acts
 */
export function confirm(prompt, verb, act) {
  const outcome = h('div', {});
  const accept = h('button', { type: 'submit', class: 'danger' }, verb);
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    accept.disabled = true;
    try {
      await act();
      dialog.close();
    } catch (error) {
      replace(outcome, errorBox(error));
      accept.disabled = false;
      if (!dialog.open) {
        // The user closed the dialog while the request was in flight, and must still learn that it failed.
        const report = openDialog(errorBox(error), h('div', { class: 'actions' }, button('Close', () => report.close())));
      }
    }
  };
  const dialog = openDialog(h('form', { submit }, h('div', {}, prompt), outcome,
    h('div', { class: 'actions' }, accept, h('button', { type: 'button', autofocus: true, click: () => dialog.close() }, 'Cancel'))));
  return accept;
}

/** @param {Entry} entry @param {() => void} onDone */
export function confirmDelete(entry, onDone) {
  confirm(h('p', {}, 'Delete ', h('code', {}, keyNodes(entry.key)), '? It can be restored from its history until the next compaction.'),
    'Delete', async () => {
      const result = await change(entry.key, null, entry);
      if (!result.isDone && result.current) {
        throw new Error(`Another client has changed this key, at revision ${result.current.mod}. It was not deleted: review the change first.`);
      }
      onDone();
    });
}

/** @param {Entry} entry @param {(target: Bytes) => void} onDone */
export function confirmRename(entry, onDone) {
  const name = h('input', { type: 'text', autocomplete: 'off', spellcheck: 'false', autofocus: true, value: keyText(entry.key) });
  confirm(labelled('New name', name, 'The value and the lease move in one transaction. The history stays with the old name.'), 'Rename', async () => {
    const target = requireKey(name.value);
    if (target === entry.key) {
      throw new Error('The new name is the same as the old one.');
    }
    await rename(entry, target);
    onDone(target);
  });
}

/**
 * Counts the keys with a prefix, and deletes at most those. Keys with a lease belong to its holder, so they stay unless
 * the user includes them.
 * @param {Bytes} prefix @param {(deleted: number, skipped: number) => void} onDone
 */
export async function confirmDeleteFolder(prefix, onDone) {
  let census = await countFolder(prefix);
  let deletedSoFar = 0;
  const prompt = h('p', {});
  const skipping = h('p', {});
  const include = h('input', { type: 'checkbox', change: () => draw() });
  const option = h('label', {}, include, ' Also delete the keys with a lease, which may be held locks');
  const skipped = () => include.checked ? 0 : census.leased;
  const draw = () => {
    replace(prompt, 'Delete ', h('strong', {}, counted(census.total - skipped(), 'key')), ' with the prefix ', h('code', {}, keyNodes(prefix)),
      '? They can be undeleted until the next compaction.');
    replace(skipping, census.leased > 0 && `This ${include.checked ? 'includes' : 'skips'} ${counted(census.leased, 'key')} with a lease.`);
    option.classList.toggle('absent', census.leased === 0 && !include.checked);
  };
  draw();
  confirm([prompt, skipping, option], 'Delete', async () => {
    const kept = skipped();
    const { deleted, isComplete } = await deleteCounted(census, include.checked);
    deletedSoFar += deleted;
    if (isComplete) {
      onDone(deletedSoFar, kept);
      return;
    }
    const report = `Keys in this folder were created or attached to a lease meanwhile. ${
      deletedSoFar > 0 ? `Only ${counted(deletedSoFar, 'key')} could be deleted` : 'Nothing was deleted'}`;
    census = await countFolder(prefix).catch((error) => {
      throw withContext(`${report}.`, error);
    });
    draw();
    throw new Error(`${report}: check the new count.`);
  });
}
