import { type FormEvent, useEffect, useRef, useState } from "react"
import { createApus } from "apus/react"
import { nodes } from "./nodes.js"

type Line = { number: number; from: string; to?: string; text: string }

const { useConnection, useOnline } = createApus(nodes)

/** A room whose users and messages are unaffected by lost sockets and node failures. */
export function Room({ room: key, name }: { room: string; name: string }) {
  const room = useConnection({ name: "room", key, parameters: { name } })
  const isOnline = useOnline()
  const [lines, setLines] = useState<Line[]>([])
  const [draft, setDraft] = useState("")
  const [to, setTo] = useState("")
  const [failure, setFailure] = useState("")
  const typing = useTyping(room)

  room.useEvent("history", setLines)
  room.useEvent("said", line => setLines(earlier => [...earlier, line]))
  room.useGap(() => setFailure("You were offline for too long, so some messages may be missing."))

  function send(event: FormEvent) {
    event.preventDefault()
    setDraft("")
    setFailure("")
    typing.report(false)
    room.actor!.call("say", { text: draft, to: to || undefined }).catch(error => {
      setFailure(error.message)
      setDraft(current => current || draft)
    })
  }

  const nameOf = (user: string) => room.presence.get(user)?.name ?? user
  const users = [...room.presence.keys()].sort()
  const problem = failure || room.error?.message || (isOnline ? "" : "Reconnecting…")
  return <>
    <h1>#{key}</h1>
    <ul className="users" aria-label="Users">
      {users.map(user => <li key={user} data-user={user}>{nameOf(user)}</li>)}
    </ul>
    <div className="scroller" role="log" aria-label="Messages" tabIndex={0}>
      <div>
        {lines.map(line => (
          <p key={line.number} className={line.to ? "private" : undefined}>
            <b>{nameOf(line.from)}{line.to && ` to ${nameOf(line.to)}`}</b>{" "}
            <span className="text">{line.text}</span>
          </p>
        ))}
      </div>
    </div>
    <p className="note">{typing.users.map(user => `${nameOf(user)} is typing…`).join(" ")}</p>
    {problem && <p className="error" role="alert">{problem}</p>}
    <form onSubmit={send}>
      <select aria-label="Recipient" value={to} onChange={event => setTo(event.target.value)}>
        <option value="">Everyone</option>
        {/* A recipient who leaves stays selected, so a private message is never sent to everyone. */}
        {[...new Set([...users, to])].filter(user => user && user !== room.user)
          .map(user => <option key={user} value={user}>{nameOf(user)}</option>)}
      </select>
      <input aria-label="Message" value={draft} required autoFocus onChange={event => {
        setDraft(event.target.value)
        typing.report(event.target.value !== "" && !to)
      }} />
      <button className="primary" disabled={!room.user || room.status === "closed"}>Send</button>
    </form>
  </>
}

/** Signals can be lost, so a typist repeats the signal and an indicator expires by itself. */
function useTyping(room: ReturnType<typeof useConnection>) {
  const [deadlines, setDeadlines] = useState<[user: string, until: number][]>([])
  const lastSent = useRef(0)

  room.useSignal("typing", (isTyping, sender) => {
    if (!sender || sender.user === room.user) return
    const entry: typeof deadlines = isTyping ? [[sender.user, Date.now() + 3_000]] : []
    setDeadlines(all => [...all.filter(([user]) => user !== sender.user), ...entry])
  })
  useEffect(() => {
    if (deadlines.length === 0) return
    const timer = setTimeout(() => setDeadlines(all => all.slice(1)), deadlines[0][1] - Date.now())
    return () => clearTimeout(timer)
  }, [deadlines])

  function report(isTyping: boolean) {
    if (isTyping ? Date.now() - lastSent.current < 1_000 : lastSent.current === 0) return
    lastSent.current = isTyping ? Date.now() : 0
    room.signal("typing", isTyping).catch(console.error)
  }
  return { users: deadlines.map(([user]) => user), report }
}
