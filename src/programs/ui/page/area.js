/**
 * A text field that stays fast with a megabyte of text.
 *
 * A browser lays out a whole <textarea> after every keystroke, which takes hundreds of milliseconds at
 * that size. A long text is therefore spread over a column of fields. Keys that cross the edge of a field
 * move to its neighbour or merge the two, and Ctrl+A merges all of them.
 */
import { h, labelled } from './dom.js';

/** @typedef {{field: HTMLTextAreaElement, joint: '' | '\n'}} Piece `joint` is the text between it and the next piece */

const PIECE_LENGTH = 16_000;
const PIECE_LINES = 400;
/** A field is split when it exceeds this length, so that ordinary values keep one field and its undo history. */
const SPLIT_LENGTH = 64_000;
const ROWS = 16;

/** @param {string} text @returns {{text: string, joint: Piece['joint']}[]} cut at line ends where possible */
function split(text) {
  /** @type {ReturnType<typeof split>} */
  const pieces = [];
  let start = 0;
  while (text.length - start > PIECE_LENGTH) {
    const lines = text.slice(start, start + PIECE_LENGTH).split('\n', PIECE_LINES + 1);
    const isWholeLines = lines.length > 1;
    // A long line must not be cut inside a surrogate pair.
    const piece = isWholeLines ? lines.slice(0, -1).join('\n') : lines[0].replace(/[\ud800-\udbff]$/, '');
    pieces.push({ text: piece, joint: isWholeLines ? '\n' : '' });
    start += piece.length + (isWholeLines ? 1 : 0);
  }
  return [...pieces, { text: text.slice(start), joint: '' }];
}

export class TextArea {
  /** @param {string} text @param {string} label @param {string} hint @param {() => void} onInput */
  constructor(text, label, hint, onInput) {
    this.label = label;
    this.onInput = onInput;
    const first = this.newField(text.length > SPLIT_LENGTH ? '' : text);
    this.element = labelled(label, first, hint || undefined);
    this.column = h('div', { class: 'area' });
    first.replaceWith(this.column);
    this.column.append(first);
    /** @type {Piece[]} */
    this.pieces = [{ field: first, joint: '' }];
    if (text.length > SPLIT_LENGTH) {
      this.spread(0, text);
    }
  }

  /** @param {string} text @returns {HTMLTextAreaElement} */
  newField(text) {
    const field = h('textarea', {
      rows: ROWS, spellcheck: 'false',
      input: (/** @type {InputEvent} */ event) => this.onFieldInput(field, event),
      keydown: (/** @type {KeyboardEvent} */ event) => this.onKey(field, event),
    });
    field.value = text;
    return field;
  }

  /** Replaces the text of one piece with several pieces. @param {number} index @param {string} text */
  spread(index, text) {
    const piece = this.pieces[index];
    const [head, ...rest] = split(text);
    const added = rest.map(({ text: part, joint }, i) => ({ field: this.newField(part), joint: i === rest.length - 1 ? piece.joint : joint }));
    added.forEach(({ field }) => field.setAttribute('aria-label', `${this.label}, continued`));
    piece.field.value = head.text;
    piece.joint = head.joint;
    piece.field.after(...added.map(({ field }) => field));
    this.pieces.splice(index + 1, 0, ...added);
    this.restyle();
  }

  /** Joins consecutive pieces into the field of the first. @param {number} first @param {number} last */
  merge(first, last) {
    const merged = this.pieces.slice(first, last + 1);
    const { field } = merged[0];
    field.value = merged.map((piece, i) => piece.field.value + (i < merged.length - 1 ? piece.joint : '')).join('');
    merged.slice(1).forEach((piece) => piece.field.remove());
    this.pieces.splice(first, merged.length, { field, joint: this.pieces[last].joint });
    this.restyle();
  }

  restyle() {
    const isSplit = this.pieces.length > 1;
    this.column.classList.toggle('split', isSplit);
    for (const { field } of this.pieces) {
      // The style sheet sizes a field by its content; `rows` is for browsers without `field-sizing`.
      field.rows = isSplit ? Math.max(field.value.split('\n').length, Math.ceil(field.textLength / 100)) : ROWS;
    }
  }

  /** @param {number} index of a piece @param {number} offset from its start, which may lie in a later piece */
  placeCaret(index, offset) {
    for (; index < this.pieces.length - 1 && offset > this.pieces[index].field.textLength; index++) {
      offset -= this.pieces[index].field.textLength + this.pieces[index].joint.length;
    }
    const { field } = this.pieces[index];
    field.setSelectionRange(offset, offset);
    field.focus();
  }

  /** @param {HTMLTextAreaElement} field @param {InputEvent} event */
  onFieldInput(field, event) {
    if (field.textLength > SPLIT_LENGTH && !event.isComposing) {
      const index = this.pieces.findIndex((piece) => piece.field === field);
      const caret = field.selectionEnd;
      this.spread(index, field.value);
      this.placeCaret(index, caret);
    }
    this.onInput();
  }

  /** @param {HTMLTextAreaElement} field @param {KeyboardEvent} event */
  onKey(field, event) {
    const { pieces } = this;
    const { key } = event;
    const index = pieces.findIndex((piece) => piece.field === field);
    const isCommand = event.ctrlKey || event.metaKey;
    const isAtStart = index > 0 && field.selectionEnd === 0;
    const isAtEnd = index < pieces.length - 1 && field.selectionStart === field.textLength;
    if (pieces.length === 1 || event.isComposing) {
      return;
    }
    if (isCommand && key.toLowerCase() === 'a') {
      event.preventDefault();
      this.merge(0, pieces.length - 1);
      pieces[0].field.focus();
      pieces[0].field.select();
    } else if (isCommand && (key === 'Home' || key === 'End') && !event.shiftKey) {
      this.placeCaret(key === 'Home' ? 0 : pieces.length - 1, 0);
    } else if ((isAtStart && key === 'Backspace') || (isAtEnd && key === 'Delete')) {
      // The browser then deletes the character in the merged field.
      const first = key === 'Backspace' ? index - 1 : index;
      const caret = pieces[first].field.textLength + (key === 'Backspace' ? pieces[first].joint.length : 0);
      this.merge(first, first + 1);
      this.placeCaret(first, caret);
    } else if (isAtStart && (key === 'ArrowUp' || key === 'ArrowLeft')) {
      event.preventDefault();
      this.placeCaret(index - 1, pieces[index - 1].field.textLength);
    } else if (isAtEnd && (key === 'ArrowDown' || key === 'ArrowRight')) {
      event.preventDefault();
      this.placeCaret(index + 1, 0);
    }
  }

  /** @returns {string} */
  text() {
    return this.pieces.map(({ field, joint }) => field.value + joint).join('');
  }

  /** @returns {number} in UTF-16 code units */
  length() {
    return this.pieces.reduce((sum, { field, joint }) => sum + field.textLength + joint.length, 0);
  }

  focus() {
    this.placeCaret(0, this.pieces.length === 1 ? this.length() : 0);
  }
}
