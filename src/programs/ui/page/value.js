/** Displays a value in its detected format (a Kubernetes object, JSON, YAML, text or bytes), or in one that the user selects. */
import { fromText, toBase64, toText } from './bytes.js';
import { post } from './api.js';
import { button, errorBox, h, replace } from './dom.js';
import { foldable } from './fold.js';
import { parseJson } from './json.js';
import { counted, previewNodes, size, valueNodes } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {'Kubernetes' | 'Protobuf' | 'Encrypted' | 'JSON' | 'YAML' | 'Text' | 'Bytes'} Format */
/** @typedef {{kind: string, text: string, masked: boolean, truncated: boolean}} Decoded see src/programs/ui/decode.h */
/** @typedef {{format: Format | null, showsSecrets: boolean}} Choices what the user chose; they outlast changes of the value */

/** The formats whose text comes from the decoder, by its kind. @type {Record<string, Format | undefined>} */
const DECODED = { kubernetes: 'Kubernetes', protobuf: 'Protobuf', encrypted: 'Encrypted' };
const PREVIEW_BYTES = 200;

/** A longer value is truncated to this many bytes until the user clicks "Show all". */
const SHOWN_MAX = 128 * 1024;

/** A value that is parsed once for all formats. */
class ParsedValue {
  /** @param {Bytes} value @param {Decoded} decoded */
  constructor(value, decoded) {
    this.value = value;
    this.decoded = decoded;
    this.decodedFormat = decoded.masked ? 'Kubernetes' : DECODED[decoded.kind];
    this.text = toText(value);
    this.json = this.text === null ? null : parseJson(this.text);
  }

  /** @returns {Format[]} the applicable formats, best first */
  formats() {
    /** @type {Format[]} */
    const formats = this.decodedFormat ? [this.decodedFormat] : [];
    if (this.decoded.masked) {
      return formats; // The other formats would show the secrets.
    }
    if (this.json) {
      formats.push('JSON');
    }
    if (this.text !== null && !this.json && isYaml(this.text)) {
      formats.push('YAML');
    }
    // A few control characters do not make a text unreadable, many do.
    const isReadable = this.text !== null && (this.text.match(/[^\P{Cc}\n\r\t]/gu)?.length ?? 0) * 10 <= this.text.length;
    return formats.concat(isReadable ? ['Text', 'Bytes'] : ['Bytes', 'Text']);
  }
}

const YAML_KEY = /^(\s*(?:- +)*)([\w./"'-]+)(:)(?= |$)/;

/** @param {string} text @returns {boolean} whether its lines look like YAML's */
function isYaml(text) {
  const lines = text.slice(0, 4096).split('\n').filter((line) => /^[^#]*\S/.test(line));
  return lines.length > 1 && lines.filter((line) => YAML_KEY.test(line) || /^\s*- /.test(line)).length * 2 > lines.length;
}

/** @param {Bytes} value @returns {string[]} offset, 16 bytes, and the same as ASCII */
function hexLines(value) {
  const lines = [];
  for (let at = 0; at < value.length; at += 16) {
    const bytes = Array.from(value.slice(at, at + 16));
    const hex = bytes.map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0'));
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex.slice(0, 8).join(' ').padEnd(23)}  ` +
      `${hex.slice(8).join(' ').padEnd(23)}  ${bytes.map((byte) => byte >= ' ' && byte <= '~' ? byte : '.').join('')}`);
  }
  return lines;
}

/** @param {Bytes} text @returns {Node[]} */
function yamlNodes(text) {
  return text.split('\n').flatMap((line, i) => {
    const match = YAML_KEY.exec(line);
    const start = i === 0 ? [] : [document.createTextNode('\n')];
    return match ? [...start, document.createTextNode(match[1]), h('span', { class: 'label' }, valueNodes(match[2])),
      valueNodes(line.slice(match[1].length + match[2].length))] : [...start, valueNodes(line)];
  });
}

/** The line of Kubernetes' managedFields, and its list, which may be indented as far as the line itself. */
const MANAGED_FIELDS = /^( *)managedFields:\n(?:\1[ -].*(?:\n|$))+/m;

/** @param {Bytes} text @returns {Node[]} with managedFields folded, which is often most of an object */
function foldedYamlNodes(text) {
  const match = MANAGED_FIELDS.exec(text);
  if (!match) {
    return yamlNodes(text);
  }
  const [title, ...lines] = match[0].trimEnd().split('\n');
  return [...yamlNodes(text.slice(0, match.index)),
    h('details', { class: 'managed-fields' }, h('summary', {}, yamlNodes(title), h('span', { class: 'folded' }, ` … ${counted(lines.length, 'line')}`)),
      yamlNodes(lines.join('\n'))),
    ...yamlNodes(text.slice(match.index + match[0].length))];
}

/** @param {Bytes} value @returns {Bytes} its beginning, cut where a character ends */
function cut(value) {
  let end = SHOWN_MAX;
  while (end > SHOWN_MAX - 4 && (value.charCodeAt(end) & 0xc0) === 0x80) {
    end--;
  }
  return value.slice(0, end);
}

/** @param {ParsedValue} parsed @param {Format} format @param {HTMLElement} content @param {boolean} isWhole */
function draw(parsed, format, content, isWhole) {
  if (format === 'JSON' && parsed.json) {
    replace(content, foldable(parsed.json));
    return;
  }
  const isDecoded = format === parsed.decodedFormat;
  const whole = isDecoded ? fromText(parsed.decoded.text) : parsed.value;
  const shown = isWhole || whole.length <= SHOWN_MAX ? whole : cut(whole);
  replace(content,
    h('pre', { class: format === 'Bytes' ? 'bytes' : 'text' },
      format === 'Bytes' ? hexLines(shown).join('\n') : format === 'Text' ? valueNodes(shown) : foldedYamlNodes(shown)),
    shown.length < whole.length && button(`Show all ${size(whole.length)}`, () => draw(parsed, format, content, true)),
    isDecoded && parsed.decoded.truncated && h('p', { class: 'notice' }, 'The value is too large to decode in full.'));
}

/** @param {Bytes} key @param {Bytes} value @param {Choices} choices is updated by the buttons @returns {Promise<HTMLElement>} */
export async function valueView(key, value, choices) {
  if (value === '') {
    return h('p', { class: 'quiet' }, 'The value is empty.');
  }
  const parsed = new ParsedValue(value,
    await post('/ui/decode', { key: toBase64(key), value: toBase64(value), show_secrets: choices.showsSecrets }));
  const formats = parsed.formats();
  const content = h('div', { class: 'value scroll-x', tabindex: 0, role: 'region', 'aria-label': 'Value' });
  /** @param {Format} format */
  const show = (format) => {
    draw(parsed, format, content, false);
    for (const option of choice.children) {
      option.setAttribute('aria-pressed', String(option.textContent === format));
    }
  };
  const choice = h('div', { class: 'choice', role: 'group', 'aria-label': 'Show the value as' },
    formats.map((format) => button(format, () => show(choices.format = format))));
  const toggleSecrets = async () => {
    choices.showsSecrets = parsed.decoded.masked;
    element.replaceWith(await valueView(key, value, choices).catch((error) => {
      element.append(errorBox(error));
      return element;
    }));
  };
  /** @type {HTMLElement} */
  const element = h('div', {}, h('div', { class: 'value-bar' }, choice,
    (parsed.decoded.masked || choices.showsSecrets) && button(choices.showsSecrets ? 'Hide secrets' : 'Reveal secrets', toggleSecrets, 'plain')),
  content);
  show(formats.find((format) => format === choices.format) ?? formats[0]);
  return element;
}

/**
 * Returns the beginning of a value on one line. Previews are not decoded, so whatever may be a Kubernetes Secret is
 * replaced by a label.
 * @param {Bytes} key @param {Bytes} value @returns {Node | string}
 */
export function valuePreview(key, value) {
  if (value.startsWith('k8s:enc:')) {
    return '(encrypted Kubernetes object)';
  }
  // This has to cover every value that src/programs/decode/secrets.c masks. The further prefixes mark CBOR and compression.
  const isObject = value.startsWith('k8s\0') || value.startsWith('\xd9\xd9\xf7') || value.startsWith('\0k8s') ||
    /^\/(registry|kubernetes\.io)\/secrets\//.test(key) || /kind[\\"]*\s*:[\s\\"]*Secret/.test(value);
  return isObject ? '(Kubernetes object)' : previewNodes(value, PREVIEW_BYTES);
}
