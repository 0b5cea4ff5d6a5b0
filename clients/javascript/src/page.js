/**
 * Lets connections follow what becomes of the page: a network that comes back, a machine that slept, a page
 * that its browser puts aside and brings back as it was. Does nothing outside of browsers.
 * @param {{ refresh(): void, suspend(): void, resume(): void }} connections
 * @returns {() => void} ends that
 */
export function watchPage(connections) {
  const refresh = () => connections.refresh()
  const look = () => { if (document.visibilityState === "visible") refresh() }
  /** @type {[any, string, (event: PageTransitionEvent) => void][]} */
  const watches = [
    [globalThis, "online", refresh],
    [globalThis, "offline", refresh],
    // A page that is unloaded needs its sockets to disconnect from its actors. The browser then closes them.
    [globalThis, "pagehide", event => { if (event.persisted) connections.suspend() }],
    [globalThis, "pageshow", () => connections.resume()],
    [globalThis.document, "visibilitychange", look],
    [globalThis.document, "resume", refresh],
  ]
  for (const [target, name, listener] of watches) target?.addEventListener?.(name, listener)
  return () => {
    for (const [target, name, listener] of watches) target?.removeEventListener?.(name, listener)
  }
}
