extension Catalog {
    /// How one generation relates to a time of the system clock.
    private enum ClockMatch {
        /// The generation was running when its system clock showed that time.
        case running(recordTime: UInt64)
        /// Only the generation's records show that time, because its two clocks differed.
        case shifted
        case unrelated
    }

    /// Converts a time of the system clock to the time of the records that were written at that moment (D68).
    /// The two differ after a system clock is corrected, because the clock of the records converges slowly.
    ///
    /// If the nodes disagree, the result is the earliest of their times, so that no later change is included.
    /// If no node was running, the result is `wall`. Adds an ambiguous or converted time to `report`.
    func recordTime(at wall: UInt64, _ report: inout RestoreReport) -> UInt64 {
        // The converted times, and the nodes that were running when their system clocks showed `wall`.
        var times: [UInt64] = []
        var nodes: Set<UInt64> = []
        // The nodes that have records with the time `wall`, written while their two clocks differed.
        var shifted: Set<UInt64> = []
        for (name, generation) in generations where !generation.entries.isEmpty {
            switch match(wall, inGeneration: name, clock: generation.clock) {
            case .running(let time):
                times.append(time)
                nodes.insert(name.node)
            case .shifted: shifted.insert(name.node)
            case .unrelated: break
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

    /// Converts the system time `wall` with a generation's clocks, and compares it with its period.
    private func match(
        _ wall: UInt64, inGeneration name: Generation.Name, clock: Generation.Clock?
    ) -> ClockMatch {
        // A generation of an older format records no clocks, so they are assumed to agree.
        let offset = clock?.significantOffset(from: name.time) ?? 0
        let elapsed = Int64(wall) - Int64(name.time) - offset
        let time = UInt64(clamping: Int64(wall) - Generation.Clock.offset(offset, after: elapsed))

        let isCurrent = generationEndTimes[name] == nil
        let end =
            generationEndTimes[name] ?? (lastUploads[name.node, default: name.time] + Timeline.silenceMax)
        let hasLaterHeartbeat = heartbeats[name.node].map { wall <= $0.time } ?? false
        // Record times do not advance while they are ahead of the clock, as after a restart.
        let isWaiting = offset < 0 && isCurrent && hasLaterHeartbeat
        let wasRunning = elapsed >= 0 && (time <= end || isWaiting)
        if wasRunning { return .running(recordTime: time) }
        let isAmongRecordTimes = name.time <= wall && wall <= end
        return offset != 0 && isAmongRecordTimes ? .shifted : .unrelated
    }

    /// Returns the latest time that is known to be at least `retention` before `clock.now` (D67).
    ///
    /// Only a running process can measure time, because a clock can be wrong at startup. The time between two
    /// processes therefore counts as at most `restartMax`. If the whole timeline is shorter than
    /// `retention`, returns 0, before which nothing can expire.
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
            // A generation of an older format names no process, so the time before it is unmeasured.
            processStart = generation.clock?.processStart ?? end
        }
        return 0
    }
}
