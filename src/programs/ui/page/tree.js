/**
 * The tree of keys, split at the separator. A folder is listed when it is opened, page by page as the user scrolls,
 * and only visible rows have elements. Keyboard and roles: the ARIA pattern "tree view", with the focus
 * on the tree and `aria-activedescendant` for its row, since rows come and go.
 *
 * To stay current at a cost that does not depend on the size of the store, the tree lists the keys in
 * view again whenever the revision has changed, and whenever other rows come into view.
 */
import { intersect, prefixEnd, rangeOfPrefix, successor } from './bytes.js';
import { h } from './dom.js';
import { Follower } from './follow.js';
import { VirtualList } from './list.js';
import { count, keyNodes, keyText } from './show.js';
import { countRange, listPage, readPosition } from './store.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./bytes.js').KeyRange} KeyRange */

/**
 * @typedef {object} Item
 * @property {Bytes} key for a folder, the prefix of its keys
 * @property {boolean} isFolder
 * @property {number} level from 1
 * @property {Item | null} parent
 * @property {boolean} isOpen
 * @property {Item[]} children those listed so far
 * @property {Bytes | null} next where the next page begins; null if there is none
 * @property {number} count keys below a folder; -1 before it is opened
 * @property {Promise<void> | null} loading while a page of it is read
 * @property {unknown} error of its last page; the next refresh tries again
 */
/** @typedef {{item: Item, kind: 'item' | 'more' | 'error'}} Row */
/** @typedef {{from: Bytes, to: Bytes | null}} Span the keys of consecutive rows, both included; `to` is null for no limit */

const ROW_HEIGHT = 26;
const FIRST_PAGE = 200;
const NEXT_PAGE = 5000;
/** Pages of a folder that are read in search of one key. */
const REVEAL_PAGES = 20;
/** Up to this many rows of a folder are listed ahead of scrolling, so that the scroll bar reflects its length. */
const AHEAD_MAX = 200_000;
/** A refresh includes this many rows above and below those in view. */
const REFRESH_MARGIN = 30;
/** If a refresh finds more children than this, the rest of the folder is listed again on demand. */
const REFRESH_MAX = 1000;
/** The rows of the previous prefix or revision stay this long, which avoids flicker while the user types. */
const REPLACE_MS = 300;

/** @param {Bytes} key @param {boolean} isFolder @param {Item | null} parent @returns {Item} */
function newItem(key, isFolder, parent) {
  return {
    key, isFolder, parent, level: parent ? parent.level + 1 : 0, isOpen: false, children: [], next: key, count: -1,
    loading: null, error: null,
  };
}

/** @param {Item} item @returns {Bytes} the smallest key after the item and its contents */
function keyAfter(item) {
  return item.isFolder ? prefixEnd(item.key) : successor(item.key);
}

/** @param {Item[]} items @param {(item: Item) => boolean} test @returns {number} the first index that passes, or the length */
function firstIndex(items, test) {
  const index = items.findIndex(test);
  return index < 0 ? items.length : index;
}

export class Tree {
  /**
   * @param {HTMLElement} element
   * @param {{separator: Bytes, onSelect: (key: Bytes, isFolder: boolean) => void, onListed: () => void, onError: (error: unknown) => void}} options
   */
  constructor(element, options) {
    this.element = element;
    this.options = options;
    this.separator = options.separator;
    /** @type {Row[]} */
    this.rows = [];
    this.active = 0;
    this.selected = { key: '', isFolder: false };
    this.revision = 0;
    this.root = newItem('', true, null);
    this.range = rangeOfPrefix('');
    /** @type {Span | null} the rows that the last refresh confirmed */
    this.confirmed = null;
    /** @type {Map<Bytes, Item>} open folders that have become empty; they come back open */
    this.vanished = new Map();
    /** Listings run one at a time, because each changes the children that the next one starts from. */
    this.queue = Promise.resolve();
    this.control = new AbortController();
    /** @type {Follower | null} */
    this.follower = null;
    this.list = new VirtualList(element, ROW_HEIGHT, (index) => this.drawRow(index));
    element.addEventListener('keydown', (event) => this.onKey(event));
    element.addEventListener('click', (event) => this.onClick(event));
    element.addEventListener('scroll', () => this.refreshIfPartial(), { passive: true });
    element.addEventListener('focus', () => {
      // A click gives the focus, too: rows that moved under the pointer would not be clicked.
      if (element.matches(':focus-visible')) {
        this.setActive(this.active);
      }
    });
  }

  /**
   * Lists and follows the keys of a range. Folders that were open stay open.
   * @param {KeyRange} range
   * @param {Bytes} prefix that all its keys have; the rows begin inside its last folder
   * @param {number} revision 0 for the present
   * @returns {Promise<void>} resolves after the first successful listing
   */
  show(range, prefix, revision) {
    const open = new Set(this.rows.filter((row) => row.kind === 'item' && row.item.isOpen).map((row) => row.item.key));
    const cut = this.separator === '' ? -1 : prefix.lastIndexOf(this.separator);
    const root = newItem(cut < 0 ? '' : prefix.slice(0, cut + this.separator.length), true, null);
    Object.assign(root, { isOpen: true, next: range.start });
    this.control.abort();
    this.vanished.clear();
    Object.assign(this, { root, range, revision, confirmed: null, control: new AbortController(), queue: Promise.resolve() });
    setTimeout(() => this.root === root && this.layOut(), REPLACE_MS);
    let seen = 0;
    return new Promise((resolve) => {
      const read = async (/** @type {boolean} */ isFull) => {
        const position = await readPosition(range.start);
        if (seen === 0) {
          await this.listFirst(root, open);
        }
        if (seen === 0 || isFull || position.revision !== seen || this.isPartial() || this.rows.some(({ kind }) => kind === 'error')) {
          await this.refresh(root);
        }
        seen = position.revision;
        if (this.root === root) {
          this.options.onListed();
          resolve();
        }
      };
      this.follower = new Follower({
        name: 'tree', element: this.element, signal: this.control.signal, read, isPartial: () => this.isPartial(),
        onError: (error) => {
          root.error = error;
          this.layOut();
          this.options.onError(error);
        },
      });
    });
  }

  /** @param {Item} root @param {Set<Bytes>} open the folders to open */
  async listFirst(root, open) {
    await this.load(root, FIRST_PAGE);
    for (let i = 0; i < this.rows.length && this.root === root; i++) {
      const { item, kind } = this.rows[i];
      // A single folder is opened, too: its contents are what the user wants to see.
      if (kind === 'item' && item.isFolder && !item.isOpen && (open.has(item.key) || this.rows.length === 1)) {
        item.isOpen = true;
        await this.load(item, FIRST_PAGE);
      }
    }
  }

  /** @param {() => Promise<void>} listing @returns {Promise<void>} the caller handles its failure */
  enqueue(listing) {
    const done = this.queue.then(listing);
    this.queue = done.catch(() => {});
    return done;
  }

  /** Reads the next page of a folder. @param {Item} item @param {number} wanted @returns {Promise<void>} */
  load(item, wanted) {
    const { root } = this;
    item.loading ??= this.enqueue(() => this.loadPage(root, item, wanted)).finally(() => {
      item.loading = null;
    });
    return item.loading;
  }

  /** @param {Item} root @param {Item} item @param {number} wanted */
  async loadPage(root, item, wanted) {
    const { children } = item;
    if (item.next === null || this.root !== root) {
      return;
    }
    try {
      const { start, end } = this.rangeOf(item);
      const page = await listPage(item.key, this.separator, item.next > start ? item.next : start, end, this.revision, wanted);
      // Closing a folder replaces its list of children.
      if (item.children === children) {
        page.children.forEach((child) => children.push(newItem(child.key, child.isFolder, item)));
        Object.assign(item, { count: item.count < 0 ? page.count : item.count, next: page.next, error: null });
      }
      if (page.isDense && page.next !== null && children.length < AHEAD_MAX) {
        setTimeout(() => this.root === root && item.isOpen && this.load(item, NEXT_PAGE), 20);
      }
    } catch (error) {
      item.error = error;
    }
    if (this.root === root) {
      this.layOut();
    }
  }

  /** @param {Item} folder @returns {KeyRange} its keys within the range of the tree, which may be all that the user can read */
  rangeOf(folder) {
    return intersect(rangeOfPrefix(folder.key), this.range) ?? this.range;
  }

  /** @param {number} margin rows to include above and below @returns {Span} the rows in view */
  spanInView(margin) {
    const { rows, element } = this;
    let first = Math.min(Math.floor(element.scrollTop / ROW_HEIGHT), rows.length - 1) - margin;
    let last = Math.ceil((element.scrollTop + element.clientHeight) / ROW_HEIGHT) + margin;
    while (first > 0 && rows[first].kind !== 'item') {
      first--;
    }
    while (last < rows.length && rows[last].kind !== 'item') {
      last++;
    }
    return { from: first > 0 ? rows[first].item.key : '', to: rows[last]?.item.key ?? null };
  }

  /** @returns {boolean} whether rows are in view that the last refresh did not confirm */
  isPartial() {
    const { confirmed } = this;
    const { from, to } = this.spanInView(0);
    return !confirmed || from < confirmed.from || (confirmed.to !== null && (to === null || to > confirmed.to));
  }

  refreshIfPartial() {
    if (this.confirmed && this.follower?.error === null && this.isPartial()) {
      this.follower.mark();
      this.follower.refresh();
    }
  }

  /** Lists the rows in view again. @param {Item} root */
  async refresh(root) {
    await this.enqueue(async () => {
      const span = this.spanInView(REFRESH_MARGIN);
      try {
        await this.relist(root, root, span);
        this.confirmed = this.root === root ? span : this.confirmed;
      } finally {
        if (this.root === root) {
          this.layOut();
        }
      }
    });
  }

  /** Replaces the children of a folder that lie in a span, and theirs. @param {Item} root @param {Item} folder @param {Span} span */
  async relist(root, folder, span) {
    const { children } = folder;
    const isObsolete = () => this.root !== root || folder.children !== children;
    const range = this.rangeOf(folder);
    const i = firstIndex(children, ({ key, isFolder }) => key >= span.from || (isFolder && span.from.startsWith(key)));
    const j = firstIndex(children, ({ key }) => span.to !== null && key > span.to);
    // After an error, the listing extends into the part that could not be read.
    const isToEnd = j === children.length && (folder.next === null || folder.error !== null);
    const end = children[j]?.key ?? (isToEnd ? range.end : folder.next);
    const old = new Map(children.slice(i, j).map((item) => [item.key, item]));
    /** @type {Item[]} */
    const fresh = [];
    /** @type {Bytes | null} */
    let next = i === 0 ? range.start : keyAfter(children[i - 1]);
    // A folder at either edge of the range extends beyond it.
    next = (next === end && !isToEnd) || !intersect({ start: next, end: end ?? range.end }, range) ? null : next;
    while (next !== null && fresh.length < REFRESH_MAX && !isObsolete()) {
      const page = await listPage(folder.key, this.separator, next, end, this.revision, old.size + FIRST_PAGE / 4);
      fresh.push(...page.children.map(({ key, isFolder }) => old.get(key) ?? this.revive(key, folder) ?? newItem(key, isFolder, folder)));
      next = page.next;
    }
    const total = folder.parent ? await countRange(range, this.revision) : -1;
    if (isObsolete()) {
      return;
    }
    const replaced = children.splice(i, next === null ? j - i : Infinity, ...fresh);
    replaced.filter(({ isOpen }) => isOpen).forEach((item) => this.vanished.set(item.key, item));
    fresh.forEach(({ key }) => this.vanished.delete(key));
    Object.assign(folder, { count: total, error: null, next: next ?? (isToEnd ? null : folder.next) });
    for (const item of fresh.filter(({ isOpen }) => isOpen)) {
      await this.relist(root, item, span);
    }
  }

  /** @param {Bytes} key @param {Item} parent @returns {Item | undefined} the folder as it was before it became empty */
  revive(key, parent) {
    const item = this.vanished.get(key);
    return item?.parent === parent ? item : undefined;
  }

  /** Rebuilds the rows from the open folders. */
  layOut() {
    /** @type {Row[]} */
    const rows = [];
    /** @param {Item} folder */
    const add = (folder) => {
      for (const item of folder.children) {
        rows.push({ item, kind: 'item' });
        if (item.isOpen) {
          add(item);
        }
      }
      if (folder.error !== null) {
        // Until the first listing succeeds, options.onError() shows the error.
        if (folder !== this.root || this.follower?.confirmedAt !== 0) {
          rows.push({ item: folder, kind: 'error' });
        }
      } else if (folder.next !== null) {
        rows.push({ item: folder, kind: 'more' });
      }
    };
    add(this.root);
    /** @param {Row | undefined} old @returns {number} */
    const indexOf = (old) => old?.kind !== 'item' ? -1
      : rows.findIndex(({ kind, item }) => kind === 'item' && item.key === old.item.key && item.isFolder === old.item.isFolder);
    const { scrollTop } = this.element;
    const top = Math.floor(scrollTop / ROW_HEIGHT);
    const newTop = top > 0 ? indexOf(this.rows[top]) : -1;
    const active = indexOf(this.rows[this.active]);
    this.rows = rows;
    this.active = active >= 0 ? active : Math.max(0, Math.min(this.active, rows.length - 1));
    this.list.reset(rows.length);
    // Keys that appear or disappear above the view must not move the rows under the pointer.
    if (newTop >= 0 && newTop !== top) {
      this.element.scrollTop = scrollTop + (newTop - top) * ROW_HEIGHT;
      this.list.update();
    }
    this.markActive();
    this.refreshIfPartial();
  }

  /** @param {number} index @returns {HTMLElement} */
  drawRow(index) {
    const { item, kind } = this.rows[index];
    const level = kind === 'item' ? item.level : item.level + 1;
    const indent = h('span', { class: 'indent' });
    indent.style.width = `${(level - 1) * 16}px`;
    if (kind !== 'item') {
      if (kind === 'more') {
        const { root } = this;
        setTimeout(() => this.root === root && this.confirmed && item.isOpen && this.load(item, NEXT_PAGE));
      }
      return h('div', { class: 'tree-row note', role: 'none' }, indent,
        kind === 'more' ? 'Reading …' : item.error instanceof Error ? item.error.message : 'error');
    }
    const parentKey = item.parent ? item.parent.key : '';
    const name = item.key.slice(parentKey.length);
    return h('div', {
      class: `tree-row${item.isFolder ? ' folder' : ''}${index === this.active ? ' active' : ''}`, role: 'treeitem', id: `row-${index}`,
      'data-index': index, 'aria-level': level, 'aria-expanded': item.isFolder ? String(item.isOpen) : undefined,
      'aria-selected': String(this.isSelected(item.key, item.isFolder)), 'aria-setsize': item.parent?.next === null ? item.parent.children.length : -1,
      title: keyText(item.key),
    }, indent, h('span', { class: 'twist', 'aria-hidden': 'true' }),
    h('span', { class: 'name' }, name === '' ? '(the folder’s own key)' : keyNodes(name)),
    item.isFolder && item.count >= 0 && h('span', { class: 'count' }, count(item.count)));
  }

  /** @param {number} index */
  setActive(index) {
    if (index < 0 || index >= this.rows.length) {
      return;
    }
    this.active = index;
    this.list.scrollTo(index);
    this.markActive();
  }

  markActive() {
    for (const [index, row] of this.list.drawn) {
      row.classList.toggle('active', index === this.active);
    }
    if (this.rows[this.active]?.kind === 'item') {
      this.element.setAttribute('aria-activedescendant', `row-${this.active}`);
    } else {
      this.element.removeAttribute('aria-activedescendant');
    }
  }

  /** Opens the folders that contain a key, and the folder with that name, if any. @param {Bytes} key */
  async reveal(key) {
    const { root } = this;
    // The key may be new, and outside the rows that are kept current.
    await this.enqueue(() => this.relist(root, root, { from: key, to: key })).catch((error) => this.follower?.fail(error));
    for (let folder = /** @type {Item | undefined} */ (root); folder && this.root === root;) {
      folder.isOpen = true;
      for (let page = 0; folder.next !== null && folder.error === null && folder.next <= key && page < REVEAL_PAGES; page++) {
        await this.load(folder, FIRST_PAGE);
      }
      folder = folder.children.find((item) => item.isFolder && key.startsWith(item.key));
    }
    if (this.root !== root) {
      return;
    }
    this.layOut();
    const index = this.rows.findIndex(({ kind, item }) => kind === 'item' && item.key === key);
    if (index >= 0) {
      this.setActive(index);
    }
  }

  /** @param {Bytes} key @param {boolean} isFolder */
  isSelected(key, isFolder) {
    return this.selected.key === key && this.selected.isFolder === isFolder;
  }

  /** Marks a key or folder as selected. @param {Bytes} key @param {boolean} isFolder */
  select(key, isFolder) {
    this.selected = { key, isFolder };
    for (const [index, row] of this.list.drawn) {
      const { kind, item } = this.rows[index];
      if (kind === 'item') {
        row.setAttribute('aria-selected', String(this.isSelected(item.key, item.isFolder)));
      }
    }
  }

  /** @param {Item} item @param {boolean} isOpen */
  setOpen(item, isOpen) {
    // A closed folder is not kept current, so it forgets its contents.
    Object.assign(item, { isOpen, children: [], next: item.key, count: -1, error: null });
    if (isOpen) {
      void this.load(item, FIRST_PAGE);
    }
    this.layOut();
  }

  /** @param {MouseEvent} event */
  onClick(event) {
    const row = event.target instanceof Element ? event.target.closest('[data-index]') : null;
    if (row) {
      this.setActive(Number(row.getAttribute('data-index')));
      this.choose();
    }
  }

  /** Handles a click or Enter: toggles a folder, or shows a key. */
  choose() {
    const row = this.rows[this.active];
    if (row?.kind === 'item') {
      if (row.item.isFolder) {
        this.setOpen(row.item, !row.item.isOpen);
      }
      this.options.onSelect(row.item.key, row.item.isFolder);
    }
  }

  /** @param {KeyboardEvent} event */
  onKey(event) {
    const row = this.rows[this.active];
    if (!row || event.ctrlKey || event.altKey || event.metaKey) {
      return;
    }
    const { item } = row;
    const pageRows = Math.max(1, Math.floor(this.element.clientHeight / ROW_HEIGHT) - 1);
    /** @type {Record<string, () => void>} */
    const keys = {
      ArrowDown: () => this.setActive(this.active + 1),
      ArrowUp: () => this.setActive(this.active - 1),
      PageDown: () => this.setActive(Math.min(this.active + pageRows, this.rows.length - 1)),
      PageUp: () => this.setActive(Math.max(this.active - pageRows, 0)),
      Home: () => this.setActive(0),
      End: () => this.setActive(this.rows.length - 1),
      ArrowRight: () => item.isFolder && (item.isOpen ? this.setActive(this.active + 1) : this.setOpen(item, true)),
      ArrowLeft: () => item.isFolder && item.isOpen ? this.setOpen(item, false)
        : this.setActive(this.rows.findIndex((other) => other.kind === 'item' && other.item === item.parent)),
      Enter: () => this.choose(),
      ' ': () => this.choose(),
    };
    if (Object.hasOwn(keys, event.key)) {
      event.preventDefault();
      keys[event.key]();
    }
  }

  close() {
    this.control.abort();
    this.root = newItem('', true, null);
    this.list.close();
  }
}
