/** A folder: the number of its keys, who may use them, and the buttons that change them all. */
import { accessPanel } from './access.js';
import { isDenied } from './api.js';
import { confirmDeleteFolder } from './dialogs.js';
import { button, errorBox, h, patch, replace } from './dom.js';
import { Follower } from './follow.js';
import { link } from './route.js';
import { counted, keyNodes } from './show.js';
import { countKeys, whenChanged } from './store.js';
import { UndoDialog } from './undo.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

/**
 * @param {HTMLElement} element @param {Bytes} prefix @param {number} revision 0 for the present
 * @param {{info: import('./api.js').Info, signal: AbortSignal, onCreate: () => void, onChanged: () => void}} options
 */
export function showFolder(element, prefix, revision, { info, signal, onCreate, onChanged }) {
  const sum = h('div', { class: 'sum' }, 'Counting …');
  const notice = h('div', { role: 'status' });
  const follower = new Follower({
    name: 'folder', element: sum, signal,
    onError: (error) => replace(sum, isDenied(error)
      ? 'The keys cannot be counted, because the user may not read the whole folder.' : errorBox(error)),
    read: whenChanged(prefix, async () => {
      const keys = await countKeys(prefix, revision);
      patch(sum, `${counted(keys, 'key')} ${keys === 1 ? 'has' : 'have'} this prefix${revision > 0 ? `, as of revision ${revision}` : ''}.`);
    }),
  });
  const changed = () => {
    replace(notice);
    follower.refresh();
    onChanged();
  };
  const remove = () => confirmDeleteFolder(prefix, (deleted, skipped) => {
    changed();
    replace(notice, h('p', { class: 'notice' }, `Deleted ${counted(deleted, 'key')}.`, skipped > 0 && ` Skipped ${counted(skipped, 'key')} with a lease.`));
  }).catch((error) => replace(notice, errorBox(error)));
  /** @param {'undelete' | 'revert'} operation */
  const undo = (operation) => new UndoDialog({ operation, scope: 'prefix', key: prefix, revision }, changed);
  replace(element,
    h('div', { class: 'panel-head' }, h('h2', { class: 'key', tabindex: -1 }, keyNodes(prefix)),
      h('div', { class: 'actions' },
        info.write && [revision === 0 && [button('New key here', onCreate), button('Delete folder', remove)],
          button('Undelete', () => undo('undelete')), button('Revert', () => undo('revert'))],
        !info.fixed && h('a', { class: 'button', href: link('live', prefix) }, 'Follow changes'))),
    notice, sum, !info.fixed && [h('h3', {}, 'Access'), accessPanel(prefix, signal, true)]);
}
