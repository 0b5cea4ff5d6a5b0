import { ApusError } from "./errors.js"

/** @typedef {import("../types/index.js").Sight} Sight */
/** @typedef {import("../types/index.js").Entry} Entry */

/**
 * What has changed of an actor.
 * @typedef {object} Changes
 * @property {any} [actor] as it is described now; null if there is none
 * @property {readonly Entry[]} [entries] of its history, those that are new or different
 * @property {readonly (readonly [number, number])[]} [retained] the sequences that the history still has,
 *   from and to; all if absent
 */

/**
 * What is known once the changes are taken over. Entries that stay as they were are the same objects, and the
 * array is the same if all do.
 * @param {Sight} sight
 * @param {Changes} changes
 * @returns {Sight}
 */
export function merge(sight, { actor = sight.actor, entries, retained }) {
  const known = sight.entries
  const merged = entries || retained ? mergeEntries(known ?? [], entries ?? [], retained) : known
  const isSame = known && merged?.length === known.length
    && merged.every((entry, place) => entry === known[place])
  const common = { isKnown: true, entries: isSame ? known : merged }
  if (!actor?.stateUnreadable) {
    return { ...common, actor: actor ?? undefined, isCurrent: true, error: undefined }
  }
  const error = new ApusError("actor", "state_unreadable",
    "the node's code cannot decode the actor's stored state; see the node's log")
  // A caller with the `read` scope receives the stored state, which it needs for an inspection.
  const state = "state" in actor ? actor.state : sight.actor?.state
  return { ...common, actor: { ...actor, state }, isCurrent: false, error }
}

/** @param {readonly Entry[]} known @param {readonly Entry[]} changed @param {Changes["retained"]} retained */
function mergeEntries(known, changed, retained) {
  const news = [...changed].sort((a, b) => a.sequence - b.sequence)
  const isRetained = retained ? within(retained) : () => true
  /** @type {Entry[]} */
  const merged = []
  let next = 0
  const take = entry => { if (isRetained(entry.sequence)) merged.push(entry) }
  for (const old of known) {
    while (next < news.length && news[next].sequence < old.sequence) take(news[next++])
    let entry = old
    while (next < news.length && news[next].sequence === old.sequence) {
      if (!isEqual(old, news[next])) entry = news[next]
      next++
    }
    take(entry)
  }
  while (next < news.length) take(news[next++])
  return merged
}

/** Each change has a time of its own; but what a branch has left open ends without one. */
const isEqual = (a, b) => a.at === b.at && a.status === b.status && a.attempts === b.attempts
  && a.iteration === b.iteration && a.path === b.path

/** Answers for numbers that only grow. @param {NonNullable<Changes["retained"]>} ranges */
function within(ranges) {
  const sorted = [...ranges].sort((a, b) => a[0] - b[0])
  let place = 0
  return number => {
    while (place < sorted.length && sorted[place][1] < number) place++
    return place < sorted.length && sorted[place][0] <= number
  }
}
