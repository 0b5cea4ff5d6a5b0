import { acceptanceOf, messagesField, planLines } from "./acceptance.js"
import { commands, required, statusesFor } from "./commands.js"
import { confirmButton, failureOf, offlineNotice } from "./confirmation.js"
import { openDialog, person } from "./dialog.js"
import { h } from "./dom.js"
import { ask, client } from "./node.js"
import { announce, keepNotice, whilePending } from "./notices.js"
import { check } from "./parts.js"
import { actorProblemsPath } from "./problems.js"
import { controlOf } from "./remedies.js"
import { addressOf, toActor } from "./route.js"
import { userName } from "./session.js"
import { count, several } from "./words.js"

/** This many runs receive the command at once. */
const batchSize = 50
const sampleSize = 5

/**
 * Lists the runs that match a filter, confirms a command for them, and applies it to no other run.
 * @param {string} name of the command
 * @param {URLSearchParams} selected the filter, which is narrowed to the statuses that the command changes
 */
export function openBulk(name, selected) {
  const command = commands[name]
  const [verb] = command.title.split(" ")
  const filter = new URLSearchParams(selected)
  filter.delete("status")
  for (const status of statusesFor(name, selected)) filter.append("status", status)
  const typed = { by: userName() ?? person.name, reason: "", rollback: false, ...command.defaults }
  const progress = { changed: 0, same: 0, skipped: /** @type {any[]} */ ([]),
    failed: /** @type {any[]} */ ([]) }
  /** @type {{ total?: number, sample: any[], error?: string }} */
  const match = { sample: [] }
  /** @type {Target[]} */
  const targets = []
  let phase = /** @type {"asking" | "working" | "over"} */ ("asking")

  /** `shown` has the targets, each with the options that its preview has asked for.
   * @type {{ text?: string, shown?: Target[] }} */
  let plan = {}
  /** @type {string | undefined} */
  let messages
  const needsMessages = () => Boolean(plan.shown?.some(({ needs }) => needs?.messages))
  const preview = async () => {
    if (!command.hasPlan || !match.total) return
    plan = { text: "Loading the preview…" }
    const current = plan
    dialog.draw()
    const outcomes = /** @type {any[]} */ ([])
    for await (const results of apply(name, targets, filter, { ...typed, preview: required(true) })) {
      if (plan !== current || phase !== "asking") return
      outcomes.push(...results)
    }
    current.shown = targets.map((target, index) => ({ ...target, needs: outcomes[index].plan?.needs }))
    current.text = (name === "recover" ? describeExample(outcomes) : describePlans(outcomes))
      + describeRepeats(current.shown) + describeKeptWork(current.shown)
    dialog.draw()
  }

  const applyToAll = async () => {
    for await (const results of apply(name, plan.shown ?? targets, filter, typed, messages)) {
      progress.failed.push(...results.filter(({ error }) => error))
      progress.changed += results.filter(({ changed }) => changed).length
      progress.skipped.push(...results.filter(result => result.skipped))
      progress.same += results.filter(result => result.changed === false && !result.skipped).length
      dialog.draw()
      if (phase !== "working") break
    }
  }

  const begin = async () => {
    if (phase !== "asking" || !match.total || !client.online || needsMessages() && !messages) return
    phase = "working"
    if (!userName()) person.name = typed.by
    dialog.draw()
    await whilePending(`${verb} of ${several(match.total, "run")}`, applyToAll)
      .catch(error => { match.error = `The command stopped early: ${error.message}` })
    phase = "over"
    const outcome = `${verb} ${summary(progress, match.total)} ${match.error ?? ""}`.trim()
    if (!dialog.isOpen()) keepNotice(outcome)
    // The dialog stays open only to show failed and skipped runs.
    else if (progress.failed.length + progress.skipped.length === 0 && !match.error) {
      dialog.close()
      announce(outcome)
    }
    dialog.draw()
  }

  const dialog = openDialog(close => [
    h("h2", match.total === undefined ? `${verb} runs` : `${verb} ${several(match.total, "run")}`),
    phase === "asking" ? question(name, match, typed, preview) : report(progress, match.total ?? 0, close),
    phase === "asking" && needsMessages() && messagesField(messages, value => {
      messages = value
      dialog.draw()
    }),
    phase === "asking" && plan.text && h("p.preview.plan", plan.text),
    match.error && h("p.error", { role: "alert" }, match.error),
    phase === "asking" && offlineNotice(),
    h("p.buttons", { key: "buttons" },
      h("button", { onclick: close }, phase === "working" ? "Stop" : "Close"),
      phase === "asking" && Boolean(match.total)
        && confirmButton(`${verb} ${count(match.total ?? 0)}`,
          { class: command.isGrave ? "grave" : "main", disabled: needsMessages() && !messages })),
  ], { submit: begin, closed: () => { phase = "over" } })

  const list = async () => {
    const search = new URLSearchParams([...filter, ["fields", "run"], ["limit", "1000"]])
    for (let more = true; more && phase === "asking";) {
      const page = await ask(`actors?${search}`)
      for (const { kind, key, run } of page.actors) targets.push({ kind, key, ifRun: run?.id })
      search.set("after", page.next)
      more = page.more
    }
    Object.assign(match, { total: targets.length, sample: targets.slice(0, sampleSize) })
    await preview()
  }
  list().catch(error => { match.error = `Cannot count the runs: ${error.message}` }).finally(dialog.draw)
}

/** The members of a plan's totals, each with its noun and its outcome. @type {string[][]} */
const planTotals = [
  ["rolledBack", "operation", "rolled back"], ["unreversed", "operation", "not rolled back"],
  ["repeated", "external effect", "repeated"], ["owed", "rollback", "owed"],
  ["redelivered", "message", "redelivered"], ["deadLetters", "dead letter", "kept"],
  ["notRedelivered", "message", "not redelivered"],
]

/** @param {any[]} outcomes of the previews @returns {string} */
function describePlans(outcomes) {
  const parts = planTotals.flatMap(([member, noun, outcome]) => {
    const total = outcomes.reduce((sum, { plan }) => sum + (plan?.[member] ?? 0), 0)
    return total > 0 ? [`${several(total, noun)} ${outcome}`] : []
  })
  const failed = outcomes.filter(({ error }) => error)
  if (failed.length > 0) parts.push(`${several(failed.length, "run")} rejected (${failed[0].error.message})`)
  return `Preview: ${parts.join(", ") || "no completed operation or message is affected"}.`
}

/** The totals of a plan omit retried steps, so this quotes one run's plan. @param {any[]} outcomes */
function describeExample(outcomes) {
  const example = outcomes.find(({ changed }) => changed) ?? outcomes[0]
  return `Preview for ${addressOf(example)}: ${example.error?.message ?? planLines(example.detail)}`
}

/** Names the operations that a confirmation accepts. @param {Target[]} targets @returns {string} */
function describeRepeats(targets) {
  const repeating = targets.filter(({ needs }) => needs?.repeat?.length)
  if (repeating.length === 0) return ""
  const names = [...new Set(repeating.flatMap(({ needs }) => needs?.repeat ?? []))]
    .map(name => name === "*" ? "any unreversed work" : `“${name}”`)
  return `\nIn ${several(repeating.length, "run")}, this work can happen twice: ${names.join(", ")}.`
}

/** Counts the runs whose work a confirmed cancellation leaves. @param {Target[]} targets @returns {string} */
function describeKeptWork(targets) {
  const total = targets.filter(({ needs }) => needs?.noRollback).length
  if (total === 0) return ""
  return `\nIn ${several(total, "run")}, work stays in effect, and can no longer be rolled back.`
}

/** @typedef {import("./acceptance.js").Needs} Needs */
/** @typedef {{ kind: string, key: string[], ifRun?: string, needs?: Needs }} Target */

/** @param {string} reason @returns {{ changed: boolean, detail: string, skipped: boolean }} */
const skip = reason => ({ changed: false, detail: `skipped: ${reason}`, skipped: true })

/** Whether the node advises a restart of a failed run, and no recovery. @param {any} actor */
async function needsRestart(actor) {
  const { problems } = await ask(actorProblemsPath(String(actor)))
  const remedies = problems.find(({ reason }) => reason === "failed")?.remedies ?? []
  const advised = remedies.map(remedy => controlOf(remedy)?.command)
  return advised.includes("restart") && !advised.includes("recover")
}

/**
 * Yields the outcomes of each batch. The owner skips a run that was restarted or no longer matches.
 * @param {string} name
 * @param {Target[]} targets
 * @param {URLSearchParams} filter
 * @param {Record<string, any>} body
 * @param {string} [messages] the choice for used messages
 * @returns {AsyncGenerator<any[]>}
 */
async function* apply(name, targets, filter, body, messages) {
  const anyStatus = new URLSearchParams([...filter].filter(([part]) => part !== "status"))
  const usual = name === "restart" ? ["failed"] : statusesFor(name, anyStatus)
  const closes = name === "cancel" && filter.getAll("status").includes("failed")
  const ifStatus = closes ? [...usual, "failed"] : usual
  const rollback = name === "restart" ? required(body.rollback) : body.rollback || undefined
  const input = { ...body, rollback, ifMatch: String(filter), ifStatus }
  const gone = skip("the actor no longer exists")
  /** @param {any} actor @param {string} [ifRun] @param {Needs} [needs] */
  const perform = async (actor, ifRun, needs) => {
    // Runs with the same error can differ. A restart would repeat the steps of a run that can continue.
    if (name === "restart" && !await needsRestart(actor)) {
      return skip("the node does not advise a restart; open the actor to see its remedies")
    }
    return actor.call(`apus:${name}`, { ...input, ifRun, ...acceptanceOf(needs, messages) })
  }
  for (let start = 0; start < targets.length; start += batchSize) {
    yield await Promise.all(targets.slice(start, start + batchSize).map(({ kind, key, ifRun, needs }) =>
      perform(client.actor(kind, key), ifRun, needs)
        .catch(error => error.is?.("actor", "not_found") ? gone : { error })
        .then(outcome => ({ kind, key, ...outcome }))))
  }
}

/**
 * @param {string} name
 * @param {{ total?: number, sample: any[] }} match
 * @param {Record<string, any>} typed
 * @param {() => void} preview
 */
function question(name, { total, sample }, typed, preview) {
  const field = (part, label) => h("label", label, h("input", {
    value: typed[part], autocomplete: "off", oninput: event => { typed[part] = event.target.value },
  }))
  const others = (total ?? 0) - sample.length
  return [
    h("p", commands[name].says),
    h("ul.sample", sample.map(actor => h("li", addressOf(actor))),
      others > 0 && h("li", `and ${count(others)} more`),
      !total && h("li", total === 0 ? "The command applies to none of the matching runs." : "Counting…")),
    commands[name].fields.includes("rollback") && check(typed.rollback, checked => {
      typed.rollback = checked
      preview()
    }, "Roll back completed steps first"),
    commands[name].fields.includes("reason") && field("reason", "Reason (stored with each run)"),
    !userName() && field("by", "Your name (stored with each run)"),
  ]
}

/**
 * @param {{ changed: number, same: number, skipped: any[], failed: any[] }} progress
 * @param {number} total
 */
function summary({ changed, same, skipped, failed }, total) {
  const done = changed + same + skipped.length + failed.length
  return `${count(done)} of ${count(Math.max(done, total))}: ${count(changed)} changed, `
    + `${count(same)} unchanged, ${count(failed.length)} failed`
    + (skipped.length > 0 ? `, ${count(skipped.length)} skipped.` : ".")
}

/**
 * @param {{ changed: number, same: number, skipped: any[], failed: any[] }} progress
 * @param {number} total
 * @param {() => void} close
 */
function report({ changed, same, skipped, failed }, total, close) {
  const done = changed + same + skipped.length + failed.length
  return [
    h("progress", { value: done, max: Math.max(done, total), "aria-label": "Progress" }),
    h("p", { role: "status" }, summary({ changed, same, skipped, failed }, total)),
    h("ul.failures", [...failed, ...skipped].slice(0, 200).map(actor => h("li",
      h("a", { href: toActor(actor), onclick: close }, addressOf(actor)),
      `: ${actor.error ? failureOf(actor.error) : actor.detail}`))),
  ]
}
