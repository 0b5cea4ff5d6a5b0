import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { begin } from "./children.js"
import { until } from "./until.js"

/**
 * Returns a script that clicks an element. Like an operator, it reads a dialog's plan before it confirms.
 * @param {string} name of the script's variable that has the element
 * @returns {string}
 */
const clickWhenReady = name => `
  const isLoading = document.querySelector("dialog .plan")?.textContent.startsWith("Loading")
  const isReady = Boolean(${name}) && !(isLoading && ${name}.matches("dialog [data-confirms]"))
  if (isReady) ${name}.click()
  isReady`

/** A Chromium without a window, driven over its own protocol through a pipe. */
export class Chromium {
  #nextID = 1
  /** @type {Map<number, { resolve: (result: any) => void, reject: (error: Error) => void }>} */
  #calls = new Map()
  /** @type {Map<string, Page>} */
  #pages = new Map()

  static async start() {
    const browser = new Chromium()
    browser.folder = await mkdtemp(join(tmpdir(), "apus-chromium-"))
    browser.process = begin("chromium", [
      "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
      "--disable-background-networking", "--disable-component-update", "--disable-sync",
      "--remote-debugging-pipe", `--user-data-dir=${browser.folder}`, "about:blank",
    ], { stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"] })
    browser.ended = new Promise(resolve => browser.process.once("exit", resolve))
    const [, , , into, from] = browser.process.stdio
    into.on("error", () => {})
    let rest = ""
    from.setEncoding("utf8").on("data", chunk => {
      const messages = (rest + chunk).split("\0")
      rest = messages.pop()
      for (const message of messages) browser.#received(JSON.parse(message))
    })
    return browser
  }

  /** @param {string} method @param {object} [params] @param {string} [sessionId] of a page */
  call(method, params = {}, sessionId) {
    const id = this.#nextID++
    this.process.stdio[3].write(JSON.stringify({ id, method, params, sessionId }) + "\0")
    return new Promise((resolve, reject) => this.#calls.set(id, { resolve, reject }))
  }

  #received({ id, result, error, method, params, sessionId }) {
    if (id === undefined) return this.#pages.get(sessionId)?.heard(method, params)
    const call = this.#calls.get(id)
    this.#calls.delete(id)
    if (error) call?.reject(new Error(error.message))
    else call?.resolve(result)
  }

  /** Opens a page, and waits for nothing. @param {string} url */
  async open(url) {
    const { targetId } = await this.call("Target.createTarget", { url: "about:blank" })
    const { sessionId } = await this.call("Target.attachToTarget", { targetId, flatten: true })
    const page = new Page(this, sessionId, targetId)
    this.#pages.set(sessionId, page)
    for (const domain of ["Page", "Runtime", "Network"]) await page.call(`${domain}.enable`)
    await page.call("Page.bringToFront")
    await page.call("Page.navigate", { url })
    return page
  }

  async stop() {
    this.process.kill("SIGKILL")
    await this.ended
    await rm(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

export class Page {
  /** What the page has written to the console, and what nobody has caught. @type {string[]} */
  complaints = []
  /** The WebSockets that are open, by their URL. @type {Map<string, string>} */
  sockets = new Map()
  /** All that were ever made. @type {string[]} */
  attempts = []

  constructor(browser, session, target) {
    this.browser = browser
    this.session = session
    this.target = target
  }

  /** @param {string} method @param {object} [params] */
  call(method, params) {
    return this.browser.call(method, params, this.session)
  }

  heard(method, params) {
    if (method === "Network.webSocketCreated") {
      this.attempts.push(params.url)
      this.sockets.set(params.requestId, params.url)
    }
    if (method === "Network.webSocketClosed") this.sockets.delete(params.requestId)
    if (method === "Runtime.exceptionThrown") {
      this.complaints.push(params.exceptionDetails.exception?.description ?? params.exceptionDetails.text)
    }
    if (method === "Runtime.consoleAPICalled" && params.type !== "log" && params.type !== "info") {
      this.complaints.push(params.args.map(arg => arg.description ?? arg.value).join(" "))
    }
  }

  /** @param {string} expression @returns {Promise<any>} its value, or that of its promise */
  async evaluate(expression) {
    const { result, exceptionDetails } = await this.call("Runtime.evaluate",
      { expression, awaitPromise: true, returnByValue: true })
    if (exceptionDetails) throw new Error(exceptionDetails.exception?.description ?? exceptionDetails.text)
    return result.value
  }

  get text() {
    return this.evaluate("document.body?.innerText ?? ''")
  }

  /** Waits until the page's text has a part. @param {string | RegExp} part */
  shows(part) {
    const fits = text => typeof part === "string" ? text.includes(part) : part.test(text)
    return until(`the page shows ${part}`, async () => fits(await this.text.catch(() => "")),
      async () => `${await this.text}\n${this.complaints.join("\n")}`)
  }

  /**
   * Clicks the button with this text as soon as there is one.
   * @param {string} text
   * @param {string} [within]
   */
  press(text, within = "body") {
    return until(`the page has the button ${text}`, () => this.evaluate(`{
      const button = [...document.querySelectorAll(${JSON.stringify(`${within} button`)})]
        .find(button => button.textContent === ${JSON.stringify(text)})
      ${clickWhenReady("button")}
    }`).catch(() => false), () => this.text)
  }

  /**
   * Waits for an element that matches the selector, and clicks it.
   * @param {string} selector
   */
  click(selector) {
    return until(`the page has ${selector}`, () => this.evaluate(`{
      const element = document.querySelector(${JSON.stringify(selector)})
      ${clickWhenReady("element")}
    }`), () => this.text)
  }

  /** @param {string} file where a picture of the page goes */
  async photograph(file) {
    const { data } = await this.call("Page.captureScreenshot")
    const { writeFile } = await import("node:fs/promises")
    await writeFile(file, Buffer.from(data, "base64"))
  }

  close() {
    return this.browser.call("Target.closeTarget", { targetId: this.target })
  }
}
