import { acceptanceOf, messagesField, needsOf, planLines, refusalLines } from "./acceptance.js"
import { format } from "./apus/json.js"
import { fieldsOf } from "./command-fields.js"
import { commands } from "./commands.js"
import { confirmButton, failureOf, offlineNotice } from "./confirmation.js"
import { openDialog, person } from "./dialog.js"
import { h } from "./dom.js"
import { json } from "./json-view.js"
import { askTypes, client } from "./node.js"
import { announce, keepNotice, whilePending } from "./notices.js"
import { approvalField, begin, typesOf, valueOf } from "./schema-form.js"
import { userName } from "./session.js"
import { brief, isInternal } from "./words.js"

/**
 * Opens a dialog that says what a command will do, asks for what it needs, and does it.
 * @param {any} actor of the client
 * @param {string} name of the command
 * @param {Record<string, any>} values to begin with
 * @param {{ bodies: Record<string, any>, input?: any, steps: string[], run?: any, entries?: readonly any[] }}
 *   known the last message of each queue, the run's input, the paths to which the run can be rewound, and the
 *   run with its history
 */
export async function openCommand(actor, name, values, known) {
  const command = commands[name]
  const part = ["body", "input", "result"].find(field => command.fields.includes(field))
  const hash = location.hash
  if (part) announce("Loading the form…", { expires: false })
  const types = part ? typesOf(await askTypes(), actor.kind) : undefined
  if (part) announce("")
  // The user has clicked twice or left the page meanwhile.
  if (document.querySelector("dialog[open]") || location.hash !== hash) return
  /** What was typed. */
  const typed = /** @type {Record<string, any>} */ (
    { by: userName() ?? person.name, ...command.defaults,
      ...command.valuesFor?.(values, known.run, known.entries ?? []), ...values })
  /** @type {{ answer?: { value: any }, error?: string, isBusy?: boolean }} */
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
    outcome.answer = undefined
    dialog.draw()
  }
  // A restart without an input keeps the current one.
  const given = () => part && (name !== "restart" || isEdited) && { [part]: draft && valueOf(draft) }
  let plan = askPlan(command, actor, typed, () => dialog.draw())
  const set = (field, value) => {
    typed[field] = value
    outcome.answer = undefined
    if (field === "queue" || field === "action") propose()
    const changesPlan = ["rollback", "abandon", "withoutRollback", "to", "step", "messages"].includes(field)
    if (changesPlan) plan = askPlan(command, actor, typed, dialog.draw)
    dialog.draw()
  }
  const decisionField = () => name === "send" && draft ? approvalField(draft, typed.queue) : undefined

  const isIncomplete = () =>
    name === "delete" && typed.confirm !== String(actor) || name === "rewind" && !typed.step
    || Boolean(plan.needs?.messages) && !typed.messages

  const perform = async () => {
    if (outcome.isBusy || outcome.answer || isIncomplete() || !client.online || !dialog.isOpen()) return
    outcome = { isBusy: true }
    dialog.draw()
    if (!userName()) person.name = typed.by
    const label = `${name === "call" ? `Call of ${typed.action}` : command.title} on ${actor}`
    try {
      const input = { ...typed, ...given(), accepted: acceptanceOf(plan.needs) }
      const value = await whilePending(label, () => command.perform(actor, input))
      outcome = { answer: { value } }
      if (!dialog.isOpen()) keepNotice(`${label} has finished. ${summary(name, value)}`)
      // The dialog stays open only to show an action's result.
      else if (name !== "call" && name !== "callInternal") {
        dialog.close()
        announce(summary(name, value))
      }
    } catch (error) {
      const needs = needsOf(error)
      outcome = needs ? {} : { error: failureOf(error) }
      // The plan was not shown yet, or has changed since.
      if (needs) plan = { text: refusalLines(error.message), needs: withEarlier(needs, plan.needs) }
      if (!dialog.isOpen()) keepNotice(`${label} failed: ${failureOf(error)}`)
    }
    dialog.draw()
  }

  const pause = async () => {
    outcome = { isBusy: true }
    dialog.draw()
    try {
      await whilePending(`Pause of ${actor}`, () => commands.pause.perform(actor, typed))
      Object.assign(typed, { canPause: false, resume: true })
      plan = askPlan(command, actor, typed, dialog.draw)
      outcome = {}
    } catch (error) { outcome = { error: failureOf(error) } }
    dialog.draw()
  }

  const offer = all => {
    names = name === "rewind" ? all : all.filter(choice => !isInternal(choice))
    if (name === "send") typed.queue ??= names[0]
    if (name === "call") typed.action ??= names[0]
    if (name === "redeliver" || name === "correct") typed.to ??= names[0]
    propose()
  }
  // The user must choose a step, and one of several original queues.
  const sources = values.sources?.length > 1 && ["", ...values.sources]
  const choices = { rewind: ["", ...known.steps], redeliver: sources, correct: sources }
  offer(choices[name] || values.sources || [...membersOf(name, types)?.keys() ?? []])
  const dialog = openDialog(close => {
    const { answer, error, isBusy } = outcome
    const decision = decisionField()
    const decide = approved => () => {
      if (!draft) return
      draft = { ...draft,
        typed: draft.typed.map((text, index) => index === decision ? String(approved) : text) }
      perform()
    }
    const again = () => {
      outcome = {}
      dialog.draw()
    }
    const confirmation = () => {
      if (answer) return h("button", { key: "again", onclick: again }, "Prepare another call")
      if (decision === undefined) {
        return confirmButton(isBusy ? "Sending…" : command.title,
          { class: command.isGrave ? "grave" : "main", disabled: isBusy || isIncomplete() })
      }
      return [confirmButton("Approve", { disabled: isBusy, onclick: decide(true) }),
        confirmButton("Reject", { disabled: isBusy, onclick: decide(false) })]
    }
    return [
      h("h2", command.title),
      h("p.address", String(actor), typed.from && `, queue “${typed.from}”`,
        name !== "rewind" && typed.step && `, ${stepText(typed.step)}`,
        typed.contents && ` with ${typed.contents}`,
        typed.message !== undefined && `, message ${typed.message}`),
      h("p", command.says),
      !part && typed.body !== undefined && [h("h3", "Message"), json(typed.body)],
      fieldsOf(command, typed, set, names, draft && { ...draft, hidden: decision }, edit),
      (plan.needs?.messages || typed.messages)
        && messagesField(typed.messages, value => set("messages", value)),
      // This button follows the fields, because the first control of a dialog receives the focus.
      typed.canPause && h("p.preview.first-step",
        "The rollback is still being retried. Stop that first, so that the operation is not reversed twice.",
        confirmButton("Pause the run", { disabled: isBusy, onclick: pause })),
      typed.isRetriedInBackground && h("p.preview.first-step",
        "The rollback is still being retried in the background, so a reversal by hand can double it. "
        + "Confirm this dialog first, which stops the retries. Then check that no attempt has succeeded, and "
        + "only then reverse the operation."),
      typed.resume !== undefined
        && h("p.preview", "The run is paused, so you can reverse the operation now."),
      plan.text && !error && h("p.preview.plan", { role: "status" }, plan.text),
      error && h("p.error", { role: "alert" }, error),
      answer && [h("h3", "Result"), json(answer.value ?? null)],
      isBusy ? h("p.notice", "The command was sent. Closing this dialog does not cancel it.")
        : offlineNotice(),
      h("p.buttons", { key: "buttons" },
        h("button", { key: "close", onclick: close }, "Close"), confirmation()),
    ]
    // An approval is sent only by its two buttons, not by the Enter key.
  }, { submit: () => { if (decisionField() === undefined) perform() } })
  if (part && !types && !values.sources) askNames(actor, name).then(all => {
    offer(all)
    dialog.draw()
  })
}

/**
 * A refusal lists only the options that its request lacked.
 * @param {import("./acceptance.js").Needs} needs
 * @param {import("./acceptance.js").Needs} [earlier] the needs that the request has accepted
 * @returns {import("./acceptance.js").Needs}
 */
const withEarlier = (needs, earlier) => ({
  repeat: [...earlier?.repeat ?? [], ...needs.repeat ?? []], messages: needs.messages || earlier?.messages,
  noRollback: needs.noRollback || earlier?.noRollback, abandon: needs.abandon || earlier?.abandon,
})

/**
 * Requests the plan of a command, if it has one, and calls `draw` when the returned text has changed.
 * @param {import("./commands.js").Command} command
 * @param {any} actor
 * @param {Record<string, any>} typed
 * @param {() => void} draw
 * @returns {{ text?: string, needs?: import("./acceptance.js").Needs }}
 */
function askPlan(command, actor, typed, draw) {
  if (!command.hasPlan || command.fields.includes("step") && !typed.step) return {}
  /** @type {ReturnType<typeof askPlan>} */
  const plan = { text: "Loading the preview…" }
  command.perform(actor, { ...typed, preview: true })
    .then(outcome => ({ text: `Preview: ${planLines(outcome.detail)}`, needs: outcome.plan?.needs }),
      error => ({ text: `The preview failed: ${error.message}.` }))
    .then(result => {
      Object.assign(plan, result)
      draw()
    })
  return plan
}

/** @param {string} path of a step or a rollback @returns {string} */
const stepText = path =>
  path.endsWith("/#0") ? `rollback of “${path.slice(0, -"/#0".length)}”` : `step “${path}”`

/** What the queues or actions take, if the command is for one of them. */
const membersOf = (name, types) => ({ send: types?.queues, call: types?.actions })[name]

/** What the message or the input begins as; undefined if there is to be none. */
function draftFor(name, typed, types, known) {
  if (name === "complete" || name === "callInternal") return begin(undefined, undefined)
  if (name === "correct") return begin(undefined, typed.body)
  const members = membersOf(name, types)
  const schema = members ? members.get(typed.queue ?? typed.action) : types?.input
  if (schema === null) return undefined
  if (name !== "send") return begin(schema, name === "restart" ? known.input : undefined)
  // The next message has the form of the last one. Fields show that without its content.
  const like = begin(schema, known.bodies[typed.queue])
  return like.isJSON ? like : begin(schema)
}

/** Describes the outcome of a command in one sentence. */
function summary(name, answer) {
  const say = {
    send: () => `Message ${answer} was added to the queue.`,
    call: () => `Result: ${brief(format(answer ?? null), 200)}`,
    delete: () => answer?.changed === false ? `No change: ${answer.detail}.` : "The actor was deleted.",
    create: () => answer ? "The actor was created." : "The actor already exists.",
  }[name === "callInternal" ? "call" : name]
    ?? (() => `${answer.changed ? "Done" : "No change"}: ${answer.detail}.`)
  return say()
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
