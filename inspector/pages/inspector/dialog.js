import { h, show } from "./dom.js"

/**
 * Opens a dialog with a form.
 * @param {(close: () => void) => any} describe its content, anew for each `draw`
 * @param {{ submit: () => void, closed?: () => void }} options
 * @returns {{ draw: () => void, close: () => void }}
 */
export function openDialog(describe, { submit, closed = () => {} }) {
  const dialog = document.createElement("dialog")
  const close = () => dialog.close()
  const onsubmit = event => {
    event.preventDefault()
    submit()
  }
  const draw = () => show(dialog, h("form", { onsubmit }, describe(close)))
  dialog.onclose = () => {
    dialog.remove()
    closed()
  }
  document.body.append(dialog)
  draw()
  dialog.setAttribute("aria-label", dialog.querySelector("h2")?.textContent ?? "")
  dialog.showModal()
  return { draw, close }
}

const store = "apus inspector name"

/** Who steers is kept with each run; the browser remembers the name. */
export const person = {
  get name() { return localStorage.getItem(store) ?? "" },
  set name(name) { localStorage.setItem(store, name) },
}
