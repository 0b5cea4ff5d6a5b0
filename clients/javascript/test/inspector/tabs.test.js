import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { exampleTabs, withExampleTab } from "./example-tabs.js"

/** @type {Chromium} */
let browser

before(async () => { browser = await Chromium.start() })
after(() => browser?.stop())

const screens = [{ width: 1_360, height: 860, mobile: false }, { width: 390, height: 844, mobile: true }]

/** Runs in the page. @returns {string[]} the defects of the current tab's layout */
function layoutDefects() {
  const content = document.querySelector(".tabs + *")
  const label = document.querySelector(".tabs [aria-current]").getBoundingClientRect()
  const defects = []
  if (content.scrollWidth > content.clientWidth) defects.push("the content is too wide")
  if (label.left < 0 || label.right > innerWidth) defects.push("the tab's label is off screen")
  const approval = content.querySelector(".tool .buttons")?.getBoundingClientRect()
  if (approval && approval.bottom > innerHeight) defects.push("the approval buttons are off screen")
  return defects
}

for (const [name, tab] of Object.entries(exampleTabs)) {
  test(`the ${name} tab fits a desktop and a phone, and axe-core finds no serious problem`, () =>
    withExampleTab(tab, async open => {
      for (const screen of screens) {
        const page = await browser.open("about:blank")
        await page.call("Emulation.setDeviceMetricsOverride", { ...screen, deviceScaleFactor: 1 })
        await open(page)
        assert.deepEqual(await seriousFindings(page), [])
        assert.deepEqual(await page.evaluate(`(${layoutDefects})()`), [])
        assert.deepEqual(page.complaints, [])
        await page.close()
      }
    }))
}
