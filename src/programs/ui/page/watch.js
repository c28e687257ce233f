/**
 * A watch over a WebSocket. All tabs of a site share six HTTP/1.1 connections, so six watches over HTTP
 * would block every other request; WebSockets do not count towards that limit.
 */
import { ApiError, toApiError, UNAVAILABLE } from './api.js';
import { sessionSecret } from './session.js';

/** @typedef {import('./api.js').EventMessage} EventMessage */
/** @typedef {{key: string, range_end?: string, start_revision: string, filters?: string[]}} WatchRequest */

const CREATE_MS = 8000;

export class Watch {
  /**
   * The start revision is required, because upstream's gRPC proxy does not report where a watch begins.
   * @param {WatchRequest} request
   * @param {(events: EventMessage[]) => void} onEvents
   * @param {(watch: Watch) => void} onEnd is called once, unless close() comes first. A watch is not resumed
   */
  constructor(request, onEvents, onEnd) {
    this.onEvents = onEvents;
    this.onEnd = onEnd;
    /** @type {ApiError | null} why it has ended */
    this.error = null;
    /** The oldest available revision, if the watch has ended because of a compaction; otherwise 0. */
    this.compactRevision = 0;
    /** When the last response arrived. */
    this.lastResponseAt = Date.now();
    this.settle = () => {};
    /** @type {Promise<void>} resolves when the watch has been created, or has ended */
    this.ready = new Promise((resolve) => {
      this.settle = resolve;
    });
    this.timer = setTimeout(() => this.end(new ApiError('The watch was not created in time.', UNAVAILABLE)), CREATE_MS);
    // A browser cannot add a header to a WebSocket request, so the secret is sent as a subprotocol.
    this.socket = new WebSocket(`${location.origin.replace(/^http/, 'ws')}/ui/watch`, ['Bearer', sessionSecret()]);
    this.socket.onopen = () => this.socket.send(JSON.stringify({ create_request: request }));
    this.socket.onmessage = (message) => this.receive(JSON.parse(message.data));
    this.socket.onclose = () => this.end(new ApiError('The watch was interrupted.', UNAVAILABLE, ''));
  }

  /** @param {{result?: import('./api.js').WatchResponse}} message */
  receive(message) {
    const { result } = message;
    this.lastResponseAt = Date.now();
    if (!result) {
      this.end(toApiError(message, 200));
    } else if (result.compact_revision || result.canceled) {
      this.compactRevision = Number(result.compact_revision ?? 0);
      const reason = this.compactRevision > 0 ? 'its revision has been compacted' : result.cancel_reason || 'no reason given';
      this.end(new ApiError(`The server canceled the watch: ${reason}.`, UNAVAILABLE));
    } else {
      clearTimeout(this.timer);
      this.settle();
      if (result.events) {
        this.onEvents(result.events);
      }
    }
  }

  /** @param {ApiError} error */
  end(error) {
    this.error = error;
    this.close();
    this.onEnd(this);
  }

  close() {
    clearTimeout(this.timer);
    this.settle();
    this.socket.onopen = this.socket.onmessage = this.socket.onclose = null;
    this.socket.close();
  }
}
