/** Parses the Prometheus text format, and computes rates and quantiles between two samples. */

/** @typedef {Map<string, number>} Buckets counts up to each bound, by the label `le` */
/** @typedef {{time: number, values: Map<string, number>, buckets: Map<string, Buckets>}} Sample `time` in seconds */

const LINE = /^([a-z_:][\w:]*)(?:\{(.*)\})? (\S+)/i;
const BOUND = /(?:^|,)le="([^"]*)"/;

/**
 * @param {string} text
 * @param {Set<string>} wanted names of series; those of histograms without `_bucket`
 * @param {number} time
 * @returns {Sample} series of one name are added up
 */
export function parseMetrics(text, wanted, time) {
  /** @type {Sample} */
  const sample = { time, values: new Map(), buckets: new Map() };
  for (const line of text.split('\n')) {
    const [, name, labels = '', value] = LINE.exec(line) ?? [];
    const base = name?.replace(/_bucket$/, '');
    if (!base || !wanted.has(base)) {
      continue;
    }
    const bound = BOUND.exec(labels)?.[1];
    if (bound === undefined) {
      sample.values.set(name, (sample.values.get(name) ?? 0) + Number(value));
    } else {
      const buckets = sample.buckets.get(base) ?? new Map();
      buckets.set(bound, (buckets.get(bound) ?? 0) + Number(value));
      sample.buckets.set(base, buckets);
    }
  }
  return sample;
}

/** @param {Sample} before @param {Sample} after @param {string[]} names @returns {number | null} per second; null if the counters are absent or were reset */
export function rate(before, after, names) {
  const known = names.filter((name) => after.values.has(name));
  const grown = known.reduce((sum, name) => sum + (after.values.get(name) ?? 0) - (before.values.get(name) ?? 0), 0);
  // A counter decreases when its member restarts.
  return known.length === 0 || grown < 0 ? null : grown / (after.time - before.time);
}

/** @param {Sample} before @param {Sample} after @param {string} name @param {number} part such as 0.99 @returns {number | null} null without observations */
export function quantile(before, after, name, part) {
  const old = before.buckets.get(name);
  const grown = [...after.buckets.get(name) ?? []]
    .map(([bound, value]) => ({ bound: bound === '+Inf' ? Infinity : Number(bound), value: value - (old?.get(bound) ?? 0) }))
    .sort((a, b) => a.bound - b.bound);
  const total = grown.at(-1)?.value ?? 0;
  if (total <= 0) {
    return null;
  }
  const rank = total * part;
  const i = grown.findIndex(({ value }) => value >= rank);
  const lower = i > 0 ? grown[i - 1] : { bound: 0, value: 0 };
  if (grown[i].bound === Infinity) {
    return lower.bound;
  }
  // Within a bucket observations count as evenly spread, as in Prometheus' histogram_quantile().
  return lower.bound + (grown[i].bound - lower.bound) * (rank - lower.value) / (grown[i].value - lower.value);
}
