// All actors of a cluster, as far as they have been looked at: the node tells them in pages, again and again.

import { groupOf, groups } from "./statuses.js"
import { instant } from "./words.js"

/**
 * @typedef {object} Known
 * @property {string} address
 * @property {string} kind
 * @property {string[]} key
 * @property {string} group of its run's status
 * @property {any} [run]
 * @property {number} since
 * @property {number} pass in which it was seen last
 */

const urgency = Object.keys(groups)

export class Census {
  /** By address. @type {Map<string, Known>} */
  #actors = new Map()
  #pass = 1
  /** Whether all were looked at, at least once. */
  isComplete = false
  /** When the last pass has ended. */
  completedAt = 0

  get size() {
    return this.#actors.size
  }

  /** Takes over a page of a list. @param {any[]} actors */
  take(actors) {
    for (const { kind, key, run } of actors) {
      const [address, group] = [addressOf({ kind, key }), groupOf(run?.status)]
      const since = instant(run?.since) ?? 0
      this.#actors.set(address, { address, kind, key, group, run, since, pass: this.#pass })
    }
  }

  /** The list is at its end: who was not in it is gone. @param {number} now */
  end(now) {
    for (const [address, actor] of this.#actors) if (actor.pass !== this.#pass) this.#actors.delete(address)
    this.#pass++
    this.isComplete = true
    this.completedAt = now
  }

  /** How many there are of each kind in each group. @returns {Map<string, Record<string, number>>} */
  counts() {
    /** @type {Map<string, Record<string, number>>} */
    const counts = new Map()
    for (const { kind, group } of this.#actors.values()) {
      let row = counts.get(kind)
      if (!row) counts.set(kind, row = {})
      row[group] = (row[group] ?? 0) + 1
    }
    return new Map([...counts].sort(([a], [b]) => a < b ? -1 : 1))
  }

  /**
   * Those that fit, the most urgent first, and of these the latest.
   * @param {{ kind?: string, group?: string, key?: string }} filter `key`: a part of the address
   */
  select(filter) {
    return [...this.#actors.values()].filter(actor => isNamed(actor, filter)).sort((a, b) =>
      urgency.indexOf(a.group) - urgency.indexOf(b.group) || b.since - a.since
        || (a.address < b.address ? -1 : 1))
  }
}

/** @param {{ kind: string, key: readonly string[] }} actor */
export const addressOf = ({ kind, key }) => [kind, ...key.map(encodeURIComponent)].join("/")

/** Whether a filter names an actor. @param {{ kind: string, key: readonly string[], group: string }} actor */
export function isNamed(actor, { kind = "", group = "", key = "" }) {
  const part = key.trim().toLowerCase()
  return (!kind || actor.kind === kind) && (!group || actor.group === group)
    && (!part || `${actor.kind}/${actor.key.join("/")}`.toLowerCase().includes(part))
}
