import Synchronization

/// Connects the producer of a streamed reply to its consumer in the same process.
///
/// The consumer creates the channel and passes it in `ActorRequest.stream`. It calls `returnCredit` after
/// processing parts, and `close` after the final reply or to cancel the stream.
package final class ReplyChannel: ReplyStream {
    private struct State {
        var start: StreamStart
        var progress = StreamProgress.none
        /// Credit that the consumer has returned, but that has not been passed to the producer yet. It is
        /// passed on in batches to reduce signaling.
        var pendingCredit = 0
        var signal: (@Sendable (StreamSignal) -> Void)?
        var isClosed = false
    }

    private let state: Mutex<State>
    private let deliver: @Sendable (ReplyPart) -> Void

    /// Creates a channel that passes each part to `deliver`, in order, on the producer's thread. `deliver`
    /// must not block.
    package init(_ start: StreamStart = StreamStart(), deliver: @escaping @Sendable (ReplyPart) -> Void) {
        state = Mutex(State(start: start))
        self.deliver = deliver
    }

    // MARK: Producer

    package var hasCredit: Bool { state.withLock { $0.start.credit > 0 && !$0.isClosed } }
    package var progress: StreamProgress { state.withLock { $0.progress } }

    package func attach(_ signal: @escaping @Sendable (StreamSignal) -> Void) -> StreamStart {
        let (start, isClosed) = state.withLock { state in
            if !state.isClosed { state.signal = signal }
            return (state.start, state.isClosed)
        }
        if isClosed { signal(.closed) }
        return start
    }

    package func yield(_ part: ReplyPart) {
        let isWanted = state.withLock { state in
            guard !state.isClosed else { return false }
            // A retry yields `opened` again. Drop the duplicate, so that the consumer sees one stream.
            if case .opened = part, state.progress != .none { return false }
            switch part {
            case .value(_, let position?), .event(_, let position?, _): state.start.position = position
            default: break
            }
            state.start.credit -= part.cost
            state.progress.advance(by: part)
            return true
        }
        if isWanted { deliver(part) }
    }

    // MARK: Consumer

    /// Gives credit back to the producer for parts that the consumer no longer buffers.
    package func returnCredit(_ cost: Int) {
        let credit = state.withLock { state in
            state.pendingCredit += cost
            guard state.pendingCredit >= StreamStart.windowBytes / 2 else { return 0 }
            defer { state.pendingCredit = 0 }
            return state.pendingCredit
        }
        if credit > 0 { grant(credit) }
    }

    /// Grants the producer `credit` more bytes immediately, without batching.
    package func grant(_ credit: Int) {
        let signal = state.withLock { state in
            state.start.credit += credit
            return state.signal
        }
        signal?(.credit(credit))
    }

    /// Signals the producer to stop. Any parts that it yields afterwards are discarded.
    package func close() {
        let signal = state.withLock { state in
            state.isClosed = true
            return state.signal.take()
        }
        signal?(.closed)
    }
}
