import { readFile } from "node:fs/promises"

/**
 * Runs axe-core on a page in the light and the dark theme. `run-tests` downloads it and sets `APUS_AXE`.
 * @param {import("./chromium.js").Page} page
 * @returns {Promise<string[]>} the serious and critical findings
 */
export async function seriousFindings(page) {
  if (!process.env.APUS_AXE) throw new Error("APUS_AXE must be the path of axe.min.js")
  const source = await readFile(process.env.APUS_AXE, "utf8")
  if (!await page.evaluate("'axe' in window")) await page.evaluate(source)
  const findings = []
  // Only contrast depends on the theme.
  for (const [theme, runOnly] of [["dark", ["color-contrast"]], ["light", undefined]]) {
    const features = [{ name: "prefers-color-scheme", value: theme }]
    await page.call("Emulation.setEmulatedMedia", { features })
    const options = JSON.stringify({ runOnly, resultTypes: ["violations"] })
    const violations = await page.evaluate(`axe.run(${options}).then(result => result.violations)`)
    for (const { id, impact, nodes } of violations) {
      if (impact !== "serious" && impact !== "critical") continue
      findings.push(...nodes.map(node => `${theme} ${id}: ${node.html.slice(0, 150)}`))
    }
  }
  return findings
}
