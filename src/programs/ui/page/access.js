/** The Access view: users, roles, and their permissions on a key or folder. */
import { END, fromBase64, intersect, isInRange, prefixEnd, rangeOfPrefix, successor } from './bytes.js';
import { call, getInfo, ApiError, UNIMPLEMENTED } from './api.js';
import { errorBox, h, patch, replace, table, withDocs } from './dom.js';
import { Follower } from './follow.js';
import { BAD_ESCAPE, keyNodes, parseTyped } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{start: Bytes, end: Bytes, canRead: boolean, canWrite: boolean}} Permission */
/** @typedef {{enabled: boolean, users: Map<string, string[]>, roles: Map<string, Permission[]>}} AuthState */

/** The role that has every permission, regardless of its grants. */
const ROOT = 'root';
const INTERVAL_MS = 2000;

/** @param {string} role @returns {Promise<Permission[]>} */
async function permissionsOf(role) {
  /** @type {{perm?: {permType?: string, key?: string, range_end?: string}[]}} */
  const response = await call('auth/role/get', { role });
  return (response.perm ?? []).map((perm) => ({
    start: fromBase64(perm.key), end: fromBase64(perm.range_end),
    canRead: perm.permType !== 'WRITE', canWrite: perm.permType === 'WRITE' || perm.permType === 'READWRITE',
  }));
}

/** @param {string} user @returns {Promise<string[]>} */
async function rolesOf(user) {
  /** @type {{roles?: string[]}} */
  const response = await call('auth/user/get', { name: user });
  return response.roles ?? [];
}

/** @param {string} user @returns {Promise<Permission[]>} the distinct ranges that the current user may read */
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
    if (error instanceof ApiError && error.code === UNIMPLEMENTED) {
      return { enabled: (await getInfo()).user !== '' };
    }
    throw error;
  }
}

/** @param {boolean} enabled @returns {Promise<AuthState>} */
async function readAuthState(enabled) {
  /** @type {{users?: string[]}} */
  const { users = [] } = await call('auth/user/list', {});
  /** @type {{roles?: string[]}} */
  const { roles = [] } = await call('auth/role/list', {});
  /** @type {AuthState} */
  const auth = { enabled, users: new Map(), roles: new Map() };
  for (const user of users) {
    auth.users.set(user, await rolesOf(user));
  }
  for (const role of roles) {
    auth.roles.set(role, await permissionsOf(role));
  }
  return auth;
}

/**
 * Calls `draw` with the users and roles, and again when they may have changed.
 * @param {HTMLElement} element @param {AbortSignal} signal @param {(auth: AuthState) => void} draw
 */
function followAuthState(element, signal, draw) {
  let seen = '';
  new Follower({
    name: 'access', element, signal, intervalMs: INTERVAL_MS, onError: (error) => patch(element, errorBox(error)),
    read: async (isFull) => {
      const { enabled = false, authRevision } = await readStatus();
      const version = `${enabled} ${authRevision}`;
      if (isFull || authRevision === undefined || version !== seen) {
        draw(await readAuthState(enabled));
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

/** @param {AuthState} auth @param {Bytes} key @returns {Node} the access that roles grant, even while authentication is disabled */
function keyAccessTable(auth, key) {
  const rows = [...auth.users].flatMap(([user, roles]) => {
    const isRoot = roles.includes(ROOT);
    const matchingRoles = roles.filter((role) => auth.roles.get(role)?.some(({ start, end }) => isInRange(key, start, end)));
    const granted = matchingRoles.flatMap((role) => auth.roles.get(role) ?? []).filter(({ start, end }) => isInRange(key, start, end));
    const canRead = isRoot || granted.some((permission) => permission.canRead);
    const canWrite = isRoot || granted.some((permission) => permission.canWrite);
    return canRead || canWrite ? [[user, verbs({ start: '', end: '', canRead, canWrite }), isRoot ? ROOT : matchingRoles.join(', ')]] : [];
  });
  return rows.length > 0 ? table(['User', 'May', 'Granted by role'], rows) : h('p', {}, 'No user has access to this key.');
}

/** @param {AuthState} auth @param {Bytes} prefix @returns {Node} each grant that covers the folder or a part of it */
function folderAccessTable(auth, prefix) {
  const folder = rangeOfPrefix(prefix);
  /** @param {string} role @returns {import('./dom.js').Child[][]} */
  const grantsOf = (role) => role === ROOT ? [['read and write', 'the whole folder', role]] : (auth.roles.get(role) ?? []).flatMap((permission) => {
    const { start, end } = permission;
    const common = intersect(folder, { start, end: end || successor(start) });
    const isWhole = common?.start === folder.start && common.end === folder.end;
    return common ? [[verbs(permission), isWhole ? 'the whole folder' : h('span', {}, end ? 'a part: ' : 'only the key ', rangeNodes(end ? common : permission)), role]] : [];
  });
  const assigned = new Set([...auth.users.values()].flat());
  const rows = [...[...auth.users].flatMap(([user, roles]) => roles.flatMap(grantsOf).map((cells) => [user, ...cells])),
    ...[...auth.roles.keys()].filter((role) => !assigned.has(role)).flatMap(grantsOf).map((cells) => [h('i', {}, 'no user'), ...cells])];
  return rows.length > 0 ? table(['User', 'May', 'Keys', 'Granted by role'], rows) : h('p', {}, 'No user has access to this folder.');
}

/** @param {Bytes} key @param {AbortSignal} signal @param {boolean} [isFolder] @returns {HTMLElement} is kept current until the signal aborts */
export function accessPanel(key, signal, isFolder) {
  const element = h('div', {}, h('p', { class: 'quiet' }, 'Reading roles …'));
  followAuthState(element, signal, (auth) =>
    patch(element, auth.enabled ? (isFolder ? folderAccessTable : keyAccessTable)(auth, key) : h('p', {}, withDocs(NO_USERS))));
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
    /** @type {AuthState | null} */
    this.auth = null;
    this.notice = h('div', {});
    this.result = h('div', { 'aria-live': 'polite' });
    this.tables = h('div', {});
    this.key = h('input', {
      type: 'text', id: 'search', spellcheck: 'false', autocomplete: 'off', 'aria-label': 'Key', placeholder: 'A key, such as config/app',
      input: () => this.auth && this.draw(this.auth),
    });
    followAuthState(content, this.control.signal, (auth) => {
      if (!this.auth) {
        replace(content, this.notice, h('h2', {}, 'Check access to a key'), h('div', { class: 'bar' }, this.key), this.result, this.tables);
      }
      this.auth = auth;
      this.draw(auth);
    });
  }

  /** @param {AuthState} auth */
  draw(auth) {
    const key = parseTyped(this.key.value);
    patch(this.notice, !auth.enabled && h('p', { class: 'notice' }, withDocs(NO_USERS)));
    patch(this.result, key === null ? BAD_ESCAPE : key !== '' && keyAccessTable(auth, key));
    patch(this.tables,
      h('h2', {}, 'Users'), auth.users.size > 0
        ? table(['User', 'Roles'], [...auth.users].map(([user, roles]) => [user, roles.join(', ') || 'none']))
        : h('p', { class: 'quiet' }, 'There are none.'),
      h('h2', {}, 'Roles'), auth.roles.size > 0
        ? table(['Role', 'May', 'Keys'], [...auth.roles].flatMap(([role, permissions]) => role === ROOT ? [[role, 'everything', 'all keys']]
          : permissions.length === 0 ? [[role, 'nothing', '']]
            : permissions.map((permission, i) => [i === 0 ? role : '', verbs(permission), rangeNodes(permission)])))
        : h('p', { class: 'quiet' }, 'There are none.'));
  }

  close() {
    this.control.abort();
  }
}
