import { report } from "./errors.js"

/**
 * The thread's program. It is text, because a bundler could make a function depend on its surroundings.
 * A message names a lease, and replaces the earlier message for that lease.
 */
const program = `
const timers = new Map()
const thread = process.getBuiltinModule("node:worker_threads")
thread.parentPort.on("message", ({ lease, urls, token, periodMs }) => {
  clearInterval(timers.get(lease))
  if (!urls) return timers.delete(lease)
  const headers = { "Content-Type": "application/json", ...token && { Authorization: "Bearer " + token } }
  timers.set(lease, setInterval(async () => {
    for (const url of urls) {
      const request = { method: "POST", headers, body: JSON.stringify({ lease }) }
      const signal = AbortSignal.timeout(Math.ceil(periodMs / 3))
      const response = await fetch(url, { ...request, signal }).catch(() => undefined)
      response?.body?.cancel().catch(() => {})
      if (response?.status < 500) return
    }
  }, periodMs))
})`

/** The thread, or null if the platform has none. @type {any} */
let thread

/**
 * Renews a lease over HTTP from another thread while a handler blocks the event loop. Each call postpones the
 * next renewal by `periodMs`, and a call without `renewal` ends the renewals.
 * @param {string} lease
 * @param {{ urls: string[], token: string | undefined, periodMs: number }} [renewal]
 */
export function renewWhileBlocked(lease, renewal) {
  if (thread === undefined) {
    // Unlike an import, this lookup does not disturb bundlers for browsers. It needs Node.js 20.16.
    const threads = /** @type {any} */ (globalThis).process?.getBuiltinModule?.("node:worker_threads")
    thread = null
    try {
      thread = threads ? new threads.Worker(program, { eval: true, execArgv: [] }) : null
    } catch { /* The platform's permissions forbid threads. */ }
    thread?.on("error", (/** @type {unknown} */ error) => {
      thread = null
      report(error)
    })
    thread?.unref()
  }
  thread?.postMessage({ lease, ...renewal })
}
