// What has happened in a cluster between two looks at it, in words.

import { several } from "./words.js"

/** @typedef {{ nodes: any[], partitions: any[] }} Sight */

/**
 * @param {Sight | undefined} before
 * @param {Sight} after
 * @returns {{ text: string, isTrouble: boolean }[]}
 */
export function changes(before, after) {
  if (!before) return []
  const told = []
  const tell = (text, isTrouble = false) => told.push({ text, isTrouble })
  const known = new Map(before.nodes.map(node => [node.node, node]))
  for (const node of after.nodes) {
    const old = known.get(node.node)
    known.delete(node.node)
    const name = `Node ${node.node}`
    if (!old) tell(`${name} has joined.`)
    else if (old.state !== node.state) tell(`${name} is ${node.state}.`, node.state === "down")
    else if (old.gossip !== node.gossip && old.gossip !== "self" && node.gossip !== "self") {
      tell(node.gossip === "alive" ? `${name} is reachable again.` : `${name} is ${node.gossip}.`,
        node.gossip !== "alive")
    }
    if (old && !old.draining && node.draining) tell(`${name} is draining.`)
    if (old && !old.slow && node.slow) tell(`${name} is slow.`, true)
    if (old?.slow && !node.slow && node.state === "up") tell(`${name} is no longer slow.`)
  }
  for (const id of known.keys()) tell(`Node ${id} has left.`)

  /** How many partitions have gone from one node to another. @type {Map<string, number>} */
  const moves = new Map()
  const owners = new Map(before.partitions.map(partition => [partition.partition, partition]))
  let [lost, atRisk] = [0, 0]
  for (const partition of after.partitions) {
    const old = owners.get(partition.partition)
    if (!old) continue
    if (ownerOf(partition) !== ownerOf(old) && ownerOf(partition)) {
      const way = `${ownerOf(old) ? `from node ${ownerOf(old)} ` : ""}to node ${ownerOf(partition)}`
      moves.set(way, (moves.get(way) ?? 0) + 1)
    }
    if (ownerOf(old) && !ownerOf(partition)) lost++
    if (old.state === "ok" && partition.state === "atRisk") atRisk++
  }
  const have = several(lost, "partition has", "partitions have")
  if (lost > 0) tell(`${have} no owner.`, true)
  for (const [way, number] of moves) tell(`${several(number, "partition")} moved ${way}.`)
  if (atRisk > 0) tell(`${several(atRisk, "partition is", "partitions are")} missing a replica.`, true)
  const isWhole = sight => sight.partitions.every(({ state }) => state === "ok")
  if (!isWhole(before) && isWhole(after)) tell("All partitions have an owner and all replicas.")
  return told
}

/** @param {any} partition */
export const ownerOf = partition => partition.owner || 0
