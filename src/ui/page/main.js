/** The page's frame: which view is shown, the cluster's light, and the keys that work everywhere. */
import { getJson } from './api.js';
import { AccessView } from './access.js';
import { ClusterPoll, ClusterView } from './cluster.js';
import { DocsView } from './docs.js';
import { byId, errorBox, h, replace } from './dom.js';
import { KeysView } from './keys.js';
import { LeasesView } from './leases.js';
import { LiveView } from './live.js';
import { parseRoute } from './route.js';
import { signsOf } from './signs.js';

/** @typedef {import('./api.js').Info} Info */
/** @typedef {import('./api.js').Members} Members */
/** @typedef {{update?: (route: import('./route.js').Route) => void, onCluster?: (cluster: Members | null, error: unknown) => void, escape?: () => boolean, close: () => void}} View */

/** @type {Record<string, (element: HTMLElement, info: Info) => View>} */
const VIEWS = {
  keys: (element, info) => new KeysView(element, info),
  live: (element) => new LiveView(element),
  cluster: (element) => new ClusterView(element),
  leases: (element, info) => new LeasesView(element, info),
  access: (element) => new AccessView(element),
  docs: (element) => new DocsView(element),
};

const main = byId('main');
/** @type {View | null} */
let view = null;
let viewName = '';
/** @type {[Members | null, unknown] | null} */
let lastAnswer = null;

/** @param {Info} info */
function show(info) {
  const route = parseRoute(location.hash);
  const name = Object.hasOwn(VIEWS, route.view) ? route.view : 'keys';
  if (name !== viewName) {
    view?.close();
    viewName = name;
    view = VIEWS[name](main, info);
    for (const tab of document.querySelectorAll('nav a')) {
      if (tab.getAttribute('href') === `#/${name}`) {
        tab.setAttribute('aria-current', 'page');
        document.title = `${tab.textContent} · etcd`;
      } else {
        tab.removeAttribute('aria-current');
      }
    }
    if (lastAnswer) {
      view.onCluster?.(...lastAnswer);
    }
  }
  view?.update?.(route);
}

/** @param {Members | null} cluster @param {unknown} error */
function onCluster(cluster, error) {
  lastAnswer = [cluster, error];
  const signs = cluster ? signsOf(cluster) : [];
  const level = !cluster || signs.some((sign) => sign.level === 'bad') ? 'bad' : signs.length > 0 ? 'warn' : 'good';
  const light = byId('light');
  light.className = `light ${level}`;
  replace(light, !cluster ? 'no response' : signs.length === 0 ? 'healthy' : signs.length === 1 ? signs[0].title : `${signs.length} problems`);
  light.title = light.textContent ?? '';
  view?.onCluster?.(cluster, error);
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const isTyping = event.target instanceof Element && event.target.matches('input, textarea, select');
  if (event.key === '/' && !isTyping && !event.ctrlKey && !event.metaKey) {
    const search = document.getElementById('search');
    if (search instanceof HTMLInputElement) {
      event.preventDefault();
      search.focus();
      search.select();
    }
  } else if (event.key === 'Escape' && !document.querySelector('dialog')) {
    if (isTyping && event.target instanceof HTMLElement) {
      event.target.blur();
    } else {
      view?.escape?.();
    }
  }
}

async function start() {
  try {
    const info = /** @type {Info} */ (await getJson('/ui/info'));
    replace(byId('whom'), info.user !== '' && h('span', { class: 'user' }, info.user), !info.write && h('span', { class: 'tag' }, 'read-only'));
    byId('whom').title = info.endpoints.join(', ');
    window.addEventListener('hashchange', () => show(info));
    document.addEventListener('keydown', onKey);
    show(info);
    new ClusterPoll(onCluster);
  } catch (error) {
    replace(main, h('div', { class: 'page' }, errorBox(error)));
  }
}

void start();
