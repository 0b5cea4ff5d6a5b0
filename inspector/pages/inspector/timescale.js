// Maps times to positions from 0 to 1 on an axis that folds long idle periods.

import { short } from "./words.js"

/**
 * @typedef {object} Scale
 * @property {(time: number) => number} at
 * @property {{ from: number, to: number, label: string, start: number, end: number }[]} folds the positions
 *   and the times of folded periods
 * @property {{ place: number, label: string }[]} ticks times since the start
 * @property {number} [begin] milliseconds since 1970
 * @property {number} [end]
 */

/** The share of the axis that the label of a tick needs. */
const labelWidth = 0.1

/**
 * Creates an axis that is linear except in its folds. A fold is always wider than the longest piece of work,
 * and a longer fold is wider than a shorter one, so a long wait never looks shorter than a step.
 * @param {{ start?: number, end?: number }[]} work periods that must not be folded
 * @param {number} now the end of work in progress
 * @returns {Scale}
 */
export function makeScale(work, now) {
  const spans = mergeSpans(work, now)
  if (spans.length === 0) return { at: () => 0, folds: [], ticks: [] }
  const threshold = spans.reduce((most, [from, to]) => Math.max(most, 2 * (to - from)), 20)
  /** @type {{ from: number, to: number, isFold: boolean }[]} */
  const pieces = []
  for (const [from, to] of spans) {
    const last = pieces[pieces.length - 1]
    if (last && from - last.to > 2 * threshold) {
      pieces.push({ from: last.to, to: from, isFold: true }, { from, to, isFold: false })
    } else if (last) last.to = to
    else pieces.push({ from, to, isFold: false })
  }
  const weights = pieces.map(({ from, to, isFold }) =>
    isFold ? 2 * threshold * (1 + Math.log10((to - from) / (2 * threshold)) / 8) : to - from)
  const total = weights.reduce((sum, weight) => sum + weight, 0) || 1
  const places = [0]
  for (const weight of weights) places.push(places[places.length - 1] + weight / total)
  const at = time => {
    const index = pieceAt(pieces, time)
    const { from, to } = pieces[index]
    const part = to > from ? Math.min(1, Math.max(0, (time - from) / (to - from))) : 0
    return places[index] + part * (places[index + 1] - places[index])
  }
  const ticks = ticksOf(pieces[0], places[1], at)
  for (const [index, { from, isFold }] of pieces.entries()) {
    const hasRoom = places[index + 1] - places[index] > labelWidth
    const label = `+${short(from - pieces[0].from)}`
    if (index > 0 && !isFold && hasRoom) ticks.push({ place: places[index], label })
  }
  return {
    at, begin: pieces[0].from, end: pieces[pieces.length - 1].to, ticks,
    folds: pieces.flatMap(({ from, to, isFold }, index) =>
      isFold ? [{ from: places[index], to: places[index + 1], label: short(to - from), start: from, end: to }]
        : []),
  }
}

/** Sorts periods and merges those that overlap. @returns {[number, number][]} */
function mergeSpans(work, now) {
  /** @type {[number, number][]} */
  const spans = []
  const known = work.filter(({ start }) => start !== undefined).sort((a, b) => a.start - b.start)
  for (const { start, end = Math.max(now, start) } of known) {
    const last = spans[spans.length - 1]
    if (last && start <= last[1]) last[1] = Math.max(last[1], end)
    else spans.push([start, end])
  }
  return spans
}

/** @param {{ to: number }[]} pieces @param {number} time */
function pieceAt(pieces, time) {
  let [low, high] = [0, pieces.length - 1]
  while (low < high) {
    const middle = (low + high) >> 1
    if (time <= pieces[middle].to) high = middle
    else low = middle + 1
  }
  return low
}

/** Round times within a linear piece, as many as fit its width. */
function ticksOf({ from, to }, width, at) {
  const wanted = Math.floor(width / 0.18)
  if (wanted < 1 || to <= from) return []
  const step = tickSteps.find(length => length >= (to - from) / wanted) ?? tickSteps[tickSteps.length - 1]
  const ticks = [{ place: 0, label: "0" }]
  for (let time = step; from + time < to && ticks.length <= wanted; time += step) {
    ticks.push({ place: at(from + time), label: `+${short(time)}` })
  }
  return ticks.filter(({ place }) => place < width - labelWidth)
}

const tickSteps = [
  1, 2, 5, 10, 20, 50, 100, 200, 500, 1e3, 2e3, 5e3, 1e4, 15e3, 3e4, 6e4, 12e4, 3e5, 6e5, 9e5, 18e5, 36e5,
  72e5, 108e5, 216e5, 432e5, 864e5, 1728e5, 6048e5, 26784e5, 31536e6,
]
