import { isNamed } from "./census.js"
import { commands, fits } from "./commands.js"
import { openDialog, person } from "./dialog.js"
import { h } from "./dom.js"
import { client } from "./node.js"
import { check } from "./parts.js"
import { toActor } from "./route.js"
import { groupOf } from "./statuses.js"
import { count, several } from "./words.js"

/** So many commands are under way at a time. */
const width = 4

/**
 * Asks whether a command is to be given to all actors that a filter names, and does it, with progress.
 * @param {string} name of the command
 * @param {Record<string, string>} filter
 * @param {any[]} rows of the list
 * @param {boolean} isComplete whether these are all
 */
export function openBulk(name, filter, rows, isComplete) {
  const command = commands[name]
  const wanted = rows.filter(row => fits(name, row.run?.status))
  const typed = { by: person.name, reason: "", rollback: false }
  const progress = { changed: 0, same: 0, failed: /** @type {{ row: any, message: string }[]} */ ([]) }
  let phase = /** @type {"asking" | "working" | "over"} */ ("asking")

  const one = async row => {
    const actor = client.actor(row.kind, row.parts)
    try {
      // What the filter named a while ago may do something else by now.
      const status = (await actor.get()).run?.status
      const isStill = fits(name, status)
        && isNamed({ kind: row.kind, key: row.parts, group: groupOf(status) }, filter)
      const outcome = isStill && await command.perform(actor, typed)
      if (outcome?.changed) progress.changed++
      else progress.same++
    } catch (error) { progress.failed.push({ row, message: error.message }) }
    dialog.draw()
  }
  const begin = async () => {
    if (phase !== "asking") return
    phase = "working"
    person.name = typed.by
    const left = wanted.values()
    const work = async () => {
      for (const row of left) {
        if (phase === "over") return
        await one(row)
      }
    }
    await Promise.all(Array.from({ length: width }, work))
    phase = "over"
    dialog.draw()
  }

  const field = (part, label) => h("label", label, h("input", {
    value: typed[part], autocomplete: "off", oninput: event => { typed[part] = event.target.value },
  }))
  const question = () => [
    h("p", command.says),
    !isComplete && h("p.notice", "The list is not complete yet; what is found later stays as it is."),
    h("ul.sample", wanted.slice(0, 5).map(row => h("li", row.address)),
      wanted.length > 5 && h("li", `and ${count(wanted.length - 5)} more`)),
    name === "cancel" && check(typed.rollback, checked => { typed.rollback = checked },
      "Undo what their steps have done first"),
    field("reason", "Reason, kept with each run"), field("by", "Your name, kept with each run"),
  ]
  const report = close => {
    const { changed, same, failed } = progress
    const done = changed + same + failed.length
    return [
      h("progress", { value: done, max: wanted.length, "aria-label": "Progress" }),
      h("p", { role: "status" }, `${count(done)} of ${count(wanted.length)}: ${count(changed)} changed, `,
        `${count(same)} had nothing to do, ${count(failed.length)} failed.`),
      h("ul.failures", failed.slice(0, 200).map(({ row, message }) => h("li",
        h("a", { href: toActor({ kind: row.kind, key: row.parts }), onclick: close }, row.address),
        `: ${message}`))),
    ]
  }
  const dialog = openDialog(close => [
    h("h2", `${command.title} ${several(wanted.length, "run")}`),
    phase === "asking" ? question() : report(close),
    h("p.buttons",
      h("button", { type: "button", onclick: close },
        { asking: "Leave them", working: "Stop here", over: "Close" }[phase]),
      phase === "asking" && h("button", { class: command.isGrave ? "grave" : "main" },
        `${command.title} ${count(wanted.length)}`)),
  ], { submit: begin, closed: () => { phase = "over" } })
}
