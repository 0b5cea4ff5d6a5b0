import ApusBase

/// A command for a schedule other than its cancellation. The raw value is the command's name.
package enum ScheduleAction: String, CaseIterable, Sendable {
    case pause = "pause-schedule"
    case resume = "resume-schedule"
    case run = "run-schedule"

    static let definitions: [OperationDefinition] = [
        pause.define("Pause a schedule", repetition: .idempotent),
        resume.define("Resume a paused schedule", repetition: .idempotent),
        run.define("Fire a schedule now", repetition: .needsIdentity),
    ]

    private func define(_ summary: String, repetition: OperationDefinition.Idempotency) -> OperationDefinition
    {
        Steering.define(
            rawValue, summary, #"{"schedule":"daily"}"#, repetition: repetition, since: .v8,
            completing: { steering, _ in steering.scheduleAction = self },
            { .unschedule(name: try $0.name("schedule", of: "one of the actor's schedules")) })
    }
}

extension Steering {
    package init(_ action: ScheduleAction, schedule name: String) {
        self.init(.unschedule(name: name))
        scheduleAction = action
    }
}
