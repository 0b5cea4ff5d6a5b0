import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises"
import { tmpdir } from "node:os"
import { basename, join } from "node:path"
import { after, before, test } from "node:test"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { Nodes, programs } from "../support/nodes.js"

const source = fileURLToPath(new URL("../..", import.meta.url))
const here = fileURLToPath(new URL(".", import.meta.url))
const debian = "/usr/share/nodejs"
/** Node has a WebSocket of its own from 20 on; an older one gets Debian's. */
const withWebSocket = process.version.startsWith("v18.")
  ? ["--require", join(here, "websocket.cjs")]
  : ["--experimental-websocket", "--no-warnings"]
const run = async (program, args, cwd) => {
  try { return (await promisify(execFile)(program, args, { cwd })).stdout } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}\n${error.stderr}`)
  }
}
let folder

before(async () => {
  folder = await mkdtemp(join(tmpdir(), "apus-package-"))
  const packed = await run("npm", ["pack", "--json", "--pack-destination", folder], source)
  const [{ filename }] = JSON.parse(packed)
  await writeFile(join(folder, "package.json"), '{ "private": true, "type": "module" }')
  await run("npm", ["install", "--offline", "--no-audit", "--no-fund", join(folder, filename)], folder)
})
after(() => rm(folder, { recursive: true, force: true }))

test("ten lines in a fresh folder call a counter, without a registry and without a dependency", async () => {
  assert.ok(programs, "APUS_PROGRAMS must be the folder of the built programs")
  const nodes = await Nodes.start()
  try {
    await cp(join(here, "counter.mjs"), join(folder, "counter.mjs"))
    const flags = globalThis.WebSocket ? [] : withWebSocket
    assert.equal(await run(process.execPath, [...flags, "counter.mjs", nodes.urls[0]], folder), "5\n")
  } finally { await nodes.stop() }
  const { dependencies } = JSON.parse(await readFile(join(folder, "node_modules/apus/package.json"), "utf8"))
  assert.equal(dependencies, undefined)
})

test("the types of the package hold, and catch what is wrong", async () => {
  for (const name of ["react", "react-dom", "scheduler", "loose-envify", "js-tokens"]) {
    await cp(join(debian, name), join(folder, "node_modules", name), { recursive: true })
  }
  await cp(join(debian, "@types"), join(folder, "node_modules/@types"), { recursive: true })
  await cp(join(here, "usage.tsx"), join(folder, "usage.tsx"))
  const flags = "--strict --noEmit --skipLibCheck --target ES2022 --jsx react-jsx --types react".split(" ")
  for (const path of ["Chat/page/Chat.tsx", "Chat/page/Markdown.tsx", "OrderProgress/OrderProgress.tsx"]) {
    // TypeScript 4 cannot import a file by its `.tsx` name.
    const text = await readFile(join(source, "../../Examples", path), "utf8")
    await writeFile(join(folder, basename(path)), text.replaceAll('.tsx"', '.js"'))
  }
  await writeFile(join(folder, "nodes.d.ts"), "export const nodes: string[]")
  await run("tsc", [...flags, "--module", "Node16", "usage.tsx", "Chat.tsx", "OrderProgress.tsx"], folder)
})

test("the types that a node tells of its program fit the client", async () => {
  const nodes = await Nodes.start()
  process.env.RELEASE = "studio"
  const studio = await Nodes.start({ program: "steered-shop" })
  try {
    for (const [name, { urls }] of Object.entries({ actors: nodes, studio })) {
      await writeFile(join(folder, `${name}.d.ts`), await (await fetch(`${urls[0]}/api/actors.d.ts`)).text())
    }
    await cp(join(here, "typed.ts"), join(folder, "typed.ts"))
    const flags = "--strict --noEmit --skipLibCheck --target ES2022 --module Node16 --types react".split(" ")
    await run("tsc", [...flags, "typed.ts"], folder)
  } finally { await Promise.all([nodes.stop(), studio.stop()]) }
})

test("a page is rendered on a server without a connection, and its parameters are released", async () => {
  await cp(join(here, "server.mjs"), join(folder, "server.mjs"))
  assert.equal(await run(process.execPath, ["--expose-gc", "server.mjs"], folder),
    "<p>idle counter false true</p> idle\n")
})
