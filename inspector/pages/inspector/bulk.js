import { commands, statusesFor } from "./commands.js"
import { announce, openDialog, person } from "./dialog.js"
import { h } from "./dom.js"
import { ask } from "./node.js"
import { check } from "./parts.js"
import { addressOf, toActor } from "./route.js"
import { userName } from "./session.js"
import { count, several } from "./words.js"

/** The node applies the command to this many runs per request. */
const pageSize = 100
const sampleSize = 5

/**
 * Confirms a command for all runs that match a filter, applies it, and shows the progress.
 * @param {string} name of the command
 * @param {URLSearchParams} selected the filter, which is narrowed to the statuses that the command changes
 */
export function openBulk(name, selected) {
  const command = commands[name]
  const [verb] = command.title.split(" ")
  const filter = new URLSearchParams(selected)
  filter.delete("status")
  for (const status of statusesFor(name, selected)) filter.append("status", status)
  const typed = { by: userName() ?? person.name, reason: "", rollback: false }
  const progress = { changed: 0, same: 0, failed: /** @type {any[]} */ ([]) }
  /** @type {{ total?: number, sample: any[], error?: string }} */
  const match = { sample: [] }
  let phase = /** @type {"asking" | "working" | "over"} */ ("asking")

  const begin = async () => {
    if (phase !== "asking" || !match.total) return
    phase = "working"
    if (!userName()) person.name = typed.by
    dialog.draw()
    try {
      for await (const results of apply(name, filter, typed)) {
        progress.failed.push(...results.filter(({ error }) => error))
        progress.changed += results.filter(({ changed }) => changed).length
        progress.same += results.filter(({ changed }) => changed === false).length
        dialog.draw()
        if (phase !== "working") break
      }
    } catch (error) { match.error = `The command stopped early: ${error.message}` }
    phase = "over"
    // The dialog stays open only to show failures.
    if (progress.failed.length === 0 && !match.error) dialog.close()
    if (!dialog.isOpen()) announce(`${verb} ${summary(progress, match.total)} ${match.error ?? ""}`.trim())
    dialog.draw()
    dispatchEvent(new Event("command-finished"))
  }

  const dialog = openDialog(close => [
    h("h2", match.total === undefined ? `${verb} runs` : `${verb} ${several(match.total, "run")}`),
    phase === "asking" ? question(name, match, typed) : report(progress, match.total ?? 0, close),
    match.error && h("p.error", { role: "alert" }, match.error),
    h("p.buttons",
      h("button", { type: "button", onclick: close }, phase === "working" ? "Stop" : "Close"),
      phase === "asking" && Boolean(match.total)
        && h("button", { class: command.isGrave ? "grave" : "main" }, `${verb} ${count(match.total ?? 0)}`)),
  ], { submit: begin, closed: () => { phase = "over" } })

  Promise.all([ask(`actors/count?${filter}`),
    ask(`actors?${filter}&fields=createdAt&limit=${sampleSize}`)]).then(
    ([counted, listed]) => Object.assign(match, { total: counted.count, sample: listed.actors }),
    error => { match.error = `Cannot count the runs: ${error.message}` },
  ).finally(dialog.draw)
}

/**
 * Yields the outcomes of each page.
 * @param {string} name
 * @param {URLSearchParams} filter
 * @param {object} body
 */
async function* apply(name, filter, body) {
  const search = new URLSearchParams([...filter, ["command", name], ["limit", String(pageSize)]])
  for (let more = true; more;) {
    const page = await ask(`actors?${search}`, { method: "POST", body })
    yield page.actors
    search.set("after", page.next)
    more = page.more
  }
}

/**
 * @param {string} name
 * @param {{ total?: number, sample: any[] }} match
 * @param {Record<string, any>} typed
 */
function question(name, { total, sample }, typed) {
  const field = (part, label) => h("label", label, h("input", {
    value: typed[part], autocomplete: "off", oninput: event => { typed[part] = event.target.value },
  }))
  const others = (total ?? 0) - sample.length
  return [
    h("p", commands[name].says),
    h("ul.sample", sample.map(actor => h("li", addressOf(actor))),
      others > 0 && h("li", `and ${count(others)} more`),
      !total && h("li", total === 0 ? "The command applies to none of the matching runs." : "Counting…")),
    name === "cancel" && check(typed.rollback, checked => { typed.rollback = checked },
      "Compensate completed steps first"),
    commands[name].fields.includes("reason") && field("reason", "Reason (stored with each run)"),
    !userName() && field("by", "Your name (stored with each run)"),
  ]
}

/**
 * @param {{ changed: number, same: number, failed: any[] }} progress
 * @param {number} total
 */
function summary({ changed, same, failed }, total) {
  const done = changed + same + failed.length
  return `${count(done)} of ${count(Math.max(done, total))}: ${count(changed)} changed, `
    + `${count(same)} unchanged, ${count(failed.length)} failed.`
}

/**
 * @param {{ changed: number, same: number, failed: any[] }} progress
 * @param {number} total
 * @param {() => void} close
 */
function report({ changed, same, failed }, total, close) {
  const done = changed + same + failed.length
  return [
    h("progress", { value: done, max: Math.max(done, total), "aria-label": "Progress" }),
    h("p", { role: "status" }, summary({ changed, same, failed }, total)),
    h("ul.failures", failed.slice(0, 200).map(actor => h("li",
      h("a", { href: toActor(actor), onclick: close }, addressOf(actor)), `: ${actor.error.message}`))),
  ]
}
