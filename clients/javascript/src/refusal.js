import { ApusError, clientError } from "./errors.js"

/**
 * What has kept a connection from being made.
 * @typedef {object} Refusal
 * @property {ApusError} error
 * @property {boolean} isFinal another attempt would get the same answer
 * @property {boolean} [isGuess] as far as can be seen from here
 */

/**
 * Finds out why a WebSocket could not be opened: browsers tell nothing of that, but they show what the node
 * answers to a plain request of the same path. Never fails.
 * @param {import("./places.js").Place} place
 * @param {import("./connections.js").World} world
 * @returns {Promise<Refusal>}
 */
export async function whyRefused(place, { fetch, clock, settings }) {
  if (typeof fetch !== "function") return away(place)
  const controller = new AbortController()
  const cancel = clock.after(settings.connect, () => controller.abort())
  try {
    const { signal } = controller
    return await ask(place, mode => fetch(place.url.http, { mode, signal, cache: "no-store" }))
  } catch {
    return away(place)
  } finally {
    cancel()
  }
}

/** @param {import("./places.js").Place} place @returns {Refusal} */
const away = ({ url }) => ({
  error: clientError("unreachable", `cannot connect to ${url.http}`), isFinal: false,
})

/**
 * @param {import("./places.js").Place} place
 * @param {(mode: RequestMode) => Promise<Response>} get
 * @returns {Promise<Refusal>}
 */
async function ask(place, get) {
  const answer = await get("cors").catch(() => undefined)
  if (answer) {
    const body = await answer.json().catch(() => undefined)
    return explain(place.url.http, answer.status, body?.error)
  }
  // This one succeeds if anybody answers at all, and shows nothing of the answer.
  await get("no-cors")
  // Who has let this page in before does not send it away now: that is a gateway whose node is gone.
  if (place.wasReached) return away(place)
  return { isFinal: true, isGuess: true, error: clientError("denied",
    `${place.url.http} does not allow requests from ${globalThis.location?.origin}; `
    + "start the node with --allow-origin") }
}

/** @param {string} url @param {number} status @param {any} error what a node says @returns {Refusal} */
function explain(url, status, error) {
  const isFinal = status === 401 || status === 403
  if (error?.code === "upgrade_required") {
    return { isFinal, error: clientError("no_websocket", `${url} responds to HTTP, but WebSocket `
      + "connections fail; configure your proxy to forward WebSocket upgrades") }
  }
  // A proxy can also respond with JSON that has an `error`.
  if (error?.group && error.code) return { isFinal, error: ApusError.from(error) }
  return { isFinal, error: isFinal ? clientError("denied", `${url} returned ${status}`)
    : clientError("unreachable", `${url} returned ${status} and does not appear to be an Apus node`) }
}
