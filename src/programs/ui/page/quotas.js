/** The quotas of key prefixes, as `etcdctl quota list` shows them. Only etcd.c has them. */
import { call } from './api.js';
import { fromBase64 } from './bytes.js';
import { h, table } from './dom.js';
import { link } from './route.js';
import { count, keyNodes, keyText, size } from './show.js';

/** @typedef {{key: string, value?: string, used_bytes?: string, used_keys?: string, stored_bytes?: string, share_bytes?: string}} RuleStatus */
/** @typedef {{prefix: import('./bytes.js').Bytes, fill: number, usage: string[], effect: string}} Quota `fill` is 1 at its nearest bound */

/** The stored format is that of src/state/rule.h. */
const QUOTA_PREFIX = '__etcdc_rules/quota/';
/** The threshold of the alert EtcdTenantQuotaNear. */
const NEARLY_FULL = 0.9;
const NAMED_MAX = 3;

/** @param {RuleStatus} rule @returns {Quota} */
function toQuota(rule) {
  /** @type {{max_bytes?: number, max_keys?: number, report_only?: boolean}} */
  const { max_bytes: bytesMax = Infinity, max_keys: keysMax = Infinity, report_only: isReportOnly } = JSON.parse(fromBase64(rule.value));
  const [bytes, keys, stored, share] = [rule.used_bytes, rule.used_keys, rule.stored_bytes, rule.share_bytes].map((field) => Number(field ?? 0));
  const bounds = [
    { used: bytes, max: bytesMax, format: size }, { used: keys, max: keysMax, format: count }, { used: stored, max: share || Infinity, format: size }];
  const effects = [keys >= keysMax && 'Writes of new keys fail.',
    bytesMax < Infinity && `Writes that add ${bytes < bytesMax ? `more than ${size(bytesMax - bytes)}` : 'bytes'} fail.`,
    stored > share && 'Writes can fail until the history is compacted.'];
  return {
    prefix: fromBase64(rule.key).slice(QUOTA_PREFIX.length),
    fill: isReportOnly ? 0 : Math.max(...bounds.map(({ used, max }) => max > 0 ? used / max : 1)),
    usage: bounds.map(({ used, max, format }) => max < Infinity ? `${format(used)} of ${format(max)}` : 'no limit'),
    effect: isReportOnly ? 'Report only: no write fails.' : effects.filter(Boolean).join(' '),
  };
}

/** @param {AbortSignal} [signal] @returns {Promise<Quota[]>} those that the user may see, the fullest first */
export async function readQuotas(signal) {
  /** @type {{rules?: RuleStatus[]}} */
  const { rules = [] } = await call('rules/list', { accepts_own: true }, signal);
  return rules.filter(({ key }) => fromBase64(key).startsWith(QUOTA_PREFIX)).map(toQuota).sort((a, b) => b.fill - a.fill);
}

/** @returns {Promise<string>} a clause that continues the evidence of a finding */
export function nameFullest() {
  return readQuotas().then((quotas) => quotas.length === 0 ? '; the user may see no quota' : `; the fullest quotas that the user may see: ${
    quotas.slice(0, NAMED_MAX).map(({ prefix, fill }) => `${keyText(prefix) || 'all keys'} (${Math.round(100 * fill)} %)`).join(', ')}`,
  (error) => `; the quotas cannot be read: ${error.message}`);
}

/** @param {Quota[]} quotas @returns {HTMLElement} */
export function quotaTable(quotas) {
  return table(['Quota of', 'Bytes', 'Keys', 'With history', 'Effect'], quotas.map(({ prefix, fill, usage, effect }) => [
    h('a', { href: link('space', prefix) }, prefix === '' ? 'all keys' : h('code', {}, keyNodes(prefix))), ...usage,
    h('span', { class: fill >= NEARLY_FULL ? 'bad' : 'quiet' }, effect)]), 'quotas');
}
