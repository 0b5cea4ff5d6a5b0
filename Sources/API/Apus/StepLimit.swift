import ApusActorCore
import ApusBase
import ApusProtocol

/// A concurrency limit or rate limit that all steps with the same key share, across the whole cluster.
///
/// ```swift
/// try await workflow.step("charge", limit: .concurrency("stripe", 3)) { try await payments.charge(12) }
/// ```
///
/// Attempts start in order of arrival, unless you set a ``priority(_:)`` or a ``fairness(key:)``. The wait
/// does not count toward the step's timeout. A step with an invalid limit fails without an attempt.
public struct StepLimit: Hashable, Sendable {
    /// The name of the limit: 1 to 128 bytes of UTF-8.
    public let key: String
    private var demand: LimitDemand = LimitDemand()
    /// The limits that `and(_:)` has added. The list is flat: each element's own `additionalLimits` is empty.
    private var additionalLimits: [StepLimit] = []
    package var group: LimitDemand.Group = LimitDemand.Group()
    private var invalidValue: String?
    /// The name of the remote task whose queue this limit is.
    package private(set) var task: String?

    /// Allows at most `count` attempts with this key to run at the same time.
    public static func concurrency(_ key: String, _ count: Int) -> StepLimit {
        var limit = StepLimit(key: key)
        limit.demand = LimitDemand(concurrency: limit.validatedCount(count, "concurrency", minimum: 1))
        return limit
    }

    /// Allows attempts with a total cost of at most `count` to start within any period.
    ///
    /// `cost` is the share of the rate that each attempt of this step uses, such as a token count.
    public static func rate(_ key: String, _ count: Int, per period: Duration, cost: Int = 1) -> StepLimit {
        StepLimit(key: key).rate(count, per: period, cost: cost)
    }

    /// Adds a rate limit with the same key: `.concurrency("stripe", 3).rate(100, per: .seconds(1))`.
    ///
    /// A limit can have up to four rates, each with its own cost, and all are enforced. If you call this
    /// method after ``and(_:)``, the rate applies to the first limit's key.
    public func rate(_ count: Int, per period: Duration, cost: Int = 1) -> StepLimit {
        var limit = self
        let micros = UInt64(clamping: period.wholeMicroseconds)
        if !LimitRule.validPeriodMicros.contains(micros) {
            limit.invalidValue = "its period is \(period), but must be from 1 millisecond to 366 days"
        }
        if demand.costs.count >= LimitRule.ratesMax {
            limit.invalidValue = "it has more than \(LimitRule.ratesMax) rates"
        }
        let rate = LimitRule.Rate(
            count: limit.validatedCount(count, "rate", minimum: 1), periodMicros: micros)
        let cost = limit.validatedCount(cost, "cost", minimum: 0)
        limit.demand.add(rate, cost: cost)
        return limit
    }

    /// Starts this step before all waiting steps with a lower priority. The default is 0.
    public func priority(_ priority: Int) -> StepLimit {
        var limit = self
        limit.group.priority = Int64(priority)
        return limit
    }

    /// Shares the limit equally between fairness keys, so that one key's backlog does not block the others.
    ///
    /// Waiting steps of equal priority start round-robin, one for each fairness key.
    /// - Parameter key: At most 128 bytes of UTF-8, such as a tenant's name. The default is the empty key.
    public func fairness(key: String) -> StepLimit {
        var limit = self
        limit.group.fairnessKey = key.exact
        if key.utf8.count > ActorKey.partBytesMax {
            limit.invalidValue = "its fairness key is longer than \(ActorKey.partBytesMax) bytes"
        }
        return limit
    }

    /// Combines this limit with a limit that has a different key. The step starts when both allow it.
    ///
    /// ```swift
    /// .concurrency("mail/\(tenant)", 2).and(.rate("mail", 100, per: .seconds(1)))
    /// ```
    ///
    /// You can combine up to four keys, in any order, without risk of deadlock. The last priority and
    /// fairness key that you set apply to all keys. A retry delay pauses only the first key.
    public func and(_ other: StepLimit) -> StepLimit {
        var limit = self
        var added = other
        added.additionalLimits = []
        limit.additionalLimits += [added] + other.additionalLimits
        if other.group.priority != 0 { limit.group.priority = other.group.priority }
        if !other.group.fairnessKey.text.isEmpty { limit.group.fairnessKey = other.group.fairnessKey }
        if limit.additionalLimits.count >= LimitRequest.countMax {
            limit.invalidValue = "a step can have at most \(LimitRequest.countMax) limit keys"
        } else if Set(limit.keys.map(\.exact)).count <= limit.additionalLimits.count {
            limit.invalidValue = "the step names a key twice; add a rate to a key with `.rate(_:per:)`"
        }
        return limit
    }

    /// Returns a task's queue together with the limits of one of its steps.
    func restricted(by limit: StepLimit) -> StepLimit {
        var combined = and(limit)
        // The task does not count toward the maximum number of keys, and `limit` reports its own errors.
        combined.invalidValue = invalidValue
        return combined
    }

    /// Whether this is a task's queue with further limits.
    package var isLimitedTask: Bool { task != nil && !additionalLimits.isEmpty }

    private init(key: String) {
        self.key = key
        if key.hasPrefix(ActorAddress.taskKeyPrefix) { invalidValue = "its key is reserved for remote tasks" }
    }

    init(task name: String) {
        key = ActorAddress.taskKeyPrefix + name
        task = name
    }

    private mutating func validatedCount(_ value: Int, _ name: String, minimum least: Int) -> UInt64 {
        if value < least || UInt64(value) > LimitRule.countMax {
            invalidValue = "its \(name) is \(value), but must be from \(least) to \(LimitRule.countMax)"
        }
        return UInt64(clamping: value)
    }

    /// One request for each limit key, in the order in which the step acquires them.
    package var requests: [LimitRequest] {
        LimitRequest.inAcquisitionOrder(
            ([self] + additionalLimits).map { limit in
                var request = LimitRequest(key: limit.key, demand: limit.demand)
                request.demand.group = group
                return request
            })
    }

    package var keys: [String] { additionalLimits.isEmpty ? [key] : requests.map(\.key) }

    /// Why the limit is invalid; nil if it is valid.
    package var validationError: String? {
        if let task, !Lease.isValid(name: task) {
            return "the task name \"\(task.prefix(200))\" is invalid; use \(Lease.nameRule)"
        }
        guard 1...ActorKey.partBytesMax ~= key.utf8.count else {
            return
                "the limit key is \(key.utf8.count) bytes long, but must have 1 to \(ActorKey.partBytesMax)"
        }
        return invalidValue.map { "limit \"\(key)\" is invalid: \($0)" }
            ?? additionalLimits.compactMap(\.validationError).first
    }
}
