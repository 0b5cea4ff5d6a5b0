import { report } from "./errors.js"

/**
 * The thread's program. It is text, because a bundler could make a function depend on its surroundings.
 * A message names a lease, and either reports its progress or replaces the earlier message for that lease.
 */
const program = `
const renewals = new Map()
const thread = process.getBuiltinModule("node:worker_threads")
let killTimer
// Any message from the main thread, except one about progress, shows that its event loop runs.
const killUnlessAnswered = delayMs => {
  killTimer ??= setTimeout(() => {
    const message = "exiting, because a cancelled handler has not returned and blocks the event loop\\n"
    try { process.getBuiltinModule("node:fs").writeSync(2, message) } finally {
      process.kill(process.pid, "SIGKILL")
    }
  }, Math.min(delayMs, 2 ** 31 - 1))
  thread.parentPort.postMessage("ping")
}
const startRenewal = ({ lease, urls, path, token, periodMs, progressAgeMs, killAfterMs }) => {
  const headers = { "Content-Type": "application/json", ...token && { Authorization: "Bearer " + token } }
  const statusOf = async (url, request) => {
    const signal = AbortSignal.timeout(Math.ceil(Math.max(periodMs / 3, 500)))
    const response = await fetch(url, { ...request, headers, signal }).catch(() => undefined)
    response?.body?.cancel().catch(() => {})
    return response?.status
  }
  const renew = async progress => {
    const beat = { method: "POST", body: JSON.stringify({ lease, progress }) }
    for (const url of urls) {
      const status = await statusOf(url + path, beat)
      if (status === 409 && killAfterMs) killUnlessAnswered(killAfterMs)
      if (status === 200 || status === 409) return
    }
  }
  const timer = setInterval(renew, periodMs)
  let progressTimer
  let progressSentAt = performance.now() - progressAgeMs
  const sendProgress = () => {
    progressTimer = undefined
    progressSentAt = performance.now()
    renew(true)
  }
  return {
    // The delay lets a running event loop send the progress first.
    noteProgress() {
      progressTimer ??= setTimeout(sendProgress, Math.max(progressSentAt + periodMs - performance.now(), 100))
    },
    stop() {
      clearInterval(timer)
      clearTimeout(progressTimer)
    },
  }
}
thread.parentPort.on("message", message => {
  const { lease, urls, isProgress } = message
  // A handler reports progress even while it blocks the event loop.
  if (isProgress) return renewals.get(lease)?.noteProgress()
  clearTimeout(killTimer)
  killTimer = undefined
  renewals.get(lease)?.stop()
  if (urls) renewals.set(lease, startRenewal(message))
  else renewals.delete(lease)
})`

/** The thread, or null if the platform has none. @type {any} */
let thread

/**
 * Renews a lease over HTTP from another thread while a handler blocks the event loop. Each call postpones the
 * next renewal by `periodMs`, and a call without `renewal` ends the renewals.
 * @param {string} lease
 * @param {{ urls: string[], path: string, token: string | undefined, periodMs: number,
 *   progressAgeMs: number, killAfterMs?: number }} [renewal]
 *   `progressAgeMs` is the time since the event loop last sent progress.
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
    thread?.on("message", () => thread?.postMessage({}))
    thread?.unref()
  }
  thread?.postMessage({ lease, ...renewal })
}

/**
 * Restarts the step's timeout from the thread, unless `renewWhileBlocked` is called first.
 * @param {string} lease
 */
export function reportProgressWhileBlocked(lease) {
  thread?.postMessage({ lease, isProgress: true })
}
