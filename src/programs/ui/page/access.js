/** The Access view: users, roles, and their permissions on a key or folder. */
import { END, fromBase64, intersect, prefixEnd, rangeOfPrefix, successor, toKeyRange } from './bytes.js';
import { call, getInfo, isDenied, readEach, ApiError, UNIMPLEMENTED } from './api.js';
import { button, errorBox, h, patch, replace, searchField, table, withDocs } from './dom.js';
import { Follower } from './follow.js';
import { BAD_ESCAPE, keyNodes, parseTyped } from './show.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./bytes.js').KeyRange} KeyRange */
/** @typedef {{start: Bytes, end: Bytes, canRead: boolean, canWrite: boolean}} Permission */
/** @typedef {{enabled: boolean, isOwn: boolean, users: Map<string, string[]>, roles: Map<string, Permission[]>}} AuthState `isOwn`: it has only the current user */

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

/** @param {boolean} enabled @param {string[]} names of users @param {string[]} [roles] by default, only theirs @returns {Promise<AuthState>} */
async function readGrants(enabled, names, roles) {
  const held = await readEach(names, rolesOf);
  const wanted = roles ?? held.flat();
  const granted = await readEach(wanted, permissionsOf);
  return { enabled, isOwn: !roles, users: new Map(names.map((name, i) => [name, held[i]])), roles: new Map(wanted.map((role, i) => [role, granted[i]])) };
}

/** @returns {Promise<string>} without --user, the server takes the name from the client certificate */
async function userName() {
  const { user, commonName } = await getInfo();
  return user || commonName;
}

/** Any user may read its own roles. @param {unknown} error is rethrown unless it is a denial @returns {Promise<AuthState>} */
async function ownGrants(error) {
  const user = await userName();
  if (!isDenied(error) || user === '') {
    throw error;
  }
  return readGrants(true, [user]);
}

/** @param {unknown} error of a read; it is rethrown if no other read can succeed @returns {Promise<Permission[]>} the distinct ranges that the user may read, in key order */
async function readableRanges(error) {
  const ranges = [...(await ownGrants(error)).roles.values()].flat().filter(({ canRead }) => canRead).sort((a, b) => a.start < b.start ? -1 : 1);
  if (ranges.length === 0) {
    throw error;
  }
  return ranges.filter((range, i) => ranges.findIndex(({ start, end }) => start === range.start && end === range.end) === i);
}

/** @param {KeyRange} keys @param {unknown} error of reading them; it is rethrown unless a part is readable @returns {Promise<KeyRange[]>} disjoint, in key order */
export async function readableParts(keys, error) {
  /** @type {KeyRange[]} */
  const parts = [];
  for (const range of await readableRanges(error)) {
    const end = parts.at(-1)?.end;
    const part = end === END ? null : intersect({ start: end ?? keys.start, end: keys.end }, toKeyRange(range));
    parts.push(...part ? [part] : []);
  }
  if (parts.length === 0) {
    throw error;
  }
  return parts;
}

/**
 * @param {unknown} error of a read @param {(grant: Permission) => void} onChoose
 * @returns {Promise<import('./dom.js').Child>} the ranges that the user may read instead, or else the error
 */
export function grantChooser(error, onChoose) {
  return readableRanges(error).then(async (ranges) => [h('p', {}, `The user ${await userName()} has no permission to read this range. Readable ranges:`),
    h('ul', { class: 'plain-list grants' }, ranges.map((range) => h('li', {}, h('button', {
      type: 'button', 'data-range': JSON.stringify([range.start, range.end]), click: () => onChoose(range),
    }, rangeNodes(range)))))], errorBox);
}

/** @param {string} lead @param {{start: Bytes, end: Bytes}} grant @param {() => void} onLeave @returns {HTMLElement} names the chosen range */
export function chosenGrant(lead, grant, onLeave) {
  return h('p', { class: 'quiet' }, lead, rangeNodes(grant), '. ', button('All readable ranges', onLeave, 'plain'));
}

/** @returns {Promise<{enabled?: boolean, authRevision?: string, header?: import('./api.js').Header}>} */
async function readStatus() {
  try {
    return await call('auth/status', {});
  } catch (error) {
    // etcd 3.4 has no AuthStatus, so authentication counts as enabled if a user was given.
    if (error instanceof ApiError && error.code === UNIMPLEMENTED) {
      return { enabled: (await getInfo()).user !== '' };
    }
    // Older releases of upstream etcd reserve AuthStatus for root.
    if (isDenied(error)) {
      return { enabled: true };
    }
    throw error;
  }
}

/** @param {boolean} enabled @returns {Promise<AuthState>} */
async function readAuthState(enabled) {
  try {
    /** @type {[{users?: string[]}, {roles?: string[]}]} */
    const [{ users = [] }, { roles = [] }] = [await call('auth/user/list', {}), await call('auth/role/list', {})];
    return await readGrants(enabled, users, roles);
  } catch (error) {
    return ownGrants(error);
  }
}

/**
 * Calls `draw` with the users and roles, and again when they may have changed. Reading them takes a request for each, so
 * an unchanged revision confirms them. A restore may reuse a revision, but shows as an error, another term or another cluster ID.
 * @param {HTMLElement} element @param {AbortSignal} signal @param {(auth: AuthState) => void} draw
 */
function followAuthState(element, signal, draw) {
  let seen = '';
  const follower = new Follower({
    name: 'access', element, signal, intervalMs: INTERVAL_MS, onError: (error) => patch(element, errorBox(error)),
    read: async () => {
      const { enabled = false, authRevision, header } = await readStatus();
      const version = `${enabled} ${authRevision} ${header?.cluster_id} ${header?.raft_term}`;
      if (follower.error !== null || authRevision === undefined || version !== seen) {
        draw(await readAuthState(enabled));
        seen = version;
        if (authRevision !== undefined) {
          follower.refresh();
        }
      }
    },
  });
}

/** @param {Permission} permission @returns {string} */
function verbs({ canRead, canWrite }) {
  return canRead && canWrite ? 'read and write' : canRead ? 'read' : 'write';
}

const NO_USERS = 'Authentication is disabled: any client that reaches a member can read and write every key. See docs/operations/authentication.md to enable it.';
const OWN_ONLY = 'Only the current user’s access is shown, because the other users and roles need the role root.';

/**
 * @param {AuthState} auth @param {Bytes} key @param {boolean} isFolder
 * @returns {Node} each grant that covers the key, or the folder or a part of it, even while authentication is disabled
 */
function accessTable(auth, key, isFolder) {
  const keys = isFolder ? rangeOfPrefix(key) : { start: key, end: successor(key) };
  const whole = isFolder ? 'the whole folder' : 'this key';
  /** @param {string} role @returns {import('./dom.js').Child[][]} */
  const grantsOf = (role) => role === ROOT ? [['read and write', whole, role]] : (auth.roles.get(role) ?? []).flatMap((permission) => {
    const { end } = permission;
    const common = intersect(keys, toKeyRange(permission));
    const isWhole = common?.start === keys.start && common.end === keys.end;
    return common ? [[verbs(permission), isWhole ? whole : h('span', {}, end ? 'a part: ' : 'only the key ', rangeNodes(end ? common : permission)), role]] : [];
  });
  const assigned = new Set([...auth.users.values()].flat());
  const rows = [...[...auth.users].flatMap(([user, roles]) => roles.flatMap(grantsOf).map((cells) => [user, ...cells])),
    ...[...auth.roles.keys()].filter((role) => !assigned.has(role)).flatMap(grantsOf).map((cells) => [h('i', {}, 'no user'), ...cells])];
  return rows.length > 0 ? table(['User', 'May', 'Keys', 'Granted by role'], rows) : h('p', {}, 'No role grants access.');
}

/** @param {Bytes} key @param {AbortSignal} signal @param {boolean} [isFolder] @returns {HTMLElement} is kept current until the signal aborts */
export function accessPanel(key, signal, isFolder = false) {
  const element = h('div', {}, h('p', { class: 'quiet' }, 'Reading roles …'));
  followAuthState(element, signal, (auth) =>
    patch(element, auth.enabled ? accessTable(auth, key, isFolder) : h('p', {}, withDocs(NO_USERS)), auth.isOwn && h('p', { class: 'quiet' }, OWN_ONLY)));
  return element;
}

/** @param {{start: Bytes, end: Bytes}} range `end` is empty for one key @returns {HTMLElement} */
function rangeNodes({ start, end }) {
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
    this.key = searchField('A key or a prefix, such as config/', { input: () => this.auth && this.draw(this.auth) });
    followAuthState(content, this.control.signal, (auth) => {
      if (!this.auth) {
        replace(content, this.notice, h('h2', {}, 'Check access to a key or a prefix'), h('div', { class: 'bar' }, this.key), this.result, this.tables);
      }
      this.auth = auth;
      this.draw(auth);
    });
  }

  /** @param {AuthState} auth */
  draw(auth) {
    const key = parseTyped(this.key.value);
    patch(this.notice, (!auth.enabled || auth.isOwn) && h('p', { class: 'notice' }, auth.isOwn ? OWN_ONLY : withDocs(NO_USERS)));
    patch(this.result, key === null ? BAD_ESCAPE : key !== '' &&
      [h('h3', {}, 'All keys with this prefix'), accessTable(auth, key, true), h('h3', {}, 'The key with exactly this name'), accessTable(auth, key, false)]);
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
