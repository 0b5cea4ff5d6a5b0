import ApusTransport
import Synchronization

/// Delivers a connection's statuses to their readers in order, without holding a lock.
///
/// Resuming a task takes that task's runtime lock, which is also held while its cancellation handlers run.
/// Those handlers take the connection's lock, so a status must never be yielded under it.
final class StatusBroadcast: Sendable {
    typealias Reader = AsyncStream<ConnectionStatus>.Continuation

    private struct Delivery {
        let status: ConnectionStatus
        let readers: [Reader]
    }

    private struct State {
        var readers: [UInt64: Reader] = [:]
        var lastReaderID: UInt64 = 0
        var pending: [Delivery] = []
        /// Whether a thread is delivering. It also delivers the statuses that other threads add meanwhile.
        var isDelivering: Bool = false
    }

    private let state: Mutex<State> = Mutex(State())

    /// Adds a reader and queues its first status. Call this under the connection's lock, and then `deliver`.
    func add(_ reader: Reader, startingWith status: ConnectionStatus) {
        let id = state.withLock { state in
            state.lastReaderID += 1
            if status != .closed { state.readers[state.lastReaderID] = reader }
            state.pending.append(Delivery(status: status, readers: [reader]))
            return state.lastReaderID
        }
        reader.onTermination = { [weak self] _ in
            self?.state.withLock { $0.readers[id] = nil }
        }
    }

    /// Queues a status for all readers. Call this under the connection's lock, and then `deliver`.
    func enqueue(_ status: ConnectionStatus) {
        state.withLock { $0.pending.append(Delivery(status: status, readers: Array($0.readers.values))) }
    }

    /// Yields the queued statuses, and ends the streams after `closed`. Call this without holding a lock.
    func deliver() {
        let isAnotherThreadDelivering = state.withLock { exchange(&$0.isDelivering, with: true) }
        if isAnotherThreadDelivering { return }
        while let delivery = nextDelivery() {
            for reader in delivery.readers {
                reader.yield(delivery.status)
                if delivery.status == .closed { reader.finish() }
            }
        }
    }

    private func nextDelivery() -> Delivery? {
        state.withLock { state in
            state.isDelivering = !state.pending.isEmpty
            return state.isDelivering ? state.pending.removeFirst() : nil
        }
    }
}
