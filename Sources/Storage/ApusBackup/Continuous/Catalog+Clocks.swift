extension Catalog {
    /// Converts a time of the system clock to the time of the records that were written at that moment (D68).
    /// The two differ after a system clock is corrected, because the clock of the records converges slowly.
    ///
    /// If the nodes disagree, the result is the earliest of their times, so that no later change is included.
    func recordTime(at wall: UInt64, _ report: inout RestoreReport) -> UInt64 {
        var times = [UInt64]()
        var nodes = Set<UInt64>()
        var shifted = Set<UInt64>()
        for (name, generation) in generations where !generation.entries.isEmpty {
            var offset = Int64(generation.clock?.systemTime ?? name.time) - Int64(name.time)
            if offset.magnitude <= Generation.Clock.toleranceMicros { offset = 0 }
            let lastUpload = (lastUploads[name.node] ?? 0) + Timeline.silenceMax
            let end = generationEndTimes[name]
            let elapsed = Int64(wall) - Int64(name.time) - offset
            let time = UInt64(clamping: Int64(wall) - Generation.Clock.offset(offset, after: elapsed))
            // Record times do not advance while they are ahead of the clock, as after a restart.
            let isWaiting = offset < 0 && end == nil && wall <= heartbeats[name.node]?.time ?? 0
            if elapsed >= 0, time <= end ?? lastUpload || isWaiting {
                times.append(time)
                nodes.insert(name.node)
            } else if offset != 0, name.time <= wall, wall <= end ?? lastUpload {
                shifted.insert(name.node)
            }
        }
        let time = times.min() ?? wall
        let text = Timeline.formattedTime(wall)
        if !shifted.isSubset(of: nodes) || times.contains(where: { $0 > time + Timeline.silenceMax }) {
            report.shortfalls.append(
                "\(text) is ambiguous, because a node's clock was wrong or was corrected at about that time")
        } else if time != wall {
            report.warnings.append(
                "a clock was corrected, so \(text) is \(Timeline.formattedTime(time)) in the backup")
        }
        return time
    }

    /// Returns the latest time that is known to be at least `retention` before `clock.now` (D67).
    ///
    /// Only a running process can measure time, because a clock can be wrong at startup. The time between two
    /// processes therefore counts as at most `restartMax`.
    func horizon(retention: UInt64, restartMax: UInt64, clock: (now: UInt64, processStart: UInt64)) -> UInt64
    {
        var remaining = retention
        var end = clock.now
        var start = clock.processStart
        for (name, generation) in generations.reversed() where name.time <= end {
            let measured = end - min(end, max(start, name.time))
            if measured >= remaining { return end - remaining }
            let counted = measured + min(end - name.time - measured, restartMax)
            if counted >= remaining { return name.time }
            remaining = remaining - counted
            end = name.time
            start = generation.clock?.processStart ?? end
        }
        return 0
    }
}
