/// The result of a management command.
public struct SteeringOutcome: Codable, Hashable, Sendable {
    /// Whether the command changed anything.
    public var changed: Bool
    /// A human-readable description of the change, or of the reason why nothing changed.
    public var detail: String
    /// Optional, because the JSON form omits the member unless the command was skipped.
    private let skipped: Bool?
    /// The totals of a preview.
    package var plan: PlanTotals?

    package static let kept: SteeringOutcome = .skipped("the actor is kept")

    package static func skipped(_ reason: String) -> Self {
        Self(changed: false, detail: "skipped: " + reason, skipped: true)
    }

    package static func preview(_ detail: String, _ plan: PlanTotals = PlanTotals()) -> Self {
        var outcome = Self(changed: false, detail: detail)
        outcome.plan = plan
        return outcome
    }

    /// Creates an outcome that reports whether the command changed anything.
    public init(changed: Bool, detail: String) {
        self.init(changed: changed, detail: detail, skipped: nil)
    }

    private init(changed: Bool, detail: String, skipped: Bool?) {
        self.changed = changed
        self.detail = detail
        self.skipped = skipped
    }

    /// Parses the JSON form. Returns `nil` if it is malformed.
    public init?(_ document: Payload) {
        guard let members = document.members, let changed = members["changed"]?.boolean,
            let detail = members["detail"]?.string
        else { return nil }
        self.init(changed: changed, detail: detail, skipped: members["skipped"]?.boolean)
    }

    /// Whether the command was not applied because the actor did not meet its conditions.
    public var isSkipped: Bool { skipped == true }

    /// The JSON form: `{"changed": …, "detail": …}`, with `"skipped": true` for a skipped command.
    public var document: Payload { Payload(encoding: self) }
}

/// The numbers of operations and messages in the preview of a command that would take effect.
package struct PlanTotals: Codable, Hashable, Sendable {
    package var rolledBack: Int = 0
    package var unreversed: Int = 0
    package var repeated: Int = 0
    package var owed: Int = 0
    package var redelivered: Int = 0
    package var deadLetters: Int = 0
    package var notRedelivered: Int = 0
    package var deleted: Int = 0
    /// The options without which the command is refused, or nil if it lacks none.
    package var needs: Acceptance?

    package init() {}
}
