// The node that has served the page: one client with its connection, and what is asked for over plain HTTP.

import { createClient } from "./apus/index.js"
import { ApusError } from "./apus/errors.js"
import { format, parse } from "./apus/json.js"
import { escapedPath } from "./apus/node-urls.js"
import { openDialog } from "./dialog.js"
import { h } from "./dom.js"

/** Behind a proxy the pages may lie below a path. */
const base = new URL(".", document.baseURI)

const store = "apus access token"
/** Kept as long as the tab is open. */
const token = sessionStorage.getItem(store) ?? ""
let isAskingForToken = false
/** Whether the node has rejected a request because its token is missing or invalid. */
export let needsToken = false

/** Opens the sign-in dialog, and dispatches the event `token-needed`. */
export function askForToken() {
  needsToken = true
  dispatchEvent(new Event("token-needed"))
  if (isAskingForToken) return
  isAskingForToken = true
  openDialog(() => [
    h("h2", "Sign in"),
    token && h("p", { role: "alert" }, "The token is invalid, expired or revoked."),
    h("label", "Access token",
      h("input", { type: "password", name: "token", autocomplete: "off", required: true })),
    h("p.buttons", h("button.main", { type: "submit" }, "Sign in")),
  ], {
    submit: () => {
      const input = /** @type {HTMLInputElement} */ (document.querySelector("dialog input[name=token]"))
      sessionStorage.setItem(store, input.value.trim())
      location.reload()
    },
    closed: () => { isAskingForToken = false },
    isGlobal: true,
  })
}

/** Forgets the token. */
export function signOut() {
  sessionStorage.removeItem(store)
  location.reload()
}

/** Pages ask nobody but their own node, which passes on what belongs to others. */
export const client = createClient(base.href, { direct: false, token })
client.on("online", () => dispatchEvent(new Event("connection-changed")))

/**
 * @param {string} path without a leading slash
 * @param {{ method?: string, body?: unknown, signal?: AbortSignal }} options
 * @returns {Promise<Response>}
 */
async function send(path, { method = "GET", body, signal } = {}) {
  /** @type {Record<string, string>} */
  const headers = token ? { authorization: `Bearer ${token}` } : {}
  const response = await fetch(new URL(escapedPath(path), base),
    { method, signal, headers, body: body === undefined ? undefined : format(body) })
  if (response.status === 401) askForToken()
  return response
}

/**
 * @param {string} path without a leading slash
 * @param {{ method?: string, body?: unknown, signal?: AbortSignal }} [options]
 * @returns {Promise<string>} the response body
 * @throws {ApusError}
 */
export async function askText(path, options) {
  const response = await send(path, options)
  const text = await response.text()
  if (!response.ok) throw ApusError.from(parseResponse(text, response.status).error)
  return text
}

/**
 * @param {string} path without a leading slash
 * @param {{ method?: string, body?: unknown, signal?: AbortSignal }} [options]
 * @returns {Promise<any>} the parsed response
 * @throws {ApusError}
 */
export const ask = async (path, options) => parseResponse(await askText(path, options), 200)

/** @param {string} text @param {number} status */
function parseResponse(text, status) {
  try { return parse(text) } catch {
    throw new ApusError("client", "unreachable", `${status} ${text.slice(0, 200)}`)
  }
}

/**
 * Follows whether the node can serve. A node without a majority still returns its last, outdated data.
 * @param {(problem: string | undefined) => void} listener receives a sentence, or undefined if it can
 * @returns {() => void} ends it
 */
export function followHealth(listener) {
  const check = () => ask("healthz", { signal: /** @type {any} */ (AbortSignal).timeout(5_000) })
  // The check costs the node almost nothing, so a slow one must not delay the report of a recovery.
  return follow(check, (_, error) => listener(error && describeProblem(error)),
    () => ({ least: 2_000, share: 1 }))
}

/** @param {any} error the failure of a health check @returns {string} */
function describeProblem(error) {
  const problem = !(error instanceof ApusError) ? "This node does not respond"
    : error.is("node", "cut_off") ? "This node cannot reach a majority of the cluster"
    : `This node cannot serve requests (${error.message})`
  return `${problem}. The actors and nodes shown may be out of date.`
}

/** The statuses with which a busy node, or a proxy in front of it, ends a request. @type {number[]} */
const temporaryStatuses = [408, 429, 502, 503, 504]

/**
 * Loads a document that determines which tabs, fields or choices a page has. The request has no timeout and
 * is repeated after temporary failures, so that a slow node never looks like a node without those features.
 * @param {string} path without a leading slash
 * @param {(value: any) => void} listener is called once, with undefined if the node rejects the request
 * @returns {() => void} cancels the loading
 */
export function load(path, listener) {
  /** @returns {Promise<any>} */
  const attempt = async () => {
    const response = await send(path)
    const text = await response.text()
    if (temporaryStatuses.includes(response.status)) throw new Error(`status ${response.status}`)
    if (!response.ok) return undefined
    // A proxy can return an HTML page for a route that it does not forward.
    try { return parse(text) } catch { return undefined }
  }
  const stop = follow(attempt, (value, error) => {
    if (error) return
    stop()
    listener(value)
  }, () => ({ least: 1_000, share: 1 }))
  return stop
}

/** @type {Promise<any> | undefined} */
let types

/**
 * Loads the OpenAPI document of the node's actors on first use.
 * @returns {Promise<any>} undefined if the node does not provide the document
 */
export function askTypes() {
  types ??= new Promise(resolve => load("api/openapi.json", resolve))
  return types
}

/**
 * Asks again and again while the page is to be seen, and less often the longer the node needs.
 * @param {() => Promise<any>} question
 * @param {(answer: any, error: any) => void} listener
 * @param {() => { least: number, share: number }} pace pauses last so many milliseconds at least, and let the
 *   node
 *   spend no more than this part of its time on the question
 * @returns {() => void} ends it
 */
export function follow(question, listener, pace) {
  let timer = 0
  let isOver = false
  let isAsking = false
  const look = async () => {
    clearTimeout(timer)
    if (isOver || isAsking || document.visibilityState === "hidden") return
    isAsking = true
    const begun = performance.now()
    const [answer, error] = await question().then(value => [value], reason => [undefined, reason])
    isAsking = false
    if (isOver) return
    listener(answer, error)
    const { least, share } = pace()
    timer = setTimeout(look, Math.max(least, (1 / share - 1) * (performance.now() - begun)))
  }
  document.addEventListener("visibilitychange", look)
  look()
  return () => {
    isOver = true
    clearTimeout(timer)
    document.removeEventListener("visibilitychange", look)
  }
}
