import ApusBase
import ApusProtocol

/// A limit as one step declares it. Requires format version 4.
package struct LimitDemand: Hashable, Sendable {
    /// The steps that share a queue within their limit.
    package struct Group: Hashable, Sendable {
        /// Compensations are granted before other steps, because a cancellation or a race waits for them.
        package var isCompensation: Bool = false
        package var priority: Int64 = 0
        package var fairnessKey: ExactString = "".exact

        package init() {}
    }

    package private(set) var rule: LimitRule
    /// The step's cost for each rate of `rule`.
    package private(set) var costs: [UInt64] = []
    package var group: Group = Group()
    /// Whether the step waits for another limit after this one. Its costs are then reserved until it starts.
    package var isReserving: Bool = false

    package init(concurrency: UInt64? = nil) { rule = LimitRule(concurrency: concurrency) }

    package mutating func add(_ rate: LimitRule.Rate, cost: UInt64) {
        rule.rates.append(rate)
        costs.append(cost)
    }

    func write(to writer: inout ByteWriter) {
        rule.write(to: &writer)
        for cost in costs { writer.varint(cost) }
        writer.bool(group.isCompensation)
        writer.signed(group.priority)
        writer.string(group.fairnessKey.text)
        writer.bool(isReserving)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        rule = try LimitRule(from: &reader)
        for _ in rule.rates { costs.append(try LimitRule.readCount(&reader)) }
        group.isCompensation = try reader.bool()
        group.priority = try reader.signed()
        group.fairnessKey = try reader.string().exact
        isReserving = try reader.bool()
    }
}
