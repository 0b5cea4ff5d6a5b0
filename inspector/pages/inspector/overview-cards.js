// The home page's summaries of the runs and the cluster.

import { h } from "./dom.js"
import { link } from "./route.js"
import { groupOf, groups } from "./statuses.js"
import { count, several } from "./words.js"

/** @typedef {{ values: { kind: string, status: string }, count: number }[]} Census */

/** The number of runs in each group of statuses. @param {Census | undefined} census */
export function statusTiles(census) {
  const tiles = Object.entries(groups).map(([group, { title, statuses }]) => {
    const members = census?.filter(({ values }) => groupOf(values.status) === group)
    const total = members?.reduce((sum, member) => sum + member.count, 0)
    const meaning = group === "ended" ? "completed, or without a workflow" : statuses.join(", ")
    return h("li", { key: group, class: total ? group : "zero" },
      h("a", { href: link({ query: { group } }), title: meaning },
        h("span", title), h("b", total === undefined ? "–" : count(total))))
  })
  return h("ul.card.tiles", { key: "tiles", "aria-label": "Runs by status" }, tiles)
}

export const closedRunsPath = "actors/count?status=failed&failing=false"

/** Explains why the tiles count more failed runs than the problems do. @param {number} [number] */
export const closedRunsNote = (number = 0) => number > 0 && h("p.quiet.closed-runs", { key: "closed" },
  h("a", { href: link({ query: { group: "failed", failing: "false" } }) }, several(number, "failed run")),
  ` ${number === 1 ? "is" : "are"} not listed as a problem, because an operator or a parent run has closed`
  + ` ${number === 1 ? "it" : "them"}.`)

/**
 * @param {any} response that of `GET /cluster`. Without the `cluster` scope, a member reports no facts.
 * @param {string | undefined} outage why the node cannot serve requests
 */
export function clusterCard(response, outage) {
  const cluster = response?.member && response.nodes === undefined ? undefined : response
  if (!cluster && !outage) return undefined
  const [color, health] = healthOf(cluster, outage)
  const facts = !cluster?.member ? [["Nodes", "Single node"]] : [
    ["Nodes", describeNodes(cluster)],
    ["Partitions", count(cluster.partitions)],
    ["Replication factor", count(cluster.replicationFactor)],
  ]
  return h("section.card.health", { key: "health", "aria-labelledby": "health" },
    h("div.heading", h("h2", { id: "health" }, h("a", { href: "#/cluster" }, "Cluster")),
      h("span.badge", { class: color }, health)),
    cluster && h("dl", facts.map(([name, value]) => [h("dt", name), h("dd", value)])))
}

/** A node without a majority does not know how many nodes are up. @param {any} cluster @returns {string} */
function describeNodes({ nodes, nodesUp }) {
  if (nodesUp === undefined) return `${count(nodes)}, state unknown`
  return `${count(nodesUp)} of ${count(nodes)} up`
}

/** @param {any} cluster @returns {number} the partitions whose actors are unavailable */
const unavailablePartitions = cluster =>
  (cluster?.partitionsWithoutOwner ?? 0) + (cluster?.partitionsOffline ?? 0)

/** @param {any} cluster @param {string | undefined} outage @returns {[string, string]} a color and a word */
function healthOf(cluster, outage) {
  if (outage || unavailablePartitions(cluster) > 0) return ["failed", "Unavailable"]
  if (cluster.isOutdated) return ["retrying", "Unknown"]
  if (cluster.nodesUp < cluster.nodes || cluster.partitionsAtRisk > 0) return ["retrying", "Degraded"]
  return cluster.hold ? ["retrying", "On hold"] : ["ended", "Healthy"]
}

