import { h, restoreFocus, show } from "./dom.js"
import { Polls } from "./poll.js"

/** The errors that the console already has. A view renders again every second. @type {Set<string>} */
const reported = new Set()

/** @param {string} subject @param {any} error */
function renderFailure(subject, error) {
  if (!reported.has(String(error))) reportError(error)
  reported.add(String(error))
  return h("p.card.error.unrendered", { key: `failure of ${subject}`, role: "alert" },
    `The inspector cannot show ${subject}: ${error}`)
}

/**
 * Describes a card or, if that fails, its error, so that the rest of the page continues.
 * @param {string} subject as in "cannot show the problems"
 * @param {() => any} describe
 */
export function guarded(subject, describe) {
  try { return describe() } catch (error) { return renderFailure(subject, error) }
}

/**
 * A part of a page: a custom element that describes its content in `render`, which is brought onto the page
 * before the browser draws next. A hidden page is not drawn, and costs nothing.
 */
export class View extends HTMLElement {
  /** @type {(() => void)[]} */
  #ties = []
  #isDue = false
  /** The routes that `render` reads. */
  polls = new Polls(() => this.update())

  connectedCallback() {
    const refresh = () => this.polls.refresh()
    addEventListener("command-finished", refresh)
    this.tie(() => removeEventListener("command-finished", refresh))
    const redraw = () => this.update()
    addEventListener("time-zone-changed", redraw)
    this.tie(() => removeEventListener("time-zone-changed", redraw))
    this.begin()
    this.update()
  }

  disconnectedCallback() {
    for (const untie of this.#ties.splice(0)) untie()
    this.polls.sweep()
  }

  /** Called when the element comes onto the page. */
  begin() {}

  /** What the element shows. @returns {any} */
  render() {}

  /** Called after the content was brought onto the page. */
  drawn() {}

  /** @param {() => void} stop is called when the element leaves the page */
  tie(stop) {
    this.#ties.push(stop)
  }

  /** Something is different. */
  update() {
    if (this.#isDue || !this.isConnected) return
    this.#isDue = true
    requestAnimationFrame(() => {
      this.#isDue = false
      if (this.isConnected) this.showNow()
    })
  }

  /** Brings the content onto the page at once. */
  showNow() {
    const hadFocus = this.contains(document.activeElement)
    try {
      show(this, this.render())
      this.drawn()
    } catch (error) {
      show(this, renderFailure("this part of the page", error))
    }
    if (hadFocus) restoreFocus()
    this.polls.sweep()
  }

  /** Draws again each second, for what tells how long ago something was. */
  tick() {
    const timer = setInterval(() => this.update(), 1_000)
    this.tie(() => clearInterval(timer))
  }
}
