import ApusBase

/// Tracks the restarts and rewinds of an actor's run, so that repeated steps get new idempotency keys.
package struct RunLineage: Hashable, Sendable {
    /// A summary of the run before the last restart.
    package struct PreviousRun: Hashable, Sendable {
        package var status: StoredRunStatus
        /// When the previous run started, in microseconds since 1970.
        package var startedAt: UInt64
        package var endedAt: UInt64
        package var failure: FailureRecord?
        /// The sequence number of the previous run's first history entry. That run's entries end before the
        /// current run's `firstSequence`.
        package var firstSequence: UInt64
        fileprivate var rewinds: [UInt64]
    }

    /// The maximum number of rewinds that a run can track.
    package static let rewindsMax = 64

    package var restartCount: UInt64 = 0
    /// The sequence number of the current run's first entry. Earlier entries belong to the previous run.
    package var firstSequence: UInt64 = 1
    package private(set) var previous: PreviousRun?
    /// For each rewind, the sequence number of the first entry after it.
    package private(set) var rewinds: [UInt64] = []
    /// A value that replaces the actor ID in the run's idempotency keys (W8, W11). For a restored actor, it
    /// is the original actor ID. For a child run, it is a hash of the parent's `start` operation, and for
    /// any other actor, of its creation. It is nil in the other actors of releases up to 0.11.
    package var origin: UInt64?

    package init() {}

    /// The previous run's lineage, from which that run's idempotency keys are derived.
    package var previousLineage: RunLineage {
        var lineage = RunLineage()
        lineage.restartCount = restartCount - min(restartCount, 1)
        lineage.rewinds = previous?.rewinds ?? []
        lineage.origin = origin
        return lineage
    }

    /// The lowest sequence number that a new entry may have.
    package var nextSequence: UInt64 { max(firstSequence, rewinds.last ?? 0) }

    /// Returns the number of rewinds that preceded an operation. It is part of the idempotency key, so that
    /// external services treat a step repeated after a rewind as a new request.
    /// - Parameter sequence: The sequence number of the operation's entry, or nil if it has none yet.
    package func generation(of sequence: UInt64?) -> Int {
        guard let sequence else { return rewinds.count }
        return rewinds.count { $0 <= sequence }
    }

    /// Returns the input to the idempotency key of the operation whose entry has this sequence number.
    package func stepKeySeed(runName: [UInt8], sequence: UInt64) -> [UInt8] {
        guard !rewinds.isEmpty else { return runName }
        return Self.seed(runName: runName, generation: generation(of: sequence))
    }

    /// Returns the input to the idempotency key of an operation that has no entry yet.
    package func newStepKeySeed(runName: [UInt8]) -> [UInt8] {
        Self.seed(runName: runName, generation: rewinds.count)
    }

    /// Appends the number of preceding rewinds, if there are any, to the run's name.
    private static func seed(runName: [UInt8], generation: Int) -> [UInt8] {
        guard generation > 0 else { return runName }
        var writer = ByteWriter()
        writer.raw(runName)
        writer.string("rewound")
        writer.varint(generation)
        return writer.bytes
    }

    package mutating func rewind(to sequence: UInt64) { rewinds.append(sequence) }

    /// Records a restart. `sequence` is the sequence number of the new run's first entry.
    package mutating func restart(after run: RunRecord, at time: UInt64, from sequence: UInt64) {
        previous = PreviousRun(
            status: run.status, startedAt: run.startedAt,
            endedAt: run.status.hasEnded ? run.statusChangedAt : time,
            failure: run.failure?.withoutValue, firstSequence: firstSequence, rewinds: rewinds)
        restartCount += 1
        firstSequence = sequence
        rewinds = []
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(restartCount)
        writer.varint(firstSequence)
        Self.write(rewinds, to: &writer)
        writer.optional(previous) { writer, previous in
            writer.byte(previous.status.rawValue)
            writer.varint(previous.startedAt)
            writer.varint(previous.endedAt)
            writer.optional(previous.failure) { $1.write(to: &$0) }
            writer.varint(previous.firstSequence)
            Self.write(previous.rewinds, to: &writer)
        }
    }

    private static func write(_ rewinds: [UInt64], to writer: inout ByteWriter) {
        writer.varint(rewinds.count)
        for sequence in rewinds { writer.varint(sequence) }
    }

    private static func readRewinds(_ reader: inout ByteReader) throws(WireError) -> [UInt64] {
        var rewinds: [UInt64] = []
        for _ in 0..<(try reader.count("rewinds", limit: rewindsMax)) {
            rewinds.append(try reader.varint().validatedCounter("an entry's sequence"))
        }
        return rewinds
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> RunLineage {
        var lineage = RunLineage()
        lineage.restartCount = try reader.varint().validatedCounter("a run's restarts")
        lineage.firstSequence = try reader.varint().validatedCounter("an entry's sequence")
        lineage.rewinds = try readRewinds(&reader)
        lineage.previous = try reader.optional { reader throws(WireError) in
            let status: StoredRunStatus = try reader.tag("run status")
            return PreviousRun(
                status: status, startedAt: try reader.varint(), endedAt: try reader.varint(),
                failure: try reader.optional { reader throws(WireError) in try FailureRecord.read(&reader) },
                firstSequence: try reader.varint().validatedCounter("an entry's sequence"),
                rewinds: try readRewinds(&reader))
        }
        return lineage
    }
}
