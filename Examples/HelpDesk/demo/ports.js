import { randomInt } from "node:crypto"
import { createSocket } from "node:dgram"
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
    if (await reserve(port) && await isFree(port)) ports.add(port)
  }
  return [...ports]
}

/**
 * Holds the UDP port with the same number until this process exits, so that other callers of `freePorts`
 * skip the TCP port even while nothing listens on it.
 * @param {number} port
 * @returns {Promise<boolean>}
 */
async function reserve(port) {
  const socket = createSocket("udp4").bind(port, "127.0.0.1").unref()
  const isReserved = await listens(socket)
  if (!isReserved) socket.close()
  return isReserved
}

/**
 * @param {number} port
 * @returns {Promise<boolean>}
 */
async function isFree(port) {
  const server = createServer().listen(port, "127.0.0.1")
  if (!await listens(server)) return false
  await once(server.close(), "close")
  return true
}

/**
 * @param {import("node:events").EventEmitter} listener
 * @returns {Promise<boolean>} false if the address is in use
 */
async function listens(listener) {
  try {
    await once(listener, "listening")
  } catch (error) {
    if (/** @type {{ code?: string }} */ (error).code === "EADDRINUSE") return false
    throw error
  }
  return true
}
