import { h } from "./dom.js"
import { json } from "./json-view.js"
import { View } from "./view.js"
import { count, several } from "./words.js"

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

/** The conversation of an agent, with live text. Property: `actor`, from the client. */
export class ActorChat extends View {
  /** @type {any} */
  actor
  /** @type {any} */
  #chat

  begin() {
    this.#chat = this.actor.openChat()
    this.tie(this.#chat.subscribe(() => this.update()))
  }

  render() {
    const { messages, status, error, hasOlder } = this.#chat.state
    const isBusy = ["submitted", "streaming", "approval"].includes(status)
    return h("div.chat",
      hasOlder && h("button", { onclick: () => this.#chat.loadOlder().catch(ignore) }, "Show older messages"),
      status === "ready" && messages.length === 0 && h("p.empty", "The conversation has no messages yet."),
      h("ol", { key: "messages" }, messages.map(message => this.#message(message))),
      error && h("p.error", { role: "alert" }, error.message),
      h("p.buttons", { key: "status" }, h("span.quiet", { role: "status" }, statusTexts[status]),
        isBusy && h("button", { onclick: () => this.#chat.stop().catch(ignore) }, "Stop")))
  }

  #hasScrolled = false
  #wasAtEnd = true

  showNow() {
    this.#wasAtEnd = this.scrollHeight - this.scrollTop - this.clientHeight < 40
    super.showNow()
  }

  /** Keeps the newest text in view unless the user has scrolled up. */
  drawn() {
    if (this.#wasAtEnd || !this.#hasScrolled) this.scrollTop = this.scrollHeight
    this.#hasScrolled ||= this.#chat.state.messages.length > 0
  }

  /** @param {any} message */
  #message({ id, role, parts, metadata: { status, error, usage } = /** @type {any} */ ({}) }) {
    return h("li.message", { key: id, class: role },
      h("h2", role === "user" ? "User" : "Agent",
        role !== "user" && status !== "completed" && h("small", ` ${status}`)),
      parts.map(part => part.toolCallId === undefined
        ? part.text && h("p.text", { class: part.type }, part.text) : this.#tool(part)),
      error && h("p.error", error),
      usage && h("p.usage",
        `${count(usage.inputTokens)} input and ${count(usage.outputTokens)} output tokens, `,
        several(usage.steps, "step"),
        usage.attempts > usage.steps && `, ${several(usage.attempts, "attempt")}`))
  }

  /** @param {any} part */
  #tool({ type, state, input, output, errorText, approval }) {
    const [color, label] = toolStates[state] ?? ["none", state]
    const decide = approved => () => this.#chat.approve(approval.id, approved).catch(ignore)
    return h("div.tool", { class: color },
      h("p", h("code", type.slice("tool-".length)), " ", h("span.badge", label)),
      input !== undefined && [h("h3", "Input"), json(input)],
      output !== undefined && [h("h3", "Output"), json(output)],
      errorText && h("p.error", errorText),
      state === "approval-requested" && h("p.buttons",
        h("button.main", { onclick: decide(true) }, "Approve"),
        h("button", { onclick: decide(false) }, "Reject")))
  }
}

/** The chat's state reports a failed command. */
const ignore = () => {}

customElements.define("actor-chat", ActorChat)
