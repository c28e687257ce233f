/** Users, roles, and who may do what with a key. */
import { END, fromBase64, intersect, isInRange, prefixEnd, rangeOfPrefix, successor } from './bytes.js';
import { call, getInfo, Refusal, UNIMPLEMENTED } from './api.js';
import { errorBox, h, patch, replace, table, withDocs } from './dom.js';
import { Follower } from './follow.js';
import { BAD_ESCAPE, keyNodes, parseTyped } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{start: Bytes, end: Bytes, canRead: boolean, canWrite: boolean}} Permission */
/** @typedef {{enabled: boolean, users: Map<string, string[]>, roles: Map<string, Permission[]>}} Rights */

/** The role that may do everything, whatever it was granted. */
const ROOT = 'root';
const INTERVAL_MS = 2000;

/** @param {string} role @returns {Promise<Permission[]>} */
async function permissionsOf(role) {
  /** @type {{perm?: {permType?: string, key?: string, range_end?: string}[]}} */
  const answer = await call('auth/role/get', { role });
  return (answer.perm ?? []).map((perm) => ({
    start: fromBase64(perm.key), end: fromBase64(perm.range_end),
    canRead: perm.permType !== 'WRITE', canWrite: perm.permType === 'WRITE' || perm.permType === 'READWRITE',
  }));
}

/** @param {string} user @returns {Promise<string[]>} */
async function rolesOf(user) {
  /** @type {{roles?: string[]}} */
  const answer = await call('auth/user/get', { name: user });
  return answer.roles ?? [];
}

/** @param {string} user @returns {Promise<Permission[]>} what a user may read, who asks for nobody else */
export async function readableRanges(user) {
  const ranges = await Promise.all((await rolesOf(user)).map(permissionsOf));
  const readable = ranges.flat().filter((range) => range.canRead);
  return readable.filter((range, i) => readable.findIndex(({ start, end }) => start === range.start && end === range.end) === i);
}

/** @returns {Promise<{enabled?: boolean, authRevision?: string}>} */
async function readStatus() {
  try {
    return await call('auth/status', {});
  } catch (error) {
    // etcd 3.4 has no AuthStatus, so authentication counts as enabled if a user was given.
    if (error instanceof Refusal && error.code === UNIMPLEMENTED) {
      return { enabled: (await getInfo()).user !== '' };
    }
    throw error;
  }
}

/** @param {boolean} enabled @returns {Promise<Rights>} */
async function readRights(enabled) {
  /** @type {{users?: string[]}} */
  const { users = [] } = await call('auth/user/list', {});
  /** @type {{roles?: string[]}} */
  const { roles = [] } = await call('auth/role/list', {});
  /** @type {Rights} */
  const rights = { enabled, users: new Map(), roles: new Map() };
  for (const user of users) {
    rights.users.set(user, await rolesOf(user));
  }
  for (const role of roles) {
    rights.roles.set(role, await permissionsOf(role));
  }
  return rights;
}

/**
 * Calls `draw` with the users and roles, and again when they may have changed.
 * @param {HTMLElement} element @param {AbortSignal} signal @param {(rights: Rights) => void} draw
 */
function followRights(element, signal, draw) {
  let seen = '';
  new Follower({
    name: 'access', element, signal, intervalMs: INTERVAL_MS, onError: (error) => patch(element, errorBox(error)),
    read: async (isFull) => {
      const { enabled = false, authRevision } = await readStatus();
      const version = `${enabled} ${authRevision}`;
      if (isFull || authRevision === undefined || version !== seen) {
        draw(await readRights(enabled));
        seen = version;
      }
    },
  });
}

/** @param {Permission} permission @returns {string} */
function verbs({ canRead, canWrite }) {
  return canRead && canWrite ? 'read and write' : canRead ? 'read' : 'write';
}

const NO_USERS = 'Authentication is disabled: any client that reaches a member can read and write every key. See docs/operations/authentication.md to enable it.';

/** @param {Rights} rights @param {Bytes} key @returns {Node} what roles give, also while users are switched off */
function whoMayTable(rights, key) {
  const rows = [...rights.users].flatMap(([user, roles]) => {
    const isRoot = roles.includes(ROOT);
    const fitting = roles.filter((role) => rights.roles.get(role)?.some(({ start, end }) => isInRange(key, start, end)));
    const granted = fitting.flatMap((role) => rights.roles.get(role) ?? []).filter(({ start, end }) => isInRange(key, start, end));
    const canRead = isRoot || granted.some((permission) => permission.canRead);
    const canWrite = isRoot || granted.some((permission) => permission.canWrite);
    return canRead || canWrite ? [[user, verbs({ start: '', end: '', canRead, canWrite }), isRoot ? ROOT : fitting.join(', ')]] : [];
  });
  return rows.length > 0 ? table(['User', 'May', 'Granted by role'], rows) : h('p', {}, 'No user has access to this key.');
}

/** @param {Rights} rights @param {Bytes} prefix @returns {Node} each grant that covers the folder or a part of it */
function folderTable(rights, prefix) {
  const folder = rangeOfPrefix(prefix);
  /** @param {string} role @returns {import('./dom.js').Child[][]} */
  const grantsOf = (role) => role === ROOT ? [['read and write', 'the whole folder', role]] : (rights.roles.get(role) ?? []).flatMap((permission) => {
    const { start, end } = permission;
    const common = intersect(folder, { start, end: end || successor(start) });
    const isWhole = common?.start === folder.start && common.end === folder.end;
    return common ? [[verbs(permission), isWhole ? 'the whole folder' : h('span', {}, end ? 'a part: ' : 'only the key ', rangeNodes(end ? common : permission)), role]] : [];
  });
  const assigned = new Set([...rights.users.values()].flat());
  const rows = [...[...rights.users].flatMap(([user, roles]) => roles.flatMap(grantsOf).map((cells) => [user, ...cells])),
    ...[...rights.roles.keys()].filter((role) => !assigned.has(role)).flatMap(grantsOf).map((cells) => [h('i', {}, 'no user'), ...cells])];
  return rows.length > 0 ? table(['User', 'May', 'Keys', 'Granted by role'], rows) : h('p', {}, 'No user has access to this folder.');
}

/** @param {Bytes} key @param {AbortSignal} signal @param {boolean} [isFolder] @returns {HTMLElement} is kept current until the signal aborts */
export function whoMay(key, signal, isFolder) {
  const element = h('div', {}, h('p', { class: 'quiet' }, 'Reading roles …'));
  followRights(element, signal, (rights) =>
    patch(element, rights.enabled ? (isFolder ? folderTable : whoMayTable)(rights, key) : h('p', {}, withDocs(NO_USERS))));
  return element;
}

/** @param {{start: Bytes, end: Bytes}} range `end` is empty for one key @returns {HTMLElement} */
export function rangeNodes({ start, end }) {
  if (end === END && (start === '' || start === '\0')) {
    return h('span', {}, 'all keys');
  }
  return h('span', {}, h('code', {}, keyNodes(start)), end === '' ? '' : end === prefixEnd(start) ? ' and all keys with this prefix'
    : end === END ? ' and all keys after it' : [' up to ', h('code', {}, keyNodes(end))]);
}

export class AccessView {
  /** @param {HTMLElement} element */
  constructor(element) {
    const content = h('div', {}, h('p', { class: 'quiet' }, 'Reading users and roles …'));
    replace(element, h('div', { class: 'page' }, h('h1', {}, 'Access'), content));
    this.control = new AbortController();
    /** @type {Rights | null} */
    this.rights = null;
    this.notice = h('div', {});
    this.result = h('div', { 'aria-live': 'polite' });
    this.tables = h('div', {});
    this.key = h('input', {
      type: 'text', id: 'search', spellcheck: 'false', autocomplete: 'off', 'aria-label': 'Key', placeholder: 'A key, such as config/app',
      input: () => this.rights && this.draw(this.rights),
    });
    followRights(content, this.control.signal, (rights) => {
      if (!this.rights) {
        replace(content, this.notice, h('h2', {}, 'Check access to a key'), h('div', { class: 'bar' }, this.key), this.result, this.tables);
      }
      this.rights = rights;
      this.draw(rights);
    });
  }

  /** @param {Rights} rights */
  draw(rights) {
    const key = parseTyped(this.key.value);
    patch(this.notice, !rights.enabled && h('p', { class: 'notice' }, withDocs(NO_USERS)));
    patch(this.result, key === null ? BAD_ESCAPE : key !== '' && whoMayTable(rights, key));
    patch(this.tables,
      h('h2', {}, 'Users'), rights.users.size > 0
        ? table(['User', 'Roles'], [...rights.users].map(([user, roles]) => [user, roles.join(', ') || 'none']))
        : h('p', { class: 'quiet' }, 'There are none.'),
      h('h2', {}, 'Roles'), rights.roles.size > 0
        ? table(['Role', 'May', 'Keys'], [...rights.roles].flatMap(([role, permissions]) => role === ROOT ? [[role, 'everything', 'all keys']]
          : permissions.length === 0 ? [[role, 'nothing', '']]
            : permissions.map((permission, i) => [i === 0 ? role : '', verbs(permission), rangeNodes(permission)])))
        : h('p', { class: 'quiet' }, 'There are none.'));
  }

  close() {
    this.control.abort();
  }
}
