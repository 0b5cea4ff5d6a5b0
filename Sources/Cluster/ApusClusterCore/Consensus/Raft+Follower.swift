extension Raft {
    mutating func receive(_ append: Append, from leader: Member) {
        guard isConsecutive(append) else { return }
        var previous = append.previous
        var entries = append.entries[...]
        if previous.index < commitIndex {
            // Skip the entries that are already committed here. Compare their terms with the local log first,
            // because a mismatch means that the leader is faulty.
            let known = entries.prefix(Int(min(commitIndex - previous.index, Index(entries.count))))
            for entry in known where log.term(at: entry.index).map({ $0 != entry.term }) ?? false {
                fault = .committedEntryContradicted(entry.index)
                return
            }
            entries = entries.dropFirst(known.count)
            previous = Position(term: log.term(at: commitIndex) ?? 0, index: commitIndex)
        }
        guard log.term(at: previous.index) == previous.term else {
            let hint = log.lastPossibleMatch(with: previous, notBelow: commitIndex)
            return sendAppendResponse(
                leader, .rejected(previous: append.previous.index, hint: hint), append.round)
        }
        add(entries)
        let match = previous.index + Index(entries.count)
        let proven = mutations.contains(.commitsUnmatched) ? log.last.index : match
        commitIndex = max(commitIndex, min(append.commit, proven))
        sendAppendResponse(leader, .accepted(match: match), append.round)
    }

    /// Validates the indices and terms of an append, which decoding does not check.
    private func isConsecutive(_ append: Append) -> Bool {
        var previous = append.previous
        guard previous.term <= term, previous.index <= Position.numberMax else { return false }
        for entry in append.entries {
            guard entry.index == previous.index + 1, previous.term...term ~= entry.term else { return false }
            previous = entry.position
        }
        return true
    }

    /// Appends the new entries. Only a conflicting entry truncates the log: a delayed append must not remove
    /// entries that arrived after it was sent.
    private mutating func add(_ entries: ArraySlice<Entry>) {
        guard
            let place = entries.firstIndex(where: {
                log.term(at: $0.index) != $0.term || mutations.contains(.truncatesMatching)
            })
        else { return }
        let first = entries[place].index
        if first <= log.last.index {
            assert(first > commitIndex, "a committed entry is never replaced")
            assert(role != .leader, "a leader never truncates its log")
            log.truncate(from: first)
            persistence.truncate(from: first)
        }
        for entry in entries[place...] { append(entry) }
    }

    mutating func append(_ entry: Entry) {
        log.append(entry)
        persistence.append(at: entry.index)
    }

    /// Responds to an append once all pending writes are durable. Responses to duplicate appends also wait,
    /// because the entries may not be synced yet (R10).
    mutating func sendAppendResponse(_ leader: Member, _ result: AppendResponse.Result, _ round: UInt64) {
        send(.appendResponse(AppendResponse(result: result, round: round)), to: leader, afterSync: true)
        if case .accepted(let match) = result { acknowledgeDurablePrefix(of: match, to: leader, round) }
    }

    /// Acknowledges the entries that are already durable while a slow disk holds back the full response. The
    /// leader would otherwise step down for lack of a quorum (D48). A disk that has stopped does not count
    /// toward that quorum.
    private mutating func acknowledgeDurablePrefix(of match: Index, to leader: Member, _ round: UInt64) {
        let hasStopped = persistence.pendingTicks > Settings.writeTicksMax
        guard persistence.isSlow, !hasStopped, persistence.isHardStateDurable else { return }
        let response = AppendResponse(
            result: .accepted(match: min(match, persistence.durableIndex)), round: round)
        send(.appendResponse(response), to: leader, afterSync: false)
    }
}
