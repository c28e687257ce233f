/**
 * Parses JSON for display. Scalars keep their stored text: JSON.parse() would round large
 * integers, and drop all but the last of duplicate names.
 */

/** @typedef {import('./fold.js').Item} Item */

const TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
const CLOSE = new Map([['{', '}'], ['[', ']']]);

/** @param {string} text valid JSON @returns {string} without white space between its parts */
export function compactJson(text) {
  return (text.match(TOKEN) ?? []).join('');
}

/** @param {string} text @returns {boolean} whether it is a JSON object or array */
export function isJson(text) {
  if (!/^\s*[[{]/.test(text)) {
    return false;
  }
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** @param {string} text @returns {Item | null} null unless it is a JSON object or array */
export function parseJson(text) {
  if (!isJson(text)) {
    return null;
  }
  // The text is valid, so its tokens need no further checks.
  /** @type {Item} */
  const top = { label: '', text: '', kind: 'object', children: [], close: '' };
  const stack = [top];
  let label = '';
  let before = '';
  for (const [token] of text.matchAll(TOKEN)) {
    const parent = stack[stack.length - 1];
    if (token === ':') {
      label = before;
      parent.children.pop();
    } else if (token === '}' || token === ']') {
      stack.pop();
    } else if (token !== ',') {
      const close = CLOSE.get(token) ?? '';
      const kind = close ? 'object' : token[0] === '"' ? 'string' : 'other';
      /** @type {Item} */
      const item = { label, text: token, kind, children: [], close };
      parent.children.push(item);
      label = '';
      if (close) {
        stack.push(item);
      }
    }
    before = token;
  }
  return top.children[0];
}
