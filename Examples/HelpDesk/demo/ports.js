import { randomInt } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:net"

/**
 * Returns unused loopback ports. They are below the ephemeral range, so that no other connection takes one
 * before its node starts, or while the node is down.
 * @param {number} count
 * @returns {Promise<number[]>}
 */
export async function freePorts(count) {
  /** @type {Set<number>} */
  const ports = new Set()
  while (ports.size < count) {
    // Browsers refuse to connect to several ports up to 10080.
    const port = randomInt(10_100, 32_768)
    if (await isFree(port)) ports.add(port)
  }
  return [...ports]
}

/**
 * @param {number} port
 * @returns {Promise<boolean>}
 */
async function isFree(port) {
  const server = createServer().listen(port, "127.0.0.1")
  try {
    await once(server, "listening")
  } catch (error) {
    if (/** @type {{ code?: string }} */ (error).code === "EADDRINUSE") return false
    throw error
  }
  await once(server.close(), "close")
  return true
}
