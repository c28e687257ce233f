/** The entry point of the web UI: routing between views, the cluster's status light, and global keyboard shortcuts. */
import { getInfo, ApiError, UNAVAILABLE } from './api.js';
import { AccessView } from './access.js';
import { ClientsView } from './clients.js';
import { ClusterPoll, ClusterView } from './cluster.js';
import { DocsView } from './docs.js';
import { byId, errorBox, h, replace } from './dom.js';
import { mayDiscardDraft } from './draft.js';
import { KeysView } from './keys.js';
import { LeasesView } from './leases.js';
import { LiveView } from './live.js';
import { LEVELS, titleOf } from './members.js';
import { parseRoute } from './route.js';
import { SpaceView } from './space.js';

/** @typedef {import('./api.js').Info} Info */
/** @typedef {import('./api.js').Members} Members */
/** @typedef {{update?: (route: import('./route.js').Route) => void, onCluster?: (cluster: Members | null, error: unknown) => void, escape?: () => boolean, close: () => void}} View */

/** @type {LiveView | undefined} */
let live;

/** @type {Record<string, (element: HTMLElement, info: Info) => View>} */
const VIEWS = {
  keys: (element, info) => new KeysView(element, info),
  live: (element) => (live ??= new LiveView()).open(element),
  cluster: (element) => new ClusterView(element),
  clients: (element) => new ClientsView(element),
  space: (element, info) => new SpaceView(element, info),
  leases: (element, info) => new LeasesView(element, info),
  access: (element) => new AccessView(element),
  docs: (element) => new DocsView(element),
};

const main = byId('main');
/** @type {View | null} */
let view = null;
let viewName = '';
/** @type {[Members | null, unknown] | null} */
let lastClusterResult = null;

/**
 * The other views describe the present, so a past state omits them. A backup is served by a temporary member.
 * @param {Info} info @param {string} name @returns {boolean}
 */
function hasView({ fixed }, name) {
  return Object.hasOwn(VIEWS, name) && (!fixed || name === 'keys' || name === 'docs' || (name === 'cluster' && fixed.backup === ''));
}

/** @param {Info} info @returns {string} where the data comes from */
function sourceOf({ endpoints, fixed }) {
  return fixed?.backup || `${endpoints[0].replace(/^https?:\/\//, '')}${endpoints.length > 1 ? ` +${endpoints.length - 1}` : ''}`;
}

/** @param {Info} info */
function drawHeader(info) {
  const { fixed } = info;
  replace(byId('whom'), h('span', { class: 'endpoint', title: fixed?.backup || info.endpoints.join(', ') }, sourceOf(info)),
    info.user !== '' && h('span', { class: 'user' }, info.user), !info.write && h('span', { class: 'tag' }, 'read-only'));
  replace(byId('fixed'), fixed && h('p', {}, h('strong', {}, 'This is not the current state. '),
    `It is ${fixed.backup ? `the backup in ${fixed.backup}` : 'the store'} at revision ${fixed.revision}${fixed.at ? ` (--at ${fixed.at})` : ''}, and is read-only.`));
  for (const tab of document.querySelectorAll('nav a')) {
    tab.classList.toggle('absent', !hasView(info, parseRoute(tab.getAttribute('href') ?? '').view));
  }
}

/** @param {Info} info */
function show(info) {
  const route = parseRoute(location.hash);
  const name = hasView(info, route.view) ? route.view : 'keys';
  if (name !== viewName) {
    view?.close();
    viewName = name;
    view = VIEWS[name](main, info);
    for (const tab of document.querySelectorAll('nav a')) {
      if (tab.getAttribute('href') === `#/${name}`) {
        tab.setAttribute('aria-current', 'page');
        document.title = `${tab.textContent} · ${sourceOf(info)} · etcd`;
      } else {
        tab.removeAttribute('aria-current');
      }
    }
    if (lastClusterResult) {
      view.onCluster?.(...lastClusterResult);
    }
  }
  view?.update?.(route);
}

/** @param {Members | null} cluster @param {unknown} error */
function onCluster(cluster, error) {
  lastClusterResult = [cluster, error];
  const problems = cluster?.diagnosis.findings.filter(({ severity }) => severity !== 'info') ?? [];
  const light = byId('light');
  light.className = `light ${cluster ? LEVELS[cluster.diagnosis.status] : 'bad'}`;
  const failure = error instanceof ApiError && error.code !== UNAVAILABLE ? error.message : 'no response';
  replace(light, !cluster ? failure : problems.length === 0 ? 'healthy' : titleOf(problems[0]), problems.length > 1 && ` (+${problems.length - 1})`);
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
    const info = await getInfo();
    drawHeader(info);
    window.addEventListener('hashchange', (event) => mayDiscardDraft() ? show(info) : history.replaceState(null, '', event.oldURL));
    document.addEventListener('keydown', onKey);
    show(info);
    if (hasView(info, 'cluster')) {
      new ClusterPoll(byId('light'), onCluster);
    }
  } catch (error) {
    replace(main, h('div', { class: 'page' }, errorBox(error)));
  }
}

void start();
