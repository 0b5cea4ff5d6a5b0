import { createApus } from "apus/react"

export type User = { sub: string; name: string; tenant: string; company: string }
export type TicketState = {
  customer: string
  address: string
  subject: string
  status: "open" | "escalated" | "answered" | "resolved"
  dueAt?: string
  draft?: string
  lastMail: number
  unsent: number
}

/** Calls the demo server. Tickets do not pass through it: the page connects directly to the nodes. */
export async function post<Result>(path: string, body: object = {}): Promise<Result> {
  const response = await fetch(path, { method: "POST", body: JSON.stringify(body) })
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}

export const { staff, nodes } = await post<{ staff: User[]; nodes: string[] }>("/settings")
export const user = staff.find(({ sub }) => sub === new URLSearchParams(location.search).get("user")) ?? staff[0]
export const { client, useActorState, useConnection, useOnline } =
  createApus(nodes, { token: () => post<string>("/token", user) })
