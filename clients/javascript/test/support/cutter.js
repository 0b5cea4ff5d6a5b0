import { connect, createServer } from "node:net"
import { setTimeout as pause } from "node:timers/promises"

/** Stands between a client and a node, and cuts all connections when it is told to. */
export class Cutter {
  /** @type {Set<import("node:net").Socket>} */
  #sockets = new Set()
  /** @type {Set<import("node:net").Socket>} */
  #silenced = new Set()

  /** @param {string} url of the node */
  static async start(url) {
    const cutter = new Cutter()
    const { hostname, port } = new URL(url)
    cutter.server = createServer(client => {
      if (cutter.refuses) return client.destroy()
      cutter.connections++
      const node = connect(Number(port), hostname)
      for (const [one, other] of [[client, node], [node, client]]) {
        cutter.#sockets.add(one)
        let backlog = Promise.resolve()
        one.on("data", data => {
          if (cutter.#silenced.has(one) || (cutter.swallows && one !== client)) return
          if (cutter.bytesPerSecond === Infinity) other.write(data)
          else backlog = backlog.then(() => cutter.#trickle(data, other))
        })
        one.on("error", () => {})
        one.on("close", () => {
          cutter.#sockets.delete(one)
          other.destroy()
        })
      }
    })
    await new Promise(resolve => cutter.server.listen(0, "127.0.0.1", () => resolve(undefined)))
    cutter.url = `http://127.0.0.1:${cutter.server.address().port}`
    return cutter
  }

  /** Whether answers are lost on their way. */
  swallows = false
  /** Whether nobody gets through. */
  refuses = false
  /** The speed of each direction. The buffer is unlimited, so the sender cannot observe the delay. */
  bytesPerSecond = Infinity
  connections = 0

  /** @param {Buffer} data @param {import("node:net").Socket} target */
  async #trickle(data, target) {
    for (let start = 0; start < data.length && !target.destroyed; start += 1024) {
      const piece = data.subarray(start, start + 1024)
      await pause(1000 * piece.length / this.bytesPerSecond)
      target.write(piece)
    }
  }

  /** Makes the open connections lose all data, as after a change of the network. */
  silence() {
    this.#silenced = new Set(this.#sockets)
  }

  cut() {
    for (const socket of this.#sockets) socket.destroy()
  }

  stop() {
    this.cut()
    return new Promise(resolve => this.server.close(resolve))
  }
}
