/// The response to `GET /limits/{key}`.
package struct LimitDocument: WireDocument {
    package var key: String = ""
    package var concurrency: UInt64?
    package var rate: UInt64?
    package var periodSeconds: Double?
    package var rateUsed: UInt64?
    /// Any rate limits in addition to `rate`.
    package var otherRates: [Rule]?
    package var declared: Rule = Rule()
    package var override: Rule?
    package var pausedUntil: Instant?
    package var used: Int = 0
    package var waiting: Int = 0
    package var holders: [Step] = []
    package var next: [Step] = []
    /// The backlog and workers, if the limit is the queue of a remote task.
    package var task: TaskDocument?
    package init() {}

    package struct Rule: WireDocument {
        package var concurrency: UInt64?
        package var rate: UInt64?
        package var periodSeconds: Double?
        package var rateUsed: UInt64?
        package var otherRates: [Rule]?
        package init() {}
    }

    package struct Step: WireDocument {
        package var actor: String = ""
        package var step: String = ""
        package var since: Instant = .zero
        package var cost: UInt64 = 0
        package var priority: Int?
        package var fairnessKey: String?
        /// `true` if the step has acquired this limit but is still waiting for another limit before it can
        /// start.
        package var awaitsOtherLimit: Bool?
        /// The worker that runs a remote step.
        package var worker: String?
        package init() {}
    }

    package struct Page: WireDocument {
        package var limits: [LimitDocument] = []
        package var more: Bool = false
        package init() {}
    }
}
