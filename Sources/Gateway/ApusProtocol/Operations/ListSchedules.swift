import ApusBase

/// Lists an actor's schedules by name, with the inputs that a description omits.
package struct ListSchedules: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "schedules", "GET /schedules", "List the schedules with their inputs, in pages", since: .schedulePages
    ) { .read(Self(after: try $0.string("after"))) }

    package struct Output: WireDocument {
        package var schedules: [ScheduleDocument] = []
        /// The value of `after` for the next page, or nil on the last page.
        package var next: String?
        package init() {}
    }

    package let after: String?

    package init(after: String? = nil) { self.after = after }
}
