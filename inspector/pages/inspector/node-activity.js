import { h } from "./dom.js"
import { parseMetrics, rates } from "./metrics.js"
import { askText, follow } from "./node.js"
import { link } from "./route.js"
import { groups } from "./statuses.js"
import { View } from "./view.js"
import { count, duration } from "./words.js"

const intervalMs = 3_000
const pointsMax = 40

/** @param {number} rate */
const perSecond = rate => `${rate.toLocaleString("en-US", { maximumFractionDigits: rate < 10 ? 1 : 0 })}/s`

const charts = [
  { title: "Step attempts", name: "apus_step_attempts_total", color: "running", label: perSecond },
  { title: "Failed attempts", name: "apus_step_failures_total", color: "failed", label: perSecond },
  {
    title: "Commit latency", name: "apus_commit_seconds_total", per: "apus_commits_total", color: "waiting",
    label: seconds => seconds < 0.01 ? `${(seconds * 1_000).toFixed(1)} ms` : duration(seconds * 1_000),
  },
]

/**
 * Charts and run counts from the metrics of the node that serves the page. Empty if the token may not read
 * them.
 */
export class NodeActivity extends View {
  /** @type {import("./metrics.js").Sample[]} */
  #samples = []

  begin() {
    this.tie(follow(() => askText("metrics"), text => {
      const now = Date.now()
      // The charts have no time axis, so they restart after a gap.
      const recent = now - (this.#samples.at(-1)?.time ?? 0) < 4 * intervalMs ? this.#samples : []
      this.#samples = text === undefined ? [] : [...recent.slice(-pointsMax), parseMetrics(text, now)]
      this.update()
    }, () => ({ least: this.#samples.length === 1 ? 1_000 : intervalMs, share: 0.1 })))
  }

  render() {
    const latest = this.#samples.at(-1)
    if (!latest) return undefined
    const isMember = "apus_partitions_owned" in latest.totals
    return h("section.card", { "aria-labelledby": "activity" },
      h("h2", { id: "activity" }, "Activity", isMember && h("small", " of this node's partitions only")),
      h("div.activity",
        h("div.charts", charts.map(chart => this.#chart(chart))),
        h("ul.kinds", [...latest.runs].sort(([a], [b]) => a < b ? -1 : 1).map(kindRow))))
  }

  /** @param {(typeof charts)[number]} chart */
  #chart({ title, name, per, color, label }) {
    const values = rates(this.#samples, name, per)
    const peak = Math.max(...values.map(value => value ?? 0), 0)
    const current = values.at(-1)
    return h("figure.chart", { class: color },
      h("figcaption", h("small", title), h("b", current === undefined ? "–" : label(current))),
      h("svg", {
        viewBox: `0 0 ${pointsMax} 10`, preserveAspectRatio: "none", role: "img",
        "aria-label": `${title} since the page opened, peak ${label(peak)}`,
      }, values.map((value, index) => {
        const height = value ? Math.max(0.3, 10 * value / peak) : 0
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
    h("span.counts", present.map(group => group === "running"
      ? h("span.running", { key: group }, `${count(counts[group])} active`)
      : h("a", { key: group, class: group, href: link({ query: { kind, group } }) },
        `${count(counts[group])} ${groups[group].title}`))))
}

customElements.define("node-activity", NodeActivity)
