/** Renders the embedded pages of the manual. Only the Markdown that they use is supported. */
import { docHref, errorBox, h, replace, table } from './dom.js';
import { getText } from './api.js';

/** @typedef {import('./dom.js').Leaf} Leaf */

/** The pages that are embedded in the binary. Keep the list in sync with ../files.c. */
const PAGES = new Set([
  'authentication.md', 'configuration.md', 'database-space-exceeded.md', 'disk-space.md',
  'errors.md', 'hardware.md', 'limits.md', 'membership.md', 'monitoring.md', 'noisy-clients.md',
  'point-in-time-recovery.md', 'quorum-loss.md', 'reliability.md', 'replace-disk.md', 'replace-machine.md',
  'snapshots.md', 'tls.md', 'troubleshooting.md', 'tuning.md', 'upgrades.md',
]);

const IMAGE = /!\[[^\]]*\]\([^)]+\)/g;
const INLINE = /`([^`]+)`|\*\*([^*]+)\*\*|\[([^\]]+)\]\(([^)]+)\)/g;
const BLOCK = /^(?:#+ |\||- |\d+\. | {4}|```)/;

/** @param {string} source @returns {Leaf[]} code, bold words, and links to embedded pages */
function inline(source) {
  /** @type {Leaf[]} */
  const nodes = [];
  const text = source.replace(IMAGE, ''); // The images are not embedded.
  let end = 0;
  for (const match of text.matchAll(INLINE)) {
    const [whole, code, bold, label, target] = match;
    const page = target?.replace(/#.*/, '').split('/').pop() ?? '';
    nodes.push(text.slice(end, match.index), code ? h('code', {}, code) : bold ? h('b', {}, bold)
      : PAGES.has(page) ? h('a', { href: docHref(page) }, label) : label);
    end = match.index + whole.length;
  }
  return [...nodes, text.slice(end)];
}

/** @param {string} line @returns {string[]} */
function cells(line) {
  return line.split('|').slice(1, -1).map((cell) => cell.trim());
}

/** @param {string} markdown @returns {HTMLElement[]} */
function blocks(markdown) {
  const lines = markdown.split('\n');
  /** @type {HTMLElement[]} */
  const elements = [];
  let at = 0;
  /** Consumes lines while `fits` accepts them. @param {(line: string) => boolean} fits */
  const take = (fits) => {
    const start = at;
    while (at < lines.length && fits(lines[at])) {
      at++;
    }
    return lines.slice(start, at);
  };
  const isText = (/** @type {string} */ line) => line.trim() !== '' && !BLOCK.test(line);
  while (at < lines.length) {
    const line = lines[at];
    const heading = /^(#+) (.*)/.exec(line);
    if (line.trim() === '') {
      at++;
    } else if (heading) {
      at++;
      elements.push(h(heading[1] === '#' ? 'h1' : heading[1] === '##' ? 'h2' : 'h3', {}, inline(heading[2])));
    } else if (line.startsWith('|')) {
      const [titles, , ...rows] = take((next) => next.startsWith('|')).map(cells);
      elements.push(table(titles, rows.map((row) => row.map(inline))));
    } else if (line.startsWith('```')) {
      at++;
      elements.push(h('pre', { class: 'scroll-x', tabindex: 0 }, take((next) => !next.startsWith('```')).join('\n')));
      at++;
    } else if (line.startsWith('    ')) {
      const code = take((next) => next.startsWith('    ') || next === '');
      elements.push(h('pre', { class: 'scroll-x', tabindex: 0 }, code.map((next) => next.slice(4)).join('\n').trimEnd()));
    } else if (BLOCK.test(line)) {
      const items = [];
      while (/^(?:- |\d+\. )/.test(lines[at] ?? '')) {
        const first = lines[at++].replace(/^(?:-|\d+\.) /, '');
        items.push(h('li', {}, inline([first, ...take((next) => /^ +\S/.test(next)).map((next) => next.trim())].join(' '))));
      }
      elements.push(h(line.startsWith('-') ? 'ul' : 'ol', {}, items));
    } else {
      elements.push(h('p', {}, inline(take(isText).join(' '))));
    }
  }
  return elements;
}

export class DocsView {
  /** @param {HTMLElement} element */
  constructor(element) {
    this.element = h('article', { class: 'page doc' });
    replace(element, this.element);
  }

  /** @param {import('./route.js').Route} route its key names the page, and perhaps an anchor */
  async update(route) {
    try {
      const [page, anchor] = route.key.split('#');
      const text = await getText(`/ui/${encodeURIComponent(page)}`);
      replace(this.element, blocks(text));
      this.element.scrollTop = 0;
      [...this.element.querySelectorAll('h2, h3')].find(({ textContent }) =>
        textContent?.toLowerCase().replace(/[^\w -]/g, '').replaceAll(' ', '-') === anchor)?.scrollIntoView();
    } catch (error) {
      replace(this.element, errorBox(error));
    }
  }

  close() {}
}
