/// Tracks a Raft replica's pending disk writes, and holds back the messages that depend on them.
struct Persistence: Sendable {
    private struct PendingWrite: Sendable {
        var number: UInt64
        /// The last log index that this write makes durable. The index is lowered if the log is truncated
        /// while the write is in flight.
        var lastIndex: Raft.Index
        var issuedAtTick: Int
    }

    private struct HeldMessage: Sendable {
        var requiredWrite: UInt64
        var message: Raft.Message
    }

    /// The index of the last log entry that is synced to disk.
    private(set) var durableIndex: Raft.Index
    private var lastIssuedWrite: UInt64 = 0
    private var lastCompletedWrite: UInt64 = 0
    private var lastHardStateWrite: UInt64 = 0
    private var ticks: Int = 0
    private var inFlight: [PendingWrite] = []
    private var heldMessages: [HeldMessage] = []
    /// The messages held back during the current event. They move to `heldMessages` once the event's write
    /// has been assigned a number.
    private var newlyHeldMessages: [Raft.Message] = []

    private var hardStateChanged = false
    private var snapshotChanged = false
    private var removeFrom: Raft.Index?
    private var removeThrough: Raft.Index?
    private var unwrittenFrom: Raft.Index?

    init(durable: Raft.Index) { self.durableIndex = durable }

    /// The number that the current event's write will have.
    var nextWriteNumber: UInt64 { lastIssuedWrite + 1 }

    /// Whether the current term and vote are synced to disk.
    var isHardStateDurable: Bool { !hardStateChanged && lastHardStateWrite <= lastCompletedWrite }

    /// The age of the oldest unfinished write, or 0 if there is none.
    var pendingTicks: Int { inFlight.first.map { ticks - $0.issuedAtTick } ?? 0 }

    /// Whether a write has been unfinished for at least one whole tick.
    var isSlow: Bool { pendingTicks > 1 }

    mutating func tick() { ticks += 1 }

    mutating func changeHardState() { hardStateChanged = true }

    mutating func append(at index: Raft.Index) { unwrittenFrom = min(unwrittenFrom ?? index, index) }

    /// Records a truncation. Earlier writes of the removed entries no longer count as durable.
    mutating func truncate(from index: Raft.Index) {
        removeFrom = min(removeFrom ?? index, index)
        if let from = unwrittenFrom, from >= index { unwrittenFrom = nil }
        durableIndex = min(durableIndex, index - 1)
        for place in inFlight.indices {
            inFlight[place].lastIndex = min(inFlight[place].lastIndex, index - 1)
        }
    }

    mutating func compact(through base: Raft.Index) {
        snapshotChanged = true
        removeThrough = base
    }

    /// Records that a snapshot replaces the whole log.
    mutating func installSnapshot() {
        truncate(from: 1)
        snapshotChanged = true
        removeThrough = nil
    }

    mutating func takeWrite(hardState: Raft.HardState, snapshot: Raft.Snapshot, log: Log) -> Raft.Write? {
        guard hardStateChanged || snapshotChanged || removeFrom != nil || unwrittenFrom != nil else {
            return nil
        }
        lastIssuedWrite += 1
        var write = Raft.Write(number: lastIssuedWrite)
        if hardStateChanged {
            write.hardState = hardState
            lastHardStateWrite = lastIssuedWrite
        }
        if snapshotChanged { write.snapshot = snapshot }
        write.removeFrom = removeFrom
        write.removeThrough = removeThrough
        if let from = unwrittenFrom { write.entries = Array(log.entries(from...log.last.index)) }
        inFlight.append(PendingWrite(number: lastIssuedWrite, lastIndex: log.last.index, issuedAtTick: ticks))
        (hardStateChanged, snapshotChanged) = (false, false)
        (removeFrom, removeThrough, unwrittenFrom) = (nil, nil, nil)
        return write
    }

    mutating func complete(_ number: UInt64) {
        // Reporting a write that was never issued is a bug in the driver.
        precondition(
            number <= lastIssuedWrite,
            "write \(number) was reported, but only \(lastIssuedWrite) were requested")
        lastCompletedWrite = max(lastCompletedWrite, number)
        while let first = inFlight.first, first.number <= number {
            durableIndex = first.lastIndex
            inFlight.removeFirst()
        }
    }

    mutating func hold(_ message: Raft.Message) { newlyHeldMessages.append(message) }

    /// Removes and returns the held messages whose required writes are now durable. If a write is pending and
    /// `heldMax` messages are already held, drops the current event's messages.
    mutating func releaseMessages(heldMax: Int) -> [Raft.Message] {
        for message in newlyHeldMessages
        where heldMessages.count < heldMax || lastCompletedWrite == lastIssuedWrite {
            heldMessages.append(HeldMessage(requiredWrite: lastIssuedWrite, message: message))
        }
        newlyHeldMessages = []
        let count = heldMessages.firstIndex { $0.requiredWrite > lastCompletedWrite } ?? heldMessages.count
        defer { heldMessages.removeFirst(count) }
        return heldMessages[..<count].map(\.message)
    }
}
