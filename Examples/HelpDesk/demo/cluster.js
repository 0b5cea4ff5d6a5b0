import { spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { setTimeout as pause } from "node:timers/promises"
import { Address } from "../../../clients/javascript/src/address.js"
import { Routes } from "../../../clients/javascript/src/routes.js"
import { freePorts } from "./ports.js"

const restartDelayMs = 5000
const connectDeadlineMs = 120_000

/** Three local nodes with temporary data. A node that exits is restarted, as a process manager would do. */
export class Cluster {
  /** @type {{ url: string, args: string[], process?: import("node:child_process").ChildProcess }[]} */
  nodes = []
  folder = mkdtempSync(join(tmpdir(), "apus-help-desk-"))
  operatorToken = randomBytes(32).toString("hex")
  jwtSecret = randomBytes(32).toString("hex")
  #log = join(this.folder, "nodes.log")
  #isStopped = false

  /** @param {string} program @param {string[]} origins @param {Record<string, string>} environment */
  async start(program, origins, environment) {
    process.once("exit", () => this.stop())
    const secretFile = join(this.folder, "jwt.secret")
    writeFileSync(secretFile, this.jwtSecret, { mode: 0o600 })
    const log = openSync(this.#log, "a")
    const env = { ...process.env, ...environment, APUS_OPERATOR_TOKEN: this.operatorToken }
    const addresses = (await freePorts(6)).map(port => `127.0.0.1:${port}`)
    this.nodes = [0, 1, 2].map(index => ({
      url: `http://${addresses[index]}`,
      args: [
        "--data", join(this.folder, `node-${index + 1}`), "--listen", addresses[index],
        "--mesh", addresses[index + 3], "--jwt-secret-file", secretFile, "--jwt-may", "call,follow",
        ...origins.flatMap(origin => ["--allow-origin", origin]),
      ],
    }))
    for (const node of this.nodes) this.#supervise(node, program, { env, stdio: ["ignore", log, log] })

    await this.#waitUntil(async () => (await this.#statuses()).every(Boolean))
    const [first, ...others] = this.nodes
    await this.request("/cluster/init", { body: { partitions: 8, nodes: 3 }, nodes: [first] })
    const { token } = await this.request("/cluster/tokens", { body: { uses: 2 }, nodes: [first] })
    for (const node of others) {
      await this.request("/cluster/join", { body: { seed: addresses[0], token }, nodes: [node] })
    }
    await this.#waitUntil(() => this.isHealthy())
  }

  /**
   * Sends a request to each node in turn, and returns the first successful response.
   * @param {string} path
   * @param {{ body?: unknown, headers?: Record<string, string>, nodes?: Cluster["nodes"] }} [options]
   * @returns {Promise<any>}
   */
  async request(path, { body, headers = { authorization: `Bearer ${this.operatorToken}` }, nodes } = {}) {
    let failure
    for (const { url } of nodes ?? this.nodes) {
      try {
        const method = body === undefined ? "GET" : "POST"
        const response = await fetchFromBusyNode(url + path,
          { method, body: JSON.stringify(body), headers: { "content-type": "application/json", ...headers } })
        const document = await response.json()
        if (response.ok) return document
        failure = Object.assign(new Error(document.error?.message), { status: response.status })
        if (response.status < 500) break
      } catch (error) {
        failure ??= error
      }
    }
    throw failure
  }

  /** @returns {Promise<boolean>} whether the cluster can lose any one node */
  async isHealthy() {
    const isReplicated = (await this.#statuses()).every(status => status?.nodesUp === 3
      && status.partitionsAtRisk + status.partitionsWithoutOwner + status.partitionsOffline === 0)
    return isReplicated && (await this.request("/cluster/nodes")).nodes.every(node => node.consensus === "voter")
  }

  /** @param {string[]} key @returns {Promise<number>} the index of the ticket's node, or -1 */
  async owner(key) {
    const routes = new Routes(await this.request("/cluster/map"))
    const address = routes.addresses.get(routes.owner(new Address("ticket", key))?.node)
    return this.nodes.findIndex(node => node.url === `http://${address}`)
  }

  stop() {
    this.#isStopped = true
    for (const node of this.nodes) node.process?.kill("SIGKILL")
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }

  /** @param {Cluster["nodes"][0]} node @param {string} program @param {object} options */
  #supervise(node, program, options) {
    if (this.#isStopped) return
    node.process = spawn(program, node.args, options).once("exit", () => {
      node.process = undefined
      setTimeout(() => this.#supervise(node, program, options), restartDelayMs).unref()
    })
  }

  /** @returns {Promise<any[]>} each node's view of the cluster, or null if the node does not respond */
  #statuses() {
    return Promise.all(this.nodes.map(node => this.request("/cluster", { nodes: [node] }).catch(() => null)))
  }

  /** @param {() => Promise<boolean>} condition */
  async #waitUntil(condition) {
    for (let attempt = 0; !await condition(); attempt++) {
      if (attempt === 1200 || this.nodes.some(node => !node.process)) {
        throw new Error(`the cluster did not start:\n${readFileSync(this.#log, "utf8")}`)
      }
      await pause(100)
    }
  }
}

/**
 * Retries a connection attempt that timed out, which is safe because the request was not sent.
 * @param {string} url @param {RequestInit} request @returns {Promise<Response>}
 */
async function fetchFromBusyNode(url, request) {
  const deadline = performance.now() + connectDeadlineMs
  for (;;) {
    try {
      return await fetch(url, request)
    } catch (error) {
      if (error.cause?.code !== "UND_ERR_CONNECT_TIMEOUT" || performance.now() > deadline) throw error
    }
  }
}
