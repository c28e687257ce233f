/**
 * Requests to `etcdctl ui`, which forwards those under /v3/ to the cluster. The format is that of etcd's JSON gateway:
 * int64 values are strings, bytes are base64, and zero or empty fields are omitted. A failure throws an `ApiError`.
 */
import { afterClick } from './dom.js';
import { SESSION_HEADERS, sessionSecret, storedSecret } from './session.js';

/** @typedef {{key: string, value?: string, create_revision: string, mod_revision: string, version: string, lease?: string}} KvMessage */
/** @typedef {{cluster_id?: string, revision: string, member_id: string, raft_term: string}} Header */
/** @typedef {{header: Header, kvs?: KvMessage[], more?: boolean, count?: string}} RangeResponse */
/** @typedef {{type?: 'DELETE', kv: KvMessage, prev_kv?: KvMessage}} EventMessage */
/** @typedef {{header: Header, created?: boolean, canceled?: boolean, cancel_reason?: string, compact_revision?: string, events?: EventMessage[]}} WatchResponse */
/** @typedef {{write: boolean, separator: string, endpoints: string[], user: string, commonName: string, version: string, page: number, fixed?: Fixed}} Info */
/** @typedef {{revision: string, at: string, backup: string}} Fixed the past state that the UI shows (src/programs/ui/undo.h) */
/** @typedef {{version?: string, dbSize?: string, dbSizeInUse?: string, dbSizeQuota?: string, leader?: string, raftIndex?: string, raftTerm?: string, raftAppliedIndex?: string, errors?: string[], isLearner?: boolean}} Status */
/** @typedef {{id: string, name: string, endpoint: string, peerURLs: string[], clientURLs: string[], isLearner: boolean, status: Status | null, error: string, release: string, state: MemberState, load: Load | {error: string} | null}} Member */
/** @typedef {{user?: string, host?: string, requests?: string, reads?: string, writes?: string, bytes_received?: string, bytes_sent?: string, loop_time?: string, connections_opened?: string, connections?: string, watches?: string}} ClientUsage */
/** @typedef {{seconds: number, loopSeconds: number, clients: ClientUsage[], others: ClientUsage}} Load */
/** @typedef {{rule: string, severity: 'info' | 'warning' | 'critical', member: string, summary: string, evidence: string, command: string, manual: string, cause: string}} Finding */
/** @typedef {{status: 'healthy' | 'warning' | 'critical', findings: Finding[], unchecked: {rules: string[], members: string, reason: string}[]}} Diagnosis see src/programs/diagnosis/diagnosis.h */
/** @typedef {'ok' | 'no_leader' | 'down' | 'unreachable' | 'not_started'} MemberState see src/programs/ui/members.h */
/** @typedef {{state: string, leader: string, isQuorumLost: boolean, isComplete: boolean, viaProxy: boolean, note: string, members: Member[], diagnosis: Diagnosis, alarms: {memberID?: string, alarm?: string}[], failureTolerance?: {failures: number, reason: string}}} Members */

/** gRPC status codes. */
const PERMISSION_DENIED = 7;
export const RESOURCE_EXHAUSTED = 8;
export const UNIMPLEMENTED = 12;
export const UNAVAILABLE = 14;

/** A request without a signal of its own is abandoned after this time, which frees a connection that has fallen silent. */
const REQUEST_MS = 30_000;
/** A browser opens six connections, and the other views need some. */
const CONCURRENT_REQUESTS = 4;

/** Advice by the type of an error (src/programs/ui/ui.c). The errors of `etcdctl ui` itself contain theirs. @type {Record<string, string>} */
const ADVICE = {
  login: 'Restart etcdctl ui with --user NAME:PASSWORD. See docs/operations/authentication.md for authentication.',
  denied: 'The current user lacks the required permission. See docs/operations/authentication.md to grant roles.',
  no_space: 'The database quota is exceeded: compact, delete keys, then disarm the alarm. See docs/operations/disk-space.md for the steps.',
  compacted: 'That revision has been compacted. Choose a later revision, or open a backup with etcdctl ui --backup.',
  no_leader: 'An election is in progress, or the member cannot reach a majority. The Cluster view shows which.',
  too_large: 'A request is limited to --max-request-bytes, 1.5 MiB by default. See docs/reference/limits.md for all limits.',
  corrupt: 'Data inconsistency detected between members. See docs/reference/reliability.md for recovery.',
  timeout: 'The request timed out. `etcdctl endpoint health` shows which members respond. See docs/operations/troubleshooting.md for troubleshooting.',
};

/** A failed request. The message states the cause, and `advice` the next step. */
export class ApiError extends Error {
  /** @param {string} message @param {number} code a gRPC status code @param {string} [advice] */
  constructor(message, code, advice = '') {
    super(message);
    this.name = 'ApiError';
    this.code = code;
    /** @type {Finding[]} the diagnosis that /ui/members adds if no member responds */
    this.findings = [];
    this.advice = advice;
    /** Identifies an error of etcd, such as "compacted"; empty for others. */
    this.type = '';
  }
}

/** @param {string} message of an error @returns {string} */
export function asSentence(message) {
  return message.charAt(0).toUpperCase() + message.slice(1) + (/[.!?]$/.test(message) ? '' : '.');
}

/** @param {any} body of an error response @param {number} status the HTTP status @returns {ApiError} */
export function toApiError(body, status) {
  const inner = typeof body?.error === 'object' ? body.error : body;
  const message = String(inner?.message ?? inner?.error ?? `HTTP status ${status}`).replace(/^etcdserver: /, '');
  const apiError = new ApiError(asSentence(message), Number(inner?.code ?? inner?.grpc_code ?? 2), ADVICE[inner?.type]);
  apiError.type = inner?.type ?? '';
  apiError.findings = body?.diagnosis?.findings ?? [];
  return apiError;
}

/** The response of /ui/info that this tab was started with. */
let infoText = '';

/**
 * Continues with the secret of a restarted `etcdctl ui`, once another tab has opened its address. The endpoints,
 * user and mode must be the same.
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} whether the secret was replaced
 */
async function adoptSession(signal) {
  const secret = storedSecret();
  if (infoText === '' || secret === '' || secret === sessionSecret()) {
    return false;
  }
  const headers = { 'X-Etcdctl-Session': secret };
  const response = await fetch('/ui/info', { headers, signal });
  if (response.ok && await response.text() !== infoText) {
    throw new ApiError('etcdctl ui was restarted with other settings.', 16, 'Reload this tab.');
  }
  if (response.ok) {
    Object.assign(SESSION_HEADERS, headers);
  }
  return response.ok;
}

/** @param {string} path @param {RequestInit} options @returns {Promise<string>} the body of a successful response */
async function send(path, options) {
  const signal = options.signal ?? AbortSignal.timeout(REQUEST_MS);
  let response;
  let text;
  try {
    response = await fetch(path, { ...options, signal, headers: SESSION_HEADERS });
    // A request without a valid session has had no effect, so it is safe to repeat.
    if (response.status === 401 && await adoptSession(signal)) {
      response = await fetch(path, { ...options, signal, headers: SESSION_HEADERS });
    }
    text = await response.text();
  } catch (error) {
    if (error instanceof ApiError || signal.reason?.name === 'AbortError') {
      throw error;
    }
    throw new ApiError('etcdctl ui does not respond.', UNAVAILABLE,
      'It has exited, or its host is unreachable. Restart it and open the address that it prints.');
  }
  // Views redraw when a response arrives.
  await afterClick();
  if (!response.ok) {
    throw toApiError(response.headers.get('Content-Type')?.includes('json') ? JSON.parse(text) : null, response.status);
  }
  return text;
}

/** @template T @param {string} path @param {object} request @param {AbortSignal} [signal] @returns {Promise<T>} */
export async function post(path, request, signal) {
  return JSON.parse(await send(path, { method: 'POST', body: JSON.stringify(request), signal }));
}

/** @template T @param {string} path below /v3/ @param {object} request @param {AbortSignal} [signal] @returns {Promise<T>} */
export function call(path, request, signal) {
  return post(`/v3/${path}`, request, signal);
}

/** Canceled, Unknown, DeadlineExceeded, Aborted, Internal and Unavailable can follow a proposal that is committed later. */
const INCONCLUSIVE = new Set([1, 2, 4, 10, 13, UNAVAILABLE]);

/** A write that has failed, but may have been applied. */
export class UnknownOutcome extends ApiError {
  /** @param {ApiError} cause */
  constructor(cause) {
    super(`The change may have been applied, or may still be. ${cause.message}`, cause.code,
      `Check the result when the cluster responds again. ${cause.advice}`);
  }
}

/** Like call(), for a request that changes keys. @template T @param {string} path @param {object} request @returns {Promise<T>} */
export async function write(path, request) {
  try {
    return await call(path, request);
  } catch (error) {
    throw error instanceof ApiError && INCONCLUSIVE.has(error.code) ? new UnknownOutcome(error) : error;
  }
}

/** @param {string} sentence what has happened before the error @param {unknown} error @returns {unknown} an error that reports both */
export function withContext(sentence, error) {
  return error instanceof ApiError ? new ApiError(`${sentence} ${error.message}`, error.code, error.advice) : error;
}

/** @param {unknown} error @returns {boolean} */
export function isDenied(error) {
  return error instanceof ApiError && error.code === PERMISSION_DENIED;
}

/** Reads several items concurrently. @template T, R @param {T[]} items @param {(item: T) => Promise<R>} read @returns {Promise<R[]>} in their order */
export async function readEach(items, read) {
  /** @type {R[]} */
  const results = [];
  for (let i = 0; i < items.length; i += CONCURRENT_REQUESTS) {
    results.push(...await Promise.all(items.slice(i, i + CONCURRENT_REQUESTS).map(read)));
  }
  return results;
}

/** @template T @param {string} path @param {AbortSignal} [signal] @returns {Promise<T>} */
export async function getJson(path, signal) {
  return JSON.parse(await send(path, { signal }));
}

/** @param {string} path @param {AbortSignal} [signal] @returns {Promise<string>} */
export function getText(path, signal) {
  return send(path, { signal });
}

/** @returns {Promise<Info>} */
export async function getInfo() {
  infoText ||= await getText('/ui/info');
  return JSON.parse(infoText);
}
