import { Address } from "../../src/address.js"
import { Routes } from "../../src/routes.js"

/**
 * A cluster as docs/reference/protocol.md describes it, in the test's time: counters that remember each request of a
 * session, on nodes that die, come back, stop in good order, and hand their partitions over in the middle of
 * requests.
 */
export class ModelCluster {
  epoch = 1
  version = 1
  /** By the JSON of its address. @type {Map<string, number>} */
  counts = new Map()
  /** The replies that are remembered, by session and sequence. @type {Map<string, object>} */
  replies = new Map()
  /** What must not happen. @type {string[]} */
  breaches = []

  /** @param {import("./world.js").TestWorld} world @param {number} count */
  constructor(world, count, partitions = 4) {
    this.world = world
    this.nodes = Array.from({ length: count }, (_, index) =>
      ({ id: index + 1, mode: "up", sockets: new Set(), held: [] }))
    this.owners = Array.from({ length: partitions }, () => ({ node: this.pick(this.nodes), epoch: 1 }))
    world.made = socket => this.later(socket, () => this.#connect(socket))
  }

  /** @template Item @param {Item[]} items @returns {Item} */
  pick(items) {
    return items[Math.floor(this.world.random() * items.length)]
  }

  later(socket, action, most = 40) {
    // One connection keeps the order of what is said on it.
    socket.free = Math.max(socket.free ?? 0, this.world.clock.now() + this.world.random() * most)
    this.world.clock.after(socket.free - this.world.clock.now(), () => { if (!socket.isClosed) action() })
  }

  map(node) {
    return {
      cluster: "c", node: node.id, version: this.version, partitions: this.owners.length,
      seed: ["0000000000000001", "0000000000000002"],
      nodes: this.nodes.filter(other => other.mode !== "down").map(other => [other.id, `n${other.id}:1`]),
      entries: this.owners.map((owner, partition) => [partition, owner.epoch, 1, owner.node.id]),
    }
  }

  #connect(socket) {
    const node = this.nodes.find(other => socket.url === `ws://n${other.id}:1/connect`)
    if (!node || node.mode === "down") return socket.lose()
    node.sockets.add(socket)
    socket.took = frame => this.later(socket, () => this.#take(node, socket, frame))
    socket.open()
  }

  #take(node, socket, frame) {
    if (node.mode === "mute") return node.held.push(() => this.#take(node, socket, frame))
    const say = answer => this.later(socket, function tell() {
      if (node.mode === "mute") node.held.push(tell)
      else if (!socket.isClosed) socket.say(answer)
    })
    const { type, id } = frame
    const refuse = (code, metadata = {}) =>
      say({ type: "error", id, error: { group: "node", code, message: code, metadata } })
    if (type === "hello") {
      socket.session = frame.session
      return say({ type: "welcome", version: 2, node: `n${node.id}` })
    }
    if (type === "ping") return say({ type: "pong", id })
    if (node.mode === "stopping") return refuse("stopping")
    if (type === "map") return say({ type: "reply", id, document: this.map(node) })
    if (type === "subscribe") return say({ type: "reply", id, subscribed: true })
    if (type !== "call") return
    const partition = new Routes(this.map(node)).partition(new Address(frame.kind, frame.key))
    const owner = this.owners[partition]
    if (frame.epoch !== undefined && owner.node !== node && owner.epoch > frame.epoch) {
      return refuse("not_owner", { partition: String(partition), epoch: String(owner.epoch), revision: "1",
        owner: String(owner.node.id), address: `n${owner.node.id}:1` })
    }
    if (owner.node.mode !== "up") return refuse(this.pick(["moved", "unavailable"]))
    this.#perform(socket, frame)
    // The actor has moved before its answer was out.
    if (this.world.random() < 0.1) return refuse("moved")
    say({ ...this.replies.get(`${socket.session} ${frame.seq}`), id })
  }

  #perform(socket, { key, seq, acked }) {
    const forgotten = `${socket.session} forgotten`
    this.replies.set(forgotten, Math.max(acked, this.replies.get(forgotten) ?? 0))
    const name = `${socket.session} ${seq}`
    if (this.replies.has(name)) return
    if (seq <= this.replies.get(forgotten)) this.breaches.push(`${seq} came after it was acknowledged`)
    const count = (this.counts.get(key[0]) ?? 0) + 1
    this.counts.set(key[0], count)
    this.replies.set(name, { type: "reply", output: count })
  }

  /** @param {any} node @param {"up" | "down" | "mute" | "stopping"} mode mute: it stands still */
  turn(node, mode) {
    node.mode = mode
    if (mode === "mute") return
    for (const action of node.held.splice(0)) action()
    if (mode === "up") return
    for (const socket of node.sockets) {
      if (mode === "down") socket.lose()
      else this.world.clock.after(500, () => { if (!socket.isClosed) socket.lose() })
    }
    node.sockets.clear()
  }

  /** Gives the partitions of nodes that are away to others, and some for no reason. */
  rebalance() {
    const up = this.nodes.filter(node => node.mode === "up")
    if (up.length === 0) return
    this.version++
    this.owners = this.owners.map(owner => owner.node.mode === "up" && this.world.random() < 0.7
      ? owner : { node: this.pick(up), epoch: owner.epoch + 1 })
  }
}
