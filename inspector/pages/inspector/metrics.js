// Reads a node's Prometheus metrics.

import { groupOf } from "./statuses.js"

/**
 * @typedef {object} Sample
 * @property {number} time milliseconds since 1970
 * @property {Record<string, number>} totals each metric, summed over its labels
 * @property {Map<string, Record<string, number>>} runs the number of runs by kind and status group
 */

/** @param {string} text the response of `/metrics` @param {number} time @returns {Sample} */
export function parseMetrics(text, time) {
  /** @type {Sample} */
  const sample = { time, totals: {}, runs: new Map() }
  for (const [, name, labels = "", number] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
    const value = Number(number)
    sample.totals[name] = (sample.totals[name] ?? 0) + value
    if (name !== "apus_runs" || value === 0) continue
    const [, kind = ""] = labels.match(/\bkind="(.*?)"/) ?? []
    // The node can count an active run under an earlier status, so active statuses are not told apart.
    const exact = groupOf(labels.match(/\bstatus="(.*?)"/)?.[1])
    const group = ["waiting", "retrying"].includes(exact) ? "running" : exact
    const counts = sample.runs.get(kind) ?? {}
    sample.runs.set(kind, { ...counts, [group]: (counts[group] ?? 0) + value })
  }
  return sample
}

/**
 * The increase of a counter between consecutive samples, per second or per increase of another counter.
 * @param {Sample[]} samples
 * @param {string} name
 * @param {string} [per]
 * @returns {(number | undefined)[]} undefined where the node restarted or the divisor did not change
 */
export function rates(samples, name, per) {
  return samples.slice(1).map((sample, index) => {
    const before = samples[index]
    const increase = sample.totals[name] - before.totals[name]
    const divisor = per ? sample.totals[per] - before.totals[per] : (sample.time - before.time) / 1_000
    return increase >= 0 && divisor > 0 ? increase / divisor : undefined
  })
}
