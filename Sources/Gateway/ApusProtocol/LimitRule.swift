import ApusBase

/// The concurrency limit and rate limits for all steps that use the same limit key.
package struct LimitRule: Hashable, Sendable {
    /// A rate limit of `count` cost units in any window of `periodMicros`.
    package struct Rate: Hashable, Sendable {
        package var count: UInt64
        package var periodMicros: UInt64

        package init(count: UInt64, periodMicros: UInt64) {
            self.count = count
            self.periodMicros = periodMicros
        }
    }

    /// The maximum value of a concurrency limit, a rate's count or a step's cost.
    package static let countMax: UInt64 = 1_000_000_000_000
    package static let ratesMax: Int = 4
    /// The valid periods, from one millisecond to 366 days.
    package static let validPeriodMicros: ClosedRange<UInt64> = 1_000...31_622_400_000_000
    /// The members of an override's JSON form.
    package static let memberNames: [String] = ["concurrency", "rate", "periodSeconds"]

    package var concurrency: UInt64?
    /// The rate limits, in declaration order. A step must satisfy all of them.
    package var rates: [Rate] = []
    package var rate: Rate? { rates.first }

    package init(concurrency: UInt64? = nil, rate: Rate? = nil) {
        self.concurrency = concurrency
        rates = rate.map { [$0] } ?? []
    }

    package var isEmpty: Bool { concurrency == nil && rate == nil }

    /// Returns a copy that uses the concurrency limit of `other` if this rule has none, and the rates of
    /// `other` if this rule has no rates.
    package func fallingBack(to other: LimitRule) -> LimitRule {
        var rule = LimitRule(concurrency: concurrency ?? other.concurrency)
        rule.rates = rates.isEmpty ? other.rates : rates
        return rule
    }

    /// For each rate in `others`, returns the index of its counterpart in `rates`, or `nil` if none is left.
    /// Each index is used once. Equal rates are paired first, then rates with the same period, then the rest.
    package func indices(matching others: [Rate]) -> [Int?] {
        var found = [Int?](repeating: nil, count: others.count)
        let tests: [(Rate, Rate) -> Bool] = [
            { $0 == $1 }, { $0.periodMicros == $1.periodMicros }, { _, _ in true },
        ]
        for matches in tests {
            for place in others.indices where found[place] == nil {
                found[place] = rates.indices.first {
                    !found.contains($0) && matches(rates[$0], others[place])
                }
            }
        }
        return found
    }

    // MARK: Storage

    /// Encodes the rule.
    package func write(to writer: inout ByteWriter) {
        writer.optional(concurrency) { $0.varint($1) }
        writer.varint(rates.count)
        for rate in rates {
            writer.varint(rate.count)
            writer.varint(rate.periodMicros)
        }
    }

    package init(from reader: inout ByteReader) throws(WireError) {
        concurrency = try reader.optional { reader throws(WireError) in try Self.readCount(&reader) }
        for _ in 0..<(try reader.count("rates", limit: Self.ratesMax)) {
            rates.append(Rate(count: try Self.readCount(&reader), periodMicros: try reader.varint()))
        }
        guard rates.allSatisfy({ Self.validPeriodMicros.contains($0.periodMicros) }) else {
            throw .invalid("the period of a rate limit is out of range")
        }
    }

    /// Decodes an integer, and throws if it exceeds `countMax`.
    package static func readCount(_ reader: inout ByteReader) throws(WireError) -> UInt64 {
        UInt64(try reader.count("a limit", limit: Int(countMax)))
    }

    // MARK: JSON

    package var document: LimitDocument.Rule {
        LimitDocument.Rule {
            $0.concurrency = concurrency
            $0.rate = rate?.count
            $0.periodSeconds = rate.map { Double($0.periodMicros) / 1e6 }
            $0.otherRates = rates.count < 2 ? nil : rates.dropFirst().map { LimitRule(rate: $0).document }
        }
    }

    /// Reads the body of `POST /limits/{key}`.
    package init(document: Payload) throws(ActorError) {
        let expected = "expected an object with \"concurrency\", or with \"rate\" and \"periodSeconds\""
        guard let members = try? document.allMembers(), !members.isEmpty else {
            throw .validation(expected, field: "body")
        }
        for name in members.keys.sorted() where !Self.memberNames.contains(name) {
            throw .validation("unknown member \"\(name.prefix(40))\"; \(expected)", field: "body")
        }
        func count(_ name: String) throws(ActorError) -> UInt64? {
            guard let member = members[name] else { return nil }
            guard let count = member.integer, count <= Self.countMax else {
                throw .validation("\(name) must be an integer from 0 to \(Self.countMax)", field: name)
            }
            return count
        }
        concurrency = try count("concurrency")
        let period = members["periodSeconds"]?.text
        guard let count = try count("rate") else {
            if period != nil { throw .validation("periodSeconds requires rate", field: "rate") }
            return
        }
        guard let seconds = period.flatMap({ Double($0) }),
            let micros = UInt64(exactly: (seconds * 1e6).rounded()), Self.validPeriodMicros.contains(micros)
        else {
            throw .validation(
                "rate requires periodSeconds, a number from 0.001 to 31622400 (366 days)",
                field: "periodSeconds")
        }
        rates = [Rate(count: count, periodMicros: micros)]
    }
}

/// Each limit has an actor address with a reserved kind, so that ordinary routing delivers its messages and
/// requests to its partition. The queue of a remote task is a limit with a kind of its own.
extension ActorAddress {
    package static let limitKind = "apus-limit"
    package static let taskKind: String = "apus-task"
    /// The start of a task's limit key. The task's name follows.
    package static let taskKeyPrefix: String = "apus:task/"
    /// The action that overrides a limit's rule. The input `null` removes the override.
    package static let overrideLimitAction = "override"

    /// Creates the address of the limit with this key. Returns `nil` if the key is empty or too long.
    package init?(limit key: String) {
        guard !key.hasPrefix(Self.taskKeyPrefix) else {
            self.init(task: String(key.dropFirst(Self.taskKeyPrefix.count)))
            return
        }
        guard !key.isEmpty,
            let address = try? ActorAddress(kind: ActorKind(Self.limitKind), key: ActorKey([key]))
        else { return nil }
        self = address
    }

    /// Creates the address of a remote task. Returns `nil` if the name is invalid.
    package init?(task name: String) {
        guard Lease.isValid(name: name),
            let address = try? ActorAddress(kind: ActorKind(Self.taskKind), key: ActorKey([name]))
        else { return nil }
        self = address
    }

    package var isLimit: Bool { kind.name == Self.limitKind || kind.name == Self.taskKind }
    package var limitKey: String { taskName.map { Self.taskKeyPrefix + $0 } ?? key.parts.first ?? "" }
    package var taskName: String? { kind.name == Self.taskKind ? key.parts.first : nil }
}
