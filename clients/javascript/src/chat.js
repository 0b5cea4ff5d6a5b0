import { backoff } from "./clock.js"
import { isTemporary, tell } from "./errors.js"
import { parse } from "./json.js"
import { uuid } from "./session.js"
import { MessageBuilder, isBehind } from "./ui-message.js"

/** @typedef {import("../types/index.js").BlobReference} BlobReference */
/** @typedef {import("../types/index.js").ChatMessage} ChatMessage */
/** @typedef {import("../types/index.js").ChatPart} ChatPart */
/** @typedef {import("../types/index.js").ChatState} ChatState */
/** @typedef {import("../types/index.js").FilePart} FilePart */
/** @typedef {readonly (Blob | BlobReference)[]} Files */
/**
 * A prompt and its answer.
 * @typedef {object} Exchange
 * @property {ChatMessage} prompt
 * @property {ChatMessage} [answer]
 * @property {number} [number]
 * @property {boolean} [isLocal] whether the prompt has not appeared in the transcript yet
 * @property {Files} [files] the files of a local prompt, which `prompt` omits
 * @property {boolean} [isFromStream] whether the answer was built from chunks, which lack times and approvers
 */

/** The state before the first response, and during server rendering. @type {ChatState} */
export const loading = Object.freeze(
  { messages: [], status: "loading", isCurrent: false, error: undefined, hasOlder: false })

/** @param {string} promptID */
const answerID = promptID => `${promptID}-answer`

/** @param {Exchange[]} exchanges @param {string} id the ID of a prompt or of its answer */
const findExchange = (exchanges, id) =>
  exchanges.find(({ prompt }) => [prompt.id, answerID(prompt.id)].includes(id))

/** @param {Exchange} exchange */
const isUnfinished = ({ answer }) => !answer || ["queued", "running"].includes(answer.metadata?.status ?? "")

/** Whether sending the request again can succeed without the user doing anything. @param {any} error */
const isTransient = error => isTemporary(error) || ["node", "stream"].includes(error.group)
  || ["timed_out", "outcome_unknown", "deadline_exceeded", "limited"].includes(error.code)

/** A conversation with an agent. While it has subscribers, it mirrors the transcript and streams answers. */
export class Chat {
  /** @type {ChatState} */
  state = loading
  /** In the order of the conversation. @type {Exchange[]} */
  #exchanges = []
  /** Each answer that is being streamed, by the ID of its prompt. @type {Map<string, AbortController>} */
  #followed = new Map()
  /** Those of them that wait for their stream to resume. @type {WeakSet<AbortController>} */
  #lagging = new WeakSet()
  /** The cursor of the page before the oldest loaded exchange. @type {number | undefined} */
  #before
  #isLoaded = false
  /** Whether the node reports new prompts. */
  #isSubscribed = false
  /** Whether the transcript has been read since the subscription last started. */
  #hasCaughtUp = false
  /** Counts the starts of the subscription. */
  #subscriptions = 0
  /** Why the transcript could not be read. @type {Error | undefined} */
  #readError
  /** Why the last command failed. @type {Error | undefined} */
  #commandError
  /** @type {Set<() => void>} */
  #listeners = new Set()
  /** Aborted when the last subscriber leaves. @type {AbortController | undefined} */
  #session
  /** Whether the transcript is being read, and whether it must then be read again. */
  #refreshing = { isActive: false, isStale: false }
  /** The latest unfinished upload of a prompt's files. @type {Promise<unknown> | undefined} */
  #upload
  /** A repeated prompt must refer to the same blobs. @type {WeakMap<Blob, BlobReference>} */
  #storedFiles = new WeakMap()
  #actor
  #client
  #world

  /**
   * @param {import("./actor.js").Actor} actor
   * @param {import("./client.js").Client} client
   * @param {import("./connections.js").World} world
   */
  constructor(actor, client, world) {
    this.#actor = actor
    this.#client = client
    this.#world = world
  }

  /** @param {(state: ChatState) => void} listener @returns {() => void} unsubscribes */
  subscribe = listener => {
    const entry = () => listener(this.state)
    this.#listeners.add(entry)
    if (!this.#session) this.#open()
    return () => {
      if (!this.#listeners.delete(entry) || this.#listeners.size > 0) return
      this.#session?.abort()
      this.#session = undefined
    }
  }

  /**
   * Sends a prompt, which appears in `messages` immediately.
   * @param {string} content
   * @param {import("../types/index.js").PromptOptions} options
   * @returns {Promise<string>} the prompt's ID, once the prompt is durable
   */
  send = async (content, { id = uuid(), whenBusy, metadata, files } = {}) => {
    /** @type {Exchange} */
    const local =
      { prompt: { id, role: "user", parts: [{ type: "text", text: content }] }, isLocal: true, files }
    if (!this.#exchanges.some(({ prompt }) => prompt.id === id)) this.#exchanges.push(local)
    try {
      await this.#prompt({ content, id, whenBusy, metadata }, files ?? [])
    } catch (error) {
      this.#exchanges = this.#exchanges.filter(exchange => exchange !== local)
      this.#publish()
      throw error
    } finally {
      // After a timeout, only the transcript shows whether the prompt was accepted.
      this.#refresh()
    }
    return id
  }

  /**
   * Replaces a prompt's text, keeps its files, deletes all later messages, and answers again.
   * @param {string} id @param {string} content @returns {Promise<void>}
   */
  edit = (id, content) => {
    const loaded = findExchange(this.#exchanges, id)
    const files = loaded ? this.#filesOf(loaded) : () => this.#readFiles(id)
    return this.#prompt({ content, id: uuid(), replacing: id }, files)
  }

  /** Answers a prompt again, and deletes all later messages. @param {string} id @returns {Promise<void>} */
  regenerate = id => this.#command("regenerateAnswer", id)

  /** Deletes a prompt and its answer. @param {string} id @returns {Promise<void>} */
  remove = async id => {
    await this.#command("deleteExchange", id)
    // The exchange can be older than the page that a refresh reads.
    this.#exchanges = this.#exchanges.filter(({ prompt }) => prompt.id !== id && answerID(prompt.id) !== id)
    this.#publish()
  }

  /** Stops the running answer and all queued ones. @returns {Promise<void>} */
  stop = () => this.#command("stop", null)

  /**
   * Approves or rejects a tool call.
   * @param {string} id the `approval.id` of a tool part
   * @param {boolean} approved
   * @param {string} [reason]
   * @returns {Promise<void>}
   */
  approve = async (id, approved, reason) => {
    if (typeof approved !== "boolean") throw new TypeError("approved must be true or false")
    await this.#command("approve", { id, approved, reason })
  }

  /** Prepends the previous page of the transcript. @returns {Promise<void>} */
  loadOlder = async () => {
    const before = this.#before
    if (before === undefined) return
    const page = parse(await this.#actor.call("uiMessages", { before }))
    if (this.#before !== before) return
    this.#before = page.before ?? undefined
    this.#exchanges = [...exchangesOf(page.messages), ...this.#exchanges]
    this.#publish()
  }

  /** @param {object} prompt @param {Files | (() => Promise<Files>)} files */
  async #prompt(prompt, files) {
    const mustWait = typeof files === "function" || files.length > 0 || this.#upload
    const blobs = mustWait ? await this.#store(files) : []
    await this.#command("prompt", blobs.length > 0 ? { ...prompt, files: blobs } : prompt)
  }

  /** @param {Exchange} exchange @returns {Files} */
  #filesOf({ prompt, files }) {
    const { kind, key } = this.#actor
    const parts = /** @type {readonly (ChatPart | FilePart)[]} */ (prompt.parts)
    const fileParts = /** @type {FilePart[]} */ (parts.filter(part => part.type === "file"))
    // A part has no size. The node uses only the ID, and reads the other properties from its storage.
    return files ?? fileParts.map(({ url, mediaType }) =>
      ({ id: url.slice(url.lastIndexOf("/") + 1), kind, key, size: 0, contentType: mediaType }))
  }

  /** Searches the transcript for a prompt that is not loaded. @param {string} id @returns {Promise<Files>} */
  async #readFiles(id) {
    let before
    do {
      const page = parse(await this.#actor.call("uiMessages", { before }))
      const exchange = findExchange(exchangesOf(page.messages), id)
      if (exchange) return this.#filesOf(exchange)
      before = page.before ?? undefined
    } while (before !== undefined)
    return []
  }

  /**
   * Uploads a prompt's files after those of earlier prompts, so that the prompts keep their order.
   * @param {Files | (() => Promise<Files>)} files
   * @returns {Promise<BlobReference[]>}
   */
  async #store(files) {
    const storeAll = async () => {
      /** @type {BlobReference[]} */
      const blobs = []
      const list = typeof files === "function" ? await files() : files
      for (const file of list) blobs.push("id" in file ? file : await this.#storeOnce(file))
      return blobs
    }
    const upload = this.#upload = Promise.resolve(this.#upload).then(storeAll, storeAll)
    this.#commandError = undefined
    this.#publish()
    try { return await upload } catch (error) {
      this.#commandError = error
      throw error
    } finally {
      if (this.#upload === upload) this.#upload = undefined
    }
  }

  /** @param {Blob} file @returns {Promise<BlobReference>} */
  async #storeOnce(file) {
    const blob = this.#storedFiles.get(file) ?? await this.#actor.blobs.store(file, {})
    this.#storedFiles.set(file, blob)
    return blob
  }

  /** @param {string} action @param {object | string | null} input */
  async #command(action, input) {
    this.#commandError = undefined
    this.#publish()
    try { await this.#actor.call(action, input) } catch (error) {
      this.#commandError = error
      this.#publish()
      throw error
    }
  }

  #open() {
    const { signal } = this.#session = new AbortController()
    const refresh = () => void this.#refresh()
    const stops = [
      this.#followPrompts(),
      // A denied client never confirms the subscription, and the read reports the reason.
      this.#client.on("status", status => { if (status === "denied") refresh() }),
    ]
    if (this.#client.status === "denied") refresh()
    signal.addEventListener("abort", () => {
      for (const stop of stops) stop()
      for (const follower of this.#followed.values()) follower.abort()
      this.#followed.clear()
    })
  }

  /** Subscribes to new prompts, and again after each rejection. @returns {() => void} unsubscribes */
  #followPrompts() {
    const { clock, settings } = this.#world
    let isRejected = false
    /** Ends the subscription, or the pause after its rejection. */
    let stop = () => {}
    const interrupted = () => {
      this.#isSubscribed = false
      if (this.state.isCurrent) this.#publish()
    }
    const subscribe = () => {
      isRejected = false
      stop = this.#actor.on("prompted", () => this.#refresh(), {
        subscribed: () => {
          this.#isSubscribed = true
          this.#hasCaughtUp = false
          this.#subscriptions++
          void this.#refresh()
        },
        interrupted,
        failed: error => {
          isRejected = !error.is("client")
          if (isRejected) stop = clock.after(settings.resubscribe, subscribe)
          interrupted()
          void this.#refresh()
        },
      })
    }
    const unwatch = this.#client.on("status", status => {
      if (!isRejected || status !== "connected" && status !== "closed") return
      stop()
      // A new connection can have a token with other permissions.
      if (status === "connected") subscribe()
    })
    subscribe()
    return () => {
      isRejected = false
      unwatch()
      stop()
      interrupted()
    }
  }

  /** Reads the latest page of the transcript. Requests during a read cause one more read. */
  async #refresh() {
    const refreshing = this.#refreshing
    refreshing.isStale = true
    if (refreshing.isActive) return
    refreshing.isActive = true
    const interrupted = () => {
      this.#hasCaughtUp = false
      if (this.state.isCurrent) this.#publish()
    }
    for (let failures = 0; refreshing.isStale && this.#session;) {
      refreshing.isStale = false
      const subscriptions = this.#subscriptions
      try {
        this.#merge(parse(await this.#actor.call("uiMessages", {}, { interrupted })))
        this.#readError = undefined
        this.#hasCaughtUp = subscriptions === this.#subscriptions
      } catch (error) {
        this.#readError = error
        refreshing.isStale ||= isTransient(error)
      }
      this.#publish()
      if (this.#readError && refreshing.isStale) await this.#pause(++failures, this.#session?.signal)
    }
    refreshing.isActive = false
  }

  /** @param {{ messages: ChatMessage[], pending: string[], before?: number, numbers?: number[] }} page */
  #merge({ messages, pending, before, numbers }) {
    const known = new Map(this.#exchanges.map(exchange => [exchange.prompt.id, exchange]))
    const stored = exchangesOf(messages).map(({ prompt, answer }, index) => {
      const [old, number] = [known.get(prompt.id), numbers?.[index]]
      // A regenerated exchange keeps its ID, but has a new number.
      if (old?.number !== number) {
        this.#followed.get(prompt.id)?.abort()
        this.#followed.delete(prompt.id)
        return { prompt, answer, number }
      }
      // A streamed answer is at least as new as this page.
      const isStreamed = old?.answer
        && (this.#followed.has(prompt.id) || pending.includes(answerID(prompt.id)))
      const isFinal = old && !isUnfinished(old) && (!old.isFromStream || isUnfinished({ prompt, answer }))
      return old && !old.isLocal && (isStreamed || isFinal) ? old : { prompt, answer, number }
    })
    const ids = new Set(stored.map(({ prompt }) => prompt.id))
    // Older exchanges are kept only if they adjoin the new page.
    const overlap =
      this.#exchanges.findIndex(({ prompt, isLocal }) => !isLocal && prompt.id === stored[0]?.prompt.id)
    if (overlap <= 0) this.#before = before ?? undefined
    this.#exchanges = [...this.#exchanges.slice(0, Math.max(0, overlap)), ...stored,
      ...this.#exchanges.filter(({ prompt, isLocal }) => isLocal && !ids.has(prompt.id))]
    this.#isLoaded = true
    for (const exchange of this.#exchanges) {
      if (!exchange.isLocal && isUnfinished(exchange) && this.#session) this.#follow(exchange.prompt.id)
    }
  }

  /**
   * Streams an answer until it ends, from its start again after each interruption.
   * @param {string} promptID
   */
  async #follow(promptID) {
    if (this.#followed.has(promptID)) return
    const follower = new AbortController()
    const { signal } = follower
    this.#followed.set(promptID, follower)
    const interrupted = () => {
      this.#lagging.add(follower)
      if (this.state.isCurrent) this.#publish()
    }
    const opened = () => {
      if (this.#lagging.delete(follower)) this.#publish()
    }
    for (let failures = 1; !signal.aborted; failures++) {
      const builder = new MessageBuilder(answerID(promptID))
      let isCatchingUp = true
      try {
        const chunks = this.#actor.callStream("uiStream", answerID(promptID), { signal, interrupted, opened })
        for await (const text of chunks) {
          opened()
          builder.apply(parse(text))
          // The text on display stays until the replay reaches it, or differs from it.
          isCatchingUp &&= this.#isBehind(promptID, builder)
          if (isCatchingUp) continue
          failures = 1
          this.#show(promptID, builder.message)
        }
      } catch (error) {
        if (signal.aborted) break
        if (!isTransient(error)) {
          this.#readError = error
          break
        }
      }
      if (builder.isFinished) {
        void this.#refresh()
        break
      }
      interrupted()
      await this.#pause(failures, signal)
    }
    if (this.#followed.get(promptID) === follower) this.#followed.delete(promptID)
    this.#publish()
  }

  /** @param {string} promptID @param {MessageBuilder} builder */
  #isBehind(promptID, { message, isFinished }) {
    const shown = this.#exchanges.find(({ prompt }) => prompt.id === promptID)?.answer
    return !isFinished && shown !== undefined && isBehind(message, shown)
  }

  /** @param {string} promptID @param {ChatMessage} message */
  #show(promptID, message) {
    const exchange = this.#exchanges.find(({ prompt }) => prompt.id === promptID)
    if (!exchange) return
    const [{ prompt }, { status, wait }] = [exchange, message.metadata ?? {}]
    Object.assign(exchange, { answer: message, isFromStream: true })
    if (prompt.metadata && (prompt.metadata.status !== status || prompt.metadata.wait !== wait)) {
      const { wait: _, ...rest } = prompt.metadata
      exchange.prompt = { ...prompt, metadata: { ...rest, status, ...wait !== undefined && { wait } } }
    }
    this.#publish()
  }

  /** @param {number} failures @param {AbortSignal} [signal] */
  #pause(failures, signal) {
    return new Promise(resolve => {
      const finish = () => {
        cancel()
        signal?.removeEventListener("abort", finish)
        resolve(undefined)
      }
      const { clock, random } = this.#world
      const cancel = clock.after(signal ? backoff([50, 5_000], failures, random()) : 0, finish)
      signal?.addEventListener("abort", finish)
    })
  }

  #publish() {
    const messages = this.#exchanges.flatMap(({ prompt, answer }) =>
      answer && answer.metadata?.status !== "queued" ? [prompt, answer] : [prompt])
    const error = this.#readError ?? this.#commandError
    const isLagging = [...this.#followed.values()].some(follower => this.#lagging.has(follower))
    const isCurrent = this.#isSubscribed && this.#hasCaughtUp && !isLagging && !this.#readError
    this.state = { messages, status: this.#status(), isCurrent, error, hasOlder: this.#before !== undefined }
    for (const listener of [...this.#listeners]) tell(listener)
  }

  /** @returns {ChatState["status"]} */
  #status() {
    if (this.#readError) return "error"
    const current = this.#exchanges.find(isUnfinished)
    if (!current) return this.#isLoaded ? "ready" : "loading"
    if (!current.answer || current.answer.metadata?.status === "queued") return "submitted"
    const { parts } = current.answer
    return parts.some(part => "state" in part && part.state === "approval-requested") ? "approval"
      : "streaming"
  }
}

/** Pairs each prompt with its answer. @param {ChatMessage[]} messages @returns {Exchange[]} */
function exchangesOf(messages) {
  const byID = new Map(messages.map(message => [message.id, message]))
  return messages.filter(({ role }) => role === "user")
    .map(prompt => ({ prompt, answer: byID.get(answerID(prompt.id)) }))
}
