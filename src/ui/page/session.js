/**
 * The session secret, which authorizes every request to `etcdctl ui` (src/ui/guard.h). It arrives once, in the
 * response to the printed address. localStorage keeps it for reloads and other tabs: unlike a cookie, it is not
 * shared with other ports of the host.
 */

const STORAGE_KEY = 'etcdctl-session';

/** @returns {string} the secret, or '' if this browser has none */
function loadSecret() {
  const slot = document.querySelector('meta[name="session"]');
  const issued = slot?.getAttribute('content') ?? '';
  slot?.remove();
  try {
    if (issued === '') {
      return localStorage.getItem(STORAGE_KEY) ?? '';
    }
    // The token is spent, so a reload must not send it again.
    history.replaceState(null, '', location.pathname + location.hash);
    localStorage.setItem(STORAGE_KEY, issued);
  } catch (error) {
    console.warn('Site data is blocked: the session ends when this tab is reloaded or closed.', error);
  }
  return issued;
}

/**
 * Headers for every request. They are fixed at load, so that an old tab cannot act on the cluster of a later
 * `etcdctl ui` on the same port.
 * @type {Readonly<Record<string, string>>}
 */
export const SESSION_HEADERS = { 'X-Etcdctl-Session': loadSecret() };
