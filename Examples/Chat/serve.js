// Serves the chat page for the nodes whose URLs you pass:
//
//     node serve.js http://127.0.0.1:7420

import { fileURLToPath } from "node:url"
import { serve } from "../OrderProgress/serve.js"

const nodes = process.argv.length > 2 ? process.argv.slice(2) : ["http://127.0.0.1:7420"]
const port = Number(process.env.CHAT_PAGE_PORT ?? 8000)
await serve({ port, folder: fileURLToPath(new URL("page", import.meta.url)), nodes })
console.log(`open http://localhost:${port}`)
