/// The sending side of one snapshot transfer. It keeps a window of chunks in flight, and resumes at the
/// receiver's position after a reconnection. `SnapshotDriver` performs its I/O.
package struct SnapshotSender: Hashable, Sendable {
    package enum Event: Hashable, Sendable {
        /// There is a new connection to the replica.
        case linkUp
        case linkDown
        case answer(SnapshotReply)
        /// The result of a `read` effect.
        case chunk(SnapshotChunk)
        /// Reading the snapshot has failed.
        case broken
        case tick
    }

    /// An action that the driver must perform, in order.
    package enum Effect: Hashable, Sendable {
        case send(SnapshotMessage)
        /// Read a chunk, and report it with `chunk`. Results must arrive in request order.
        case read(chunk: Int)
        /// The transfer has ended.
        case ended(Outcome)
    }

    package enum Outcome: Hashable, Sendable {
        case installed
        case refused(SnapshotReply.Rejection)
        /// The snapshot could not be read to its end.
        case broken
        /// The receiver did not respond in time.
        case gaveUp
    }

    private enum Phase: Hashable {
        case offering
        case streaming
        case ended
    }

    package let header: SnapshotHeader
    private let settings: SnapshotSettings
    private var phase = Phase.offering
    private var isLinked = false
    private var idleTicks = 0
    /// Whether the receiver was busy. The next tick then repeats the offer, so that the receiver does not
    /// become idle while senders wait.
    private var isReceiverBusy: Bool = false
    /// The number of chunks that the receiver has acknowledged as written.
    package private(set) var acknowledgedChunks = 0
    /// The index of the next chunk to send.
    private var nextToSend = 0
    private var nextToRead = 0
    private var readsInFlight = 0

    package init(_ header: SnapshotHeader, settings: SnapshotSettings = SnapshotSettings()) {
        self.header = header
        self.settings = settings
    }

    package mutating func handle(_ event: Event) -> [Effect] {
        guard phase != .ended else { return [] }
        switch event {
        case .linkUp:
            isLinked = true
            return offer()
        case .linkDown:
            isLinked = false
            phase = .offering
            return []
        case .answer(let answer):
            guard answer.partition == header.partition, answer.id == header.id, isLinked else { return [] }
            idleTicks = 0
            return handleReply(answer.body)
        case .chunk(let chunk): return handleChunkRead(chunk)
        case .broken: return end(.broken)
        case .tick: return tick()
        }
    }

    private func offer() -> [Effect] { [.send(.offer(header))] }

    private mutating func handleReply(_ answer: SnapshotReply.Body) -> [Effect] {
        switch answer {
        case .accepted(let next):
            guard next <= header.chunkCount else { return end(.refused(.failed)) }
            phase = .streaming
            (acknowledgedChunks, nextToSend, nextToRead) = (next, next, next)
            return fillWindow()
        case .received(let next):
            guard phase == .streaming, next > acknowledgedChunks, next <= nextToSend else { return [] }
            acknowledgedChunks = next
            return fillWindow()
        case .installed: return end(.installed)
        case .refused(.busy):
            (phase, isReceiverBusy) = (.offering, true)
            return []
        case .refused(let reason): return end(.refused(reason))
        }
    }

    /// Sends a chunk that has been read, if it is the next in order. Otherwise discards it, because its read
    /// started before the transfer was resumed.
    private mutating func handleChunkRead(_ chunk: SnapshotChunk) -> [Effect] {
        readsInFlight = max(0, readsInFlight - 1)
        guard phase == .streaming, chunk.index == nextToSend else { return fillWindow() }
        nextToSend += 1
        return [.send(.chunk(header.partition, id: header.id, chunk))] + fillWindow()
    }

    private mutating func fillWindow() -> [Effect] {
        guard phase == .streaming else { return [] }
        var effects: [Effect] = []
        while nextToRead < min(header.chunkCount, acknowledgedChunks + settings.windowChunks),
            readsInFlight < settings.windowChunks
        {
            effects.append(.read(chunk: nextToRead))
            nextToRead += 1
            readsInFlight += 1
        }
        return effects
    }

    private mutating func tick() -> [Effect] {
        idleTicks += 1
        if idleTicks >= settings.timeoutTicks { return end(.gaveUp) }
        let isDue: Bool = exchange(&isReceiverBusy, with: false) || idleTicks % settings.offerRetryTicks == 0
        return isLinked && isDue ? offer() : []
    }

    private mutating func end(_ outcome: Outcome) -> [Effect] {
        phase = .ended
        var effects: [Effect] = []
        switch outcome {
        case .installed, .refused: break
        case .broken, .gaveUp:
            if isLinked { effects.append(.send(.end(header.partition, id: header.id))) }
        }
        return effects + [.ended(outcome)]
    }
}
