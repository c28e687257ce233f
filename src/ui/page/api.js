/**
 * Requests to `etcdctl ui`, which hands those below /v3/ to the cluster: etcd's JSON gateway, where int64
 * are strings, bytes are base64, and fields that are 0 or empty are left out. Failures are a `Refusal`.
 */
import { SESSION_HEADERS } from './session.js';

/** @typedef {{key: string, value?: string, create_revision: string, mod_revision: string, version: string, lease?: string}} KvMessage */
/** @typedef {{revision: string, member_id: string, raft_term: string}} Header */
/** @typedef {{header: Header, kvs?: KvMessage[], more?: boolean, count?: string}} RangeAnswer */
/** @typedef {{type?: 'DELETE', kv: KvMessage, prev_kv?: KvMessage}} EventMessage */
/** @typedef {{header: Header, created?: boolean, canceled?: boolean, cancel_reason?: string, compact_revision?: string, events?: EventMessage[]}} WatchAnswer */
/** @typedef {{write: boolean, separator: string, endpoints: string[], user: string, version: string, page: number}} Info */
/** @typedef {{version?: string, dbSize?: string, dbSizeInUse?: string, dbSizeQuota?: string, leader?: string, raftIndex?: string, raftTerm?: string, raftAppliedIndex?: string, errors?: string[], isLearner?: boolean}} Status */
/** @typedef {{id: string, name: string, endpoint: string, peerURLs: string[], clientURLs: string[], isLearner: boolean, status: Status | null, error: string}} Member */
/** @typedef {{members: Member[], alarms: {memberID?: string, alarm?: string}[], failureTolerance?: {failures: number, reason: string}}} Members */

/** What to do about an error: by a part of its message, or by its gRPC code. The first that fits counts. */
/** @type {[RegExp | number, string][]} */
const ADVICE = [
  [/authentication failed|invalid auth|user name is empty/i,
    'Restart etcdctl ui with --user NAME:PASSWORD. See docs/users.md for authentication.'],
  // These say themselves what to do.
  [/etcdctl ui/i, ''],
  [/read-?only/i, 'Restart etcdctl ui with --write to allow changes.'],
  [/permission denied/i, 'The current user lacks the required permission. See docs/users.md to grant roles.'],
  [/space exceeded/i, 'The database quota is exceeded: compact, delete keys, then disarm the alarm. See docs/disk-space.md for the steps.'],
  [/compacted/i, 'That revision has been compacted. Choose a later revision.'],
  [/no leader/i, 'The cluster has no quorum: too many members are down or unreachable. See docs/runbooks/lost-majority.md for recovery.'],
  [/too large/i, 'A request is limited to --max-request-bytes, 1.5 MB by default. See docs/limits.md for all limits.'],
  [/corrupt/i, 'Data inconsistency detected between members. See docs/reliability.md for recovery.'],
  [16, 'Restart etcdctl ui with --user NAME:PASSWORD. See docs/users.md for authentication.'],
  [7, 'The current user lacks the required permission. See docs/users.md to grant roles.'],
  [14, 'Check that the members are running and that --endpoints of etcdctl ui is correct. See docs/trouble.md for troubleshooting.'],
  [4, 'The request timed out. `etcdctl endpoint health` shows which members respond. See docs/trouble.md for troubleshooting.'],
];

/** A request that was not done: the message is a sentence with the cause, `advice` says what to do. */
export class Refusal extends Error {
  /** @param {string} message @param {number} code gRPC's @param {string} [advice] */
  constructor(message, code, advice) {
    super(message);
    this.name = 'Refusal';
    this.code = code;
    this.advice = advice ??
      ADVICE.find(([what]) => typeof what === 'number' ? what === code : what.test(message))?.[1] ?? '';
  }
}

/** @param {any} body of an answer that is no success @param {number} status of HTTP @returns {Refusal} */
function refusal(body, status) {
  const inner = typeof body?.error === 'object' ? body.error : body;
  const message = String(inner?.message ?? inner?.error ?? `HTTP status ${status}`).replace(/^etcdserver: /, '');
  const sentence = message.charAt(0).toUpperCase() + message.slice(1) + (/[.!?]$/.test(message) ? '' : '.');
  return new Refusal(sentence, Number(inner?.code ?? inner?.grpc_code ?? 2));
}

/** @param {string} path @param {RequestInit} options @returns {Promise<Response>} one with a good status */
async function send(path, options) {
  let response;
  try {
    response = await fetch(path, { ...options, headers: SESSION_HEADERS });
  } catch (error) {
    if (options.signal?.aborted) {
      throw error;
    }
    throw new Refusal('etcdctl ui does not respond.', 14,
      'It has exited, or its host is unreachable. Restart it and open the address that it prints.');
  }
  if (!response.ok) {
    throw refusal(await response.json().catch(() => null), response.status);
  }
  return response;
}

/**
 * @template T
 * @param {string} path below /v3/
 * @param {object} request
 * @param {AbortSignal} [signal]
 * @returns {Promise<T>}
 */
export async function call(path, request, signal) {
  const response = await send(`/v3/${path}`, { method: 'POST', body: JSON.stringify(request), signal });
  return response.json();
}

/** @template T @param {string} path @returns {Promise<T>} */
export async function getJson(path) {
  return (await send(path, {})).json();
}

/** @param {string} path @returns {Promise<string>} */
export async function getText(path) {
  return (await send(path, {})).text();
}

/** @param {string} endpoint @param {AbortSignal} signal @returns {Promise<string>} */
export async function metricsOf(endpoint, signal) {
  return (await send(`/ui/metrics?endpoint=${encodeURIComponent(endpoint)}`, { signal })).text();
}

/** @returns {Promise<void>} when somebody looks at the page */
function untilVisible() {
  return new Promise((resolve) => {
    const look = () => {
      if (!document.hidden) {
        document.removeEventListener('visibilitychange', look);
        resolve();
      }
    };
    document.addEventListener('visibilitychange', look);
    look();
  });
}

/** @param {AbortSignal} signal @returns {AbortSignal} one that also ends when the page is hidden */
function whileVisible(signal) {
  const control = new AbortController();
  const end = () => {
    document.removeEventListener('visibilitychange', end);
    control.abort();
  };
  document.addEventListener('visibilitychange', end, { signal: control.signal });
  signal.addEventListener('abort', end, { once: true, signal: control.signal });
  return control.signal;
}

/**
 * The answers of a watch as they come, until the signal ends it. A browser has six connections for all
 * windows of one site, and each watch takes one; so a hidden page lets go of its own, and goes on with
 * the next revision when it is seen again.
 * @param {{key: string, range_end?: string, start_revision?: string, filters?: string[]}} create
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<WatchAnswer>}
 */
export async function* watch(create, signal) {
  let next = Number(create.start_revision ?? 0);
  for (;;) {
    await untilVisible();
    signal.throwIfAborted();
    const seen = whileVisible(signal);
    try {
      for await (const answer of watchOnce({ ...create, start_revision: String(next) }, seen)) {
        const event = answer.events?.at(-1);
        next = event ? Number(event.kv.mod_revision) + 1 : next || Number(answer.header.revision) + 1;
        yield answer;
      }
      return;
    } catch (error) {
      if (signal.aborted || !seen.aborted) {
        throw error;
      }
    }
  }
}

/** @param {object} create a WatchCreateRequest @param {AbortSignal} signal @returns {AsyncGenerator<WatchAnswer>} */
async function* watchOnce(create, signal) {
  const response = await send('/v3/watch',
    { method: 'POST', body: JSON.stringify({ create_request: create }), signal });
  const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
  const decoder = new TextDecoder();
  /** @type {string[]} */
  let pending = [];
  for (;;) {
    const { done, value } = await reader.read();
    if (done) {
      return;
    }
    const lines = decoder.decode(value, { stream: true }).split('\n');
    // The last piece is the beginning of a line; a long one comes in many pieces.
    pending.push(lines[0]);
    for (let i = 1; i < lines.length; i++) {
      const line = pending.join('');
      pending = [lines[i]];
      if (line !== '') {
        const message = JSON.parse(line);
        if (message.error) {
          throw refusal(message, 200);
        }
        yield message.result;
      }
    }
  }
}
