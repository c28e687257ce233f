/** The load that each user and host puts on each member, over the last seconds. */
import { fromBase64 } from './bytes.js';
import { errorBox, h, patch, replace, searchField, table } from './dom.js';
import { Pager } from './list.js';
import { nameOf } from './members.js';
import { count, keyNodes, keyText, size } from './show.js';

/** @typedef {import('./api.js').Member} Member */
/** @typedef {import('./api.js').ClientUsage} ClientUsage */
/** @typedef {import('./dom.js').Child} Child */

const TITLES = ['Client', 'Event loop', 'Requests/s', 'Reads/s', 'Writes/s', 'Received/s', 'Sent/s', 'Connections', 'Opened/s', 'Watches'];
/** A longer measurement began before a pause in polling, as in a hidden tab, so its load may be long over. */
const SPAN_MAX_SECONDS = 15;

/** @param {Child} name @param {ClientUsage} client @param {number} seconds @returns {Child[]} */
function row(name, client, seconds) {
  const rate = (/** @type {string | undefined} */ value) => Number(value ?? 0) / seconds;
  return [name, `${count(Math.min(100, rate(client.loop_time) / 1e7))} %`, count(rate(client.requests)), count(rate(client.reads)),
    count(rate(client.writes)), size(rate(client.bytes_received)), size(rate(client.bytes_sent)),
    count(Number(client.connections ?? 0)), count(rate(client.connections_opened)), count(Number(client.watches ?? 0))];
}

/** @param {ClientUsage} client @returns {Child} */
function clientName({ user, host }) {
  return [user && [h('b', {}, keyNodes(fromBase64(user))), ' '], h('code', {}, keyNodes(fromBase64(host ?? '')))];
}

/** @param {Member} member @param {string} filter @param {Pager} pager @returns {Child} */
function memberSection(member, filter, pager) {
  const { load } = member;
  if (!load || 'error' in load || load.seconds > SPAN_MAX_SECONDS) {
    return [h('h2', {}, nameOf(member)), h('p', { class: 'quiet' }, load && 'error' in load ? load.error : 'Measuring …')];
  }
  const { seconds, others } = load;
  const [clients, pages] = pager.cut(load.clients.filter(({ user, host }) => `${keyText(fromBase64(user))} ${keyText(fromBase64(host))}`.includes(filter)), filter);
  const rows = clients.map((client) => row(clientName(client), client, seconds));
  if (filter === '' && (others.requests || others.bytes_sent)) {
    rows.push(row(h('span', { class: 'quiet' }, 'all others'), others, seconds));
  }
  return [h('h2', {}, nameOf(member), h('span', { class: 'quiet' }, ` event loop ${count(Math.min(100, 100 * load.loopSeconds / seconds))} % busy in the last ${Math.round(seconds)} s`)),
    pages, table(TITLES, rows)];
}

export class ClientsView {
  /** @param {HTMLElement} element */
  constructor(element) {
    this.members = h('div', {}, h('p', { class: 'quiet' }, 'Querying the members …'));
    this.filter = searchField('Filter by user or host', { input: () => this.redraw() });
    /** @type {Map<string, Pager>} by member ID */
    this.pagers = new Map();
    this.redraw = () => {};
    replace(element, h('div', { class: 'page cluster clients' }, h('h1', {}, 'Clients'),
      h('p', { class: 'quiet' }, 'The heaviest users and hosts of the last seconds, including closed connections.'), h('search', { class: 'bar' }, this.filter), this.members));
  }

  /** @param {import('./api.js').Members | null} cluster @param {unknown} error */
  onCluster(cluster, error) {
    this.redraw = () => this.onCluster(cluster, error);
    patch(this.members, !cluster ? errorBox(error) : cluster.members.map((member) => {
      const pager = this.pagers.get(member.id) ?? new Pager(() => this.redraw());
      this.pagers.set(member.id, pager);
      return h('section', {}, memberSection(member, this.filter.value, pager));
    }));
  }

  close() {}
}
