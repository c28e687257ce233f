/** One key: its value, revisions and history, who may use it, and the buttons that change it. */
import { idToHex } from './bytes.js';
import { accessPanel } from './access.js';
import { confirmDelete, confirmRename } from './dialogs.js';
import { button, errorBox, h, patch, replace } from './dom.js';
import { Editor } from './editor.js';
import { Follower } from './follow.js';
import { History } from './history.js';
import { timeLeft } from './leases.js';
import { link } from './route.js';
import { count, keyNodes, size, ttlText, zonedTime } from './show.js';
import { firstRevision, get, peek } from './store.js';
import { forgetTimes, timeOf } from './times.js';
import { copy, download } from './transfer.js';
import { UndoDialog } from './undo.js';
import { valueView } from './value.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Entry} Entry */
/** @typedef {'Value' | 'History' | 'Access'} Part */
/**
 * @typedef {object} KeyOptions
 * @property {import('./api.js').Info} info
 * @property {AbortSignal} signal closes the panel
 * @property {{part: Part}} memory outlasts the panel, so that the next key opens with the same tab
 * @property {(key: Bytes) => void} onChanged the user has written this key
 */

/** A larger value is read again only when its revision has changed, or when the follower demands a full read. */
const REREAD_MAX = 16 * 1024;

/** @param {Entry | null} a @param {Entry | null} b @returns {boolean} */
function isSameRevision(a, b) {
  return a?.mod === b?.mod && a?.create === b?.create && a?.version === b?.version;
}

export class KeyPanel {
  /** @param {HTMLElement} parent @param {Bytes} key @param {number} revision 0 for the present @param {KeyOptions} options */
  constructor(parent, key, revision, options) {
    this.key = key;
    this.revision = revision;
    this.options = options;
    /** @type {Entry | null} */
    this.entry = null;
    /** @type {Entry | null} what the editor started from; null unless the key is being edited */
    this.edited = null;
    /** @type {import('./value.js').Choices} */
    this.choices = { format: null, showsSecrets: false };
    /** Closes the History or Access tab. */
    this.partControl = new AbortController();
    this.isLoaded = false;
    /** @type {Date | null} of the entry's last change, if it is known */
    this.time = null;
    this.actions = h('div', { class: 'actions' });
    this.notice = h('div', { role: 'status' });
    this.facts = h('div', {});
    this.tabs = h('div', { class: 'tabs', role: 'group', 'aria-label': 'Of this key' });
    this.value = h('div', {});
    this.body = h('div', {}, h('p', { class: 'quiet' }, 'Reading …'));
    this.element = h('div', { class: 'key-panel' },
      h('div', { class: 'panel-head' }, h('h2', { class: 'key', tabindex: -1 }, keyNodes(key)), this.actions),
      revision > 0 && h('p', { class: 'notice' }, `As of revision ${revision}. `,
        h('a', { href: link('keys', key) }, options.info.fixed ? `Show revision ${options.info.fixed.revision}` : 'Show the latest revision')),
      this.notice, this.facts, this.body);
    replace(parent, this.element);
    this.follower = new Follower({
      name: 'key', element: this.element, signal: options.signal, read: (isFull) => this.read(isFull),
      onError: (error) => replace(this.body, errorBox(error)),
    });
    options.signal.addEventListener('abort', () => this.partControl.abort(), { once: true });
  }

  /** @param {boolean} isFull */
  async read(isFull) {
    const old = this.entry;
    const found = (await peek(this.key, this.revision)).entry;
    const isKnown = !isFull && old !== null && old.value.length > REREAD_MAX && isSameRevision(old, found);
    const entry = isKnown ? old : found && await get(this.key, this.revision);
    const isPresent = this.revision === 0 && !this.options.info.fixed;
    const ttl = entry && entry.lease !== '0' && isPresent ? await timeLeft(entry.lease).catch(() => null) : null;
    if (this.follower.error !== null) {
      forgetTimes();
    }
    const time = !isFull && isSameRevision(old, entry) ? this.time : entry && await timeOf(entry.mod);
    if (!this.isLoaded || entry?.value !== old?.value) {
      replace(this.value, entry ? await valueView(this.key, entry.value, this.choices)
        : h('p', { class: 'quiet' }, isPresent ? 'There is no such key. If it was deleted, its history may still have it.'
          : 'There was no such key at this revision.'));
    }
    this.options.signal.throwIfAborted();
    this.entry = entry;
    this.time = time;
    this.drawFacts(ttl);
    if (this.edited) {
      patch(this.notice, !isSameRevision(this.edited, entry) && h('p', { class: 'notice' },
        `This key has been ${entry ? 'changed' : 'deleted'} since you began editing${entry ? ` (revision ${entry.mod})` : ''}. Saving will ask what to do.`));
    } else if (!this.isLoaded || (old === null) !== (entry === null)) {
      this.drawActions();
    }
    if (!this.isLoaded) {
      this.isLoaded = true;
      this.choose(this.options.memory.part);
    }
  }

  drawActions() {
    const canWrite = this.options.info.write;
    const isPast = this.revision > 0;
    /** The buttons outlast changes of the key. @param {string} label @param {(entry: Entry) => unknown} act */
    const action = (label, act) => button(label, () => this.entry && act(this.entry));
    replace(this.actions, !this.entry
      ? canWrite && !isPast && button('Undelete', () => new UndoDialog({ operation: 'undelete', scope: 'key', key: this.key }, () => this.changed()))
      : [canWrite && (isPast ? action('Restore this value', () => this.restore(this.revision))
        : [action('Edit', (entry) => this.edit(entry)), action('Rename', (entry) => confirmRename(entry, this.options.onChanged)),
          action('Delete', (entry) => confirmDelete(entry, () => this.changed()))]),
      action('Copy key', ({ key }) => this.copy(key, 'key')), action('Copy value', ({ value }) => this.copy(value, 'value')),
      action('Download', ({ key, value }) => download(key, value))]);
  }

  /** @param {number | null} ttl seconds that the lease has left; null if that is unknown */
  drawFacts(ttl) {
    const { entry, time } = this;
    /** @param {string} name @param {import('./dom.js').Child} value */
    const fact = (name, value) => h('div', {}, h('dt', {}, name), h('dd', {}, value));
    patch(this.facts, entry && h('dl', { class: 'facts' },
      time && fact('Changed', h('time', { datetime: time.toISOString() }, zonedTime(time))),
      fact('Changed at revision', String(entry.mod)), fact('Version', count(entry.version)),
      fact('Created at revision', String(entry.create)), fact('Size', size(entry.value.length)),
      fact('Lease', entry.lease === '0' ? 'none' : [h('a', { href: link('leases') }, h('code', {}, idToHex(entry.lease))),
        ttl !== null && h('span', { class: 'quiet' }, ttl < 0 ? ' expired' : ` ${ttlText(ttl)} left`)])));
  }

  /** @param {Part} part */
  choose(part) {
    const { info, memory } = this.options;
    this.partControl.abort();
    this.partControl = new AbortController();
    const { signal } = this.partControl;
    memory.part = part;
    patch(this.tabs, /** @type {Part[]} */ (info.fixed ? ['Value', 'History'] : ['Value', 'History', 'Access']).map((name) =>
      h('button', { type: 'button', 'aria-pressed': String(name === part), click: () => this.choose(name) }, name)));
    replace(this.body, this.tabs, part === 'Value' ? this.value : part === 'Access' ? accessPanel(this.key, signal) : new History(this.key, signal, {
      onOpen: (revision) => {
        this.choose('Value');
        location.hash = link('keys', this.key, revision);
      },
      onRestore: info.write ? (entry) => void this.restore(entry.mod) : null,
    }).element);
  }

  /** @param {Bytes} bytes @param {string} what */
  async copy(bytes, what) {
    try {
      const report = h('p', { class: 'quiet' }, await copy(bytes, what));
      replace(this.notice, report);
      setTimeout(() => report.remove(), 4000);
    } catch (error) {
      replace(this.notice, errorBox(error));
    }
  }

  /** @param {Entry} entry */
  edit(entry) {
    const leave = () => {
      this.edited = null;
      replace(this.notice);
      this.drawActions();
      this.choose(this.options.memory.part);
    };
    const editor = new Editor({
      base: entry, onCancel: leave, onDone: () => {
        leave();
        this.changed();
      },
    });
    this.edited = entry;
    this.partControl.abort();
    replace(this.actions);
    replace(this.notice);
    replace(this.body, editor.element);
    editor.focus();
  }

  /** Offers to write the value that the key had at a revision. @param {number} revision */
  async restore(revision) {
    try {
      const operation = (await peek(this.key)).entry ? 'revert' : 'undelete';
      const readable = Math.max(revision, await firstRevision(this.key, 0));
      new UndoDialog({ operation, scope: 'key', key: this.key, revision: readable }, () => this.changed());
    } catch (error) {
      replace(this.notice, errorBox(error));
    }
  }

  /** The displayed value is known to be outdated, so the panel is rebuilt. */
  changed() {
    if (!this.options.signal.aborted) {
      this.options.onChanged(this.key);
    }
  }
}
