import ApusProtocol
import Synchronization

/// Limits the memory that all clients together can make a node buffer (A82). Any thread can use it.
///
/// The budget has three shares, so that large bodies and slow readers cannot exclude small requests or each
/// other. A buffer may grow while the other buffers of its share use less than the share. The largest allowed
/// request therefore fits into any budget, and of several competing requests, at least one completes.
package final class BufferBudget: Sendable {
    package enum Direction: Sendable { case input, output }

    fileprivate enum Share: Int, CaseIterable { case small, large, responses }

    /// A number of bytes that count toward a share until the last reference is dropped.
    fileprivate final class Lease: Sendable {
        let budget: BufferBudget
        let bytes: Int
        let share: Share

        init(_ budget: BufferBudget, bytes: Int, share: Share) {
            self.budget = budget
            self.bytes = bytes
            self.share = share
        }

        deinit { budget.usedBytes.withLock { $0[share.rawValue] -= bytes } }
    }

    /// A buffer up to this size is not counted, so that an ordinary request takes no lock and always fits.
    package static let uncountedBytesMax: Int = 8 << 10
    /// The size up to which a request uses the share of small requests.
    package static let smallBytesMax: Int = 64 << 10

    private let bytesMax: Int
    /// The usage of each share, indexed by its raw value.
    private let usedBytes: Mutex<[Int]> = Mutex([0, 0, 0])
    private let rejectionCount: Atomic<Int> = Atomic(0)

    package init(bytesMax: Int) { self.bytesMax = bytesMax }

    package var totalBytes: Int { usedBytes.withLock { $0.reduce(0, +) } }

    /// Whether half of the share for responses is in use. Output that can be sent later should then wait.
    var isOutputCongested: Bool {
        usedBytes.withLock { $0[Share.responses.rawValue] } >= limit(of: .responses) / 2
    }

    /// Small requests get a fifth of the budget, and the other two shares two fifths each.
    private func limit(of share: Share) -> Int { max(1, bytesMax / 5) * (share == .small ? 1 : 2) }

    /// Returns whether a new buffer of this size would be admitted now, without reserving it.
    package func hasRoom(for bytes: Int, _ direction: Direction) -> Bool {
        var probe: BufferReservation = BufferReservation()
        return probe.resize(to: min(bytes, 1 << 20), direction, in: self)
    }

    /// Returns a lease that replaces `old`, or `nil` if the share is used up. Shrinking always succeeds.
    fileprivate func lease(_ bytes: Int, _ direction: Direction, replacing old: Lease?) -> Lease? {
        let shrinking: Lease? = old.flatMap { bytes <= $0.bytes ? $0 : nil }
        let requestShare: Share = bytes > Self.smallBytesMax ? .large : .small
        let share: Share = shrinking?.share ?? (direction == .output ? .responses : requestShare)
        let limit: Int = limit(of: share)
        // A WebSocket can accumulate many replies, so one connection's output needs a bound of its own.
        let isOversized: Bool = share == .responses && bytes > max(limit, 32 << 20)
        let own: Int = old.flatMap { $0.share == share ? $0.bytes : nil } ?? 0
        let isAdmitted: Bool = usedBytes.withLock { used in
            let hasRoom = !isOversized && used[share.rawValue] - own < limit
            guard shrinking != nil || hasRoom else { return false }
            used[share.rawValue] += bytes
            return true
        }
        if isAdmitted { return Lease(self, bytes: bytes, share: share) }
        rejectionCount.add(1, ordering: .relaxed)
        return nil
    }

    var metrics: [NodeMetric] {
        zip(Share.allCases, usedBytes.withLock { $0 }).map { share, bytes in
            NodeMetric(
                "apus_client_buffer_bytes", .gauge,
                "Memory reserved for clients' requests and responses, by share.",
                Double(bytes), labels: ["share": "\(share)"])
        } + [
            NodeMetric(
                "apus_client_buffer_rejections_total", .counter,
                "Requests rejected and connections closed because the memory for client buffers was used up.",
                Double(rejectionCount.load(ordering: .relaxed)))
        ]
    }
}

/// The part of a `BufferBudget` that one buffer occupies. The bytes are released when the last copy of the
/// value is dropped, so a task that outlives its connection keeps them reserved by capturing a copy.
package struct BufferReservation: Sendable {
    private var lease: BufferBudget.Lease?

    package init() {}

    package var bytes: Int { lease?.bytes ?? 0 }

    /// Changes the reservation to the buffer's size. Returns `false`, without a change, if there is no room.
    package mutating func resize(
        to size: Int, _ direction: BufferBudget.Direction, in budget: BufferBudget
    ) -> Bool {
        guard size > BufferBudget.uncountedBytesMax else {
            lease = nil
            return true
        }
        // Round up, so that most changes of a buffer do not need the budget's lock.
        let rounded: Int = (size + 0x1FFF) & ~0x1FFF
        guard rounded != bytes else { return true }
        guard let next = budget.lease(rounded, direction, replacing: lease) else { return false }
        lease = next
        return true
    }
}

extension ActorError {
    static let buffersFull: ActorError = ActorError(
        .nodeOverloaded, "the node's memory for large requests and responses is in use; try again later")
}
