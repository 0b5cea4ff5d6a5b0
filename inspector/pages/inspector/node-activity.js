import { h } from "./dom.js"
import { metricsPolling, quantiles, rates } from "./metrics.js"
import { link } from "./route.js"
import { groupOf, groups } from "./statuses.js"
import { View } from "./view.js"
import { count, duration } from "./words.js"

const pointsMax = 40
/** The charts have no time axis, so they restart after a gap of this length. */
const gapMs = 60_000

/** @param {number} rate */
const perSecond = rate => `${rate.toLocaleString("en-US", { maximumFractionDigits: rate < 10 ? 1 : 0 })}/s`
/** @param {number} seconds the bound of a histogram's bucket */
const atMost = seconds => seconds === Infinity ? "minutes"
  : `≤ ${seconds < 0.01 ? `${Number((seconds * 1_000).toFixed(2))} ms` : duration(seconds * 1_000)}`

/** @param {string} title @param {string} name @param {string} color */
const rate = (title, name, color) =>
  ({ title, color, label: perSecond, read: samples => rates(samples, name) })
/** @param {string} title @param {string} name */
const latency = (title, name) =>
  ({ title, color: "waiting", label: atMost, read: samples => quantiles(samples, name, 0.95) })

const charts = [
  rate("Requests", "apus_requests_total", "running"),
  rate("Step attempts", "apus_step_attempts_total", "running"),
  rate("Failed attempts", "apus_step_failures_total", "failed"),
  latency("Request latency, p95", "apus_request_duration_seconds"),
  latency("Step duration, p95", "apus_step_duration_seconds"),
  latency("Commit latency, p95", "apus_commit_duration_seconds"),
]

/**
 * Charts from the metrics of the node that serves the page, if the token may read them, and the runs of each
 * kind. Property: `census`, the count of actors by kind and status.
 */
export class NodeActivity extends View {
  /** @type {{ values: { kind: string, status: string }, count: number }[] | undefined} */
  census
  /** @type {import("./metrics.js").Sample[]} */
  #samples = []

  render() {
    const { value, error } = this.polls.get("metrics", metricsPolling)
    const last = this.#samples.at(-1)
    if (value && value !== last) {
      this.#samples = [...last && value.time - last.time < gapMs ? this.#samples.slice(-pointsMax) : [],
        value]
    }
    const hasCharts = value && !error
    if (!hasCharts && !this.census?.length) return undefined
    const isMember = hasCharts && "apus_partitions_owned" in value.totals
    return h("section.card", { "aria-labelledby": "activity" },
      h("h2", { id: "activity" }, "Activity", isMember && h("small", " The charts show this node only.")),
      h("div.activity",
        hasCharts && h("div.charts", charts.map(chart => this.#chart(chart))),
        h("ul.kinds", this.#kinds().map(kindRow))))
  }

  /** @returns {[string, Record<string, number>][]} each kind with its counts by status group */
  #kinds() {
    const kinds = new Map()
    for (const { values: { kind, status }, count } of this.census ?? []) {
      const counts = kinds.get(kind) ?? {}
      kinds.set(kind, { ...counts, [groupOf(status)]: (counts[groupOf(status)] ?? 0) + count })
    }
    return [...kinds].sort(([a], [b]) => a < b ? -1 : 1)
  }

  /** @param {(typeof charts)[number]} chart */
  #chart({ title, color, label, read }) {
    const values = read(this.#samples)
    const peak = Math.max(...values.map(value => Number.isFinite(value) ? value ?? 0 : 0), 0)
    const current = values.at(-1)
    return h("figure.chart", { class: color },
      h("figcaption", h("small", title), h("b", current === undefined ? "–" : label(current))),
      h("svg", {
        viewBox: `0 0 ${pointsMax} 10`, preserveAspectRatio: "none", role: "img",
        "aria-label": `${title} since the page opened, peak ${label(peak)}`,
      }, values.map((value, index) => {
        const height = value ? Math.min(10, Math.max(0.3, 10 * value / peak)) : 0
        return h("rect", { x: pointsMax - values.length + index, y: 10 - height, width: 0.8, height })
      })))
  }
}

/** @param {[string, Record<string, number>]} entry a kind and its run counts */
function kindRow([kind, counts]) {
  const total = Object.values(counts).reduce((a, b) => a + b, 0)
  const present = Object.keys(groups).filter(group => counts[group])
  return h("li", { key: kind },
    h("a.kind", { href: link({ query: { kind } }) }, kind),
    h("span.share", { "aria-hidden": "true" }, present.map(group =>
      h("span", { key: group, class: group, style: { "flex-grow": String(counts[group] / total) } }))),
    h("span.counts",
      present.map(group => h("a", { key: group, class: group, href: link({ query: { kind, group } }) },
      `${count(counts[group])} ${groups[group].title}`))))
}

customElements.define("node-activity", NodeActivity)
