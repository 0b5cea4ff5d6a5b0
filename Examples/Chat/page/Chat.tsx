import { type FormEvent, type ReactNode, useState } from "react"
import { type AgentUse, type ChatMessage, type ToolPart, createApus } from "apus/react"
import { nodes } from "./nodes.js"

const { useAgent, useOnline } = createApus(nodes)

const suggestions = ["What is the weather in Paris?", "Please refund order 42", "Tell me a story"]

/** A conversation that continues through reloads, second tabs and node failures. */
export function Chat({ chatKey }: { chatKey: string }) {
  const agent = useAgent({ name: "chat", key: chatKey })
  const isOnline = useOnline()
  const [draft, setDraft] = useState("")
  const isBusy = ["submitted", "streaming", "approval"].includes(agent.status)

  function send(text: string) {
    setDraft("")
    // Put a rejected prompt back into the field. `agent.error` has the reason.
    agent.send(text).catch(() => setDraft(current => current || text))
  }

  function submit(event: FormEvent) {
    event.preventDefault()
    if (draft.trim()) send(draft)
  }

  return <>
    <h1>Support chat</h1>
    <div className="scroller" tabIndex={0} role="log" aria-label="Conversation"
      aria-busy={agent.status === "streaming"}>
      <div>
        {agent.hasOlder && <button onClick={() => agent.loadOlder()}>Show older messages</button>}
        {agent.messages.map((message, index) => <Message key={message.id} message={message} agent={agent}
          isQueued={isQueued(agent.messages, index)} />)}
        {agent.status === "submitted" && <p className="note">Thinking…</p>}
        {agent.status === "ready" && agent.messages.length === 0 && <p className="buttons">
          {suggestions.map(text => <button key={text} onClick={() => send(text)}>{text}</button>)}
        </p>}
      </div>
    </div>
    {!isOnline && <p role="status" className="note">Connection lost. Reconnecting…</p>}
    {agent.error && <p role="alert" className="error">{agent.error.message}</p>}
    <form onSubmit={submit} data-status={agent.status}>
      <input aria-label="Message" placeholder="Ask something" autoFocus value={draft}
        onChange={event => setDraft(event.target.value)} />
      {isBusy && <button type="button" onClick={() => agent.stop().catch(shownInError)}>Stop</button>}
      <button className="primary">Send</button>
    </form>
  </>
}

/** A failed command rejects its promise and also sets `agent.error`, which the page shows. */
const shownInError = () => {}

/** Whether a prompt waits behind an unfinished answer. */
function isQueued(messages: readonly ChatMessage[], index: number): boolean {
  const previous = messages[index - 1]
  return messages[index].role === "user"
    && (previous?.role === "user" || previous?.metadata?.status === "running")
}

function Message({ message, agent, isQueued }: { message: ChatMessage; agent: AgentUse; isQueued: boolean }) {
  const { status, error } = message.metadata ?? {}
  return <article className={message.role}>
    {message.parts.map((part, index) => "toolCallId" in part
      ? <ToolCall key={index} part={part} approve={agent.approve} />
      : "text" in part && <p key={index} className={part.type}>
        {message.role === "user" ? part.text : markdown(part.text)}
      </p>)}
    {status === "stopped" && <p className="note">Stopped</p>}
    {isQueued && <p>(queued)</p>}
    {status === "failed" && <p className="error">{error}</p>}
    {status === "failed" && message === agent.messages.at(-1)
      && <button onClick={() => agent.regenerate(message.id).catch(shownInError)}>Retry</button>}
  </article>
}

/**
 * Renders the code, headings and bold text of Markdown as elements. HTML, links and images stay text, because
 * a model can be misled into writing them.
 */
function markdown(text: string): ReactNode[] {
  return text.split(/(^```.*\n[^]*?^```$|`[^`\n]+`|\*\*[^*\n]+\*\*|^#{1,6} .+)/m).map((piece, index) => {
    if (index % 2 === 0) return piece
    if (piece.startsWith("```")) return <code key={index}>{piece.slice(piece.indexOf("\n") + 1, -4)}</code>
    if (piece.startsWith("`")) return <code key={index}>{piece.slice(1, -1)}</code>
    return <b key={index}>{piece.startsWith("#") ? piece.replace(/^#+ /, "") : piece.slice(2, -2)}</b>
  })
}

const toolStates: Record<ToolPart["state"], string> = {
  "input-streaming": "preparing…",
  "input-available": "running…",
  "approval-requested": "needs your approval",
  "output-available": "done",
  "output-error": "failed",
  "output-denied": "rejected",
}

function ToolCall({ part, approve }: { part: ToolPart; approve: AgentUse["approve"] }) {
  const decide = (approved: boolean) => approve(part.approval!.id, approved).catch(shownInError)
  return <div className="tool">
    <p><b>{part.type.slice("tool-".length)}</b> <span className="note">{toolStates[part.state]}</span></p>
    {part.input !== undefined && <pre>{show(part.input)}</pre>}
    {part.output !== undefined && <pre>→ {show(part.output)}</pre>}
    {part.errorText && <p className="error">{part.errorText}</p>}
    {part.state === "approval-requested" && <p className="buttons">
      <button className="primary" onClick={() => decide(true)}>Approve</button>
      <button onClick={() => decide(false)}>Reject</button>
    </p>}
  </div>
}

/** Integers beyond 2^53 arrive as `bigint`, which `JSON.stringify` rejects. */
const show = (value: unknown) => JSON.stringify(value, (_, part) => typeof part === "bigint" ? `${part}` : part)
