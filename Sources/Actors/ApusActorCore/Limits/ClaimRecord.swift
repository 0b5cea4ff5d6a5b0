import ApusBase
import ApusProtocol

/// A workflow step's request for permission to start an attempt, subject to limits and node capacity. It is
/// stored in the partition of the step's actor.
package struct ClaimRecord: Hashable, Sendable {
    package enum Stage: UInt8, Sendable {
        /// The step is waiting for the limit `limitKey` to grant a slot.
        case waiting = 1
        /// All of the step's limits, if any, have granted a slot. The step starts when its node has capacity.
        case ready
        /// An attempt is running. It holds its slots until it ends or the partition's epoch changes.
        case running
        /// A worker runs the attempt of a remote step. The claim survives a change of the epoch.
        case leased
    }

    /// Keeps the claims of local steps small, because a node can have a million of them.
    private indirect enum JobBox: Hashable {
        case job(JobRecord)
    }

    /// A slot that a limit has already granted, identified by the limit's key and the number of the `acquire`
    /// message.
    package struct Slot: Hashable, Sendable {
        package let key: String
        package let number: UInt64
    }

    package var stage: Stage
    package var actor: ActorID
    package var address: ActorAddress
    /// The step's path in the workflow, used to find this claim during replay.
    package var step: String
    /// The limit's key, or nil if the step waits only for node capacity.
    package var limitKey: String?
    /// The sequence number of the step's `acquire` message. The limit's partition uses it to identify the
    /// request.
    package var number: UInt64
    /// The slots that a step with several limits has acquired so far.
    package private(set) var heldSlots: [Slot] = []
    /// The limits that the step requests after `limitKey` is granted.
    package var remainingLimits: [LimitRequest] = []

    private var jobBox: JobBox?

    /// The job, if the step is remote.
    package var job: JobRecord? {
        get {
            guard case .job(let job)? = jobBox else { return nil }
            return job
        }
        set { jobBox = newValue.map(JobBox.job) }
    }

    /// The task of a remote step. Its queue is the last of the step's limits.
    package var task: String? {
        guard jobBox != nil, let key = remainingLimits.last?.key ?? limitKey else { return nil }
        return String(key.dropFirst(ActorAddress.taskKeyPrefix.count))
    }

    /// Whether the step has all its other slots, and is in its task's queue or running.
    package var hasReachedTask: Bool { jobBox != nil && remainingLimits.isEmpty }

    /// Returns the message that queues the step at `limitKey`.
    package func slotRequest(for demand: LimitDemand) -> LimitMessage {
        guard hasReachedTask, let job else { return .demand(step: step, demand) }
        return .queueJob(step: step, demand, secret: job.secret)
    }

    /// The keys of all limits in the order of acquisition; empty if the step waits only for node capacity.
    package var keys: [String] {
        limitKey.map { heldSlots.map(\.key) + [$0] + remainingLimits.map(\.key) } ?? []
    }

    package init(
        _ stage: Stage, actor: ActorID, address: ActorAddress, step: String, limit: String?,
        number: UInt64 = 0
    ) {
        self.stage = stage
        self.actor = actor
        self.address = address
        self.step = step
        self.limitKey = limit
        self.number = number
    }

    /// Returns the leased claim of the job that follows this claim's job in the same slot.
    package func nextJob(at step: String) -> ClaimRecord {
        var next: ClaimRecord = self
        next.stage = .leased
        next.step = step
        next.job = job.map { JobRecord(secret: $0.secret, number: $0.number + 1) }
        return next
    }

    /// Adds the slot just granted to `heldSlots` and moves on to the next limit. Returns the demand to send
    /// to that limit, or nil if no limits remain.
    package mutating func advanceToNextLimit() -> LimitDemand? {
        guard let granted = limitKey, !remainingLimits.isEmpty else { return nil }
        heldSlots.append(Slot(key: granted, number: number))
        limitKey = remainingLimits[0].key
        return remainingLimits.removeFirst().demand
    }

    /// The encoding versions, by the feature that each adds.
    private enum Version {
        static let oneLimit: UInt8 = 1
        static let severalLimits: UInt8 = 2
        static let jobs: UInt8 = 3
        static let jobNumbers: UInt8 = 4
    }

    /// The oldest encoding that can represent the claim.
    private var version: UInt8 {
        if let job { return job.number == 0 ? Version.jobs : Version.jobNumbers }
        return heldSlots.isEmpty && remainingLimits.isEmpty ? Version.oneLimit : Version.severalLimits
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        writer.byte(version)
        writer.byte(stage.rawValue)
        writer.varint(actor.rawValue)
        writer.address(address)
        writer.string(step)
        writer.optional(limitKey) { $0.string($1) }
        writer.varint(number)
        job?.write(to: &writer)
        if let job, version >= Version.jobNumbers { writer.varint(job.number) }
        guard version >= Version.severalLimits else { return writer.bytes }
        writer.varint(heldSlots.count)
        for slot in heldSlots {
            writer.string(slot.key)
            writer.varint(slot.number)
        }
        writer.varint(remainingLimits.count)
        for request in remainingLimits {
            writer.string(request.key)
            request.demand.write(to: &writer)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ClaimRecord {
        var reader = ByteReader(bytes)
        let version = try reader.expect(version: Version.jobNumbers, of: "step claim")
        let stageByte = try reader.byte()
        // Only the encoding that has jobs can contain a leased claim.
        guard let stage = Stage(rawValue: stageByte), stage != .leased || version >= Version.jobs else {
            throw .unknown(what: "claim stage", value: UInt64(stageByte))
        }
        var record = ClaimRecord(
            stage, actor: ActorID(rawValue: try reader.varint()), address: try reader.address(),
            step: try reader.string(),
            limit: try reader.optional { reader throws(WireError) in try reader.string() },
            number: try reader.varint())
        if version >= Version.jobs { record.job = try JobRecord(from: &reader) }
        if version >= Version.jobNumbers {
            record.job?.number = try reader.varint().validatedCounter("a job's number")
        }
        if version >= Version.severalLimits {
            for _ in 0..<(try reader.count("held limits", limit: LimitRequest.countMax)) {
                record.heldSlots.append(Slot(key: try reader.string(), number: try reader.varint()))
            }
            for _ in 0..<(try reader.count("remaining limits", limit: LimitRequest.countMax)) {
                record.remainingLimits.append(
                    LimitRequest(key: try reader.string(), demand: try LimitDemand(from: &reader)))
            }
        }
        try reader.finish()
        return record
    }
}
