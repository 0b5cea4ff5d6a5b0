// Where a time stands on a line from 0 to 1, on which long pauses take little room.

import { short } from "./words.js"

/**
 * @typedef {object} Scale
 * @property {(time: number) => number} at
 * @property {{ from: number, to: number, label: string }[]} pauses those that are folded, with their places
 * @property {{ place: number, label: string }[]} ticks times since the beginning, or since the last pause
 * @property {number} [begin] milliseconds since 1970
 */

/** What all folded pauses take of the line at the most, and one of them. */
const pausesShare = 0.4
const pauseShare = 0.08

/**
 * @param {{ start?: number, end?: number }[]} work what is to be seen; between it there are pauses
 * @param {number} now the end of what goes on
 * @returns {Scale}
 */
export function makeScale(work, now) {
  const spans = joined(work, now)
  if (spans.length === 0) return { at: () => 0, pauses: [], ticks: [] }
  const busy = spans.reduce((sum, [from, to]) => sum + to - from, 0)
  // Short pauses show what they are: time that passed.
  const longest = Math.max(2 * busy, 50)
  /** @type {{ from: number, to: number, isPause: boolean }[]} */
  const pieces = []
  for (const [from, to] of spans) {
    const last = pieces[pieces.length - 1]
    if (last && from - last.to > longest) {
      pieces.push({ from: last.to, to: from, isPause: true }, { from, to, isPause: false })
    } else if (last) last.to = to
    else pieces.push({ from, to, isPause: false })
  }
  const pauses = pieces.filter(piece => piece.isPause)
  const pauseWidth = pauses.length === 0 ? 0 : Math.min(pauseShare, pausesShare / pauses.length)
  const lasting = pieces.filter(piece => !piece.isPause)
  const total = lasting.reduce((sum, { from, to }) => sum + to - from, 0)
  // Each piece has some room, so that what takes no time is to be seen beside it.
  const least = 0.2 / lasting.length
  const room = 1 - pauseWidth * pauses.length
  const widths = pieces.map(({ from, to, isPause }) =>
    isPause ? pauseWidth : room * (least + 0.8 * (total > 0 ? (to - from) / total : 1 / lasting.length)))
  const places = [0]
  for (const width of widths) places.push(places[places.length - 1] + width)
  const at = time => {
    const index = pieceAt(pieces, time)
    const { from, to } = pieces[index]
    const part = to > from ? Math.min(1, Math.max(0, (time - from) / (to - from))) : 0
    return places[index] + part * widths[index]
  }
  return {
    at, begin: pieces[0].from,
    pauses: pieces.flatMap(({ from, to, isPause }, index) =>
      isPause ? [{ from: places[index], to: places[index + 1], label: short(to - from) }] : []),
    ticks: pieces.flatMap((piece, index) => piece.isPause ? [] : ticksOf(piece, widths[index], index === 0,
      at)
      // The next piece writes its own text.
      .filter(({ place }) => place < places[index + 1] - 0.07)),
  }
}

/** Spans in their order, without those that lie in others. */
function joined(work, now) {
  /** @type {[number, number][]} */
  const spans = []
  const known = work.filter(({ start }) => start !== undefined)
  known.sort((a, b) => /** @type {number} */ (a.start) - /** @type {number} */ (b.start))
  for (const { start = 0, end = Math.max(now, start) } of known) {
    const last = spans[spans.length - 1]
    if (last && start <= last[1]) last[1] = Math.max(last[1], end)
    else spans.push([start, end])
  }
  return spans
}

function pieceAt(pieces, time) {
  let [low, high] = [0, pieces.length - 1]
  while (low < high) {
    const middle = (low + high) >> 1
    if (time <= pieces[middle].to) high = middle
    else low = middle + 1
  }
  return low
}

/** Round times within a piece, as many as there is room for. */
function ticksOf({ from, to }, width, isFirst, at) {
  const wanted = Math.floor(width / 0.18)
  if (wanted < 1 || to <= from) return []
  const rough = (to - from) / wanted
  const step = steps.find(length => length >= rough) ?? steps[steps.length - 1]
  const ticks = isFirst ? [{ place: 0, label: "0" }] : []
  for (let time = step; from + time < to && ticks.length <= wanted; time += step) {
    ticks.push({ place: at(from + time), label: `+${short(time)}` })
  }
  return ticks
}

const steps = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1e3, 2e3, 5e3, 1e4, 15e3, 3e4, 6e4, 12e4, 3e5, 6e5, 9e5,
  18e5,
  36e5, 72e5, 108e5, 216e5, 432e5, 864e5, 1728e5, 6048e5, 26784e5, 31536e6]
