import { summarizeAgents } from "./agent-tree.js"
import { client } from "./node.js"
import { requestPath, typedAddress } from "./route.js"
import { buildTree } from "./tree.js"

/** @typedef {{ isOpen: boolean, status?: string, error?: string }} ChildSummary */
/** @typedef {{ stop: () => void, sight: any, tree?: import("./tree.js").Tree }} OpenedChild */

/** @param {any} error @returns {string} */
const describe = error => error.is?.("actor", "not_found") ? "does not exist" : error.message

/** The child runs of a graph. It observes the opened ones, by the keys of their boxes. */
export class ChildRuns {
  /** Increases whenever the graph needs a new layout. */
  version = 0
  /** @type {Map<string, OpenedChild>} */
  #opened = new Map()
  /** @type {() => void} */
  #changed

  /** @param {() => void} changed */
  constructor(changed) {
    this.#changed = changed
  }

  /** @param {string} key @param {string} address */
  toggle(key, address) {
    const place = typedAddress(address)
    if (this.#opened.has(key)) this.#close(key)
    else if (place) {
      /** @type {OpenedChild} */
      const child = { stop: () => {}, sight: {} }
      this.#opened.set(key, child)
      child.stop = client.actor(place.kind ?? "", place.key ?? []).observe(sight => {
        child.sight = sight
        child.tree = undefined
        this.#invalidate()
      })
    }
    this.#invalidate()
  }

  /** Closes the children whose boxes no longer exist. @param {(key: string) => boolean} exists */
  retain(exists) {
    for (const key of this.#opened.keys()) if (!exists(key)) this.#close(key)
  }

  /** @param {string} key @returns {import("./tree.js").Tree | undefined} */
  treeOf(key) {
    const child = this.#opened.get(key)
    if (!child?.sight.actor?.run) return undefined
    if (!child.tree) {
      child.tree = buildTree(child.sight.actor.run, child.sight.entries ?? [])
      summarizeAgents(child.tree)
    }
    return child.tree
  }

  /**
   * @param {string} key
   * @param {string} address
   * @param {import("./poll.js").Polls} [polls] reads the status of a closed child; absent for a hidden box
   * @returns {ChildSummary}
   */
  summaryOf(key, address, polls) {
    const sight = this.#opened.get(key)?.sight
    if (sight?.actor) return { isOpen: true, status: sight.actor.run?.status }
    const isOpen = sight !== undefined
    if (sight?.error) return { isOpen, error: describe(sight.error) }
    const place = /** @type {any} */ (typedAddress(address))
    const poll = place && polls?.get(requestPath(place), { intervalMs: 3_000, bytesPerSecond: 1_000 })
    return { isOpen, status: poll?.value?.run?.status, error: poll?.error && describe(poll.error) }
  }

  /** @param {string} key */
  #close(key) {
    this.#opened.get(key)?.stop()
    this.#opened.delete(key)
  }

  #invalidate() {
    this.version++
    this.#changed()
  }
}
