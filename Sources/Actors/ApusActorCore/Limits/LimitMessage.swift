import ApusBase
import ApusProtocol

/// A message from a step's partition to the partition that manages its limit key.
///
/// It is sent as the input of an internal actor call. The response to `acquire` grants a slot. `release` has
/// no response.
package enum LimitMessage: Hashable, Sendable {
    case acquire(step: String, rule: LimitRule, cost: UInt64)
    /// Releases the slot or queue entry of the `acquire` message with this number. A nonzero `pauseMicros`
    /// also suspends all grants for the key for that long.
    case release(number: UInt64, pauseMicros: UInt64)
    /// Asks for the status of the `acquire` message with this number. The limit resends the grant if the step
    /// holds a slot, replies `unknownStepReply` if it has no such step, and does not reply if the step is
    /// queued.
    case check(number: UInt64)
    /// Requests a slot, with support for several rates, priorities and fairness keys. Used instead of
    /// `acquire` from format version 4.
    case demand(step: String, LimitDemand)
    /// Updates the demand of the waiting request with this message number. Sent after a restart, because new
    /// code may declare different bounds.
    case redeclare(number: UInt64, LimitDemand)
    /// Reports that a step has started, so that the limit records its reserved costs as rate usage. `number`
    /// is the message number of the step's slot request.
    case start(number: UInt64)
    /// Adds a remote step to its task's queue. The task offers the step to a worker instead of sending a
    /// grant.
    case queueJob(step: String, LimitDemand, secret: String)
    /// Reports that a worker has started a remote step.
    case startJob(number: UInt64, worker: String)
    /// Releases a remote step that its worker has finished, or whose attempt has expired.
    case endJob(number: UInt64, JobEnd)
    /// Reports that a slot's job has succeeded, and that a later step of its run now has the slot.
    case nextJob(number: UInt64, step: String)

    /// The byte that identifies each case in the encoding.
    private enum Tag: UInt8 {
        case acquire = 1, release, check, demand, redeclare, start, queueJob, startJob, endJob, nextJob
    }

    /// The reply that grants a slot.
    package static let grantReply: [UInt8] = []
    /// The reply to `check` if the limit has no entry for the step.
    package static let unknownStepReply: [UInt8] = [1]
    /// The offset added to message numbers in `MessageFlow.limit`, so that they cannot collide with those in
    /// the request flow.
    package static let flowOffset: UInt64 = 1 << 48
    private static let version: UInt8 = 1

    /// Returns the reply with which a task describes one of its holders. Earlier releases read it as
    /// `grantReply`, and send that instead.
    package static func jobReply(secret: String, isStarted: Bool) -> [UInt8] {
        [isStarted ? 3 : 2] + Array(secret.utf8)
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 48)
        switch self {
        case .acquire(let step, let rule, let cost):
            writer.byte(Tag.acquire.rawValue)
            writer.string(step)
            rule.write(to: &writer)
            writer.varint(cost)
        case .release(let number, let pauseMicros):
            writer.byte(Tag.release.rawValue)
            writer.varint(number)
            writer.varint(pauseMicros)
        case .demand(let step, let demand):
            writer.byte(Tag.demand.rawValue)
            writer.string(step)
            demand.write(to: &writer)
        case .redeclare(let number, let demand):
            writer.byte(Tag.redeclare.rawValue)
            writer.varint(number)
            demand.write(to: &writer)
        case .start(let number):
            writer.byte(Tag.start.rawValue)
            writer.varint(number)
        case .queueJob(let step, let demand, let secret):
            writer.byte(Tag.queueJob.rawValue)
            writer.string(step)
            demand.write(to: &writer)
            writer.string(secret)
        case .startJob(let number, let worker):
            writer.byte(Tag.startJob.rawValue)
            writer.varint(number)
            writer.string(worker)
        case .endJob(let number, let end):
            writer.byte(Tag.endJob.rawValue)
            writer.varint(number)
            writer.byte(end.rawValue)
        case .nextJob(let number, let step):
            writer.byte(Tag.nextJob.rawValue)
            writer.varint(number)
            writer.string(step)
        case .check(let number):
            writer.byte(Tag.check.rawValue)
            writer.varint(number)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> LimitMessage {
        var reader = ByteReader(bytes)
        try reader.expect(version: version, of: "limit message")
        let message: LimitMessage
        let tag: Tag = try reader.tag("limit message")
        switch tag {
        case .acquire:
            message = .acquire(
                step: try reader.string(), rule: try LimitRule(from: &reader),
                cost: try LimitRule.readCount(&reader))
        case .release: message = .release(number: try reader.varint(), pauseMicros: try reader.varint())
        case .check: message = .check(number: try reader.varint())
        case .demand: message = .demand(step: try reader.string(), try LimitDemand(from: &reader))
        case .redeclare: message = .redeclare(number: try reader.varint(), try LimitDemand(from: &reader))
        case .start: message = .start(number: try reader.varint())
        case .queueJob:
            message = .queueJob(
                step: try reader.string(), try LimitDemand(from: &reader), secret: try reader.string())
        case .startJob: message = .startJob(number: try reader.varint(), worker: try reader.string())
        case .endJob: message = .endJob(number: try reader.varint(), try reader.tag("job end"))
        case .nextJob: message = .nextJob(number: try reader.varint(), step: try reader.string())
        }
        try reader.finish()
        return message
    }
}

/// The reason that a job has ended. Workers receive the case's name in a `cancel` event.
package enum JobEnd: UInt8, Sendable {
    /// The job has succeeded. Before format version 6, it stands for every outcome that a worker reports.
    case finished
    case workerLost, timedOut, cancelled
    /// The job has failed, possibly because of its worker.
    case failed
    /// The worker has released the job, or reported an error that another worker would not avoid. Requires
    /// format version 6.
    case declined

    /// Whether the worker itself has ended the job, and therefore needs no `cancel` event.
    package var isReportedByWorker: Bool {
        switch self {
        case .finished, .failed, .declined: true
        case .workerLost, .timedOut, .cancelled: false
        }
    }
}

extension ByteReader {
    /// Reads and returns a version byte. Throws unless it is between 1 and `version`.
    @discardableResult
    mutating func expect(version: UInt8, of format: String) throws(WireError) -> UInt8 {
        let found = try byte()
        guard 1...version ~= found else {
            throw .version(what: format, found: UInt64(found), newest: UInt64(version))
        }
        return found
    }
}
