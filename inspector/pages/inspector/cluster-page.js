import { changes, ownerOf } from "./cluster-changes.js"
import { describe, drawNode, drawPartitions, isWell } from "./cluster-node.js"
import { h } from "./dom.js"
import { ask, client, follow, followHealth } from "./node.js"
import { factList } from "./parts.js"
import { link } from "./route.js"
import { View } from "./view.js"
import { clock, count, several } from "./words.js"

/** How long a partition that has moved is marked. */
const freshFor = 8_000

/** Nodes, partitions and who owns what. Property: `query`, which may name a partition. */
export class ClusterPage extends View {
  query = /** @type {Record<string, string>} */ ({})
  /** @type {any} */
  #sight
  /** Why the node cannot serve, if it cannot. @type {string | undefined} */
  #problem
  #error = /** @type {any} */ (undefined)
  /** What happened while one looked. @type {{ time: number, text: string, isTrouble: boolean }[]} */
  #log = []
  /** When partitions got their owner. @type {Map<number, number>} */
  #moved = new Map()

  begin() {
    document.title = "Cluster"
    this.tick()
    this.tie(followHealth(problem => {
      this.#problem = problem
      this.update()
    }))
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
      && h("p.notice", "The node does not tell it at the moment: ", this.#error.message)
    const problem = this.#problem
      && h("header.head", { class: "failed" }, h("p.lead", h("b", this.#problem)), notice)
    if (!sight) return problem || h("header.head", h("p.lead", "…"), notice)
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
      partitions.filter(({ partition }) => String(partition) === chosen).map(describe),
      h("section.log", h("h2", "What happened while you looked"),
        this.#log.length === 0 && h("p.quiet", "Nothing yet."),
        h("ol", { "aria-live": "polite" }, this.#log.map(({ time, text, isTrouble }) =>
          h("li", { class: isTrouble && "trouble" }, h("time", clock(time, now)), ` ${text}`)))),
    ]
  }

  #head({ cluster, nodes, partitions }, notice) {
    const up = nodes.filter(({ state }) => state === "up").length
    const atRisk = partitions.filter(({ state }) => state === "atRisk").length
    const away = partitions.filter(({ state }) => state !== "ok" && state !== "atRisk").length
    const isWhole = up === nodes.length && atRisk + away === 0
    const all = several(nodes.length, "node")
    const copies = several(cluster.replicationFactor, "copy", "copies")
    return h("header.head", { class: away > 0 ? "failed" : atRisk > 0 && "retrying" },
      h("p.lead", h("b", isWhole ? `All is well with ${all}. ` : `${up} of ${all} up. `),
        away > 0 && `${several(away, "partition has", "partitions have")} no owner: their actors wait. `,
        atRisk > 0 && `${several(atRisk, "partition lacks", "partitions lack")} a copy; their actors go on. `,
        `There are ${several(partitions.length, "partition")}, with ${copies} of each.`),
      notice)
  }

  #alone({ cluster, status }, notice) {
    return [
      h("header.head", h("p.lead", h("b", "This node runs alone. "),
        "To share its actors with others it has to be started as a member of a cluster."),
      h("p.quiet", cluster.message), notice),
      h("div.alone", factList([
        ["up since", clock(status.startedAt, Date.now())],
        ["actors in memory", count(status.actorsAwake)],
        ["partitions", count(status.partitions)],
        ["steps performed", count(status.steps)],
        ["requests answered", count(status.requests)],
      ])),
    ]
  }
}

customElements.define("cluster-page", ClusterPage)
