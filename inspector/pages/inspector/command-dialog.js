import { fieldsOf } from "./command-fields.js"
import { commands } from "./commands.js"
import { openDialog, person } from "./dialog.js"
import { h } from "./dom.js"
import { json } from "./json-view.js"
import { askTypes } from "./node.js"
import { begin, typesOf, valueOf } from "./schema-form.js"

/** Commands that are given again and again, with other values. */
const repeated = ["send", "call"]

/**
 * Opens a dialog that says what a command will do, asks for what it needs, and does it.
 * @param {any} actor of the client
 * @param {string} name of the command
 * @param {Record<string, any>} values to begin with
 * @param {{ bodies: Record<string, any>, input?: any }} known the last message of each queue, and the input
 *   of the run
 */
export async function openCommand(actor, name, values, known) {
  const command = commands[name]
  const part = ["body", "input"].find(field => command.fields.includes(field))
  const types = part ? typesOf(await askTypes(), actor.kind) : undefined
  // Somebody has clicked twice meanwhile.
  if (document.querySelector("dialog")) return
  /** What was typed. */
  const typed = /** @type {Record<string, any>} */ ({ by: person.name, ...values })
  /** @type {{ answer?: { value: any }, error?: string, preview?: string, isBusy?: boolean }} */
  let outcome = {}
  let names = /** @type {string[]} */ ([])
  /** The message or the input. @type {import("./schema-form.js").Draft | undefined} */
  let draft
  let isEdited = false
  const propose = () => {
    // Without types, what was typed may fit the next queue as well.
    if (part && (types || !isEdited)) draft = draftFor(name, typed, types, known)
  }
  const edit = next => {
    [draft, isEdited] = [next, true]
    dialog.draw()
  }
  const given = () => part && { [part]: draft && valueOf(draft) }
  const set = (field, value) => {
    typed[field] = value
    outcome.preview = undefined
    if (field === "queue" || field === "action") propose()
    dialog.draw()
  }
  const needsPreview = () => name === "rewind" && outcome.preview === undefined
  const isOver = () => outcome.answer !== undefined && !repeated.includes(name)

  const perform = async () => {
    if (isOver()) return dialog.close()
    if (outcome.isBusy) return
    const preview = needsPreview() || undefined
    outcome = { isBusy: true }
    dialog.draw()
    person.name = typed.by
    try {
      const value = await command.perform(actor, { ...typed, ...given(), preview })
      outcome = preview ? { preview: value.detail } : { answer: { value } }
    } catch (error) { outcome = { error: complaint(name, error) } }
    dialog.draw()
  }

  const offer = all => {
    names = all
    if (name === "send") typed.queue ??= all[0]
    if (name === "call") typed.action ??= all[0]
    propose()
  }
  offer([...membersOf(name, types)?.keys() ?? []])
  const dialog = openDialog(close => {
    const { answer, error, preview, isBusy } = outcome
    const isUnconfirmed = name === "destroy" && typed.confirm !== String(actor)
    return [
      h("h2", command.title), h("p.address", String(actor)), h("p", command.says),
      fieldsOf(command, typed, set, names, draft, edit),
      preview && h("p.preview", `It will do this: ${preview}.`),
      error && h("p.error", { role: "alert" }, error),
      answer && told(name, answer.value),
      h("p.buttons",
        h("button", { type: "button", onclick: close }, answer ? "Close" : "Leave it"),
        !isOver() && h("button", {
          class: command.isGrave && !needsPreview() ? "grave" : "main", disabled: isBusy || isUnconfirmed,
        }, isBusy ? "…" : needsPreview() ? "See what it will do" : command.title)),
    ]
  }, { submit: perform })
  if (!types) askNames(actor, name).then(all => {
    offer(all)
    dialog.draw()
  })
}

/** What the queues or actions take, if the command is for one of them. */
const membersOf = (name, types) => ({ send: types?.queues, call: types?.actions })[name]

/** What the message or the input begins as; undefined if there is to be none. */
function draftFor(name, typed, types, known) {
  const members = membersOf(name, types)
  const schema = members ? members.get(typed.queue ?? typed.action) : types?.input
  if (schema === null) return undefined
  if (name !== "send") return begin(schema, name === "restart" ? known.input : undefined)
  // The next message has the form of the last one. Fields show that without its content.
  const like = begin(schema, known.bodies[typed.queue])
  return like.isJSON ? like : begin(schema)
}

/** Why a command was not performed. */
function complaint(name, error) {
  const isUnknown = name !== "call" && error.is?.("actor", "action_not_found")
  return isUnknown ? "The node does not know this command; a newer one does." : error.message
}

/** What has come of a command. */
function told(name, answer) {
  if (name === "call") return [h("h3", "Answer"), json(answer ?? null)]
  const say = {
    send: () => `The message is in the queue, as number ${answer}.`,
    destroy: () => "The actor is gone.",
    create: () => answer ? "The actor is there." : "It was there already.",
  }[name] ?? (() => `${answer.changed ? "Done" : "Nothing to do"}: ${answer.detail}.`)
  return h("p.outcome", { role: "status" }, say())
}

/**
 * The names of the actor's queues or actions: a node tells them to whoever asks for one that no kind can
 * have, and does nothing else.
 */
async function askNames(actor, command) {
  try {
    if (command === "send") await actor.send("apus:names", null)
    if (command === "call") await actor.call("apus:names")
  } catch (error) { return (error.metadata?.known ?? "").split(", ").filter(Boolean) }
  return []
}
