/// The receiving side of one snapshot transfer. It accepts chunks in order, acknowledges them once they are
/// written, and requests the installation. `SnapshotDriver` performs its I/O.
package struct SnapshotReceiver: Hashable, Sendable {
    package enum Event: Hashable, Sendable {
        /// The owner's message about this snapshot.
        case message(SnapshotMessage)
        /// All chunks before `next` are written. The last chunk is reported only when the snapshot is
        /// verified and synced.
        case written(next: Int)
        /// The snapshot could not be written or failed verification.
        case failed
        /// The snapshot is installed and durable.
        case installed
        /// The local replica no longer needs the snapshot.
        case notWanted
        case linkDown
        case tick
    }

    /// An action that the driver must perform, in order.
    package enum Effect: Hashable, Sendable {
        case answer(SnapshotReply)
        /// Write the chunk, and report `written` or `failed` in order.
        case write(SnapshotChunk)
        /// Install the snapshot, and report `installed`, `notWanted` or `failed`.
        case install
        /// The transfer has ended. Delete its data unless it was installed.
        case ended(Outcome)
    }

    package enum Outcome: Hashable, Sendable {
        case installed
        case notWanted
        case failed
        /// The sender aborted the transfer or timed out.
        case abandoned
    }

    package let header: SnapshotHeader
    private let settings: SnapshotSettings
    private var idleTicks = 0
    /// The index of the next chunk to accept.
    private var nextChunkIndex = 0
    package private(set) var writtenChunks = 0
    private var isInstalling = false
    private var hasEnded = false

    package init(_ header: SnapshotHeader, settings: SnapshotSettings = SnapshotSettings()) {
        self.header = header
        self.settings = settings
    }

    package mutating func handle(_ event: Event) -> [Effect] {
        guard !hasEnded else { return [] }
        switch event {
        case .message(let message):
            guard message.partition == header.partition, message.id == header.id else { return [] }
            idleTicks = 0
            return handleMessage(message)
        case .written(let next):
            guard next > writtenChunks, next <= nextChunkIndex else { return [] }
            writtenChunks = next
            let answer = [replyEffect(.received(next: next))]
            guard writtenChunks == header.chunkCount else { return answer }
            isInstalling = true
            return answer + [.install]
        case .failed: return end(.failed, replying: .refused(.failed))
        case .installed: return end(.installed, replying: .installed)
        case .notWanted: return end(.notWanted, replying: .refused(.notWanted))
        case .linkDown: return []
        case .tick:
            idleTicks += 1
            // Abandon the transfer if the sender has been silent for too long, unless installation has
            // already started.
            guard idleTicks >= settings.timeoutTicks, !isInstalling else { return [] }
            return end(.abandoned, replying: nil)
        }
    }

    private mutating func handleMessage(_ message: SnapshotMessage) -> [Effect] {
        switch message {
        case .offer: return [replyEffect(.accepted(next: nextChunkIndex))]
        case .chunk(_, _, let chunk):
            // Ignore chunks that arrive out of order, which can happen after a reconnection. The sender
            // resends any that are missing.
            guard chunk.index == nextChunkIndex, !isInstalling else { return [] }
            nextChunkIndex += 1
            return [.write(chunk)]
        case .end: return isInstalling ? [] : end(.abandoned, replying: nil)
        }
    }

    private func replyEffect(_ body: SnapshotReply.Body) -> Effect {
        .answer(SnapshotReply(header.partition, id: header.id, body))
    }

    private mutating func end(_ outcome: Outcome, replying body: SnapshotReply.Body?) -> [Effect] {
        hasEnded = true
        return (body.map { [replyEffect($0)] } ?? []) + [.ended(outcome)]
    }
}
