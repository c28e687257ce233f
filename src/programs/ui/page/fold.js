/** Renders JSON as a collapsible tree, or as indented lines. */
import { append, h } from './dom.js';
import { count, textNodes } from './show.js';

/**
 * @typedef {object} Item
 * @property {string} label a member's name as the format writes it; empty in arrays
 * @property {string} text of a scalar; for others the opening bracket
 * @property {string} kind 'string', 'other', or 'object' for an object or array
 * @property {Item[]} children
 * @property {string} close the closing bracket
 */

/** The children of an item start collapsed beyond this many lines or levels. */
const OPEN_LINES = 2000;
const OPEN_LEVELS = 24;
/** Children of one object or array that are drawn per step. */
const CHILDREN_STEP = 500;

/** @param {Item} item @returns {number} the number of its descendants; counting stops beyond OPEN_LINES */
function lines(item) {
  let sum = 0;
  for (const todo = [item]; todo.length > 0;) {
    const { children } = /** @type {Item} */ (todo.pop());
    sum += children.length;
    todo.push(...children.slice(0, OPEN_LINES));
    if (sum > OPEN_LINES) {
      break;
    }
  }
  return sum;
}

/** @param {Item} item @returns {Node[]} */
function label(item) {
  return item.label === '' ? [] : [h('span', { class: 'label' }, textNodes(item.label)), document.createTextNode(': ')];
}

/** @param {Item} item @param {string} comma @param {number} level @param {boolean} isOpen @returns {HTMLElement} */
function draw(item, comma, level, isOpen) {
  if (item.children.length === 0) {
    return h('div', { class: 'fold-line' }, label(item),
      h('span', { class: item.kind }, textNodes(item.text + (item.kind === 'object' ? item.close : ''))), comma);
  }
  const inner = h('div', { class: 'fold-inner' });
  const isSmall = lines(item) <= OPEN_LINES && level < OPEN_LEVELS;
  /** Draws some children, and a button for the remaining ones. @param {number} from */
  const fill = (from) => {
    const end = Math.min(from + CHILDREN_STEP, item.children.length);
    for (let i = from; i < end; i++) {
      append(inner, draw(item.children[i], i + 1 < item.children.length ? ',' : '', level + 1,
        isOpen && isSmall && item.children[i].label !== '"managedFields"'));
    }
    if (end < item.children.length) {
      const more = h('button', { type: 'button', click: () => {
        more.remove();
        fill(end);
      } }, `${count(item.children.length - end)} more`);
      inner.append(more);
    }
  };
  const details = h('details', { toggle: () => inner.childElementCount === 0 && fill(0) },
    h('summary', {}, label(item), item.text,
      h('span', { class: 'folded' }, ` … ${item.children.length} ${item.close}${comma}`)),
    inner, h('div', { class: 'fold-line' }, item.close + comma));
  if (isOpen) {
    fill(0);
    details.open = true;
  }
  return details;
}

/** @param {Item} item @returns {HTMLElement} */
export function foldable(item) {
  return h('div', { class: 'fold' }, draw(item, '', 0, true));
}

/** @param {Item} item @param {string} [indent] @param {string} [comma] @returns {string[]} all of it, indented for editing */
export function toLines(item, indent = '', comma = '') {
  const start = indent + (item.label === '' ? '' : `${item.label}: `) + item.text;
  if (item.children.length === 0) {
    return [start + (item.kind === 'object' ? item.close : '') + comma];
  }
  const last = item.children.length - 1;
  const inner = item.children.flatMap((child, i) =>
    toLines(child, `${indent}  `, i < last ? ',' : ''));
  return [start, ...inner, indent + item.close + comma];
}
