import { createClient } from "apus"
import type { Actors } from "./actors.js"
import type { Actors as Studio } from "./studio.js"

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

const studio = createClient<Studio>("http://127.0.0.1:7420")
studio.work("transcode", { slots: 2 }, (job, { file }) => job.blobs.store(job.blobs.read(file)))
studio.work("undeclared", (_, input: string) => input.length)
// @ts-expect-error the output is a blob
studio.work("transcode", async () => "movie.mp4")
// @ts-expect-error the input has no width
studio.work("transcode", (_, { file, width }) => width ? file : file)
for await (const event of studio.actor("video", "v-1").readStream("progress")) {
  // @ts-expect-error the value is a number
  if (event.type === "value") event.value.trim()
}
