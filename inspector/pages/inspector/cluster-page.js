import { changes, ownerOf } from "./cluster-changes.js"
import { describe, drawNode, drawPartitions, isWell, partitionLegend } from "./cluster-node.js"
import { h } from "./dom.js"
import { ask, client, follow } from "./node.js"
import { factList } from "./parts.js"
import { link } from "./route.js"
import { View } from "./view.js"
import { clock, count, several } from "./words.js"

/** How long a partition that has moved is marked. */
const freshFor = 8_000

const title = h("h1", "Cluster")

/** Nodes, partitions and who owns what. Property: `query`, which may name a partition. */
export class ClusterPage extends View {
  query = /** @type {Record<string, string>} */ ({})
  /** @type {any} */
  #sight
  /** Why the node cannot serve, if it cannot. @type {string | undefined} */
  outage
  #error = /** @type {any} */ (undefined)
  /** What happened while one looked. @type {{ time: number, text: string, isTrouble: boolean }[]} */
  #log = []
  /** When partitions got their owner. @type {Map<number, number>} */
  #moved = new Map()

  begin() {
    document.title = "Cluster"
    this.tick()
    this.tie(follow(async () => {
      const cluster = await ask("cluster")
      if (!cluster.member) return { cluster, status: await ask("status") }
      const [{ nodes }, { partitions }] = await Promise.all([ask("cluster/nodes"), ask("cluster/partitions")])
      return { cluster, nodes, partitions }
    }, (sight, error) => this.#took(sight, error), () => ({ least: 1_000, share: 0.1 })))
  }

  #took(sight, error) {
    this.#error = error
    const now = Date.now()
    if (sight?.nodes) {
      const before = this.#sight?.nodes && this.#sight
      const news = changes(before, sight).map(change => ({ time: now, ...change }))
      this.#log = [...news.reverse(), ...this.#log].slice(0, 200)
      const owners = new Map(before?.partitions.map(partition => [partition.partition, ownerOf(partition)]))
      for (const partition of sight.partitions) {
        const old = owners.get(partition.partition)
        if (old !== undefined && old !== ownerOf(partition)) this.#moved.set(partition.partition, now)
      }
    }
    if (sight) this.#sight = sight
    this.update()
  }

  render() {
    const sight = this.#sight
    const notice = this.#error && client.online
      && h("p.notice", "This page is not updating: ", this.#error.message)
    const problem = this.outage
      && h("header.head", { class: "failed" }, title, h("p.status", this.outage), notice)
    const absence = this.#error ? `Cannot show the cluster: ${this.#error.message}` : "Loading…"
    if (!sight) return problem || h("header.head", title, h("p.status", absence))
    if (!sight.nodes) return problem || this.#alone(sight, notice)
    const { nodes, partitions } = sight
    const now = Date.now()
    const chosen = this.query.partition
    const choose = id => location.replace(link({ page: "cluster", query: { partition: id } }))
    const isFresh = id => now - (this.#moved.get(id) ?? 0) < freshFor
    return [
      problem || this.#head(sight, notice),
      h("ul.nodes", nodes.map(node => h("li.member", { key: node.node, class: !isWell(node) && "lost" },
        drawNode(node, node.node === sight.cluster.node, now),
        drawPartitions(node.node, partitions, { chosen, choose, isFresh })))),
      partitionLegend(),
      partitions.filter(({ partition }) => String(partition) === chosen).map(describe),
      h("section.card.log", h("h2", "Events since you opened this page"),
        this.#log.length === 0 && h("p.quiet", "None yet."),
        h("ol", { "aria-live": "polite" }, this.#log.map(({ time, text, isTrouble }) =>
          h("li", { class: isTrouble && "trouble" }, h("time", clock(time, now)), ` ${text}`)))),
    ]
  }

  #head({ cluster, nodes, partitions }, notice) {
    const up = nodes.filter(isWell).length
    const atRisk = partitions.filter(({ state }) => state === "atRisk").length
    const away = partitions.filter(({ state }) => state === "unowned" || state === "offline").length
    const isHealthy = up === nodes.length && atRisk + away === 0
    const all = several(nodes.length, "node")
    const isStale = this.#error || cluster.isOutdated
    const headline = isStale ? "The cluster's status may be out of date."
      : isHealthy ? `All is well with ${all}.` : `${up} of ${all} up and reachable.`
    return h("header.head", { class: away > 0 ? "failed" : isHealthy && !isStale ? "ended" : "retrying" },
      title,
      h("p.status", headline, " ", away > 0
        && `${several(away, "partition has", "partitions have")} no owner, so their actors are unavailable. `,
        atRisk > 0 && `${several(atRisk, "partition is", "partitions are")} missing a replica. `,
        `${several(partitions.length, "partition")}, replication factor ${cluster.replicationFactor}.`),
      notice)
  }

  #alone({ cluster, status }, notice) {
    return [
      h("header.head", title, h("p.status", "This is a single node."), notice),
      h("section.card.alone", h("p.quiet", cluster.message), factList([
        ["Started", clock(status.startedAt, Date.now())],
        ["Actors in memory", count(status.actorsAwake)],
        ["Partitions", count(status.partitions)],
        ["Steps", count(status.steps)],
        ["Requests", count(status.requests)],
      ])),
    ]
  }
}

customElements.define("cluster-page", ClusterPage)
