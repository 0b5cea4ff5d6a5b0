extension Catalog {
    /// Converts a time of the system clock to the time of the records that were written at that moment (D68).
    /// The two differ after a system clock is corrected, because the clock of the records converges slowly.
    ///
    /// If the nodes disagree, the result is the earliest of their times, so that no later change is included.
    func recordTime(at wall: UInt64, _ report: inout RestoreReport) -> UInt64 {
        // The converted times, and the nodes that were running when their system clocks showed `wall`.
        var times: [UInt64] = []
        var nodes: Set<UInt64> = []
        // The nodes that have records with the time `wall`, written while their two clocks differed.
        var shifted: Set<UInt64> = []
        for (name, generation) in generations where !generation.entries.isEmpty {
            let offset = generation.clock?.significantOffset(from: name.time) ?? 0
            let elapsed = Int64(wall) - Int64(name.time) - offset
            let time = UInt64(clamping: Int64(wall) - Generation.Clock.offset(offset, after: elapsed))

            let isCurrent = generationEndTimes[name] == nil
            let lastUpload = lastUploads[name.node] ?? 0
            let end = generationEndTimes[name] ?? (lastUpload + Timeline.silenceMax)
            let lastHeartbeat = heartbeats[name.node]?.time ?? 0
            // Record times do not advance while they are ahead of the clock, as after a restart.
            let isWaiting = offset < 0 && isCurrent && wall <= lastHeartbeat
            let wasRunning = elapsed >= 0 && (time <= end || isWaiting)
            if wasRunning {
                times.append(time)
                nodes.insert(name.node)
            } else if offset != 0, name.time <= wall, wall <= end {
                shifted.insert(name.node)
            }
        }
        let time = times.min() ?? wall
        let text = Timeline.formattedTime(wall)
        let wasSkippedByClock = !shifted.isSubset(of: nodes)
        let hasDistantMatches = times.contains { $0 > time + Timeline.silenceMax }
        if wasSkippedByClock || hasDistantMatches {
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
        var processStart = clock.processStart
        // Walk backward, and count the time from the start of each generation to `end`.
        for (name, generation) in generations.reversed() where name.time <= end {
            let runningSince = max(processStart, name.time)
            let measured = end - min(end, runningSince)
            if measured >= remaining { return end - remaining }
            let unmeasured = end - name.time - measured
            let counted = measured + min(unmeasured, restartMax)
            if counted >= remaining { return name.time }
            remaining -= counted
            end = name.time
            processStart = generation.clock?.processStart ?? end
        }
        return 0
    }
}
