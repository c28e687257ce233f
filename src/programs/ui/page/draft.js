/** Protects text that has been typed and not saved. There is at most one editor at a time. */

/** @type {{element: HTMLElement, isChanged: () => boolean} | null} */
let draft = null;

/** @returns {boolean} */
function hasDraft() {
  return draft !== null && draft.element.isConnected && draft.isChanged();
}

/** The protection lasts while the element is in the document. @param {HTMLElement} element @param {() => boolean} isChanged */
export function protectDraft(element, isChanged) {
  draft = { element, isChanged };
}

export function releaseDraft() {
  draft = null;
}

/** Asks the user if there is unsaved text. @returns {boolean} whether the caller may remove the editor */
export function mayDiscardDraft() {
  if (hasDraft() && !window.confirm('Discard your unsaved changes?')) {
    return false;
  }
  releaseDraft();
  return true;
}

window.addEventListener('beforeunload', (event) => {
  if (hasDraft()) {
    event.preventDefault();
  }
});
