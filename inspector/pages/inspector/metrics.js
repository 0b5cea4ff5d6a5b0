// Reads a node's Prometheus metrics.

/**
 * @typedef {object} Sample
 * @property {number} time milliseconds since 1970
 * @property {Record<string, number>} totals each metric, summed over its labels
 * @property {Record<string, Map<number, number>>} buckets each histogram's cumulative counts by upper bound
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
      const buckets = sample.buckets[name.replace(/_bucket$/, "")] ??= new Map()
      const limit = bound === "+Inf" ? Infinity : Number(bound)
      buckets.set(limit, (buckets.get(limit) ?? 0) + Number(number))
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
    const increases = [...sample.buckets[name] ?? []].sort(([a], [b]) => a - b)
      .map(([bound, count]) => [bound, count - (samples[index].buckets[name]?.get(bound) ?? 0)])
    const total = increases.at(-1)?.[1] ?? 0
    if (total <= 0 || increases.some(([, count]) => count < 0)) return undefined
    return increases.find(([, count]) => count >= quantile * total)?.[0]
  })
}

/** The options for polling `/metrics`. */
export const metricsPolling = {
  intervalMs: 3_000, bytesPerSecond: 6_000,
  read: (/** @type {string} */ text) => parseMetrics(text, Date.now()),
}
