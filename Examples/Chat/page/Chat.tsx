import { type FormEvent, useState } from "react"
import { type AgentUse, type ChatMessage, type ToolPart, createApus } from "apus/react"
import { Markdown } from "./Markdown.tsx"
import { nodes } from "./nodes.js"

const { useAgent, useOnline, useWorkflow } = createApus(nodes)

const suggestions = [
  "What is the weather in Paris?", "What is your return policy?", "Please refund order 42", "Tell me a story",
]

/** The statuses of a run that answers no prompts until an operator intervenes. */
const blockedStatuses = ["paused", "parked", "stalled", "quarantined", "cancelled", "failed"]

/** A conversation that continues through reloads, second tabs and node failures. */
export function Chat({ chatKey }: { chatKey: string }) {
  const agent = useAgent({ name: "chat", key: chatKey })
  const isOnline = useOnline()
  const [draft, setDraft] = useState("")
  const [unsent, setUnsent] = useState<{ id: string; text: string }[]>([])
  const { status: runStatus = "" } = useWorkflow({ name: "chat", key: chatKey })
  const isBlocked = blockedStatuses.includes(runStatus)
  const isBusy = ["submitted", "streaming", "approval"].includes(agent.status)

  // A retry reuses the ID, so a prompt whose confirmation was lost is not answered twice.
  function send(text: string, id: string = crypto.randomUUID()) {
    setUnsent(prompts => prompts.filter(prompt => prompt.id !== id))
    agent.send(text, { id }).catch(() => setUnsent(prompts => [...prompts, { id, text }]))
  }

  function submit(event: FormEvent) {
    event.preventDefault()
    if (draft.trim()) send(draft)
    setDraft("")
  }

  return <>
    <header>
      <h1>Support chat</h1>
      <a href={`${nodes[0]}/#/actors/chat/${encodeURIComponent(chatKey)}`} target="_blank">Inspector</a>
      <p className="note">Reload this page or restart the node during an answer. The answer continues.</p>
    </header>
    <div className="scroller" tabIndex={0} role="log" aria-label="Conversation"
      aria-busy={agent.status === "streaming"}>
      <div>
        {agent.hasOlder && <button onClick={() => agent.loadOlder()}>Show older messages</button>}
        {agent.messages.map(message => <Message key={message.id} message={message} agent={agent} />)}
        {unsent.filter(({ id }) => !agent.messages.some(message => message.id === id)).map(({ id, text }) =>
          <article key={id} className="user">
            <p className="text">{text}</p>
            <p className="error">Not sent <button onClick={() => send(text, id)}>Send again</button></p>
          </article>)}
        {agent.status === "submitted" && isOnline && !isBlocked && <p className="note">Thinking…</p>}
        {agent.status === "ready" && agent.messages.length === 0 && <p className="buttons">
          {suggestions.map(text => <button key={text} onClick={() => send(text)}>{text}</button>)}
        </p>}
      </div>
    </div>
    {!isOnline && <p role="status" className="note">Connection lost. Reconnecting…</p>}
    {isBlocked && <p role="status" className="note">The agent cannot answer: its run is {runStatus}.</p>}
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

const promptNotes: Record<string, string | undefined> = {
  sending: "Sending…", queued: "Queued", failed: "Answer failed",
}

function Message({ message, agent }: { message: ChatMessage; agent: AgentUse }) {
  const { status = "sending", error } = message.metadata ?? {}
  if (message.role === "user") {
    return <article className="user">
      <p className="text">{message.parts.map(part => "text" in part && part.text)}</p>
      {promptNotes[status] && <p className="note">{promptNotes[status]}</p>}
    </article>
  }
  return <article className="assistant">
    {message.parts.map((part, index) => "toolCallId" in part
      ? <ToolCall key={index} part={part} approve={agent.approve} />
      : "text" in part && <div key={index} className={part.type}><Markdown text={part.text} /></div>)}
    {status === "stopped" && <p className="note">Stopped</p>}
    {status === "failed" && <p className="error">{error}</p>}
    {status === "failed" && message === agent.messages.at(-1)
      && <button onClick={() => agent.regenerate(message.id).catch(shownInError)}>Retry</button>}
  </article>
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
  return <div className={`tool ${part.state}`}>
    <p><b>{part.type.slice("tool-".length)}</b> <span className="badge">{toolStates[part.state]}</span></p>
    {part.input !== undefined && <Fields value={part.input} />}
    {part.output !== undefined && <div className="result"><Fields value={part.output} /></div>}
    {part.errorText && <p className="error">{part.errorText}</p>}
    {part.state === "approval-requested" && <p className="buttons">
      <button className="primary" onClick={() => decide(true)}>Approve</button>
      <button onClick={() => decide(false)}>Reject</button>
    </p>}
  </div>
}

/** Shows every member of a tool's arguments or result as plain text, because the user approves them. */
function Fields({ value }: { value: unknown }) {
  if (typeof value !== "object" || value === null) return <p>{String(value)}</p>
  const members = Object.entries(value)
  if (members.length === 0) return <p className="note">empty</p>
  return <dl>
    {members.map(([name, member]) => <div key={name}><dt>{name}</dt><dd><Fields value={member} /></dd></div>)}
  </dl>
}
