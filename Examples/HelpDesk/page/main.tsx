import { StrictMode, useEffect, useState } from "react"
import { createRoot } from "react-dom/client"
import { Avatar, Status } from "./badges.tsx"
import { CrashTest } from "./CrashTest.tsx"
import { CustomerMail } from "./CustomerMail.tsx"
import { type TicketState, client, staff, useOnline, user } from "./session.tsx"
import { Ticket } from "./Ticket.tsx"

type Row = { key: string[]; state: TicketState }

const views: Record<string, string[]> = {
  "Inbox": ["open", "escalated", "answered"],
  "Needs a reply": ["open", "escalated"],
  "Escalated": ["escalated"],
  "Resolved": ["resolved"],
}

/** Follows a view's newest tickets. The nodes restrict the search to the user's tenant. */
function useTickets(view: string): { rows?: Row[]; error?: Error } {
  const [result, setResult] = useState({})
  useEffect(() => {
    const controller = new AbortController()
    const filter = { kind: "ticket", attributes: { status: views[view] } }
    const options = { sort: "-created", limit: 100, intervalMs: 500, signal: controller.signal }
    const follow = async () => {
      for await (const { actors } of client.actors.watch(filter, options)) {
        setResult({ rows: actors.filter((row: Row) => row.state?.lastMail > 0) })
      }
    }
    follow().catch(error => setResult({ error }))
    return () => controller.abort()
  }, [view])
  return result
}

function HelpDesk() {
  const [view, setView] = useState("Inbox")
  const [selected, select] = useState(location.hash.slice(1))
  const { rows, error } = useTickets(view)
  const isOnline = useOnline()
  if (!selected && rows?.length) select(rows[0].key[1])
  useEffect(() => history.replaceState(null, "", `#${selected}`), [selected])

  return <>
    <nav>
      <h1><span className="logo" aria-hidden="true">{user.company[0]}</span>{user.company}</h1>
      {Object.keys(views).map(name =>
        <button key={name} aria-current={name === view} onClick={() => setView(name)}>{name}</button>)}
      <h2>Open a tab as</h2>
      {staff.filter(other => other !== user).map(({ sub, name, tenant, company }) =>
        <a key={sub} className="person" target="_blank" href={`?user=${sub}#${tenant === user.tenant ? selected : ""}`}>
          <Avatar name={name} /><span>{name}<small>{company}</small></span>
        </a>)}
      <p className="person">
        <Avatar name={user.name} /><span>{user.name}<small>{isOnline ? "Online" : "Reconnecting…"}</small></span>
      </p>
    </nav>
    <section className="list" aria-label="Tickets">
      <header><h2>{view} <small>{rows?.length}</small></h2><CustomerMail onSent={select} /></header>
      {error && <p role="alert">{error.message}</p>}
      {rows?.length === 0 && <p className="empty">No tickets in this view</p>}
      {rows?.map(({ key: [, number], state }) =>
        <button key={number} className="row" aria-current={number === selected} onClick={() => select(number)}>
          <Avatar name={state.customer} />
          <span>
            <span className="spread"><b>{state.customer}</b><small>#{number}</small></span>
            <span className="subject">{state.subject}</span>
            <Status state={state} /> {state.draft && <span className="badge draft">Draft ready</span>}
          </span>
        </button>)}
    </section>
    <main>{selected ? <Ticket key={selected} number={selected} /> : <p className="empty">Select a ticket</p>}</main>
    <CrashTest number={selected} />
  </>
}

createRoot(document.getElementById("app")!).render(<StrictMode><HelpDesk /></StrictMode>)
