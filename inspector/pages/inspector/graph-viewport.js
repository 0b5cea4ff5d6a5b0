import { h } from "./dom.js"

/** @typedef {import("./graph-visibility.js").Area} Area */
/** @typedef {{ width: number, height: number }} Size */

const zooms = { min: 0.1, max: 2, step: 1.25, legibleMin: 0.7 }
/** A mouse that moves farther than this many pixels drags the graph, and selects nothing. */
const clickDistanceMax = 4
/** The pixels that stay visible around a followed box. */
const followMargin = 60

/** The scrolling element around a graph: its zoom, its position, and whether it follows the run. */
export class GraphViewport {
  zoom = 1
  isFollowing = true
  /** The size of the graph at a zoom of 1. @type {Size} */
  size = { width: 0, height: 0 }
  /** @type {import("./view.js").View} */
  #view
  #isZoomed = false
  /** The position after the last drawing. Any other position is the result of the user's scrolling. */
  #position = { left: 0, top: 0 }
  /** Scrolls after the next drawing. @type {(() => void) | undefined} */
  #pendingScroll
  /** The distance that the pressed mouse has moved. @type {number | undefined} */
  #dragged

  /** @param {import("./view.js").View} view */
  constructor(view) {
    this.#view = view
  }

  /** @returns {Element} the view itself until it has been drawn */
  get #element() {
    return this.#view.querySelector(".viewport") ?? this.#view
  }

  /** @returns {number} the height in pixels, including any scrollbar */
  get height() {
    return this.#element.getBoundingClientRect().height
  }

  /** The visible area in the coordinates of the graph, which is centered if it is narrow. @returns {Area} */
  get area() {
    const { scrollLeft, scrollTop, clientWidth, clientHeight } = this.#element
    const { zoom } = this
    const indent = Math.max(0, (clientWidth - this.size.width * zoom) / 2)
    return { x: (scrollLeft - indent) / zoom, y: scrollTop / zoom, width: clientWidth / zoom,
      height: clientHeight / zoom }
  }

  /** @returns {number} the zoom at which the whole graph is visible */
  get #fittingZoom() {
    const { clientWidth, clientHeight } = this.#element
    return Math.min(1, clientWidth / this.size.width, (clientHeight - 1) / this.size.height)
  }

  /** Shows the whole graph, unless the user has zoomed, or its text would be too small to read. */
  fitIfLegible() {
    if (!this.#isZoomed && this.#fittingZoom >= zooms.legibleMin) this.zoom = this.#fittingZoom
  }

  /**
   * Scrolls to a box after the next drawing, unless it is visible.
   * @param {Area} box
   * @param {"center" | "nearest"} alignment
   */
  reveal(box, alignment) {
    this.#pendingScroll = () => {
      const { area, zoom } = this
      const margin = alignment === "center" ? Infinity : followMargin / zoom
      this.#element.scrollBy(zoom * distanceTo(box.x, box.width, area.x, area.width, margin),
        zoom * distanceTo(box.y, box.height, area.y, area.height, margin))
    }
  }

  /** Ends the following if the user has scrolled. A graph that shrinks also changes the position. */
  noticeScrolling() {
    const { scrollLeft, scrollTop, scrollWidth, scrollHeight, clientWidth, clientHeight } = this.#element
    const left = Math.min(this.#position.left, scrollWidth - clientWidth)
    const top = Math.min(this.#position.top, scrollHeight - clientHeight)
    if (Math.abs(scrollLeft - left) > 2 || Math.abs(scrollTop - top) > 2) this.isFollowing = false
  }

  drawn() {
    this.#pendingScroll?.()
    this.#pendingScroll = undefined
    this.#position = { left: this.#element.scrollLeft, top: this.#element.scrollTop }
  }

  /** @param {any} graph an SVG element */
  draw(graph) {
    return h("div.viewport", {
      key: "viewport", tabindex: 0, role: "group", "aria-label": "Graph of the run",
      onscroll: () => this.#view.update(),
      onwheel: event => this.#turnWheel(event),
      onkeydown: event => this.#pressKey(event),
      onpointerdown: event => {
        const isOnScrollbar = event.target === this.#element && event.offsetX >= this.#element.clientWidth
        this.#dragged = event.pointerType === "mouse" && !isOnScrollbar ? 0 : undefined
      },
      onpointermove: event => this.#drag(event),
    }, graph)
  }

  /** Whether the latest click ended a drag. @returns {boolean} */
  get wasDragged() {
    return (this.#dragged ?? 0) > clickDistanceMax
  }

  /** The buttons that zoom. */
  tools() {
    const percent = `${Math.round(100 * this.zoom)}%`
    /** @param {string} label @param {string} text @param {number} zoom */
    const button = (label, text, zoom) => h("button", {
      key: text === percent ? "reset" : label, "aria-label": label, title: label,
      disabled: Math.abs(clampZoom(zoom) - this.zoom) < 0.005, onclick: () => this.#zoomTo(zoom),
    }, text)
    return [
      button("Zoom out", "−", this.zoom / zooms.step), button(`${percent}, reset the zoom`, percent, 1),
      button("Zoom in", "+", this.zoom * zooms.step), button("Fit the window", "Fit", this.#fittingZoom),
    ]
  }

  /**
   * @param {number} zoom
   * @param {{ x: number, y: number }} [pivot] the pixel of the viewport that stays in place
   */
  #zoomTo(zoom, pivot = { x: this.#element.clientWidth / 2, y: this.#element.clientHeight / 2 }) {
    const { area } = this
    const point = { x: area.x + pivot.x / this.zoom, y: area.y + pivot.y / this.zoom }
    this.zoom = clampZoom(zoom)
    this.#isZoomed = true
    this.isFollowing = false
    this.#pendingScroll =
      () => this.#element.scrollTo(point.x * this.zoom - pivot.x, point.y * this.zoom - pivot.y)
    this.#view.showNow()
  }

  /** A pinch on a touchpad also arrives as a wheel event with the Control key. @param {WheelEvent} event */
  #turnWheel(event) {
    if (!event.ctrlKey && !event.metaKey) return
    event.preventDefault()
    const { left, top } = this.#element.getBoundingClientRect()
    const factor = zooms.step ** Math.max(-1, Math.min(1, -event.deltaY / 25))
    this.#zoomTo(this.zoom * factor, { x: event.clientX - left, y: event.clientY - top })
  }

  /** @param {KeyboardEvent} event */
  #pressKey(event) {
    this.#dragged = undefined
    if (event.ctrlKey || event.metaKey || event.altKey) return
    const closer = this.zoom * zooms.step
    const zoom = { "+": closer, "=": closer, "-": this.zoom / zooms.step, 0: this.#fittingZoom }[event.key]
    if (zoom) this.#zoomTo(zoom)
  }

  /** @param {PointerEvent} event */
  #drag({ buttons, movementX, movementY }) {
    if (buttons !== 1) this.#dragged = undefined
    if (this.#dragged === undefined) return
    this.#dragged += Math.abs(movementX) + Math.abs(movementY)
    if (this.wasDragged) this.#element.scrollBy(-movementX, -movementY)
  }
}

/** @param {number} zoom @returns {number} */
const clampZoom = zoom => Math.max(zooms.min, Math.min(zooms.max, zoom))

/**
 * The distance by which a window must move to contain a box and a margin, on one axis.
 * @param {number} start
 * @param {number} length
 * @param {number} windowStart
 * @param {number} windowLength
 * @param {number} margin at most the one that centers the box
 * @returns {number}
 */
function distanceTo(start, length, windowStart, windowLength, margin) {
  const room = Math.max(0, Math.min(margin, (windowLength - length) / 2))
  const toStart = start - room - windowStart
  const toEnd = start + length + room - windowStart - windowLength
  return Math.min(toStart, Math.max(0, toEnd))
}
