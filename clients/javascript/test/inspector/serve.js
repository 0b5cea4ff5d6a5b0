import { readFile } from "node:fs/promises"
import { createServer, request } from "node:http"
import { connect } from "node:net"
import { fileURLToPath } from "node:url"

const pages = new URL("../../../../inspector/pages/", import.meta.url)
const types = { html: "text/html; charset=utf-8", js: "text/javascript; charset=utf-8",
  css: "text/css; charset=utf-8", svg: "image/svg+xml" }

/** What a node says with each of the pages: nothing runs in them that it has not served. */
export const headers = {
  "content-security-policy": "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "cache-control": "no-cache", "x-content-type-options": "nosniff", "referrer-policy": "no-referrer",
}

/**
 * Serves the pages of the inspector as a node does, and passes everything else on to one.
 * @param {string | (() => string)} node its URL
 * @param {number} [port]
 * @returns {Promise<import("node:http").Server & { url: string }>}
 */
export async function serveInspector(node, port = 0) {
  const target = () => new URL(typeof node === "string" ? node : node())
  const server = createServer(async (asked, answer) => {
    const path = new URL(asked.url ?? "/", "http://pages").pathname
    const isPage = path === "/" || /^\/inspector\/[\w/.-]+$/.test(path)
    if (isPage) {
      const file = path === "/" ? "index.html" : path.slice(1)
      const type = types[file.split(".").at(-1) ?? ""]
      try {
        const bytes = await readFile(fileURLToPath(new URL(file, pages)))
        return answer.writeHead(200, { ...headers, "content-type": type }).end(bytes)
      } catch { return answer.writeHead(404).end() }
    }
    const { hostname, port } = target()
    const { url, method, headers: sent } = asked
    const passed = request({ hostname, port, path: url, method, headers: sent }, reply => {
      answer.writeHead(reply.statusCode ?? 502, reply.headers)
      reply.pipe(answer)
    })
    passed.on("error", () => answer.destroy())
    asked.pipe(passed)
  })
  server.on("upgrade", (asked, socket) => {
    const { hostname, port } = target()
    const other = connect(Number(port), hostname, () => {
      const lines = [`${asked.method} ${asked.url} HTTP/1.1`]
      for (let place = 0; place < asked.rawHeaders.length; place += 2) {
        lines.push(`${asked.rawHeaders[place]}: ${asked.rawHeaders[place + 1]}`)
      }
      other.write(`${lines.join("\r\n")}\r\n\r\n`)
      other.pipe(socket).pipe(other)
    })
    for (const [one, two] of [[socket, other], [other, socket]]) {
      one.on("error", () => {})
      one.on("close", () => two.destroy())
    }
  })
  await new Promise(resolve => server.listen(port, "127.0.0.1", () => resolve(undefined)))
  const { port: own } = /** @type {import("node:net").AddressInfo} */ (server.address())
  return Object.assign(server, { url: `http://127.0.0.1:${own}` })
}

// As a program: `node serve.js http://127.0.0.1:7420 8000`.
if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [, , node = "http://127.0.0.1:7420", port = "8000"] = process.argv
  console.log((await serveInspector(node, Number(port))).url)
}
