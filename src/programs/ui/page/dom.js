/** Helpers that build and update DOM elements. String children become text nodes, so data is never parsed as markup. */

/** @typedef {Node | string | number | null | undefined | false} Leaf */
/** @typedef {Leaf | (Leaf | (Leaf | Leaf[])[])[]} Child nested as deep as any caller needs */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: any) => void)>} Attributes */

/** @param {Element} element @param {Attributes} attributes functions are listeners, `true` is an attribute without a value */
export function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') {
      element.addEventListener(name, value);
    } else if (value === undefined || value === false) {
      element.removeAttribute(name);
    } else {
      element.setAttribute(name, value === true ? '' : String(value));
    }
  }
}

/** @param {Node} parent @param {Child[]} children */
export function append(parent, ...children) {
  for (const child of children) {
    if (Array.isArray(child)) {
      append(parent, ...child);
    } else if (child !== null && child !== undefined && child !== false) {
      parent.appendChild(child instanceof Node ? child : document.createTextNode(String(child)));
    }
  }
}

/** @param {Element} parent @param {Child[]} children */
export function replace(parent, ...children) {
  parent.replaceChildren();
  append(parent, ...children);
}

/** @param {Node} parent @param {Node[]} wanted */
function patchNodes(parent, wanted) {
  wanted.forEach((node, i) => {
    const old = parent.childNodes[i];
    if (!old) {
      parent.appendChild(node);
    } else if (old.cloneNode(false).isEqualNode(node.cloneNode(false))) {
      patchNodes(old, [...node.childNodes]);
    } else {
      parent.replaceChild(node, old);
    }
  });
  [...parent.childNodes].slice(wanted.length).forEach((node) => node.remove());
}

/**
 * Like replace(), but keeps the nodes that are equal, so that a periodic redraw does not lose the focus, a selection
 * or a click. A kept element keeps its listeners: what they depend on must be in its attributes.
 * @param {Element} parent @param {Child[]} children
 */
export function patch(parent, ...children) {
  const fragment = document.createDocumentFragment();
  append(fragment, ...children);
  patchNodes(parent, [...fragment.childNodes]);
}

/** The browser dispatches a click within this time of the release. */
const CLICK_MS = 50;
/** @type {PromiseWithResolvers<void> | null} */
let press = null;

// Any pointer event without the button ends a press, because a context menu or another window may take the release.
for (const type of /** @type {const} */ (['pointerdown', 'pointermove', 'pointerup', 'pointercancel'])) {
  document.addEventListener(type, ({ buttons, target }) => {
    if (buttons !== 1 && press) {
      setTimeout(press.resolve, CLICK_MS);
      press = null;
    } else if (buttons === 1 && type === 'pointerdown' && target instanceof Element && target.closest('a, button, summary, .tree-row')) {
      press ??= Promise.withResolvers();
    }
  });
}

/** A click is lost if its element moves or is replaced while the button is down. @returns {Promise<void>} resolves when no click is in progress */
export async function afterClick() {
  await press?.promise;
}

/** @param {string} label @param {() => unknown} click @param {string} [className] @returns {HTMLButtonElement} */
export function button(label, click, className) {
  return h('button', { type: 'button', class: className, click }, label);
}

/** @param {string} label @param {Attributes} attributes @returns {HTMLInputElement} the field of a view that the key / focuses */
export function searchField(label, attributes) {
  return h('input', { type: 'text', id: 'search', spellcheck: 'false', autocomplete: 'off', placeholder: label, 'aria-label': label, ...attributes });
}

let lastFieldId = 0;

/** @param {string} text @param {HTMLElement} field @param {string} [hint] @returns {HTMLElement} */
export function labelled(text, field, hint) {
  field.id = `field-${++lastFieldId}`;
  return h('div', { class: 'field' }, h('label', { for: field.id }, text), field, hint && h('p', { class: 'quiet' }, hint));
}

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 * @returns {HTMLElementTagNameMap[K]}
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  setAttributes(element, attributes);
  append(element, ...children);
  return element;
}

/** @param {string} tag @param {Attributes} [attributes] @param {Child[]} children @returns {SVGElement} */
export function svg(tag, attributes = {}, ...children) {
  const element = /** @type {SVGElement} */ (document.createElementNS('http://www.w3.org/2000/svg', tag));
  setAttributes(element, attributes);
  append(element, ...children);
  return element;
}

/** @param {string} id @returns {HTMLElement} an element of index.html */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) {
    throw new Error(`index.html has no #${id}`);
  }
  return element;
}

/** @param {string[]} titles @param {Child[][]} rows @param {string} [className] @returns {HTMLElement} a table; on a narrow screen each row is a list of titles and values */
export function table(titles, rows, className = '') {
  return h('div', { class: `scroll-x ${className}`, tabindex: 0 },
    h('table', {},
      h('thead', {}, h('tr', {}, titles.map((title) => h('th', { scope: 'col' }, title)))),
      h('tbody', {}, rows.map((cells) => h('tr', {}, cells.map((cell, i) => h('td', { 'data-title': titles[i] }, cell)))))));
}

/** @param {string} page such as authentication.md or authentication.md#roles @returns {string} where it is shown */
export function docHref(page) {
  return `#/docs/${page}`;
}

/** @param {string} text @returns {Leaf[]} with names such as docs/operations/authentication.md as links to these pages */
export function withDocs(text) {
  return text.split(/(docs\/[\w/-]+\.md(?:#[\w-]+)?)/).map((part, i) =>
    i % 2 === 0 ? part : h('a', { href: docHref(part.slice(part.lastIndexOf('/') + 1)) }, part.replace(/#.*/, '')));
}

/** @param {unknown} error @returns {HTMLElement} what went wrong, why, and what to do */
export function errorBox(error) {
  const advice = error instanceof Error && 'advice' in error ? String(error.advice) : '';
  return h('div', { class: 'error', role: 'alert' },
    h('strong', {}, error instanceof Error ? error.message : String(error)), advice && h('p', {}, withDocs(advice)));
}
