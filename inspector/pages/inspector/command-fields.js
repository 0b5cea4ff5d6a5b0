import { h } from "./dom.js"
import { check } from "./parts.js"
import { userName } from "./session.js"
import { turn } from "./schema-form.js"

/** @typedef {import("./schema-form.js").Draft} Draft */

const labels = {
  action: "Action", body: "Message", by: "Your name (stored with the run)",
  confirm: "To confirm, type the address above", delay: "Delay in seconds", input: "Input",
  priority: "Priority (0 to 9)", queue: "Queue", reason: "Reason (stored with the run)", schedule: "Schedule",
  auditReason: "Reason (stored in the audit log)",
  missedTime: "Missed time, such as 2027-01-31T23:59Z (optional)",
  step: "Step", to: "Original queue",
  rollback: "Roll back completed steps first, in reverse order",
  resume: "Resume the run afterward", result: "Result",
  withoutRollback: "Do not run the rollbacks, and leave them owed",
  abandon: "Repeat work even if its rollback is owed",
  repeatChanges: "Also repeat an action that failed after a change, with all its turns and calls",
}
const limits = { delay: { type: "number", min: 0 }, priority: { type: "number", min: 0, max: 9 } }

/**
 * What a command asks for.
 * @param {import("./commands.js").Command} command
 * @param {Record<string, any>} typed
 * @param {(name: string, value: any) => void} set
 * @param {string[]} names of the actor's queues, actions or steps, as far as they are known
 * @param {Draft | undefined} draft of the message or the input, if there is to be one
 * @param {(draft: Draft) => void} change
 */
export function fieldsOf({ fields }, typed, set, names, draft, change) {
  const wanted = fields.filter(name => name !== "by" || !userName())
    .filter(name => name !== "resume" || typed.resume !== undefined)
    .filter(name => name !== "rollback" || !typed.closesProblem)
  return wanted.map(name => {
    if (["body", "input", "result"].includes(name)) {
      // Another queue or action has fields of its own.
      const key = `value of ${typed.queue ?? typed.action}`
      return draft && h("fieldset", { key }, valueFields(draft, labels[name], change))
    }
    const value = typed[name] ?? ""
    if (["rollback", "abandon", "withoutRollback", "resume", "repeatChanges"].includes(name)) {
      return check(Boolean(value), checked => set(name, checked), labels[name])
    }
    const onchange = event => set(name, event.target.value)
    if (["queue", "action", "step", "to"].includes(name) && names.length > 0) {
      // Without an option for the value, the browser would show another one than the command uses.
      const options = value === "" || names.includes(value) ? names : [value, ...names]
      return h("label", labels[name], h("select", { name, onchange }, options.map(option =>
        h("option", { value: option, selected: option === value }, option || "Choose…"))))
    }
    return h("label", labels[name],
      h("input", { name, value, autocomplete: "off", oninput: onchange, ...limits[name] }))
  })
}

/**
 * What a message or an input is typed into.
 * @param {Draft} draft
 * @param {string} title
 * @param {(draft: Draft) => void} change
 */
function valueFields(draft, title, change) {
  const { fields, typed, text, isJSON, error, hidden } = draft
  const edit = changes => change({ ...draft, error: undefined, ...changes })
  const flip = event => {
    const next = turn(draft)
    // The box stays as it was if the value does.
    event.target.checked = next.isJSON
    change(next)
  }
  const isObject = !isJSON && fields?.some((field, place) => field.name !== undefined && place !== hidden)
  return [
    isObject && h("legend", title),
    isJSON
      ? h("label", `${title}, as JSON`, h("textarea", {
        rows: 5, spellcheck: "false", value: text, oninput: event => edit({ text: event.target.value }),
      }))
      : fields?.map((field, place) => place !== hidden && fieldFor(field, title, typed[place],
        value => edit({ typed: typed.map((old, index) => index === place ? value : old) }))),
    fields && h("label.check", { key: "turn" },
      h("input", { type: "checkbox", checked: isJSON, onchange: flip }), "Edit as JSON"),
    error && h("p.error", { role: "alert" }, error),
  ]
}

/** @param {import("./schema-form.js").Field} field */
function fieldFor({ name, choices, isOptional }, title, value, set) {
  const label = name ?? title
  const onchange = event => set(event.target.value)
  return h("label", label, isOptional && h("small", " (optional)"), choices
    ? h("select", { onchange }, ["", ...choices].map(choice =>
      h("option", { value: choice, selected: choice === value }, choice)))
    : h("input", { value, autocomplete: "off", oninput: onchange }))
}
