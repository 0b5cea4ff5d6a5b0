// Draws the boxes and edges of a run's graph.

import { h } from "./dom.js"
import { captionOf } from "./folding.js"
import { heights } from "./graph-content.js"
import { badge } from "./parts.js"
import { colorOf, countBadges, rollbackStates, stateBadge, symbolOf } from "./rollback-states.js"
import { wordOf } from "./statuses.js"
import { durationOf } from "./tree-times.js"
import { several, short } from "./words.js"

/** @typedef {import("./graph-layout.js").Box} Box */
/** @typedef {import("./tree.js").Operation} Operation */

/** The marks in front of a box's lines. @type {Record<string, string>} */
const lineMarks = { input: "in", output: "out", target: "to" }

/** @param {import("./graph-layout.js").Edge[]} edges */
export const drawEdges = edges => [
  h("marker", { id: "arrow", viewBox: "0 0 6 6", refX: 6, refY: 3, markerWidth: 5, markerHeight: 5,
    orient: "auto" }, h("path", { d: "M0 0L6 3L0 6z" })),
  h("g.edges", edges.map(({ from, to, hasArrow }) =>
    h("path", { d: connector(from, to), "marker-end": hasArrow && "url(#arrow)" }))),
]

/** @param {number[]} from @param {number[]} to @returns {string} an SVG path with rounded corners */
function connector([x1, y1], [x2, y2]) {
  if (x1 === x2 || y1 === y2) return `M${x1} ${y1}L${x2} ${y2}`
  const middle = y1 + 0.4 * (y2 - y1)
  const radius = Math.min(6, Math.abs(x2 - x1) / 2)
  const step = Math.sign(x2 - x1) * radius
  return `M${x1} ${y1}V${middle - radius}Q${x1} ${middle} ${x1 + step} ${middle}`
    + `H${x2 - step}Q${x2} ${middle} ${x2} ${middle + radius}V${y2}`
}

/**
 * @param {Box} box
 * @param {{ isSelected: boolean, now: number, choose: () => void }} options
 */
export function drawBox(box, { isSelected, now, choose }) {
  const { key, x, y, width, height, operation, ending, group, isScope } = box
  const { classes, description, content } = group ? groupFace(box, group)
    : operationFace(box, /** @type {Operation} */ (operation ?? ending), now)
  /** @param {KeyboardEvent} event */
  const onkeydown = event => {
    if (event.key !== "Enter" && event.key !== " ") return
    event.preventDefault()
    choose()
  }
  const control = !ending
    && { onclick: choose, onkeydown, tabindex: 0, role: "button", "aria-label": description }
  const tooltip = [description, ...box.lines.map(({ text }) => text)].join("\n")
  return h(ending ? "g.box.ending" : "g.box.node", {
    key, "data-path": key, transform: `translate(${x} ${y})`, ...control,
    class: [...classes, isScope && "scope", isSelected && "selected"].filter(Boolean).join(" "),
  },
  h("title", tooltip), h("rect", { width, height, rx: 8 }),
  h("foreignObject", { width, height: Math.min(height, 200) }, h("div.face", content)))
}

/** @typedef {{ classes: (string | false | undefined)[], description: string, content: any[] }} Face */

/** @param {Box} box @param {Operation} operation @param {number} now @returns {Face} */
function operationFace({ label, labelRows, lines, isScope }, operation, now) {
  const { status, rollbackState, isWinner, entry } = operation
  const time = durationOf(operation, now)
  const caption = [captionOf(operation), time !== undefined && short(time)].filter(Boolean).join(" · ")
  const state = rollbackState ? rollbackStates[rollbackState] : undefined
  const isHeading = isScope && !entry?.startsChild
  return {
    classes: [colorOf(status, rollbackState), isWinner && "winner",
      rollbackState === "rolledBack" && "reversed", entry?.startsChild && "child"],
    description: [label, caption, wordOf(status), state?.title].filter(Boolean).join(", "),
    content: [
      h("div.top", h("span.icon", symbolOf(status, rollbackState)),
        h("b", { style: { "--rows": String(labelRows) } }, label), isHeading && h("small", caption)),
      !isHeading && h("div.sub", h("small", caption), stateBadge(rollbackState)),
      lines.map(({ type, text, rows }) => h("div.excerpt", { class: type },
        h("i", lineMarks[type] ?? ""), h("span", { style: { "--rows": String(rows) } }, text))),
    ],
  }
}

/** @param {Box} box @param {import("./graph-layout.js").Group} group @returns {Face} */
function groupFace({ label }, { members, rollbacks }) {
  const failures = members.reduce((sum, member) => sum + member.failures, 0)
  const outcome = failures > 0 ? several(failures, "failure") : "no failures"
  return {
    classes: [failures > 0 ? "failed" : "none", "group"],
    description: `${label}, ${outcome}, select to open`,
    content: [h("div.top", h("span.icon", "+"), h("b", label)),
      h("div.sub", h("small", `${outcome} · select to open`)),
      countBadges(rollbacks).map(counted => h("div.sub", counted))],
  }
}

/**
 * The row of a box that names a child run and opens it. It is outside the box, which is itself a button.
 * @param {Box} box
 * @param {import("./child-runs.js").ChildSummary} child
 * @param {() => void} toggle
 */
export function drawChildRow(box, { isOpen, status, error }, toggle) {
  const { key, x, y, width, labelRows, lines, operation } = box
  const rows = lines.reduce((sum, line) => sum + line.rows, 0)
  const top = heights.padding + labelRows * heights.label + heights.caption + rows * heights.line
  const address = operation?.entry.to
  return h("foreignObject", { key: `${key}\0row`, x, y: y + top, width, height: heights.child },
    h("div.child-row",
      h("button", { onclick: toggle, "aria-expanded": String(isOpen), title: address },
        h("span", { "aria-hidden": "true" }, isOpen ? "▾ " : "▸ "), address),
      error ? h("small", { title: error }, error) : status && badge(status)))
}
