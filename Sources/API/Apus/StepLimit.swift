import ApusActorCore
import ApusBase
import ApusProtocol

/// A concurrency limit or rate limit that all steps with the same key share, across the whole cluster.
///
/// ```swift
/// try await workflow.step("charge", limit: .concurrency("stripe", 3)) { try await payments.charge(12) }
/// ```
///
/// Each attempt waits for its turn, in order of arrival. The wait does not count toward the step's timeout.
/// A step with an invalid limit fails without an attempt.
public struct StepLimit: Hashable, Sendable {
    /// The name of the limit: 1 to 128 bytes of UTF-8.
    public let key: String
    package var demand: LimitDemand = LimitDemand()
    private var invalidValue: String?

    /// Allows at most `count` attempts with this key to run at the same time.
    public static func concurrency(_ key: String, _ count: Int) -> StepLimit {
        var limit = StepLimit(key: key)
        limit.demand = LimitDemand(concurrency: limit.checked(count, "concurrency", from: 1))
        return limit
    }

    /// Allows attempts with a total cost of at most `count` to start within any period.
    /// - Parameter cost: The share of the rate that each attempt of this step uses, such as a token count.
    public static func rate(_ key: String, _ count: Int, per period: Duration, cost: Int = 1) -> StepLimit {
        StepLimit(key: key).rate(count, per: period, cost: cost)
    }

    /// Adds a rate limit with the same key: `.concurrency("stripe", 3).rate(100, per: .seconds(1))`.
    ///
    /// A limit can have four rates, each with its own cost. All of them apply.
    public func rate(_ count: Int, per period: Duration, cost: Int = 1) -> StepLimit {
        var limit = self
        let micros = UInt64(clamping: period.wholeMicroseconds)
        if !LimitRule.periodMicros.contains(micros) {
            limit.invalidValue = "its period is \(period), but must be from 1 millisecond to 366 days"
        }
        if demand.costs.count >= LimitRule.ratesMax {
            limit.invalidValue = "it has more than \(LimitRule.ratesMax) rates"
        }
        let rate = LimitRule.Rate(count: limit.checked(count, "rate", from: 1), periodMicros: micros)
        let cost = limit.checked(cost, "cost", from: 0)
        limit.demand.add(rate, cost: cost)
        return limit
    }

    private init(key: String) { self.key = key }

    private mutating func checked(_ value: Int, _ name: String, from least: Int) -> UInt64 {
        if value < least || UInt64(value) > LimitRule.countMax {
            invalidValue = "its \(name) is \(value), but must be from \(least) to \(LimitRule.countMax)"
        }
        return UInt64(clamping: value)
    }

    package var address: ActorAddress? { ActorAddress(limit: key) }

    /// Why the limit is invalid; nil if it is valid.
    package var fault: String? {
        guard 1...ActorKey.partBytesMax ~= key.utf8.count else {
            return
                "the limit key is \(key.utf8.count) bytes long, but must have 1 to \(ActorKey.partBytesMax)"
        }
        return invalidValue.map { "limit \"\(key)\" is invalid: \($0)" }
    }
}
