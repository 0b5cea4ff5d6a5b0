import { createClient } from "apus"
import type { Actors } from "./actors.js"

const client = createClient<Actors>("http://127.0.0.1:7420")
const counter = client.actor("counter", "c-1")
const count: number = await counter.call("increment", 5)
const answer: { count: number } = await counter.request("requests", { delta: count })
client.actor("orderProcessor", "o-1").on("statusUpdated", status => console.log(status.length, answer))
const { state } = await client.actor("agent", "a-1").get()
console.log(state.messages[0]?.content)

// @ts-expect-error there is no such kind
client.actor("countr", "c-1")
// @ts-expect-error the amount is a number
await counter.call("increment", "5")
// @ts-expect-error the amount is missing
await counter.call("increment")
// @ts-expect-error there is no such status
client.actor("orderProcessor", "o-1").on("statusUpdated", status => status === "fulfiled")
// @ts-expect-error the body has a delta
await counter.send("requests", {})
