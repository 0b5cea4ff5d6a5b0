// Serves a folder of pages with React, without building anything: a small stand-in for a bundler.
//
//     node serve.js http://127.0.0.1:7420
//
// The addresses are those of the nodes, which pages find in "./nodes.js". React and TypeScript come from
// `node_modules`, or from Debian's packages node-react, node-react-dom and node-typescript.

import { readFile } from "node:fs/promises"
import { createServer } from "node:http"
import { createRequire } from "node:module"
import { dirname, extname, join, normalize } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { serveServices } from "./services.js"

const here = dirname(fileURLToPath(import.meta.url))
const require = createRequire(import.meta.url)
const client = join(here, "../../clients/javascript/src")
const types = { ".html": "text/html", ".css": "text/css", ".svg": "image/svg+xml" }

/** Where a page finds what it imports. */
const imports = {
  "apus": "/apus/index.js",
  "apus/react": "/apus/react.js",
  "react": "/npm/react",
  "react/jsx-runtime": "/npm/react%2Fjsx-runtime",
  "react-dom/client": "/npm/react-dom%2Fclient",
}

/** The file of a package. */
function locate(name) {
  try { return require.resolve(name) } catch { return require.resolve(`/usr/share/nodejs/${name}`) }
}

/** TypeScript as JavaScript. */
function compile(text) {
  const { transpileModule } = require(locate("typescript"))
  const compilerOptions = { module: "ES2022", target: "ES2022", jsx: "react-jsx" }
  return transpileModule(text, { compilerOptions }).outputText
}

/** What a module for Node requires in development, as files or names of packages, and what it exports. */
async function survey(file) {
  const text = await readFile(file, "utf8")
  const needs = new Map([...text.matchAll(/\brequire\(['"]([^'"]+)['"]\)/g)]
    .filter(([, need]) => !need.includes(".production."))
    .map(([, need]) => [need, need.startsWith(".") ? createRequire(file).resolve(need) : need]))
  const names = new Set([...text.matchAll(/^\s*exports\.(\w+) = /gm)].map(match => match[1]))
  for (const [, need] of text.matchAll(/module\.exports = require\(['"]([^'"]+)['"]\)/g)) {
    if (needs.has(need)) for (const name of (await survey(needs.get(need))).names) names.add(name)
  }
  return { text, needs, names }
}

/** A module of React, which is written for Node, as one for browsers. */
async function convert(name) {
  if (!/^(\/.*\/)?(react|react-dom|scheduler)(\/(cjs\/)?\w[\w.-]*)?$/.test(name)) {
    throw new Error(`${name} is not a module of React`)
  }
  const { text, needs, names } = await survey(name.startsWith("/") ? name : locate(name))
  const paths = [...needs.values()].map(path => `/npm/${encodeURIComponent(path)}`)
  return [
    ...paths.map((path, index) => `import need${index} from "${path}"`),
    `const needs = { ${[...needs.keys()].map((need, index) => `"${need}": need${index}`).join(", ")} }`,
    "const module = { exports: {} }, process = { env: { NODE_ENV: 'development' } }",
    `;(function (exports, require) {\n${text}\n})(module.exports, name => needs[name])`,
    "export default module.exports",
    `export const { ${[...names].join(", ")} } = module.exports`,
  ].join("\n")
}

/** The content of a path with its type; nothing if there is none. */
async function page(path, folder, nodes) {
  const script = "text/javascript"
  if (path === "/nodes.js") return [script, `export const nodes = ${JSON.stringify(nodes)}`]
  if (path.startsWith("/npm/")) return [script, await convert(decodeURIComponent(path.slice(5)))]
  if (path.startsWith("/apus/")) return [script, await readFile(join(client, normalize(path.slice(5))))]
  const text = await readFile(join(folder, normalize(path === "/" ? "/index.html" : path)), "utf8")
  if (extname(path) === ".tsx") return [script, compile(text)]
  const map = `<script type="importmap">${JSON.stringify({ imports })}</script>`
  const type = path === "/" ? "text/html" : types[extname(path)] ?? script
  return [type, text.replace("<!-- imports -->", map)]
}

/** Starts the server on a loopback port, or on a free one for 0. `onPost` returns the JSON for a POST request. */
export function serve({ port = 0, folder = here, nodes = [], onPost } = {}) {
  const server = createServer(async (request, response) => {
    try {
      const { pathname } = new URL(request.url, "http://localhost")
      const [type, content] = onPost && request.method === "POST"
        ? ["application/json", JSON.stringify(await onPost(request) ?? null)]
        : await page(pathname, folder, nodes)
      response.writeHead(200, { "content-type": `${type}; charset=utf-8` }).end(content)
    } catch (error) {
      response.writeHead(error.code === "ENOENT" ? 404 : error.status ?? 500, { "content-type": "text/plain" })
        .end(error.message)
    }
  })
  return new Promise((resolve, reject) => server.on("error", reject).listen(port, "127.0.0.1", () => resolve(server)))
}

if (import.meta.url === pathToFileURL(process.argv[1]).href) {
  const nodes = process.argv.slice(2)
  await serve({ port: 8000, nodes: nodes.length > 0 ? nodes : ["http://127.0.0.1:7420"] })
  await serveServices({ port: 7501 })
  console.log("start the node with APUS_OUTSIDE_URL=http://127.0.0.1:7501, and open http://localhost:8000")
}
