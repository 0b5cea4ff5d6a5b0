// Elements are described by `h` and brought onto the page by `show`, which changes only what is different:
// focus, selections, scrolling and what somebody types stay. Texts become text nodes, never markup.

const svg = "http://www.w3.org/2000/svg"
/** The description that an element was made from. */
const told = Symbol("description")
/** How an attribute's value may reach the page; a link leads within the pages, or to another node's. */
const safeLink = /^(#|https?:\/\/)/
/** The embeddings, overrides and isolates, which change the direction of all text that follows them. */
const directionControls = /[\u202a-\u202e\u2066-\u2069]/g

/**
 * @typedef {object} Description
 * @property {string} tag
 * @property {Record<string, any>} props attributes; `onclick` and its like are functions; `.name` sets a
 *   property; `style` is an object; `key` tells siblings apart
 * @property {(Description | string)[]} children
 */

/**
 * Describes an element: `h("p.quiet", { title }, "No ", h("b", "messages"))`.
 * @param {string} tag with its classes
 * @param {any[]} content attributes, if there are any, and children; what is false or missing is left out
 * @returns {Description}
 */
export function h(tag, ...content) {
  const [first] = content
  const hasProps = first !== null && typeof first === "object" && !Array.isArray(first) && !first.tag
  const [name, ...classes] = tag.split(".")
  const props = hasProps ? { ...content.shift() } : {}
  if (classes.length > 0) props.class = [...classes, props.class].filter(Boolean).join(" ")
  // A browser would make the button submit its form, which repeats the form's command.
  if (name === "button") props.type ??= "button"
  const children = content.flat(Infinity).filter(child => (child ?? false) !== false)
  if (props.title) props.title = displayed(props.title)
  return { tag: name, props, children: children.map(child => child.tag ? child : displayed(child)) }
}

/**
 * Shows direction controls as escapes. Isolating an element would not suffice, because one text can contain
 * both a user's data and the advice after it.
 * @param {unknown} text
 * @returns {string}
 */
export const displayed = text =>
  String(text).replace(directionControls, control => `\\u${control.charCodeAt(0).toString(16)}`)

/** Makes the children of an element what is described. @param {Element} parent @param {any} content */
export function show(parent, ...content) {
  showAll(parent, h("", content).children)
}

/** Focuses the page if the focused element was removed, so that the keyboard does not start over. */
export function restoreFocus() {
  if (document.activeElement !== document.body) return
  const page = /** @type {HTMLElement | null} */ (document.querySelector(".page"))
  page?.focus({ preventScroll: true })
}

/** @param {Element} parent @param {(Description | string)[]} wanted */
function showAll(parent, wanted) {
  const old = [...parent.childNodes]
  const keyed = new Map()
  for (const node of old) {
    const key = node[told]?.props.key
    if (key !== undefined) keyed.set(key, node)
  }
  const free = old.filter(node => node[told]?.props.key === undefined)
  const nodes = wanted.map(description => find(description, keyed, free) ?? make(description, parent))
  // What leaves goes first: an element that is moved loses its focus.
  const staying = new Set(nodes)
  for (const node of old) if (!staying.has(node)) node.remove()
  let place = parent.firstChild
  nodes.forEach((node, index) => {
    const description = wanted[index]
    // Before it comes onto the page: a custom element begins with its properties.
    if (typeof description !== "string") update(/** @type {Element} */ (node), description)
    else if (node.nodeValue !== description) node.nodeValue = description
    if (place && node === place) place = place.nextSibling
    else parent.insertBefore(node, place)
  })
}

function find(description, keyed, free) {
  const { key } = description.props ?? {}
  if (key !== undefined) {
    const node = keyed.get(key)
    keyed.delete(key)
    return node?.[told].tag === description.tag ? node : undefined
  }
  const place = free.findIndex(node => typeof description === "string"
    ? node.nodeType === 3 : node[told]?.tag === description.tag)
  return place < 0 ? undefined : free.splice(0, place + 1)[place]
}

function make(description, parent) {
  if (typeof description === "string") return document.createTextNode(description)
  const isInDrawing = parent.namespaceURI === svg && parent.localName !== "foreignObject"
  const isDrawn = description.tag === "svg" || isInDrawing
  const element = isDrawn ? document.createElementNS(svg, description.tag)
    : document.createElement(description.tag)
  element[told] = { tag: description.tag, props: {}, children: [] }
  return element
}

/** @param {Element} element @param {Description} description */
function update(element, description) {
  const before = element[told].props
  const { props, tag } = description
  element[told] = description
  // Custom elements look after their own content.
  if (!tag.includes("-")) showAll(element, description.children)
  let isNew = false
  for (const name of new Set([...Object.keys(before), ...Object.keys(props)])) {
    if (before[name] === props[name] && name !== "style") continue
    if (name.startsWith(".")) isNew = true
    set(element, name, props[name], before[name])
  }
  if (isNew) /** @type {any} */ (element).update?.()
}

function set(element, name, value, before) {
  if (name === "key") return
  if (name.startsWith(".")) return void (element[name.slice(1)] = value)
  if (name.startsWith("on")) {
    if (value !== undefined && typeof value !== "function") throw new TypeError(`${name} must be a function`)
    return void (element[name] = value ?? null)
  }
  if (name === "style") {
    for (const part of Object.keys({ ...before, ...value })) {
      if (before?.[part] !== value?.[part]) element.style.setProperty(part, value?.[part] ?? "")
    }
    return
  }
  if (name === "href" && value && !safeLink.test(value)) throw new TypeError("no link of these pages")
  // What was typed since stays, unless the page has something new to say.
  if (name === "value" && name in element) return void (element[name] = value ?? "")
  if (name === "checked") return void (element[name] = Boolean(value))
  if (value === undefined || value === null || value === false) element.removeAttribute(name)
  else element.setAttribute(name, value === true ? "" : String(value))
}
