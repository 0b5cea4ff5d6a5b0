// Builds an assistant message from the chunks of the AI SDK's UI message stream.

import { format } from "./json.js"

/** @typedef {import("../types/index.js").ChatMessage} ChatMessage */

/** The state of a tool part after each type of chunk, and the members that the chunk adds. */
const toolUpdates = {
  "tool-input-start": () => ({ state: "input-streaming" }),
  "tool-input-available": ({ input }) => ({ state: "input-available", input }),
  "tool-approval-request": ({ approvalId }) =>
    ({ state: "approval-requested", approval: { id: approvalId } }),
  "tool-output-available": ({ output }) => ({ state: "output-available", output }),
  "tool-output-error": ({ errorText }) => ({ state: "output-error", errorText }),
  "tool-output-denied": () => ({ state: "output-denied" }),
}

/** The types of the chunks that are complete parts. @type {readonly string[]} */
const attachmentTypes = ["file", "source-url", "source-document"]

/** Each change creates a new message object and keeps unchanged parts, so React can compare by identity. */
export class MessageBuilder {
  /** Whether the final chunk has arrived. */
  isFinished = false
  /** The index of each streaming text or reasoning part. @type {Map<string, number>} */
  #streaming = new Map()

  /** @param {string} id */
  constructor(id) {
    /** @type {ChatMessage} */
    this.message = { id, role: "assistant", parts: [], metadata: { status: "queued" } }
  }

  /** Applies one chunk. Unknown types are ignored. @param {any} chunk */
  apply(chunk) {
    const { type } = chunk
    const [, textType, phase] = type.match(/^(text|reasoning)-(start|delta|end)$/) ?? []
    if (textType) this.#applyText(textType, phase, chunk)
    else if (Object.hasOwn(toolUpdates, type)) this.#applyTool(chunk)
    else if (attachmentTypes.includes(type)) this.#setPart(this.message.parts.length, chunk)
    else if (type === "start-step") this.#startStep()
    else if (type === "reset-step") this.#resetStep()
    else if (type === "finish") this.#finish({ status: "completed" })
    else if (type === "abort") this.#finish({ status: "stopped" })
    else if (type === "error") this.#finish({ status: "failed", error: chunk.errorText })
    if (chunk.messageMetadata) this.#setMetadata(chunk.messageMetadata)
  }

  /** @param {string} type @param {string} phase @param {{ id: string, delta?: string }} chunk */
  #applyText(type, phase, { id, delta = "" }) {
    const key = `${type} ${id}`
    const { parts } = this.message
    if (phase === "start") this.#streaming.set(key, parts.length)
    const index = this.#streaming.get(key)
    if (index === undefined) return
    const text = (/** @type {any} */ (parts[index])?.text ?? "") + delta
    this.#setPart(index, { type, text, state: phase === "end" ? "done" : "streaming" })
    if (phase === "end") this.#streaming.delete(key)
  }

  /** @param {any} chunk */
  #applyTool(chunk) {
    const { toolCallId, toolName, type } = chunk
    /** @type {readonly any[]} */
    const parts = this.message.parts
    // Some providers reuse call IDs in later steps, so a new call is looked up only in the current step.
    const index = parts.map(part => part.toolCallId).lastIndexOf(toolCallId)
    const isNew = index < 0 || toolName !== undefined && index < this.#stepStart
    if (isNew && toolName === undefined) return
    const part = isNew ? { type: `tool-${toolName}`, toolCallId } : parts[index]
    this.#setPart(isNew ? parts.length : index, { ...part, ...toolUpdates[type](chunk) })
  }

  get #stepStart() {
    return this.message.parts.map(part => part.type).lastIndexOf("step-start")
  }

  #startStep() {
    this.#setPart(this.message.parts.length, { type: "step-start" })
    this.#setMetadata({ status: "running" })
  }

  /** Discards the output of a model call that will be retried. */
  #resetStep() {
    this.#streaming.clear()
    this.message = { ...this.message, parts: this.message.parts.slice(0, this.#stepStart + 1) }
  }

  /** @param {object} metadata */
  #finish(metadata) {
    for (const index of this.#streaming.values()) {
      this.#setPart(index, { ...this.message.parts[index], state: "done" })
    }
    this.#streaming.clear()
    this.#setMetadata(metadata)
    this.isFinished = true
  }

  /** @param {number} index @param {any} part */
  #setPart(index, part) {
    const parts = [...this.message.parts]
    parts[index] = part
    this.message = { ...this.message, parts }
  }

  /** @param {object} metadata */
  #setMetadata(metadata) {
    this.message = { ...this.message, metadata: { ...this.message.metadata, ...metadata } }
  }
}

/**
 * Whether a message that is being replayed is still an earlier state of the message on display.
 * @param {ChatMessage} replayed
 * @param {ChatMessage} shown
 */
export function isBehind(replayed, shown) {
  if (replayed.parts.length > shown.parts.length) return false
  /** @type {(readonly any[])[]} */
  const [parts, shownParts] = [replayed.parts, shown.parts]
  const isPrefix = parts.every((part, index) => part.type === shownParts[index].type
    && (shownParts[index].text ?? "").startsWith(part.text ?? ""))
  return isPrefix && format(parts.map(part => part.text)) !== format(shownParts.map(part => part.text))
}
