import ApusBase
import ApusProtocol

/// The concurrency and rate bounds, costs and priority that one step declares for a limit key. Requires
/// format version 4.
package struct LimitDemand: Hashable, Sendable {
    /// The scheduling class of a waiting step. Steps with equal groups share one FIFO queue within their
    /// limit.
    package struct Group: Hashable, Sendable {
        /// Whether the step is a compensation. Compensations are granted first, because a cancellation or a
        /// race is waiting for them.
        package var isCompensation: Bool = false
        package var priority: Int64 = 0
        package var fairnessKey: ExactString = "".exact

        package init() {}

        init(from reader: inout ByteReader) throws(WireError) {
            isCompensation = try reader.bool()
            priority = try reader.signed()
            fairnessKey = try reader.string().exact
        }

        /// The encoded group, which is not a prefix of another group's encoding.
        var bytes: [UInt8] {
            var writer = ByteWriter(capacity: 32)
            writer.bool(isCompensation)
            writer.signed(priority)
            writer.string(fairnessKey.text)
            return writer.bytes
        }
    }

    package private(set) var rule: LimitRule
    /// The step's cost for each rate of `rule`.
    package private(set) var costs: [UInt64] = []
    package var group: Group = Group()
    /// Whether the step must acquire another limit after this one. If so, granting the slot only reserves the
    /// step's costs. They are recorded as rate usage when the step starts.
    package var isReserving: Bool = false

    /// The cost of a step for a rate that it does not declare.
    package static let defaultCost: UInt64 = 1

    /// The cost for the first rate, which is the only one that formats before version 4 store.
    package var firstCost: UInt64 { costs.first ?? Self.defaultCost }

    package init(concurrency: UInt64? = nil) { rule = LimitRule(concurrency: concurrency) }

    package mutating func add(_ rate: LimitRule.Rate, cost: UInt64) {
        rule.rates.append(rate)
        costs.append(cost)
    }

    func write(to writer: inout ByteWriter) {
        rule.write(to: &writer)
        for cost in costs {
            writer.varint(cost)
        }
        writer.raw(group.bytes)
        writer.bool(isReserving)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        rule = try LimitRule(from: &reader)
        for _ in rule.rates {
            costs.append(try LimitRule.readCount(&reader))
        }
        group = try Group(from: &reader)
        isReserving = try reader.bool()
    }
}
