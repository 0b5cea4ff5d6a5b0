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
    func recordTime(at wall: UInt64, report: inout RestoreReport) -> UInt64 {
        // The converted times, and the nodes that were running when their system clocks showed `wall`.
        var times: [UInt64] = []
        var runningNodes: Set<UInt64> = []
        // The nodes that have records with the time `wall`, written while their two clocks differed.
        var shiftedNodes: Set<UInt64> = []
        for (name, generation) in generations where !generation.entries.isEmpty {
            switch match(wall, inGeneration: name, clock: generation.clock) {
            case .running(let time):
                times.append(time)
                runningNodes.insert(name.node)
            case .shifted: shiftedNodes.insert(name.node)
            case .unrelated: break
            }
        }
        let time = times.min() ?? wall
        let text = Timeline.formattedTime(wall)
        let wasSkippedByClock = !shiftedNodes.isSubset(of: runningNodes)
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
        let remainingOffset = Generation.Clock.offset(offset, after: elapsed)
        let recordTime = UInt64(clamping: Int64(wall) - remainingOffset)

        let isCurrent = generationEndTimes[name] == nil
        // A current generation counts as running until its next upload is overdue.
        let lastUpload = lastUploads[name.node, default: name.time]
        let end = generationEndTimes[name] ?? (lastUpload + Timeline.silenceMax)
        let hasLaterHeartbeat = heartbeats[name.node].map { wall <= $0.time } ?? false
        // Record times do not advance while they are ahead of the clock, as after a restart.
        let recordsAreAhead = offset < 0
        let isRecordTimeFrozen = recordsAreAhead && isCurrent && hasLaterHeartbeat
        let hadStarted = elapsed >= 0
        let wasRunning = hadStarted && (recordTime <= end || isRecordTimeFrozen)
        if wasRunning { return .running(recordTime: recordTime) }
        let isAmongRecordTimes = name.time <= wall && wall <= end
        let clocksDiffer = offset != 0
        return clocksDiffer && isAmongRecordTimes ? .shifted : .unrelated
    }

    /// Returns the latest time that is known to be at least `retention` before `now` (D67).
    ///
    /// Only a running process can measure time, because a clock can be wrong at startup. The time between two
    /// processes therefore counts as at most `restartMax`. If the whole timeline is shorter than
    /// `retention`, returns 0, before which nothing can expire.
    func horizon(
        retention: UInt64, restartMax: UInt64, now: UInt64, processStart currentProcessStart: UInt64
    ) -> UInt64 {
        var remaining = retention
        var end = now
        var processStart = currentProcessStart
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
