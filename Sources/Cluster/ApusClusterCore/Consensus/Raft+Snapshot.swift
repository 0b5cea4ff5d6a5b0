/// A partially received snapshot.
struct IncomingSnapshot: Sendable {
    var position: Raft.Position
    var configuration: Raft.Configuration
    var stateBytes: Int
    var state: [UInt8] = []
}

extension Raft {
    /// Replaces the log up to `index` with a snapshot.
    mutating func compact(through index: Index, state: [UInt8]) {
        guard index > snapshot.position.index, index <= appliedIndex, let term = log.term(at: index),
            state.count <= settings.snapshotBytesMax
        else { return }
        snapshot = Snapshot(
            position: Position(term: term, index: index), configuration: log.configuration(at: index),
            state: state)
        log.compact(to: snapshot, retaining: settings.retainedEntries)
        persistence.compact(through: log.base.index)
        appliedBytes =
            index < appliedIndex ? log.entries(index + 1...appliedIndex).reduce(0) { $0 + $1.costBytes } : 0
        isCompactionRequested = false
    }

    mutating func receive(_ chunk: SnapshotChunk, from leader: Member) {
        guard chunk.position.term <= term, chunk.stateBytes <= settings.snapshotBytesMax else { return }
        guard chunk.position.index > commitIndex else {
            return sendAppendResponse(leader, .accepted(match: commitIndex), chunk.round)
        }
        if incomingSnapshot?.position != chunk.position || incomingSnapshot?.stateBytes != chunk.stateBytes {
            incomingSnapshot = IncomingSnapshot(
                position: chunk.position, configuration: chunk.configuration, stateBytes: chunk.stateBytes)
        }
        let received = incomingSnapshot?.state.count ?? 0
        if chunk.offset == received, chunk.bytes.count <= chunk.stateBytes - received {
            incomingSnapshot?.state += chunk.bytes
        }
        if let complete = incomingSnapshot, complete.state.count == complete.stateBytes {
            install(complete)
            sendAppendResponse(leader, .accepted(match: chunk.position.index), chunk.round)
        } else {
            let response = SnapshotResponse(
                position: chunk.position, receivedBytes: incomingSnapshot?.state.count ?? 0,
                round: chunk.round)
            send(.snapshotResponse(response), to: leader, afterSync: true)
        }
    }

    private mutating func install(_ complete: IncomingSnapshot) {
        incomingSnapshot = nil
        commitIndex = complete.position.index
        // Keep the local log if it contains the snapshot's last entry. It then already covers the snapshot,
        // and its later entries may still be needed.
        guard log.term(at: complete.position.index) != complete.position.term else { return }
        snapshot = Snapshot(
            position: complete.position, configuration: complete.configuration, state: complete.state)
        log = Log(snapshot: snapshot, entries: [])
        persistence.installSnapshot()
        pendingRestore = snapshot
    }
}
