/** One key: its value, where it stands, its history, who may use it, and the buttons that change it. */
import { idToHex } from './bytes.js';
import { Refusal } from './api.js';
import { whoMay } from './access.js';
import { errorBox, h, replace } from './dom.js';
import { confirmDelete, confirmRestore, editor } from './editor.js';
import { follow, History } from './history.js';
import { timeLeft } from './leases.js';
import { link } from './route.js';
import { count, duration, keyNodes, size } from './show.js';
import { countKeys, get } from './store.js';
import { valueView } from './value.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */
/** @typedef {'Value' | 'History' | 'Access'} Part */

export class KeyPanel {
  /**
   * @param {HTMLElement} element
   * @param {{canWrite: boolean, onChanged: (key: Bytes) => void, onOpen: (key: Bytes, revision: number) => void}} options
   */
  constructor(element, options) {
    this.element = element;
    this.options = options;
    /** @type {Part} */
    this.part = 'Value';
    this.key = '';
    this.revision = 0;
    /** @type {Entry | null} */
    this.entry = null;
    /** @type {History | null} */
    this.history = null;
    this.control = new AbortController();
    this.isEditing = false;
    this.notice = h('div', { role: 'status' });
    this.body = h('div', {});
  }

  /** @param {Bytes} key @param {number} revision 0 for the present */
  async show(key, revision) {
    this.close();
    const control = new AbortController();
    this.control = control;
    this.key = key;
    this.revision = revision;
    this.isEditing = false;
    try {
      const entry = await get(key, revision);
      if (!control.signal.aborted) {
        this.entry = entry;
        this.draw();
        void this.followChanges(control.signal);
      }
    } catch (error) {
      if (!control.signal.aborted) {
        replace(this.element, this.heading(), errorBox(error));
      }
    }
  }

  /** Draws the key anew when somebody changes it; while it is edited, only tells so. @param {AbortSignal} signal */
  async followChanges(signal) {
    if (this.revision > 0) {
      return;
    }
    try {
      const from = (this.entry?.mod ?? 0) + 1;
      await follow(this.key, this.entry ? from : 0, signal, (entry, isDeleted) => {
        if (this.isEditing) {
          replace(this.notice, h('p', { class: 'notice' },
            `Somebody ${isDeleted ? 'deletes' : 'changes'} this key while you edit it (revision ${entry.mod}). Saving will show both.`));
          return;
        }
        this.entry = isDeleted ? null : entry;
        this.history?.refresh();
        this.draw();
      });
    } catch {
      // Without the watch the panel shows what was read; the next request tells of a lost connection.
    }
  }

  /** @returns {HTMLElement} */
  heading() {
    return h('h2', { class: 'key', tabindex: -1 }, keyNodes(this.key));
  }

  draw() {
    const { entry } = this;
    const isPast = this.revision > 0;
    const { canWrite } = this.options;
    replace(this.notice);
    replace(this.element,
      h('div', { class: 'panel-head' }, this.heading(),
        canWrite && h('div', { class: 'actions' },
          !isPast && entry && h('button', { type: 'button', click: () => this.edit(entry) }, 'Edit'),
          !isPast && entry && h('button', { type: 'button', click: () => confirmDelete(entry, () => this.changed()) }, 'Delete'),
          isPast && entry && h('button', { type: 'button', click: () => this.restore(entry) }, 'Restore this value'))),
      isPast && h('p', { class: 'notice' }, `As of revision ${this.revision}. `,
        h('a', { href: link('keys', this.key) }, 'Show the latest revision')),
      this.notice, entry && this.facts(entry),
      h('div', { class: 'tabs', role: 'group', 'aria-label': 'Of this key' }, /** @type {Part[]} */ (['Value', 'History', 'Access']).map((part) =>
        h('button', { type: 'button', 'aria-pressed': String(part === this.part), click: () => this.choose(part) }, part))),
      this.body);
    this.drawPart();
  }

  /** @param {Entry} entry @returns {HTMLElement} */
  facts(entry) {
    const left = h('span', { class: 'quiet' });
    if (entry.lease !== '0' && this.revision === 0) {
      timeLeft(entry.lease).then((seconds) => replace(left, seconds < 0 ? ' expired' : ` ${duration(seconds)} left`), () => {});
    }
    /** @param {string} name @param {import('./dom.js').Child} value */
    const fact = (name, value) => h('div', {}, h('dt', {}, name), h('dd', {}, value));
    return h('dl', { class: 'facts' },
      fact('Changed at revision', String(entry.mod)), fact('Version', count(entry.version)),
      fact('Created at revision', String(entry.create)), fact('Size', size(entry.value.length)),
      fact('Lease', entry.lease === '0' ? 'none' : [h('a', { href: link('leases') }, h('code', {}, idToHex(entry.lease))), left]));
  }

  /** @param {Part} part */
  choose(part) {
    this.part = part;
    this.draw();
  }

  drawPart() {
    if (this.part !== 'History') {
      this.history?.close();
      this.history = null;
    }
    if (this.part === 'History') {
      this.history ??= new History(this.key, {
        onOpen: (revision) => {
          this.part = 'Value';
          this.options.onOpen(this.key, revision);
        },
        onRestore: this.options.canWrite ? (entry) => void this.restore(entry) : null,
      });
      replace(this.body, this.history.element);
    } else if (this.part === 'Access') {
      replace(this.body, whoMay(this.key));
    } else {
      replace(this.body, this.entry ? valueView(this.entry.value)
        : h('p', { class: 'quiet' }, this.revision > 0 ? 'There was no such key at this revision.'
          : 'There is no such key. If it was deleted, its history may still have it.'));
    }
  }

  /** @param {Entry} entry */
  edit(entry) {
    this.isEditing = true;
    const onDone = () => {
      this.isEditing = false;
      this.changed();
    };
    const form = editor({
      key: entry.key, value: entry.value, base: entry, onDone, onCancel: () => void this.show(this.key, 0),
    });
    replace(this.element, this.heading(), this.notice, form);
    form.querySelector('textarea')?.focus();
  }

  /** @param {Entry} old */
  async restore(old) {
    try {
      confirmRestore(old, await get(old.key), () => this.changed());
    } catch (error) {
      replace(this.notice, errorBox(error));
    }
  }

  changed() {
    this.options.onChanged(this.key);
  }

  close() {
    this.control.abort();
    this.history?.close();
    this.history = null;
  }
}

/**
 * What is known of a folder.
 * @param {HTMLElement} element @param {Bytes} prefix @param {number} revision @param {(() => void) | null} onCreate
 */
export async function showFolder(element, prefix, revision, onCreate) {
  const sum = h('p', {}, 'Counting …');
  replace(element, h('div', { class: 'panel-head' }, h('h2', { class: 'key', tabindex: -1 }, keyNodes(prefix)),
    h('div', { class: 'actions' }, onCreate && h('button', { type: 'button', click: onCreate }, 'New key here'),
      h('a', { class: 'button', href: link('live', prefix) }, 'Follow changes'))),
  sum, h('h3', {}, 'Access'), whoMay(prefix));
  try {
    replace(sum, `${count(await countKeys(prefix, revision))} keys have this prefix${revision > 0 ? `, as of revision ${revision}` : ''}.`);
  } catch (error) {
    replace(sum, error instanceof Refusal ? errorBox(error) : '');
  }
}
