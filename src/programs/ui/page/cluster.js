/** The Cluster view: diagnosis, members, and plots of recent metrics. */
import { getJson, getText, ApiError } from './api.js';
import { errorBox, h, patch, replace, table, withDocs } from './dom.js';
import { Follower } from './follow.js';
import { blindSpotsOf, lagOf, leaderOf, LEVELS, nameOf, titleOf } from './members.js';
import { parseMetrics, quantile, rate } from './metrics.js';
import { Plot } from './plot.js';
import { nameFullest } from './quotas.js';
import { count, duration, size } from './show.js';

/** @typedef {import('./api.js').Member} Member */
/** @typedef {import('./api.js').Members} Members */
/** @typedef {import('./metrics.js').Sample} Sample */

/**
 * Recognizes a read replica by its ID, as src/base/replica_id.h does.
 * @param {Member} member
 * @returns {string}
 */
const learnerRole = (member) => /^7e911ca0[0-9a-f]{8}$/.test(member.id) ? 'replica' : 'learner';

const RULES_NAMED = 4;
const STATUS_MS = 3000;
const STATUS_TIMEOUT_MS = 8000;
/** While a member hangs, each read takes two seconds, and the pause after it twice as long. */
const STATUS_GRACE_MS = 6000;
const METRICS_MS = 5000;
const PLOT_MS = 2000;
const SPAN_SECONDS = 600;
const SPAN_SECONDS_MIN = 120;

/**
 * @typedef {{title: string, names: string[], kind: 'rate' | 'value' | 'p99', axisTopMin: number, format: (value: number) => string, readings?: number}} Chart
 * `axisTopMin` is the top of the y axis for an idle cluster. `readings` is the number of scrapes that a point covers,
 * 1 by default; peer round trips need more, because members measure them only every 30 s.
 */
/** @type {Chart[]} */
const CHARTS = [
  { title: 'Changes per second', names: ['etcd_mvcc_put_total', 'etcd_mvcc_delete_total'], kind: 'rate', axisTopMin: 10, format: count },
  { title: 'Requests per second', names: ['grpc_server_handled_total'], kind: 'rate', axisTopMin: 10, format: count },
  { title: 'WAL fsync, 99th percentile', names: ['etcd_disk_wal_fsync_duration_seconds'], kind: 'p99', axisTopMin: 0.01, format: duration },
  { title: 'Database commit, 99th percentile', names: ['etcd_disk_backend_commit_duration_seconds'], kind: 'p99', axisTopMin: 0.01, format: duration },
  { title: 'Peer round trip, 99th percentile', names: ['etcd_network_peer_round_trip_time_seconds'], kind: 'p99', axisTopMin: 0.001, format: duration, readings: 8 },
  { title: 'Bytes sent to clients per second', names: ['etcd_network_client_grpc_sent_bytes_total'], kind: 'rate', axisTopMin: 1000, format: size },
  { title: 'CPUs in use', names: ['process_cpu_seconds_total'], kind: 'rate', axisTopMin: 0.1, format: (value) => value.toFixed(2) },
  { title: 'Memory', names: ['process_resident_memory_bytes'], kind: 'value', axisTopMin: 1e6, format: size },
];
const WANTED = new Set(CHARTS.flatMap(({ names }) => names));

/** @param {Chart} chart @param {Sample} before @param {Sample} after @returns {number | null} */
function read({ kind, names }, before, after) {
  return kind === 'rate' ? rate(before, after, names) : kind === 'p99' ? quantile(before, after, names[0], 0.99)
    : after.values.get(names[0]) ?? null;
}

/** Metric samples by member ID. They outlive the view, so that its plots survive a visit to another one. @type {Map<string, Sample[]>} */
const samples = new Map();

/** Why the last scrape of a member failed, by its ID. @type {Map<string, string>} */
const scrapeErrors = new Map();

/** @type {Record<import('./api.js').MemberState, string>} */
const STATE_NAMES = { ok: 'ok', no_leader: 'no leader', down: 'down', unreachable: 'not reachable from here', not_started: 'not started' };

/** Reads the state of the cluster and the metrics of its members every few seconds. */
export class ClusterPoll {
  /** @param {HTMLElement} light is marked when the state is stale @param {(cluster: Members | null, error: unknown) => void} onResult */
  constructor(light, onResult) {
    this.onResult = onResult;
    /** @type {Members | null} */
    this.cluster = null;
    new Follower({ name: 'cluster status', element: light, signal: new AbortController().signal, intervalMs: STATUS_MS, graceMs: STATUS_GRACE_MS, read: () => this.read() });
  }

  async read() {
    const isFirst = this.cluster === null;
    try {
      this.cluster = /** @type {Members} */ (await getJson('/ui/members', AbortSignal.timeout(STATUS_TIMEOUT_MS)));
    } catch (error) {
      this.onResult(null, error);
      throw error;
    }
    // The finding comes from the metrics on the client port, which omit the names of prefixes.
    const rejection = this.cluster.diagnosis.findings.find(({ command }) => command === 'etcdctl quota list');
    if (rejection) {
      rejection.evidence += await nameFullest();
    }
    this.cluster.members.sort((a, b) => nameOf(a) < nameOf(b) ? -1 : 1);
    this.onResult(this.cluster, null);
    if (isFirst) {
      void this.scrape();
    }
  }

  /** Scrapes one member at a time, so that slow members occupy only one of the browser's connections. */
  async scrape() {
    for (const { id, endpoint, status } of document.hidden ? [] : this.cluster?.members ?? []) {
      const time = Date.now() / 1000;
      const kept = (samples.get(id) ?? []).filter((sample) => sample.time > time - SPAN_SECONDS);
      samples.set(id, kept);
      scrapeErrors.delete(id);
      try {
        if (status) {
          kept.push(parseMetrics(await getText(`/ui/metrics?endpoint=${encodeURIComponent(endpoint)}`, AbortSignal.timeout(METRICS_MS)), WANTED, time));
        }
      } catch (error) {
        scrapeErrors.set(id, error instanceof Error ? error.message : String(error));
      }
    }
    setTimeout(() => void this.scrape(), METRICS_MS);
  }
}

/** @param {Member} member @returns {import('./dom.js').Child} database size, and how much of the quota that is */
function sizeCell({ status }) {
  const used = Number(status?.dbSize ?? 0);
  const quota = Number(status?.dbSizeQuota ?? 0);
  return [size(used), quota > 0 && [` of ${size(quota)} `, h('meter', {
    min: 0, max: 1, low: 0.6, high: 0.8, optimum: 0, value: used / quota, 'aria-label': 'Quota usage',
  })]];
}

/** @param {Members} cluster @returns {HTMLElement} how many more voters may fail, and why not more */
function toleranceLine({ failureTolerance }) {
  const [value, meaning] = !failureTolerance ? ['unknown', 'Only an etcd.c leader that is reachable from here reports it.']
    : [failureTolerance.failures, failureTolerance.reason ? `${failureTolerance.reason}.` : 'This many more voters can fail without quorum loss.'];
  return h('p', { class: 'tolerance' }, h('strong', {}, `Failure tolerance: ${value}.`), ` ${meaning}`);
}

/** @typedef {import('./api.js').Finding} Finding */

/** Follows the causes of a finding, and prefers those of the same member. @param {Finding} finding @param {Finding[]} findings @returns {Finding} */
function rootOf(finding, findings) {
  const causes = findings.filter(({ rule }) => rule === finding.cause);
  const cause = causes.find(({ member }) => member === finding.member) ?? causes[0];
  return cause ? rootOf(cause, findings) : finding;
}

/** Shows a cause together with its effects. @param {Finding} finding @param {Finding[]} findings @returns {HTMLElement} */
function findingBox(finding, findings) {
  const { severity, evidence, command, manual } = finding;
  const effects = findings.filter((other) => other !== finding && rootOf(other, findings) === finding);
  return h('div', { class: `sign ${LEVELS[severity]}`, 'data-rule': finding.rule },
    h('strong', {}, titleOf(finding)), h('p', {}, evidence),
    effects.map((effect) => h('p', { 'data-rule': effect.rule, title: effect.evidence }, 'Probable effect: ', titleOf(effect))),
    h('p', {}, command !== '' && ['Next: ', h('code', {}, command), '. '], withDocs(`See docs/${manual}.`)));
}

/** @param {Finding[]} findings @returns {HTMLElement[]} */
function findingBoxes(findings) {
  return findings.filter((one) => rootOf(one, findings) === one).map((one) => findingBox(one, findings));
}

export class ClusterView {
  /** @param {HTMLElement} element */
  constructor(element) {
    this.signs = h('div', { 'aria-live': 'polite' });
    this.members = h('div', {}, h('p', { class: 'quiet' }, 'Querying the members …'));
    this.scrapeNotes = h('div', {});
    /** @type {Members | null} */
    this.cluster = null;
    this.plots = CHARTS.map(({ title, axisTopMin, format }) => new Plot(title, axisTopMin, format));
    replace(element, h('div', { class: 'page cluster' }, h('h1', {}, 'Cluster'), this.signs, this.members,
      h('h2', {}, 'Recent metrics'), this.scrapeNotes, h('div', { class: 'plots' }, this.plots.map((plot) => plot.element))));
    // The plots advance on their own, so that "now" stays true while no response arrives.
    this.timer = setInterval(() => this.cluster && this.drawPlots(this.cluster), PLOT_MS);
  }

  /** @param {Members | null} cluster @param {unknown} error */
  onCluster(cluster, error) {
    if (!cluster) {
      const found = error instanceof ApiError ? error.findings : [];
      patch(this.signs, found.length > 0 ? findingBoxes(found) : errorBox(error));
      replace(this.members);
      return;
    }
    this.cluster = cluster;
    const { status, findings, unchecked } = cluster.diagnosis;
    const isAllSeen = cluster.isComplete && cluster.members.every(({ status }) => status);
    patch(this.signs,
      status === 'healthy' && h('p', { class: 'sign good' },
        h('strong', {}, isAllSeen ? 'All members respond, a leader is elected, and no alarm is active.' : 'A leader is elected, and no failure is known.')),
      findingBoxes(findings),
      blindSpotsOf(cluster).map((text) => h('p', { class: 'sign quiet' }, text)),
      unchecked.map(({ rules, members, reason }) => h('p', { class: 'sign quiet', title: rules.join(', ') },
        `Not checked${members === '' ? '' : ` on ${members}`}: ${rules.length > RULES_NAMED ? `${rules.length} rules` : rules.join(', ')} (${reason}).`)));
    this.drawMembers(cluster);
    this.drawPlots(cluster);
  }

  /** @param {Members} cluster */
  drawMembers(cluster) {
    const leader = leaderOf(cluster);
    patch(this.members, table(['Member', 'State', 'Role', 'Lag', 'Term', 'Applied', 'Database', 'Version', 'Address'], cluster.members.map((member) => {
      const { status, state } = member;
      const role = member === leader ? 'leader' : member.isLearner ? learnerRole(member) : state === 'ok' ? 'follower' : 'voter';
      const lag = lagOf(member, leader);
      return [[h('b', {}, nameOf(member)), ' ', member.id !== '0' && h('code', { class: 'quiet' }, member.id)],
        h('span', { class: `member-state ${state}`, title: member.error || undefined }, STATE_NAMES[state]), h('span', { class: `role ${role}` }, role),
        ...status ? [lag === null ? '–' : count(lag), status.raftTerm, count(Number(status.raftAppliedIndex ?? 0)), sizeCell(member),
          member.release ? `etcd.c ${member.release}` : status.version]
          : ['–', '–', '–', '–', '–'], member.endpoint];
    })), toleranceLine(cluster));
  }

  /** @param {Members} cluster */
  drawPlots({ members }) {
    patch(this.scrapeNotes, members.filter(({ id }) => scrapeErrors.has(id)).map((member) =>
      h('p', { class: 'quiet' }, `No current metrics of ${nameOf(member)}: ${scrapeErrors.get(member.id)}`)));
    const now = Date.now() / 1000;
    const first = Math.min(now, ...[...samples.values()].flatMap((kept) => kept[0]?.time ?? []));
    const span = Math.min(SPAN_SECONDS, Math.max(SPAN_SECONDS_MIN, now - first));
    this.plots.forEach((plot, i) => plot.update(members.map((member) => {
      const kept = samples.get(member.id) ?? [];
      return { name: nameOf(member), points: kept.slice(1).map((sample, j) =>
        ({ time: sample.time, value: read(CHARTS[i], kept[Math.max(0, j + 1 - (CHARTS[i].readings ?? 1))], sample) })) };
    }), now, span));
  }

  close() {
    clearInterval(this.timer);
  }
}
