/** Facts about the members of a cluster. Whether it is healthy is decided in src/programs/diagnosis. */

/** @typedef {import('./api.js').Member} Member */
/** @typedef {import('./api.js').Members} Members */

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

/** The CSS class of a finding's severity, or of the cluster's status. */
export const LEVELS = { healthy: 'good', info: 'quiet', warning: 'warn', critical: 'bad' };

/** @param {import('./api.js').Finding} finding @returns {string} */
export function titleOf({ member, summary }) {
  return member === '' ? summary : `${member}: ${summary}`;
}
