import { commands, fits } from "./commands.js"
import { openDialog, person } from "./dialog.js"
import { h } from "./dom.js"
import { client } from "./node.js"
import { check } from "./parts.js"
import { addressOf, toActor } from "./route.js"
import { count, several } from "./words.js"

/** So many commands are under way at a time. */
const width = 4

/**
 * Confirms a command for many actors, applies it, and shows the progress. At the end, the window receives
 * the event `bulk-finished`.
 * @param {string} name of the command
 * @param {any[]} rows descriptions of the actors
 * @param {(actor: any) => boolean} isSelected checks an actor's current description before the command
 * @param {boolean} isComplete whether `rows` has every actor that matches
 */
export function openBulk(name, rows, isSelected, isComplete) {
  const command = commands[name]
  const [verb] = command.title.split(" ")
  const wanted = rows.filter(row => fits(name, row.run?.status))
  const typed = { by: person.name, reason: "", rollback: false }
  const progress = { changed: 0, same: 0, failed: /** @type {{ row: any, message: string }[]} */ ([]) }
  let phase = /** @type {"asking" | "working" | "over"} */ ("asking")

  const one = async row => {
    const actor = client.actor(row.kind, row.key)
    try {
      const current = await actor.get()
      const applies = fits(name, current.run?.status) && isSelected(current)
      const outcome = applies && await command.perform(actor, typed)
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
    dispatchEvent(new Event("bulk-finished"))
  }

  const field = (part, label) => h("label", label, h("input", {
    value: typed[part], autocomplete: "off", oninput: event => { typed[part] = event.target.value },
  }))
  const question = () => [
    h("p", command.says),
    !isComplete && h("p.notice", "More runs may match. This command applies only to the runs loaded so far."),
    h("ul.sample", wanted.slice(0, 5).map(row => h("li", addressOf(row))),
      wanted.length > 5 && h("li", `and ${count(wanted.length - 5)} more`)),
    name === "cancel" && check(typed.rollback, checked => { typed.rollback = checked },
      "Compensate completed steps first"),
    field("reason", "Reason (stored with each run)"), field("by", "Your name (stored with each run)"),
  ]
  const report = close => {
    const { changed, same, failed } = progress
    const done = changed + same + failed.length
    return [
      h("progress", { value: done, max: wanted.length, "aria-label": "Progress" }),
      h("p", { role: "status" }, `${count(done)} of ${count(wanted.length)}: ${count(changed)} changed, `,
        `${count(same)} unchanged, ${count(failed.length)} failed.`),
      h("ul.failures", failed.slice(0, 200).map(({ row, message }) => h("li",
        h("a", { href: toActor(row), onclick: close }, addressOf(row)),
        `: ${message}`))),
    ]
  }
  const dialog = openDialog(close => [
    h("h2", `${verb} ${several(wanted.length, "run")}`),
    phase === "asking" ? question() : report(close),
    h("p.buttons",
      h("button", { type: "button", onclick: close },
        { asking: "Close", working: "Stop", over: "Close" }[phase]),
      phase === "asking" && h("button", { class: command.isGrave ? "grave" : "main" },
        `${verb} ${count(wanted.length)}`)),
  ], { submit: begin, closed: () => { phase = "over" } })
}
