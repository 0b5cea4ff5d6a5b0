import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { test } from "node:test"
import { freePorts } from "../../../../Examples/HelpDesk/demo/ports.js"

test("two processes never receive the same port, even before a server listens", async () => {
  const count = 500
  const own = new Set(await freePorts(count))
  const module = new URL("../../../../Examples/HelpDesk/demo/ports.js", import.meta.url)
  const script = `import { freePorts } from ${JSON.stringify(module)}
    console.log(JSON.stringify(await freePorts(${count})))`
  const output = execFileSync(process.execPath, ["--input-type=module", "--eval", script])
  const others = JSON.parse(String(output))
  assert.equal(others.length, count)
  assert.deepEqual(others.filter(port => own.has(port)), [])
})
