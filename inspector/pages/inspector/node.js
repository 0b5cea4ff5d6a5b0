// The node that has served the page: one client with its connection, and what is asked for over plain HTTP.

import { createClient } from "./apus/index.js"
import { ApusError } from "./apus/errors.js"
import { format, parse } from "./apus/json.js"
import { openDialog } from "./dialog.js"
import { h } from "./dom.js"

/** Behind a proxy the pages may lie below a path. */
const base = new URL(".", document.baseURI)

const store = "apus access token"
/** Kept as long as the tab is open. */
const token = sessionStorage.getItem(store) ?? ""
let isAskingForToken = false

/** Asks whoever looks at the page for the token that the node wants to see. */
function askForToken() {
  if (isAskingForToken) return
  isAskingForToken = true
  openDialog(() => [
    h("h2", "This node asks for a token"),
    token && h("p", { role: "alert" }, "The last one is unknown here, expired, or was revoked."),
    h("label", "Token ", h("input", { type: "password", name: "token", autocomplete: "off", required: true })),
    h("p.buttons", h("button", "Enter")),
  ], {
    submit: () => {
      const input = /** @type {HTMLInputElement} */ (document.querySelector("dialog input[name=token]"))
      sessionStorage.setItem(store, input.value.trim())
      location.reload()
    },
    closed: () => { isAskingForToken = false },
  })
}

/** Pages ask nobody but their own node, which passes on what belongs to others. */
export const client = createClient(base.href, { direct: false, token })

/**
 * @param {string} path without a / in front
 * @param {{ method?: string, body?: unknown, signal?: AbortSignal }} options
 * @returns {Promise<any>}
 * @throws {ApusError}
 */
export async function ask(path, { method = "GET", body, signal } = {}) {
  /** @type {Record<string, string>} */
  const headers = token ? { authorization: `Bearer ${token}` } : {}
  const response = await fetch(new URL(path, base),
    { method, signal, headers, body: body === undefined ? undefined : format(body) })
  if (response.status === 401) askForToken()
  const text = await response.text()
  let answer
  try { answer = parse(text) } catch {
    throw new ApusError("client", "unreachable", `${response.status} ${text.slice(0, 200)}`)
  }
  if (!response.ok) throw ApusError.from(answer.error)
  return answer
}

/**
 * Follows whether the node can serve. A node without a majority still returns its last, outdated data.
 * @param {(problem: string | undefined) => void} listener receives a sentence, or undefined if it can
 * @returns {() => void} ends it
 */
export function followHealth(listener) {
  const check = () => ask("healthz", { signal: /** @type {any} */ (AbortSignal).timeout(5_000) })
  return follow(check, (_, error) => listener(error && describeProblem(error)),
    () => ({ least: 2_000, share: 0.1 }))
}

/** @param {any} error the failure of a health check @returns {string} */
function describeProblem(error) {
  const problem = !(error instanceof ApusError) ? "This node does not respond"
    : error.is("node", "cut_off") ? "This node cannot reach a majority of the cluster"
    : `This node cannot serve requests (${error.message})`
  return `${problem}. The actors and nodes shown may be out of date.`
}

/** @type {Promise<any> | undefined} */
let types

/**
 * What the node's actors take, as an OpenAPI document; undefined if it does not tell. A page asks for it
 * once, when it needs it first.
 */
export function askTypes() {
  const limit = /** @type {any} */ (AbortSignal).timeout(2_000)
  types ??= ask("api/openapi.json", { signal: limit }).catch(error => {
    // A node that did not answer may do so the next time.
    if (!(error instanceof ApusError)) types = undefined
  })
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
