// Reads a node's Prometheus metrics.

/**
 * @typedef {object} Sample
 * @property {number} time milliseconds since 1970
 * @property {Record<string, number>} totals each metric, summed over its labels
 * @property {Record<string, Record<string, number>>} buckets cumulative counts by histogram and upper bound
 */

/** The other operations wait for a run or a stream, so their duration is not a latency. */
const promptOperations = ["action", "send", "create", "read"]

/** @param {string} text the response of `/metrics` @param {number} time @returns {Sample} */
export function parseMetrics(text, time) {
  /** @type {Sample} */
  const sample = { time, totals: {}, buckets: {} }
  for (const [, name, labels = "", number] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
    const [, bound] = labels.match(/\ble="(.*?)"/) ?? []
    if (bound === undefined) {
      sample.totals[name] = (sample.totals[name] ?? 0) + Number(number)
    } else if (promptOperations.includes(labels.match(/\boperation="(.*?)"/)?.[1] ?? "action")) {
      const buckets = sample.buckets[name.replace(/_bucket$/, "")] ??= {}
      const limit = bound === "+Inf" ? Infinity : Number(bound)
      buckets[limit] = (buckets[limit] ?? 0) + Number(number)
    }
  }
  return sample
}

/**
 * The increase of a counter per second, between consecutive samples.
 * @param {Sample[]} samples
 * @param {string} name
 * @returns {(number | undefined)[]} undefined where the node restarted
 */
export function rates(samples, name) {
  return samples.slice(1).map((sample, index) => {
    const before = samples[index]
    const increase = sample.totals[name] - before.totals[name]
    return increase >= 0 && sample.time > before.time ? 1_000 * increase / (sample.time - before.time)
      : undefined
  })
}

/**
 * The upper bound of the bucket that contains a quantile of the observations between consecutive samples.
 * @param {Sample[]} samples
 * @param {string} name of a histogram
 * @param {number} quantile from 0 to 1
 * @returns {(number | undefined)[]} undefined where the node restarted or observed nothing
 */
export function quantiles(samples, name, quantile) {
  return samples.slice(1).map((sample, index) => {
    const increases = Object.entries(sample.buckets[name] ?? {})
      .map(([bound, count]) => [Number(bound), count - (samples[index].buckets[name]?.[bound] ?? 0)])
      .sort(([a], [b]) => a - b)
    const total = increases.at(-1)?.[1] ?? 0
    if (total <= 0 || increases.some(([, count]) => count < 0)) return undefined
    return increases.find(([, count]) => count >= quantile * total)?.[0]
  })
}

/** The lengths of the charts' time axis, which grows with the history. */
export const windowsMs = [120_000, 300_000, 900_000]

/**
 * Appends a sample to the history, and drops the samples that the longest time axis cannot show.
 * @param {Sample[]} samples
 * @param {Sample} sample
 * @param {string[]} names the metrics to keep
 * @returns {Sample[]}
 */
export function appendSample(samples, { time, totals, buckets }, names) {
  const select = metrics => Object.fromEntries(names.map(name => [name, metrics[name]]))
  const recent = samples.filter(sample => sample.time < time && time - sample.time <= Math.max(...windowsMs))
  return [...recent, { time, totals: select(totals), buckets: select(buckets) }]
}

/** The options for polling `/metrics`. */
export const metricsPolling = {
  intervalMs: 3_000, bytesPerSecond: 6_000,
  read: (/** @type {string} */ text) => parseMetrics(text, Date.now()),
}
