/** The dialog that previews and applies an undelete or a revert. `etcdctl ui` makes the plans (src/programs/ui/undo.h). */
import { fromBase64, toBase64 } from './bytes.js';
import { asSentence, post } from './api.js';
import { openDialog } from './dialogs.js';
import { diffView } from './diff.js';
import { button, errorBox, h, labelled, replace, table, withDocs } from './dom.js';
import { count, counted, keyNodes, keyText, requireKey } from './show.js';
import { firstRevision, get } from './store.js';
import { timeNode } from './times.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{create: number, update: number, delete: number}} Counts */
/** @typedef {{action: keyof Counts, key: string, from_revision: string, current_revision: string, loses_lease: boolean}} Planned */
/** @typedef {{omission: boolean, text: string}} Remark */
/** @typedef {{revision: string, last_revision: string, keys: number, leased: number}} Deletion */
/** @typedef {{deletions: Deletion[], error?: string, plan?: string, refused: boolean, revision: string, counts: Counts & {unchanged: number, skipped: number}, changes: Planned[], more: number, remarks: Remark[]}} Preview */
/** @typedef {{complete: boolean, applied: Counts, unknown: number, not_applied: number, too_large?: number, error?: string, remarks: Remark[]}} Applied */
/** @typedef {{operation: 'undelete' | 'revert', scope: 'key' | 'prefix' | 'namespace', key: Bytes, revision?: number}} UndoTarget */

const UNIT_MS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** @param {string} text a revision, a local time or an age @returns {{revision?: string, time_ms?: number}} */
function parseMoment(text) {
  if (/^\d*$/.test(text)) {
    return text === '' ? {} : { revision: text };
  }
  const [, amount, unit] = /^(\d+)([smhd])(?: ago)?$/.exec(text) ?? [];
  const isDate = /^\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d)?(Z|[+-]\d\d:\d\d)?$/.test(text);
  const time = amount ? Date.now() - Number(amount) * UNIT_MS[/** @type {keyof typeof UNIT_MS} */ (unit)] : isDate ? Date.parse(text.replace(' ', 'T')) : NaN;
  if (!(time > 0)) {
    throw new Error(`"${text}" is neither a revision such as 42, a time such as 2026-01-31 14:05, nor an age such as 10m.`);
  }
  return { time_ms: time };
}

/** @param {Bytes} key @param {number} mod 0 for an absent key @returns {Promise<Bytes>} the value that was written at that revision */
async function valueAt(key, mod) {
  if (mod === 0) {
    return '';
  }
  const entry = await get(key, Math.max(mod, await firstRevision(key, 0)));
  if (entry?.mod !== mod) {
    throw new Error(`The value of revision ${mod} is no longer available.`);
  }
  return entry.value;
}

/** @param {Planned} change @param {boolean} isOpen @returns {HTMLElement} a row that opens to a diff */
function changeRow(change, isOpen) {
  const key = fromBase64(change.key);
  const diff = h('div', {});
  const toggle = async () => {
    try {
      replace(diff, row.open && diffView(key, await valueAt(key, Number(change.current_revision)), await valueAt(key, Number(change.from_revision))));
    } catch (error) {
      replace(diff, errorBox(error));
    }
  };
  const row = h('details', { toggle, open: isOpen }, h('summary', {}, h('span', { class: `action ${change.action}` }, change.action), ' ',
    h('code', {}, keyNodes(key)), change.loses_lease && [' ', h('span', { class: 'tag warn' }, 'without its lease')]), diff);
  return row;
}

/** @param {Remark[]} remarks @returns {HTMLElement[]} */
function remarkNodes(remarks) {
  return remarks.map(({ omission, text }) => (omission ? errorBox(text) : h('p', { class: 'notice' }, withDocs(text))));
}

/** @param {string} operation @param {number} deletes @returns {string} the label of the button that confirms a plan */
function applyLabel(operation, deletes) {
  return operation === 'undelete' ? 'Undelete' : deletes > 0 ? `Revert and delete ${counted(deletes, 'key')}` : 'Revert';
}

/** @param {HTMLSelectElement} select @param {Record<string, string>} options labels by value @param {string} chosen */
function fillSelect(select, options, chosen) {
  replace(select, Object.entries(options).map(([value, label]) => h('option', { value, selected: value === chosen }, label)));
}

export class UndoDialog {
  /** Opens the dialog, and previews the target if it is complete. @param {UndoTarget} target @param {() => void} onApplied */
  constructor(target, onApplied) {
    this.onApplied = onApplied;
    this.control = new AbortController();
    this.isApplying = false;
    this.operation = h('select', {});
    this.scope = h('select', {});
    fillSelect(this.operation, { undelete: 'Undelete: restore deleted keys only', revert: 'Revert: restore a past state' }, target.operation);
    fillSelect(this.scope, { key: 'One key', prefix: 'All keys with a prefix', namespace: 'A Kubernetes namespace' }, target.scope);
    this.name = h('input', { type: 'text', name: 'name', autocomplete: 'off', spellcheck: 'false', value: keyText(target.key) });
    this.moment = h('input', { type: 'text', name: 'moment', autocomplete: 'off', value: target.revision || '', placeholder: '42, 10m or 2026-01-31 14:05' });
    this.etcdPrefix = h('input', { type: 'text', name: 'etcd-prefix', autocomplete: 'off', spellcheck: 'false', value: '/registry' });
    this.etcdPrefixField = labelled('etcd prefix of the API server', this.etcdPrefix);
    this.leased = h('input', { type: 'checkbox' });
    this.partial = h('input', { type: 'checkbox', name: 'partial' });
    this.fields = h('fieldset', { class: 'fields', input: () => this.discard() },
      labelled('Operation', this.operation), labelled('Scope', this.scope), labelled('Name', this.name),
      labelled('Revision, time or age', this.moment), this.etcdPrefixField,
      h('label', {}, this.leased, ' Also keys whose lease has changed'), h('label', {}, this.partial, ' Accept a partial result'));
    this.result = h('div', { 'aria-live': 'polite' });
    this.actions = h('div', { class: 'actions' });
    this.dialog = openDialog(h('form', {
      class: 'undo', submit: (/** @type {Event} */ event) => {
        event.preventDefault();
        void this.preview();
      },
    }, h('h2', {}, 'Undo changes'), this.fields, this.result, this.actions));
    this.dialog.addEventListener('cancel', (event) => this.isApplying && event.preventDefault());
    this.dialog.addEventListener('close', () => this.control.abort());
    this.discard();
    if (target.key !== '' && (target.operation === 'undelete' || target.revision)) {
      void this.preview();
    }
  }

  /** @param {HTMLElement | null} apply */
  offer(apply) {
    replace(this.actions, apply, h('button', { type: 'submit' }, 'Preview'), button('Close', () => this.dialog.close()));
  }

  /** Removes the preview, so that a plan is only applied with the fields that produced it. */
  discard() {
    this.control.abort();
    this.control = new AbortController();
    this.etcdPrefixField.classList.toggle('absent', this.scope.value !== 'namespace');
    replace(this.result);
    this.offer(null);
  }

  /** @returns {object} */
  request() {
    const scope = this.scope.value;
    const target = scope === 'namespace' ? { namespace: this.name.value.trim(), etcd_prefix: this.etcdPrefix.value }
      : { key: toBase64(requireKey(this.name.value)), prefix: scope === 'prefix' };
    return {
      operation: this.operation.value, ...target, ...parseMoment(this.moment.value.trim()),
      include_leased: this.leased.checked, accept_partial: this.partial.checked,
    };
  }

  /** @param {Deletion[]} deletions @returns {HTMLElement} a table whose buttons preview the state before a deletion */
  choices(deletions) {
    return table(['Revision', 'Time', 'Keys', 'With a lease', 'Action'], deletions.map(({ revision, last_revision: last, keys, leased }) => [
      last === revision ? revision : `${revision} to ${last}`, timeNode(Number(revision)), count(keys), count(leased),
      button('Undo from here', () => {
        this.moment.value = String(BigInt(revision) - 1n);
        void this.preview();
      })]), 'planned');
  }

  async preview() {
    this.discard();
    const { signal } = this.control;
    replace(this.result, h('p', { class: 'quiet' }, 'Reading the history …'));
    try {
      /** @type {Preview} */
      const { deletions, error, plan, refused, revision, counts, changes, more, remarks } = await post('/ui/undo/preview', this.request(), signal);
      if (error) {
        replace(this.result, h('p', {}, asSentence(error)), this.choices(deletions));
        return;
      }
      replace(this.result,
        h('p', {}, h('strong', {}, changes.length > 0 ? `${count(counts.create)} to create, ${count(counts.update)} to update, ${count(counts.delete)} to delete` : 'Nothing to write'),
          `; ${count(counts.unchanged)} unchanged`, counts.skipped > 0 && `, ${count(counts.skipped)} skipped`,
          Number(revision) > 0 ? `. State of revision ${revision}.` : '.'),
        remarkNodes(remarks),
        refused && deletions.length > 0 && this.choices(deletions),
        refused && changes.length > 0 && h('p', {}, 'To write these changes anyway, select "Accept a partial result" and preview again.'),
        h('div', { class: 'planned' }, changes.map((change) => changeRow(change, changes.length === 1)),
          more > 0 && h('p', { class: 'quiet' }, `${counted(more, 'more change')} not listed`)));
      this.offer(plan ? button(applyLabel(this.operation.value, counts.delete), () => this.apply(plan), 'danger') : null);
    } catch (error) {
      if (!signal.aborted) {
        replace(this.result, errorBox(error));
      }
    }
  }

  /** @param {string} plan */
  async apply(plan) {
    const isSingleKey = this.scope.value === 'key';
    this.isApplying = this.fields.disabled = true;
    replace(this.actions, h('span', { class: 'quiet' }, 'Writing …'));
    try {
      // The signal only disables the default timeout: a large plan may take arbitrarily long.
      /** @type {Applied} */
      const result = await post('/ui/undo/apply', { plan }, new AbortController().signal);
      const { applied } = result;
      replace(this.result,
        !result.complete && errorBox(`The change is incomplete: ${result.error}`),
        h('p', {}, `${count(applied.create)} created, ${count(applied.update)} updated, ${count(applied.delete)} deleted`,
          result.complete ? '.' : `; ${count(result.not_applied)} not applied, ${count(result.unknown)} with an unknown outcome.`,
          !result.complete && (result.too_large ? ' To write the other keys, select "Accept a partial result".' : ' Preview again to finish.')),
        remarkNodes(result.remarks));
      if (result.complete && isSingleKey && result.remarks.length === 0) {
        this.dialog.close();
      }
    } catch (error) {
      replace(this.result, errorBox(error), h('p', {}, 'Preview again to see what remains to be written.'));
    }
    this.isApplying = this.fields.disabled = false;
    this.offer(null);
    this.onApplied();
  }
}
