/** What is wrong with a cluster: each sign says what it means and which page of the docs helps. */
import { idToHex } from './bytes.js';
import { count, size } from './show.js';

/** @typedef {import('./api.js').Member} Member */
/** @typedef {import('./api.js').Members} Members */
/** @typedef {{level: 'bad' | 'warn', title: string, meaning: string, docs: string}} Sign */

const QUOTA_NEAR = 0.8;
/** Entries; some are usual while much is written. */
const LAG_MAX = 5000;

/** @param {Members} cluster @returns {Member | undefined} */
export function leaderOf({ members, leader }) {
  return members.find(({ id }) => id === leader);
}

/** @param {Member} member @param {Member | undefined} leader @returns {number | null} entries that it has still to apply */
export function lagOf(member, leader) {
  return member.status && leader?.status
    ? Math.max(0, Number(leader.status.raftAppliedIndex ?? 0) - Number(member.status.raftAppliedIndex ?? 0)) : null;
}

/** @param {Member} member @returns {string} */
export function nameOf(member) {
  return member.name || (member.id === '0' ? member.endpoint : member.id);
}

/** @param {Members} cluster @returns {string[]} what cannot be seen from here, which is not a failure of the cluster */
export function blindSpotsOf({ members, isComplete, viaProxy, note }) {
  const names = members.filter(({ state }) => state === 'unreachable').map(nameOf);
  return [
    ...viaProxy ? ['The endpoint is a gRPC proxy.'] : [],
    ...isComplete ? [] : [`The member list may be incomplete: ${note.replace(/\.$/, '')}.`],
    ...names.length > 0 ? [`Not reachable from here: ${names.join(', ')}. That alone does not mean that a member is down.`] : [],
  ];
}

/** @param {Members} cluster @returns {Sign[]} the worst first */
export function signsOf(cluster) {
  /** @type {Sign[]} */
  const signs = [];
  const { members } = cluster;
  const leader = leaderOf(cluster);
  /** @param {string | undefined} id */
  const byAlarm = (id) => nameOf(members.find((member) => member.id === idToHex(id)) ?? { ...members[0], name: '', id: idToHex(id) });

  if (cluster.state === 'no_leader') {
    const isLost = cluster.isQuorumLost;
    signs.push({
      level: 'bad', title: 'No leader', docs: isLost ? 'docs/runbooks/lost-majority.md' : 'docs/monitoring.md',
      meaning: isLost ? 'Too few members are running to elect a leader, so writes fail. Start the members that are down.'
        : 'Writes fail until a leader is elected. If this persists, check the network between the members.',
    });
  }
  for (const { memberID, alarm } of cluster.alarms) {
    signs.push(alarm === 'CORRUPT' ? {
      level: 'bad', title: `Alarm CORRUPT of ${byAlarm(memberID)}`, docs: 'docs/reliability.md',
      meaning: 'A consistency check found that its data differs from that of the other members.',
    } : {
      level: 'bad', title: `Alarm ${alarm ?? 'NONE'} of ${byAlarm(memberID)}`, docs: 'docs/disk-space.md',
      meaning: 'Its quota is exceeded or its disk is full. The cluster rejects writes until space is freed and the alarm is disarmed.',
    });
  }
  for (const member of members) {
    const name = nameOf(member);
    if (member.status?.errors?.some((error) => error.startsWith('data inconsistency detected'))) {
      signs.push({
        level: 'bad', title: `${name} reports a data inconsistency`, docs: 'docs/reliability.md',
        meaning: 'Members have different data. Start all voters, so that a majority can decide.',
      });
    }
    if (member.state === 'down') {
      signs.push({
        level: 'bad', title: `${name} is down`, docs: 'docs/runbooks/lost-machine.md',
        meaning: `${member.error || 'It does not respond'}. Restart it; if its machine or disk is lost, replace it.`,
      });
    } else if (member.state === 'no_leader' && cluster.state !== 'no_leader') {
      signs.push({
        level: 'bad', title: `${name} has no leader`, docs: 'docs/trouble.md',
        meaning: 'It is running, but does not hear from the leader. Check the network between the members.',
      });
    } else if (member.state === 'not_started') {
      signs.push({
        level: 'warn', title: `${name} has not started`, docs: 'docs/members.md', meaning: 'It was added and has never run. Start it, or remove it.',
      });
    }
  }
  for (const member of members) {
    const { status } = member;
    const used = Number(status?.dbSize ?? 0) / Number(status?.dbSizeQuota ?? Infinity);
    if (used >= QUOTA_NEAR) {
      signs.push({
        level: 'warn', title: `${nameOf(member)} has used ${Math.round(used * 100)} % of its quota`, docs: 'docs/disk-space.md',
        meaning: `At ${size(Number(status?.dbSizeQuota))} the cluster rejects writes. Compact, delete keys, or raise the quota.`,
      });
    }
    const lag = lagOf(member, leader);
    if (lag !== null && lag > LAG_MAX) {
      signs.push({
        level: 'warn', title: `${nameOf(member)} is ${count(lag)} entries behind`, docs: 'docs/tuning.md',
        meaning: 'It has just started, or its disk or network cannot keep up with the write rate.',
      });
    }
  }
  if (new Set(members.flatMap(({ status }) => status?.raftTerm ?? [])).size > 1) {
    signs.push({
      level: 'warn', title: 'Members are in different terms', docs: 'docs/trouble.md',
      meaning: 'An election is in progress. Frequent elections indicate a slow disk or network, or an election timeout that is too short.',
    });
  }
  return signs;
}
