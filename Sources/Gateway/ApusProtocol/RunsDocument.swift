import ApusBase

/// A page of actors with their runs or schedules. Actor state is not decoded, so it cannot cause a decoding
/// error.
package struct RunsDocument<Run: Decodable & Sendable>: Decodable, Sendable {
    package struct Actor: Decodable, Sendable {
        package var kind: String
        package var key: [String]
        package var run: Run?
        package var schedules: [ScheduleDocument]?
        package var failedSchedules: [ListFirings.Firing]?

        package var address: ActorAddress {
            get throws { try ActorAddress(kind: ActorKind(kind), key: ActorKey(key)) }
        }
    }

    package var actors: [Actor]
    /// The number of actors whose search attributes are not backfilled yet.
    package var unindexed: Int?
    /// The kinds that the result lacks, because the caller may not list them.
    package var omittedKinds: [String]?
    /// Whether the filter reaches beyond the kinds or keys to which the caller's token is restricted.
    package var restricted: Bool?
    private var more: Bool
    private var next: String?

    /// The cursor for the next page, or `nil` on the last page.
    package var nextCursor: SearchPosition? {
        get throws {
            guard more else { return nil }
            return try next.flatMap(SearchPosition.init)
                ?? actors.last.map { SearchPosition(address: try $0.address) }
        }
    }
}
