import { confirmButton, failureOf, offlineNotice } from "./confirmation.js"
import { openDialog } from "./dialog.js"
import { h } from "./dom.js"
import { json } from "./json-view.js"
import { client } from "./node.js"
import { keepNotice, whilePending } from "./notices.js"
import { View } from "./view.js"
import { clock, count, duration, several } from "./words.js"

const toolStates = {
  "input-streaming": ["running", "receiving arguments"], "input-available": ["running", "running"],
  "approval-requested": ["retrying", "needs approval"],
  "output-available": ["ended", "completed"], "output-error": ["failed", "failed"],
  "output-denied": ["cancelled", "rejected"],
}
const statusTexts = {
  loading: "Loading…", ready: "", submitted: "Waiting for the model…", streaming: "Answering…",
  approval: "Waiting for approval.", error: "",
}
/** @type {Record<string, string>} */
const omissionTexts = {
  summarized: "received a summary of", messages: "did not receive messages of",
  files: "did not receive files of", shortened: "received shortened content of",
  reasoning: "did not receive its reasoning in",
}

/** The conversation of an agent, with live text. Property: `actor`, from the client. */
export class ActorChat extends View {
  /** @type {any} */
  actor
  /** @type {any} */
  #chat
  /** The approvals for which a decision was sent. @type {Set<string>} */
  #decided = new Set()

  begin() {
    this.#chat = this.actor.openChat()
    this.tie(this.#chat.subscribe(() => this.update()))
    this.tie(client.on("online", () => this.update()))
    // The header grows when a tool call needs approval, which must not hide the call's buttons.
    const observer = new ResizeObserver(() => {
      if (this.#isAtEnd()) this.scrollTop = this.scrollHeight
      this.#height = this.clientHeight
    })
    observer.observe(this)
    this.tie(() => observer.disconnect())
  }

  /** @param {string} title @param {() => Promise<unknown>} send @returns {Promise<unknown>} */
  #send(title, send) {
    const label = `${title} on ${this.actor}`
    return whilePending(label, send).catch(error => keepNotice(`${label} failed: ${failureOf(error)}`))
  }

  /** @param {string} title @param {string} effect @param {() => Promise<unknown>} send */
  #confirm(title, effect, send) {
    const submit = () => {
      if (!dialog.isOpen() || !client.online) return
      dialog.close()
      this.#send(title, send)
    }
    const dialog = openDialog(close => [
      h("h2", title), h("p.address", String(this.actor)), h("p", effect), offlineNotice(),
      h("p.buttons", { key: "buttons" },
        h("button", { onclick: close }, "Close"), confirmButton(title, { class: "main" })),
    ], { submit })
  }

  render() {
    const { messages, status, error, hasOlder } = this.#chat.state
    const last = messages.at(-1)
    const isBusy = ["submitted", "streaming", "approval"].includes(status)
    const wait = messages.findLast((/** @type {any} */ { metadata }) => metadata?.wait)?.metadata.wait
    const progress = wait ? `Waiting until ${clock(wait.until, Date.now())} to retry: ${wait.message}`
      : statusTexts[status]
    const stop = () => this.#confirm("Stop answer", "Ends the current answer, and keeps its text so far.",
      () => this.#chat.stop())
    const retry = () => this.#confirm("Retry answer", "Calls the model again for the last prompt.",
      () => this.#chat.regenerate(last.id))
    return h("div.chat",
      hasOlder && h("button", { onclick: () => this.#chat.loadOlder().catch(ignore) }, "Show older messages"),
      status === "ready" && messages.length === 0 && h("p.empty", "The conversation has no messages yet."),
      h("ol", { key: "messages" },
        messages.map((message, index) => this.#message(message, messages[index - 1]))),
      error && h("p.error", { role: "alert" }, error.message),
      h("p.buttons", { key: "status" }, h("span.quiet", { role: "status" }, progress),
        isBusy && h("button", { onclick: stop }, "Stop…"),
        last?.metadata?.status === "failed" && h("button.main", { onclick: retry }, "Retry…")))
  }

  #hasScrolled = false
  #wasAtEnd = true
  /** The visible height, before any resize that is not handled yet. @type {number} */
  #height = 0

  /** @returns {boolean} */
  #isAtEnd() {
    return this.scrollHeight - this.scrollTop - Math.max(this.#height, this.clientHeight) < 40
  }

  showNow() {
    this.#wasAtEnd = this.#isAtEnd()
    super.showNow()
  }

  /** Keeps the newest text in view unless the user has scrolled up. */
  drawn() {
    // A new value would otherwise have no height until the next frame.
    for (const value of this.querySelectorAll("json-view:empty")) /** @type {View} */ (value).showNow()
    if (this.#wasAtEnd || !this.#hasScrolled) this.scrollTop = this.scrollHeight
    this.#hasScrolled ||= this.#chat.state.messages.length > 0
  }

  /** @param {any} message @param {any} previous the prompt, if the message is an answer */
  #message({ id, role, parts, metadata = {} }, previous) {
    const { status, error, usage, createdAt, finishedAt, omissions = [] } = metadata
    const time = createdAt ?? finishedAt
    const elapsed = Date.parse(finishedAt) - Date.parse(previous?.metadata?.createdAt)
    const notes = [
      time && clock(time, Date.now()), elapsed > 0 && `after ${duration(elapsed)}`,
      (role === "user" ? status === "queued" : status !== "completed") && status,
    ]
    return h("li.message", { key: id, class: role },
      h("h2", role === "user" ? "User" : "Agent", " ", h("small", notes.filter(Boolean).join(" · "))),
      parts.map(part => part.toolCallId !== undefined ? this.#tool(part)
        : part.type === "file" ? attachment(part)
        : part.sourceId ? h("p.usage", `Source: ${part.url ?? part.title}`)
        : part.text && h("p.text", { class: part.type }, part.text)),
      error && h("p.error", error),
      omissions.map((/** @type {any} */ { kind, firstExchange: first, lastExchange: last }) =>
        h("p.usage", `The model ${omissionTexts[kind] ?? "did not receive all of"} `,
          first === last ? `exchange ${first}.` : `exchanges ${first} to ${last}.`)),
      metadata.omittedTools && h("p.usage", `Omitted tools: ${metadata.omittedTools.join(", ")}`),
      usage && h("p.usage",
        `${count(usage.inputTokens)} input and ${count(usage.outputTokens)} output tokens, `,
        usage.cachedInputTokens > 0 && `${count(usage.cachedInputTokens)} cached, `,
        usage.reasoningTokens > 0 && `${count(usage.reasoningTokens)} for reasoning, `,
        several(usage.steps, "step"),
        usage.attempts > usage.steps && `, ${several(usage.attempts, "attempt")}`))
  }

  /** @param {any} part */
  #tool({ type, state, input, output, errorText, approval }) {
    const [color, label] = toolStates[state] ?? ["none", state]
    const decide = approved => async () => {
      if (this.#decided.has(approval.id)) return
      this.#decided.add(approval.id)
      this.update()
      await this.#send(approved ? "Approval" : "Rejection", () => this.#chat.approve(approval.id, approved))
      this.#decided.delete(approval.id)
      this.update()
    }
    const disabled = this.#decided.has(approval?.id)
    return h("div.tool", { class: color },
      h("p", h("code", type.slice("tool-".length)), " ", h("span.badge", label)),
      input !== undefined && [h("h3", "Input"), json(input)],
      output !== undefined && [h("h3", "Output"), json(output)],
      errorText && h("p.error", errorText),
      approval?.approved !== undefined && h("p.usage", approval.approved ? "Approved" : "Rejected",
        approval.decidedBy && [" by ", h("b", approval.decidedBy)],
        approval.decidedAt && ` at ${clock(approval.decidedAt, Date.now())}`),
      state === "approval-requested" && h("p.buttons",
        confirmButton("Approve", { class: "main", disabled, onclick: decide(true) }),
        confirmButton("Reject", { disabled, onclick: decide(false) })))
  }
}

/** A button that downloads a file. @param {{ url: string, filename?: string, mediaType: string }} part */
function attachment({ url, filename = "File", mediaType }) {
  const download = async () =>
    open(await /** @type {any} */ (client).authorizedURL(`${url}?download=true`), "_blank", "noopener")
  // The download includes the user's token, so it must stay on this node.
  const disabled = !url.startsWith("/v2/actors/")
  return h("p.buttons", h("button.chip", { disabled, onclick: download }, `${filename} (${mediaType})`))
}

/** The chat's state reports a failed command. */
const ignore = () => {}

customElements.define("actor-chat", ActorChat)
