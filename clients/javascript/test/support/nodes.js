import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { freePorts } from "../../../../Examples/HelpDesk/demo/ports.js"
import { Routes, readMap } from "../../src/routes.js"
import { begin } from "./children.js"
import { until } from "./until.js"

/** Where the built programs are; tests that need them are left out without. */
export const programs = process.env.APUS_PROGRAMS

/** A program that says on its first line where it listens. */
class Program {
  /** @param {string} name @param {string[]} args @param {Record<string, string>} [environment] */
  static async start(name, args, environment = {}) {
    const program = new Program()
    program.process = begin(join(programs, name), args,
      { env: { ...process.env, ...environment }, stdio: ["ignore", "pipe", "pipe"] })
    program.ended = new Promise(resolve => program.process.once("exit", resolve))
    let said = ""
    program.output = () => said
    const { stdout, stderr } = program.process
    for (const stream of [stdout, stderr]) stream.on("data", data => { said += data })
    const line = await until(`${name} listens`, () => {
      if (program.process.exitCode !== null) throw new Error(`${name} has ended: ${said}`)
      return said.match(/listening on ([\d.]+:\d+)/)
    })
    program.url = `http://${line[1]}`
    return program
  }

  /** @param {NodeJS.Signals} [signal] */
  async stop(signal = "SIGKILL") {
    this.process.kill(signal)
    await this.ended
  }
}

export { freePorts }

/**
 * @param {string} url
 * @param {string} [method]
 * @param {unknown} [body]
 * @param {string} [token]
 * @returns {Promise<any>}
 */
export async function ask(url, method = "GET", body, token) {
  const headers = token ? { authorization: `Bearer ${token}` } : {}
  const answer = await fetch(url,
    { method, headers, body: body === undefined ? undefined : JSON.stringify(body) })
  return answer.json()
}

/** Nodes with the example actors, alone or as a cluster, and the services that these call. */
export class Nodes {
  /** @type {Program[]} */
  all = []

  /**
   * @param {{ count?: number, origins?: string[], token?: string, program?: string, services?: string,
   *   args?: string[], isCluster?: boolean }} [options]
   *   `services` is a URL that replaces the standard mock services
   */
  static async start({
    count = 1, origins = [], token, program = "example-node", services, args = [], isCluster = count > 1,
  } = {}) {
    const nodes = new Nodes()
    nodes.args = args
    nodes.services = services
    nodes.token = token
    nodes.program = program
    nodes.folder = await mkdtemp(join(tmpdir(), "apus-nodes-"))
    nodes.origins = origins
    nodes.outside = await Program.start("mock-services", ["--listen", "127.0.0.1:0"])
    nodes.ports = await freePorts(2 * count)
    nodes.count = count
    nodes.isCluster = isCluster
    try {
      for (let index = 0; index < count; index++) await nodes.begin(index)
      if (isCluster) await nodes.#found()
    } catch (cause) {
      // The caller cannot stop these nodes, and a running child would keep the test process alive.
      await nodes.stop()
      throw new Error(`the nodes did not start:\n${nodes.all.map(node => node.output()).join("\n")}`, { cause })
    }
    return nodes
  }

  get urls() {
    return this.all.map(node => node.url)
  }

  /** Starts a node, also once more. @param {number} index */
  async begin(index) {
    const args = ["--data", join(this.folder, String(index)), "--listen", `127.0.0.1:${this.ports[index]}`]
    args.push(...this.args)
    if (this.isCluster) args.push("--mesh", `127.0.0.1:${this.ports[this.count + index]}`)
    for (const origin of this.origins) args.push("--allow-origin", origin)
    this.all[index] = await Program.start(this.program, args, {
      APUS_OUTSIDE_URL: this.services ?? this.outside.url,
      ...this.token && { APUS_OPERATOR_TOKEN: this.token },
    })
  }

  async #found() {
    const size = this.count === 1 ? { nodes: 1, replicationFactor: 1, voters: 1 } : { nodes: this.count }
    await ask(`${this.urls[0]}/cluster/init`, "POST", { partitions: 16, ...size }, this.token)
    const { token } = await ask(`${this.urls[0]}/cluster/tokens`, "POST", { uses: this.count }, this.token)
    for (const url of this.urls.slice(1)) {
      await ask(`${url}/cluster/join`, "POST", { seed: new URL(this.urls[0]).host, token }, this.token)
    }
    await this.whole()
  }

  /**
   * Waits until every partition has an owner and its replicas, and until three or more nodes can lose one.
   * The replicas can be complete seconds before the joined nodes become voters.
   */
  whole() {
    return until("the cluster is whole", async () => {
      const answers = await Promise.all(this.urls.map(url =>
        ask(`${url}/cluster`, "GET", undefined, this.token).catch(() => ({}))))
      return answers.every(facts => facts.nodesUp === this.count
        && (this.count < 3 || facts.survivesNodeLoss)
        && ["AtRisk", "WithoutOwner", "Offline"].every(state => facts[`partitions${state}`] === 0))
    }, async () => JSON.stringify(await ask(`${this.urls[0]}/cluster`)))
  }

  /**
   * Which node an actor lives on, by index; -1 for none.
   * @param {import("../../src/address.js").Address} address
   */
  async owner(address) {
    const maps = await Promise.all(this.urls.map(url => ask(`${url}/cluster/map`).catch(() => undefined)))
    const newest = maps.filter(Boolean).reduce((best, map) => map.version > best.version ? map : best)
    const routes = new Routes(readMap(newest))
    const host = routes.addresses.get(routes.owner(address)?.node)
    return this.urls.findIndex(url => new URL(url).host === host)
  }

  /**
   * Lets services take their time, or fail.
   * @param {{ path: string, times?: number, status?: number, delayMs?: number }} fault
   */
  hinder({ path, times = -1, status = 200, delayMs = 0 }) {
    return ask(`${this.outside.url}/_fail`, "POST", { path, times, status, delayMs })
  }

  /** Lets them answer as ever. */
  release() {
    return ask(`${this.outside.url}/_fail`, "DELETE")
  }

  async stop() {
    await Promise.all([...this.all, this.outside].map(program => program.stop()))
    await rm(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}
