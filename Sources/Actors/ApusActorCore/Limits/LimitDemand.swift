import ApusBase
import ApusProtocol

/// A limit as one step declares it. Requires format version 4.
package struct LimitDemand: Hashable, Sendable {
    package private(set) var rule: LimitRule
    /// The step's cost for each rate of `rule`.
    package private(set) var costs: [UInt64] = []
    /// Compensations are granted before other steps, because a cancellation or a race waits for them.
    package var isCompensation: Bool = false

    package init(concurrency: UInt64? = nil) { rule = LimitRule(concurrency: concurrency) }

    package mutating func add(_ rate: LimitRule.Rate, cost: UInt64) {
        rule.rates.append(rate)
        costs.append(cost)
    }

    func write(to writer: inout ByteWriter) {
        rule.write(to: &writer)
        for cost in costs { writer.varint(cost) }
        writer.bool(isCompensation)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        rule = try LimitRule(from: &reader)
        for _ in rule.rates { costs.append(try LimitRule.count(&reader)) }
        isCompensation = try reader.bool()
    }
}
