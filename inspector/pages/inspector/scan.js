import { format } from "./apus/json.js"
import { ask, follow, readableKinds } from "./node.js"
import { addressOf } from "./route.js"

/** The download rate of one scan after its first pass. */
const bytesPerSecond = 6_000

/**
 * Pages through the actors that match a filter, and repeats that to stay current.
 *
 * The first pass runs at full speed and shows results as they arrive. Later passes are throttled, and replace
 * the results when they finish.
 */
export class Scan {
  /** Descriptions with `kind`, `key` and `run`, in address order. @type {any[]} */
  actors = []
  /**
   * When the oldest data in `actors` was requested; undefined until the first pass has finished.
   * @type {number | undefined}
   */
  asOf
  /** Whether the scan stopped at its limit. */
  hasMore = false
  /** Why the last request failed. @type {Error | undefined} */
  error
  /** @type {{ actors: any[], kinds: string[], after: string, startedAt: number } | undefined} */
  #pass
  #lastBytes = 0
  #filter

  /**
   * @param {object} filter
   * @param {number} filter.limit the most actors to collect
   * @param {string} [filter.kind]
   * @param {string[]} [filter.statuses]
   * @param {string} [filter.older] such as `15m`
   * @param {(actor: any) => boolean} [filter.matches] a condition that the node cannot evaluate
   * @param {() => void} changed
   */
  constructor(filter, changed) {
    this.#filter = filter
    const received = (_, error) => {
      this.error = error
      changed()
    }
    /** Ends the scan. */
    this.stop = follow(() => this.#readPage(), received, () => {
      if (this.error) return { least: 2_000, share: 0.1 }
      if (this.asOf === undefined) return { least: 0, share: 0.5 }
      return { least: Math.max(this.#pass ? 0 : 2_000, 1_000 * this.#lastBytes / bytesPerSecond), share: 0.1 }
    })
  }

  async #readPage() {
    const { limit, kind, statuses = [], older, matches } = this.#filter
    const pass = this.#pass
      ??= { actors: [], kinds: kind ? [kind] : await readableKinds(), after: "", startedAt: Date.now() }
    const pageSize = matches ? 500 : Math.min(500, limit - pass.actors.length)
    const search = new URLSearchParams({ fields: "run", limit: String(pageSize) })
    for (const [name, value] of Object.entries({ kind: pass.kinds[0], older, after: pass.after })) {
      if (value) search.set(name, value)
    }
    for (const status of statuses) search.append("status", status)
    const page = await ask(`actors?${search}`)
    // The constant accounts for HTTP headers.
    this.#lastBytes = (format(page)?.length ?? 0) + 800
    pass.actors = pass.actors.concat(matches ? page.actors.filter(matches) : page.actors)
    pass.after = page.more ? page.next ?? addressOf(page.actors.at(-1)) : ""
    if (!page.more) pass.kinds = pass.kinds.slice(1)
    const isFinished = pass.kinds.length === 0 || pass.actors.length >= limit
    if (isFinished || this.asOf === undefined) this.actors = pass.actors.slice(0, limit)
    if (!isFinished) return
    this.hasMore = pass.kinds.length > 0 || pass.actors.length > limit
    this.asOf = pass.startedAt
    this.#pass = undefined
  }
}
