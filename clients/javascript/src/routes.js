import { sipHash } from "./siphash.js"

/**
 * The map of a cluster as a node tells it (docs/reference/protocol.md, "Where actors live").
 * @typedef {object} MapDocument
 * @property {string} cluster
 * @property {number} node who tells it
 * @property {number} version
 * @property {number} partitions
 * @property {[string, string]} seed
 * @property {[number, string][]} nodes
 * @property {[number, number, number, number][]} entries partition, epoch, revision, owner
 */

/**
 * @param {any} document
 * @returns {MapDocument}
 * @throws {TypeError} for what is no map
 */
export function readMap(document) {
  const isNumber = value => Number.isSafeInteger(value) && value >= 0
  const { cluster, node, version, partitions, seed, nodes, entries } = document ?? {}
  const isMap = typeof cluster === "string" && [node, version, partitions].every(isNumber)
    && partitions >= 1 && partitions <= 65536 && (partitions & (partitions - 1)) === 0
    && Array.isArray(seed) && seed.length === 2 && seed.every(word => /^[0-9a-f]{16}$/i.test(word))
    && Array.isArray(nodes) && nodes.every(row => isNumber(row?.[0]) && typeof row[1] === "string")
    && Array.isArray(entries)
    && entries.every(row => Array.isArray(row) && row.length >= 4 && row.every(isNumber))
    && entries.every(row => row[0] < partitions)
  if (!isMap) throw new TypeError("the node did not return a partition map")
  return document
}

/** Where actors live, as far as the client knows. */
export class Routes {
  /** Of the cluster's map; everything up to it is known. */
  version = 0
  /** Where each node says that clients reach it. @type {Map<number, string>} */
  addresses = new Map()
  /** By partition. @type {{ epoch: number, revision: number, owner: number }[]} */
  #entries
  /** @type {[bigint, bigint]} */
  #seed
  /** Of the addresses that were asked for. @type {WeakMap<import("./address.js").Address, number>} */
  #partitions = new WeakMap()

  /** @param {MapDocument} map */
  constructor(map) {
    this.cluster = map.cluster
    this.partitions = map.partitions
    this.#seed = [BigInt(`0x${map.seed[0]}`), BigInt(`0x${map.seed[1]}`)]
    this.#entries = Array.from({ length: map.partitions }, () => ({ epoch: 0, revision: 0, owner: 0 }))
    this.take(map)
  }

  /** Whether a map is one of the same cluster. @param {MapDocument} map */
  fits(map) {
    return map.cluster === this.cluster && map.partitions === this.partitions
  }

  /** Takes over what a node tells, as far as it is news. @param {MapDocument} map */
  take(map) {
    for (const [partition, epoch, revision, owner] of map.entries) {
      this.learn(partition, { epoch, revision, owner })
    }
    if (map.version < this.version) return
    this.version = map.version
    this.addresses = new Map(map.nodes)
  }

  /**
   * Takes over one entry if it is newer than what is known.
   * @param {number} partition
   * @param {{ epoch: number, revision: number, owner: number }} entry
   * @returns {boolean} whether it is
   */
  learn(partition, entry) {
    const known = this.#entries[partition]
    if (!known) return false
    const isNewer = entry.epoch === known.epoch ? entry.revision > known.revision : entry.epoch > known.epoch
    if (isNewer) this.#entries[partition] = entry
    return isNewer
  }

  /**
   * The arc of the ring that holds the hash of an address: its top bits.
   * @param {import("./address.js").Address} address
   */
  partition(address) {
    let partition = this.#partitions.get(address)
    if (partition === undefined) {
      const bits = BigInt(Math.log2(this.partitions))
      partition = Number(sipHash(address.hashed, this.#seed) >> (64n - bits))
      this.#partitions.set(address, partition)
    }
    return partition
  }

  /**
   * Who owns an actor, and since which epoch; nothing while nobody does.
   * @param {import("./address.js").Address} address
   */
  owner(address) {
    const { owner, epoch } = this.#entries[this.partition(address)]
    return owner > 0 ? { node: owner, epoch } : undefined
  }
}
