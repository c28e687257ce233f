/** The Keys view: search, the revision slider, the tree, and the selected key or folder. */
import { fromText, prefixEnd, rangeOfPrefix } from './bytes.js';
import { chosenGrant, grantChooser } from './access.js';
import { button, h, patch, replace } from './dom.js';
import { mayDiscardDraft } from './draft.js';
import { Editor } from './editor.js';
import { showFolder } from './folder.js';
import { KeyPanel } from './key.js';
import { link, parseRoute } from './route.js';
import { Search } from './search.js';
import { BAD_ESCAPE, keyText, parseTyped } from './show.js';
import { Slider } from './slider.js';
import { Tree } from './tree.js';
import { UndoDialog } from './undo.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./route.js').Route} Route */

const TYPING_MS = 200;

export class KeysView {
  /** @param {HTMLElement} element @param {import('./api.js').Info} info */
  constructor(element, info) {
    this.info = info;
    this.separator = fromText(info.separator || '/');
    this.prefix = '';
    /** @type {import('./bytes.js').KeyRange | null} a granted range that is listed instead of the prefix */
    this.granted = null;
    this.revision = 0;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    /** Closes what the panel shows. */
    this.panelControl = new AbortController();
    /** @type {import('./key.js').KeyOptions['memory']} */
    this.memory = { part: 'Value' };
    /** @type {Promise<void> | null} resolves when the tree has been listed */
    this.listed = null;

    this.input = h('input', {
      type: 'search', id: 'search', placeholder: 'Search keys', title: 'Press / to search', autocomplete: 'off', spellcheck: 'false',
      'aria-label': 'A prefix, or text to search for in key names and values', input: () => this.onInput(),
      keydown: (/** @type {KeyboardEvent} */ event) => this.onSearchKey(event),
    });
    this.search = new Search();
    this.offer = h('div', { class: 'offer absent' }, button('Search names and values (Enter)', () => this.startSearch(), 'plain'));
    this.slider = new Slider(info.fixed?.revision ?? 'now', (revision) => this.travel(revision));
    this.treeElement = h('div', { class: 'tree', role: 'tree', tabindex: 0, 'aria-label': 'Keys' });
    this.message = h('div', { class: 'tree-message' });
    this.panelElement = h('div', { class: 'panel' });
    replace(element, h('div', { class: 'keys' },
      h('div', { class: 'side' },
        h('div', { class: 'bar' }, this.input, info.write && [button('New key', () => this.create(this.prefix)), button('Undo', () => this.undo())]),
        this.slider.element, this.search.element, this.offer, this.message, this.treeElement),
      this.panelElement));
    this.element = /** @type {HTMLElement} */ (element.firstElementChild);

    this.tree = new Tree(this.treeElement, {
      separator: this.separator,
      onSelect: (key, isFolder) => this.select(key, isFolder),
      onListed: () => this.describeListing(),
      onError: (error) => void this.showError(error),
    });
  }

  /** @param {Route} route */
  update(route) {
    const { key, isFolder, revision } = route;
    const isOtherTime = revision !== this.revision;
    this.revision = revision;
    this.slider.show(revision);
    if (isOtherTime || !this.listed) {
      this.list();
    }
    if (isOtherTime && this.search.isOpen()) {
      this.startSearch();
    }
    if (key !== '' && !this.tree.isSelected(key, isFolder)) {
      void this.listed?.then(() => this.tree.reveal(key));
    }
    this.element.classList.toggle('chosen', key !== '');
    this.tree.select(key, isFolder);
    const options = { info: this.info, signal: this.clearPanel() };
    if (key === '') {
      this.welcome();
    } else if (isFolder) {
      showFolder(this.panelElement, key, revision, { ...options, onCreate: () => this.create(key), onChanged: () => this.tree.follower?.refresh() });
    } else {
      new KeyPanel(this.panelElement, key, revision, { ...options, memory: this.memory, onChanged: (changed) => this.showWritten(changed) });
    }
    this.addBack();
  }

  /** @returns {AbortSignal} for the next contents of the panel */
  clearPanel() {
    this.panelControl.abort();
    this.panelControl = new AbortController();
    return this.panelControl.signal;
  }

  /** Adds a link back to the tree, which the selected key hides on a narrow screen. */
  addBack() {
    this.element.querySelector('.back')?.remove();
    this.panelElement.before(h('a', { class: 'back', href: link('keys', '', this.revision) }, '‹ All keys'));
  }

  welcome() {
    /** @param {string} key @param {string} what */
    const line = (key, what) => h('div', {}, h('dt', {}, h('kbd', {}, key)), h('dd', {}, what));
    replace(this.panelElement, h('div', { class: 'welcome' }, h('h2', {}, 'Choose a key'),
      h('dl', {}, line('/', 'filter by prefix; Enter searches names and values'), line('↑ ↓', 'move'), line('→ ←', 'open and close a folder'),
        line('Enter', 'show a key'), line('Esc', 'leave a field, then the key')),
      !this.info.write && !this.info.fixed && h('p', { class: 'quiet' }, 'The web UI is read-only. Start etcdctl ui with --write to change data.')));
  }

  /** Lists the tree for the prefix that is typed. */
  list() {
    const prefix = parseTyped(this.input.value);
    replace(this.message, prefix === null && h('p', { class: 'notice' }, BAD_ESCAPE));
    this.prefix = prefix ?? this.prefix;
    this.offer.classList.toggle('absent', this.input.value === '');
    this.listed = this.tree.show(this.granted ?? rangeOfPrefix(this.prefix), this.prefix, this.revision);
  }

  describeListing() {
    const isEmpty = this.tree.rows.length === 0;
    if (this.granted) {
      patch(this.message, chosenGrant(isEmpty ? 'No key is in the range ' : 'Showing ', this.granted, () => this.openGrant(rangeOfPrefix(''))));
    } else {
      patch(this.message, parseTyped(this.input.value) === null ? h('p', { class: 'notice' }, BAD_ESCAPE)
        : isEmpty && h('p', { class: 'quiet' }, this.prefix === '' ? 'The store has no keys.' : 'No key has this prefix.'));
    }
  }

  /** @param {{start: Bytes, end: Bytes}} grant on one key, a prefix or any other range */
  openGrant({ start, end }) {
    if (end === '') {
      this.select(start, false);
      return;
    }
    this.granted = end === prefixEnd(start) ? null : { start, end };
    this.input.value = this.granted ? '' : keyText(start);
    this.list();
  }

  /** Navigates to a URL fragment, even if it is the current one. @param {string} target */
  go(target) {
    if (location.hash === target) {
      this.update(parseRoute(target));
    } else {
      location.hash = target;
    }
  }

  /** @param {Bytes} key @param {boolean} isFolder */
  select(key, isFolder) {
    // A folder is opened in the tree; on a narrow screen that must not hide the tree.
    const staysInTree = isFolder && matchMedia('(max-width: 760px)').matches;
    if (staysInTree || mayDiscardDraft()) {
      this.tree.select(key, isFolder);
      if (!staysInTree) {
        this.go(link(isFolder ? 'folder' : 'keys', key, this.revision));
      }
    }
  }

  /** Shows the present state of a key that the user has written. @param {Bytes} key */
  showWritten(key) {
    this.tree.follower?.refresh();
    this.tree.select('', false);
    this.go(link('keys', key));
  }

  /** @param {number} revision 0 for the present */
  travel(revision) {
    if (!mayDiscardDraft()) {
      this.slider.show(this.revision);
      return;
    }
    const { key, isFolder } = this.tree.selected;
    history.replaceState(null, '', link(isFolder ? 'folder' : 'keys', key, revision));
    this.update({ view: 'keys', key, isFolder, revision });
  }

  /** @param {Bytes} prefix of the new key */
  create(prefix) {
    if (!mayDiscardDraft()) {
      return;
    }
    this.clearPanel();
    this.element.classList.add('chosen');
    const editor = new Editor({ base: null, prefix, onDone: (key) => this.showWritten(key), onCancel: () => this.update(parseRoute(location.hash)) });
    replace(this.panelElement, h('h2', {}, 'New key'), editor.element);
    editor.focus();
  }

  /** Opens the undo dialog for the key or folder of the panel, if the typed prefix covers it, or else for that prefix. */
  undo() {
    const { key, isFolder } = parseRoute(location.hash);
    const isOpen = key !== '' && key.startsWith(this.prefix);
    new UndoDialog({ operation: 'undelete', scope: isOpen && !isFolder ? 'key' : 'prefix', key: isOpen ? key : this.prefix, revision: this.revision }, () => this.tree.follower?.refresh());
  }

  onInput() {
    this.granted = null;
    this.search.close();
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.list(), TYPING_MS);
  }

  startSearch() {
    this.search.start(this.input.value, this.revision);
  }

  /** @param {KeyboardEvent} event */
  onSearchKey(event) {
    if (event.key === 'Enter' && this.input.value !== '') {
      this.startSearch();
    } else if (event.key === 'ArrowDown' || event.key === 'Enter') {
      event.preventDefault();
      (this.search.results.querySelector('a') ?? this.treeElement).focus();
    } else if (event.key === 'Escape') {
      event.stopPropagation();
      this.input.value = '';
      this.granted = null;
      this.search.close();
      this.treeElement.focus();
      this.list();
    }
  }

  /** A user who may not read the listed keys is offered the readable ones. @param {unknown} error why nothing is listed */
  async showError(error) {
    const { listed } = this;
    const chooser = await grantChooser(error, (grant) => this.openGrant(grant));
    if (listed === this.listed) {
      patch(this.message, chooser);
    }
  }

  /** @returns {boolean} whether a key or folder was selected */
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
    this.panelControl.abort();
    this.search.close();
    this.slider.close();
    this.tree.close();
  }
}

