/** The view of keys: search, the slider over the store's revisions, the tree, and the key or folder chosen in it. */
import { fromText, prefixEnd } from './bytes.js';
import { Refusal } from './api.js';
import { readableRanges } from './access.js';
import { errorBox, h, replace } from './dom.js';
import { editor } from './editor.js';
import { KeyPanel, showFolder } from './key.js';
import { link } from './route.js';
import { keyNodes, keyText, parseTyped } from './show.js';
import { currentRevision, firstRevision } from './store.js';
import { Tree } from './tree.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./route.js').Route} Route */

const TYPING_MS = 200;

export class KeysView {
  /** @param {HTMLElement} element @param {import('./api.js').Info} info */
  constructor(element, info) {
    this.info = info;
    this.separator = fromText(info.separator || '/');
    this.prefix = '';
    this.revision = 0;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;

    this.search = h('input', {
      type: 'search', id: 'search', placeholder: 'Search by prefix', title: 'Press / to search', autocomplete: 'off', spellcheck: false,
      'aria-label': 'Keys that begin with', input: () => this.later(() => this.list()),
      keydown: (/** @type {KeyboardEvent} */ event) => this.onSearchKey(event),
    });
    this.slider = h('input', { type: 'range', 'aria-label': 'Revision of the store', step: 1, input: () => this.onSlide() });
    this.number = h('output', {}, 'now');
    this.present = h('a', { class: 'button', href: link('keys') }, 'Now');
    this.treeElement = h('div', { class: 'tree', role: 'tree', tabindex: 0, 'aria-label': 'Keys' });
    this.message = h('div', { class: 'tree-message' });
    this.panelElement = h('div', { class: 'panel' });
    replace(element, h('div', { class: 'keys' },
      h('div', { class: 'side' },
        h('div', { class: 'bar' }, this.search,
          info.write && h('button', { type: 'button', click: () => this.create(this.prefix) }, 'New key')),
        h('div', { class: 'time' }, h('span', { class: 'quiet' }, 'Revision'), this.slider, this.number, this.present),
        this.message, this.treeElement),
      this.panelElement));
    this.element = /** @type {HTMLElement} */ (element.firstElementChild);

    this.tree = new Tree(this.treeElement, {
      separator: this.separator,
      onSelect: (key, isFolder) => this.select(key, isFolder),
      onError: (error) => void this.showError(error),
    });
    this.panel = new KeyPanel(this.panelElement, {
      canWrite: info.write,
      onChanged: (key) => {
        void this.list();
        this.select(key, false);
      },
      onOpen: (key, revision) => {
        location.hash = link('keys', key, revision);
      },
    });
    this.isListed = false;
    void this.findRevisions();
  }

  /** @param {Route} route */
  update(route) {
    const isOtherTime = route.revision !== this.revision;
    const isChosenHere = this.tree.isSelected(route.key, route.isFolder);
    this.revision = route.revision;
    this.drawTime();
    const listed = isOtherTime || !this.isListed ? this.list() : Promise.resolve();
    this.isListed = true;
    if (!isChosenHere) {
      void listed.then(() => this.tree.reveal(route.key));
    }
    this.element.classList.toggle('chosen', route.key !== '');
    this.tree.select(route.key, route.isFolder);
    if (route.key === '') {
      this.panel.close();
      this.welcome();
    } else if (route.isFolder) {
      this.panel.close();
      void showFolder(this.panelElement, route.key, this.revision, this.info.write ? () => this.create(route.key) : null);
    } else {
      void this.panel.show(route.key, route.revision);
    }
    this.addBack();
  }

  /** On a narrow screen the chosen key hides the tree; this leads back. */
  addBack() {
    this.element.querySelector('.back')?.remove();
    this.panelElement.before(h('a', { class: 'back', href: link('keys', '', this.revision) }, '‹ All keys'));
  }

  welcome() {
    /** @param {string} key @param {string} what */
    const line = (key, what) => h('div', {}, h('dt', {}, h('kbd', {}, key)), h('dd', {}, what));
    replace(this.panelElement, h('div', { class: 'welcome' }, h('h2', {}, 'Choose a key'),
      h('dl', {}, line('/', 'search by prefix'), line('↑ ↓', 'move'), line('→ ←', 'open and close a folder'),
        line('Enter', 'show a key'), line('Esc', 'leave a field, then the key')),
      !this.info.write && h('p', { class: 'quiet' }, 'The web UI is read-only. Start etcdctl ui with --write to change data.')));
  }

  /** Lists the tree for the prefix that is typed. */
  async list() {
    const prefix = parseTyped(this.search.value);
    if (prefix === null) {
      replace(this.message, h('p', { class: 'notice' }, 'A backslash starts an escape sequence, as in \\n, \\xff or \\\\.'));
      return;
    }
    this.prefix = prefix;
    replace(this.message);
    await this.tree.show(prefix, this.revision);
    if (this.prefix === prefix && this.tree.rows.length === 0) {
      replace(this.message, h('p', { class: 'quiet' }, prefix === '' ? 'The store has no keys.' : 'No key has this prefix.'));
    }
  }

  /** @param {Bytes} key @param {boolean} isFolder */
  select(key, isFolder) {
    this.tree.select(key, isFolder);
    const target = link(isFolder ? 'folder' : 'keys', key, this.revision);
    // A folder is opened in the tree; on a narrow screen that must not hide the tree.
    if (isFolder && matchMedia('(max-width: 760px)').matches) {
      return;
    }
    if (location.hash === target) {
      void this.panel.show(key, this.revision);
    } else {
      location.hash = target;
    }
  }

  /** @param {Bytes} prefix of the new key */
  create(prefix) {
    this.panel.close();
    this.element.classList.add('chosen');
    const form = editor({
      key: null, prefix, value: '', base: null,
      onDone: (key) => {
        void this.list();
        this.select(key, false);
      },
      onCancel: () => this.update({ view: 'keys', key: '', isFolder: false, revision: this.revision }),
    });
    replace(this.panelElement, h('h2', {}, 'New key'), form);
    form.querySelector('input')?.focus();
  }

  /** @param {() => void} act */
  later(act) {
    clearTimeout(this.timer);
    this.timer = setTimeout(act, TYPING_MS);
  }

  /** @param {KeyboardEvent} event */
  onSearchKey(event) {
    if (event.key === 'ArrowDown' || event.key === 'Enter') {
      event.preventDefault();
      this.treeElement.focus();
    } else if (event.key === 'Escape') {
      event.stopPropagation();
      this.search.value = '';
      this.treeElement.focus();
      void this.list();
    }
  }

  /** Gives the slider its ends. */
  async findRevisions() {
    try {
      const last = await currentRevision();
      this.slider.max = String(last);
      this.slider.min = String(await firstRevision('\0'));
    } catch {
      // Who may not read all keys has no slider; the history of each key remains.
      this.slider.parentElement?.classList.add('absent');
    }
    this.drawTime();
  }

  drawTime() {
    const isPast = this.revision > 0;
    this.slider.value = isPast ? String(this.revision) : this.slider.max;
    this.number.textContent = isPast ? String(this.revision) : 'now';
    this.present.classList.toggle('absent', !isPast);
    this.slider.setAttribute('aria-valuetext', isPast ? `revision ${this.revision}` : 'now');
  }

  onSlide() {
    const revision = this.slider.value === this.slider.max ? 0 : Number(this.slider.value);
    this.number.textContent = revision > 0 ? String(revision) : 'now';
    this.later(() => {
      const { key, isFolder } = this.tree.selected;
      history.replaceState(null, '', link(isFolder ? 'folder' : 'keys', key, revision));
      this.update({ view: 'keys', key, isFolder, revision });
    });
  }

  /** @param {unknown} error why nothing is listed; who may not read all keys gets those ranges that he may */
  async showError(error) {
    replace(this.message, errorBox(error));
    if (error instanceof Refusal && error.code === 7 && this.info.user !== '') {
      const ranges = await readableRanges(this.info.user).catch(() => []);
      replace(this.message, h('p', {}, `The user ${this.info.user} has no permission to read this range. Readable ranges:`),
        h('ul', { class: 'plain-list' }, ranges.map(({ start, end }) => h('li', {}, h('button', {
          type: 'button', click: () => {
            this.search.value = keyText(start);
            void this.list();
          },
        }, keyNodes(start), end === prefixEnd(start) && ' …')))),
        ranges.length === 0 && errorBox(error));
    }
  }

  /** @returns {boolean} whether there was something to leave */
  escape() {
    if (this.tree.selected.key === '') {
      return false;
    }
    location.hash = link('keys', '', this.revision);
    this.treeElement.focus();
    return true;
  }

  close() {
    clearTimeout(this.timer);
    this.panel.close();
    this.tree.close();
  }
}

