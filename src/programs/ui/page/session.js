/**
 * The session secret, which authorizes every request to `etcdctl ui` (src/programs/ui/guard.h). It arrives once, in the
 * first response to the printed address. localStorage keeps it for reloads and other tabs: unlike a cookie, it is
 * not shared with other ports of the host.
 */

const STORAGE_KEY = 'etcdctl-session';

/** @returns {string} the newest secret that any tab has received, or '' if there is none or site data is blocked */
export function storedSecret() {
  try {
    return localStorage.getItem(STORAGE_KEY) ?? '';
  } catch {
    return '';
  }
}

/** @returns {string} the secret, or '' if this browser has none */
function loadSecret() {
  const slot = document.querySelector('meta[name="session"]');
  const issued = slot?.getAttribute('content') ?? '';
  slot?.remove();
  if (new URLSearchParams(location.search).has('token')) {
    history.replaceState(null, '', location.pathname + location.hash);
  }
  if (issued === '') {
    return storedSecret();
  }
  try {
    localStorage.setItem(STORAGE_KEY, issued);
  } catch (error) {
    console.warn('Site data is blocked: the session ends when this tab is reloaded or closed.', error);
  }
  return issued;
}

/**
 * Headers for every request. They do not follow localStorage, so that an old tab cannot act on another cluster
 * through a later `etcdctl ui` on the same port; api.js replaces the secret if the settings are the same.
 * @type {Record<string, string>}
 */
export const SESSION_HEADERS = { 'X-Etcdctl-Session': loadSecret() };

/** @returns {string} */
export function sessionSecret() {
  return SESSION_HEADERS['X-Etcdctl-Session'];
}
