// Slow, unreliable shop services, so that you can watch an order retry, fail and recover.

import { createServer } from "node:http"
import { setTimeout as sleep } from "node:timers/promises"

/**
 * The response to each order's first request. A step retries after a 503, and fails after a 422.
 * @type {Record<string, [status: number, message: string] | undefined>}
 */
const failures = {
  "/v1/charges": [503, "The payment provider is busy."],
  "/orders/ship": [422, "The label printer is out of paper."],
}

/**
 * @param {{ port?: number, delayMs?: number }} [options] the default port is any free one
 * @returns {Promise<import("node:http").Server>}
 */
export function serveServices({ port = 0, delayMs = 3_000 } = {}) {
  /** The idempotency keys of the steps that have failed once. @type {Set<string>} */
  const failedSteps = new Set()
  const server = createServer(async (request, response) => {
    await sleep(delayMs)
    // Pausing the run or killing the node interrupts the request.
    if (request.socket.destroyed) return
    const id = String(request.headers["idempotency-key"])
    const failure = failures[request.url]
    if (!failure || failedSteps.delete(id)) return response.end(JSON.stringify({ id }))
    failedSteps.add(id)
    response.writeHead(failure[0], { "retry-after": Math.ceil(delayMs / 1_000) }).end(failure[1])
  })
  return new Promise(resolve => server.listen(port, "127.0.0.1", () => resolve(server)))
}
