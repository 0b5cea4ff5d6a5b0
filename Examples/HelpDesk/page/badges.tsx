import { useEffect, useState } from "react"
import type { TicketState } from "./session.tsx"

export function Avatar({ name }: { name: string }) {
  const hue = [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 0)
  const style = { background: `hsl(${hue} 70% 90%)`, color: `hsl(${hue} 60% 22%)` }
  const initials = name.split(" ").slice(0, 2).map(word => [...word][0]).join("")
  return <span className="avatar" style={style} aria-hidden="true">{initials}</span>
}

/** Shows a ticket's status, and counts down to its deadline. */
export function Status({ state: { status, dueAt } }: { state: TicketState }) {
  const [now, setNow] = useState(Date.now)
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000)
    return () => clearInterval(timer)
  }, [])
  const seconds = Math.max(0, Math.floor((Date.parse(dueAt ?? "") - now) / 1000))
  const left = seconds < 60 ? `${seconds}s` : `${Math.floor(seconds / 3600)}h ${Math.floor(seconds / 60) % 60}m`
  const labels = { open: `Due in ${left}`, escalated: "Escalated", answered: "Answered", resolved: "Resolved" }
  return <span className={`badge ${status}`}>{labels[status]}</span>
}
