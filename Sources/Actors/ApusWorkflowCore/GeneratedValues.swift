import ApusBase

/// The calls of `uuid()` and `random` that one scope has made before an operation (W8).
///
/// A value depends on its position among these calls, so a replay that repeats them gets the same values.
package struct GeneratedValues: Hashable, Sendable {
    /// The values of an operation's scope or of an enclosing scope, as its entry stores them.
    package struct Mark: Hashable, Sendable {
        /// The length of the path of the operation that follows the values. A depth below the entry's own
        /// operation stands for the end of its scope.
        let depth: Int
        let values: GeneratedValues

        package init(depth: Int, _ values: GeneratedValues) {
            self.depth = depth
            self.values = values
        }
    }

    package fileprivate(set) var count: UInt64 = 0
    /// The count at the scope's previous operation.
    fileprivate(set) var earlierCount: UInt64 = 0
    /// A hash of the form and the input digest of each call.
    fileprivate var signature: UInt64 = 0

    package init(count: UInt64 = 0, earlierCount: UInt64 = 0, signature: UInt64 = 0) {
        self.count = count
        self.earlierCount = earlierCount
        self.signature = signature
    }

    /// The number of values since the scope's previous operation.
    var newCount: UInt64 { count - earlierCount }

    /// Counts a call. The hash is stored, so it must not change.
    fileprivate mutating func add(call: [UInt8]) {
        signature = XXH64.hash(call, seed: signature)
        count += 1
    }
}

/// Numbers the generated values of one scope in one execution.
package struct ValueCounter: Sendable {
    /// The kind of a generated value. An integer's range is no part of it, because a range moves no value.
    package enum Form: Sendable {
        case uuid
        case integer
        case fraction
    }

    package private(set) var values: GeneratedValues = GeneratedValues()
    /// The count that precedes each group of recorded values. Nil until `resume` is called.
    private var recordedStarts: Set<UInt64>?
    /// Whether the code has generated the values of a removed operation since its last other operation.
    private var hasKeptRemovedValues: Bool = false
    /// The position of the last value that the code has received.
    private var lastPosition: UInt64 = 0
    /// The highest position of any value that the code has received.
    private var highestPosition: UInt64 = 0
    /// The position of the last UUID. The count never returns below it, so no UUID is repeated (W8).
    private var lastUUIDPosition: UInt64 = 0
    /// Whether the code has omitted values that the history has.
    package private(set) var hasOmittedValues: Bool = false
    /// Whether the code has generated values before a recorded operation that the history lacks.
    package private(set) var hasAddedValues: Bool = false

    package init() {}

    /// Returns the position of the next value, counting from 1.
    package mutating func next(_ form: Form, after digest: InputDigest) -> UInt64 {
        var writer = ByteWriter(capacity: 32)
        writer.fixed(digest.rawValue)
        switch form {
        case .uuid: writer.byte(0)
        case .fraction: writer.byte(1)
        case .integer: writer.byte(2)
        }
        values.add(call: writer.bytes)
        lastPosition = values.count
        assert(lastPosition > lastUUIDPosition, "the position of a UUID is never used again")
        highestPosition = max(highestPosition, lastPosition)
        if form == .uuid { lastUUIDPosition = lastPosition }
        return lastPosition
    }

    /// Returns the values before the operation that the code has reached.
    package mutating func reachOperation() -> GeneratedValues {
        let reached: GeneratedValues = values
        values.earlierCount = values.count
        return reached
    }

    /// Reaches a recorded operation, and returns whether the code has made exactly the recorded calls.
    package mutating func reachOperation(expecting recorded: GeneratedValues) -> Bool {
        hasKeptRemovedValues = false
        return reachOperation() == recorded
    }

    /// Reaches an operation from before `RunRecord.firstCountedEntry`, whose absent values prove nothing.
    /// Since the previous operation, the code must have generated the recorded values, unless either the code
    /// or the history has none there. Omitted values keep their positions.
    /// - Returns: `false` if a value may have taken the position of another one.
    package mutating func reachUncountedOperation(recordedWith recorded: GeneratedValues?) -> Bool {
        defer { values.earlierCount = values.count }
        let followsKeptValues: Bool = exchange(&hasKeptRemovedValues, with: false)
        guard let recorded else {
            if values.newCount > 0 { hasAddedValues = true }
            return true
        }
        let followsRecordedValues: Bool =
            values.count > recorded.count && values.earlierCount >= recorded.count
        if recorded.newCount == 0, followsRecordedValues {
            hasAddedValues = true
            return true
        }
        if values != recorded {
            // The call above a `removed` may belong to this operation, and have the removed one's value.
            if followsKeptValues { return false }
            guard values.newCount == 0, values.count < recorded.count, skip(to: recorded) else {
                return false
            }
            hasOmittedValues = true
        }
        // The entry accounts for every value so far.
        hasAddedValues = false
        return true
    }

    /// Skips the values that were removed together with an operation.
    /// - Returns: `false` if the code has kept only some of them, which cannot be identified.
    package mutating func skip(to recorded: GeneratedValues) -> Bool {
        guard values == recorded || lastPosition <= recorded.earlierCount else { return false }
        if recorded.newCount > 0, lastPosition > recorded.earlierCount { hasKeptRemovedValues = true }
        if recorded.count >= values.count { values = recorded }
        return true
    }

    /// Continues after an operation whose differing values an operator has accepted. The next recorded value
    /// keeps its position, unless a UUID has taken it. Any other value follows all earlier ones.
    ///
    /// The values that the run records later must not change this decision, because a replay repeats it.
    /// - Parameter scopeValues: All recorded values of the scope.
    package mutating func resume(after recorded: GeneratedValues, scopeValues: () -> [GeneratedValues]) {
        let starts: Set<UInt64> =
            recordedStarts ?? Set(scopeValues().filter { $0.newCount > 0 }.map(\.earlierCount))
        recordedStarts = starts
        let isNextRecorded: Bool = recorded.count > 0 && starts.contains(recorded.count)
        let reservedCount: UInt64 = isNextRecorded ? lastUUIDPosition : max(values.count, highestPosition)
        let count: UInt64 = max(recorded.count, reservedCount)
        if count > values.count { hasOmittedValues = true }
        values = GeneratedValues(count: count, earlierCount: count, signature: recorded.signature)
        hasAddedValues = false
    }
}

extension [GeneratedValues.Mark] {
    func write(to writer: inout ByteWriter) {
        writer.varint(count)
        for mark in self {
            writer.varint(mark.depth)
            writer.varint(mark.values.count)
            writer.varint(mark.values.earlierCount)
            writer.fixed(mark.values.signature)
        }
    }

    init(from reader: inout ByteReader, at path: HistoryPath) throws(WireError) {
        self.init()
        let depthMax: Int = path.components.count + 1
        for _ in 0..<(try reader.count("scopes with generated values", limit: depthMax)) {
            let depth: UInt64 = try reader.varint()
            let count: UInt64 = try reader.varint().validatedCounter("a count of generated values")
            let earlierCount: UInt64 = try reader.varint()
            guard (1...UInt64(depthMax)).contains(depth), earlierCount <= count else {
                throw .invalid("the generated values do not fit their entry")
            }
            let values = GeneratedValues(
                count: count, earlierCount: earlierCount, signature: try reader.fixed())
            append(GeneratedValues.Mark(depth: Int(depth), values))
        }
    }
}
