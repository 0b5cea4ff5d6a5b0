import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Counts the actors that match a search, in total and per group.
struct GroupCounter {
    private let groupings: [ActorGrouping]
    /// Whether each group reports its oldest run as an example, which it does when grouping by step or error.
    private let tracksOldestRun: Bool
    private(set) var count = 0
    private(set) var groups: [[AttributeValue?]: SearchResult.Group] = [:]

    init(_ groupings: [ActorGrouping]) {
        self.groupings = groupings
        tracksOldestRun = groupings.contains { [.step, .errorType, .error].contains($0) }
    }

    /// Counts `number` actors that have the given kind and status.
    mutating func add(_ number: Int, status: String, of kind: String) {
        count += number
        guard !groupings.isEmpty else { return }
        let values = groupings.map { Self.value($0 == .kind ? kind : status) }
        groups[values, default: SearchResult.Group()].count += number
    }

    /// Counts an actor in each group that it belongs to. Throws if there are too many groups.
    mutating func add(_ entry: IndexEntry) throws(ActorError) {
        count += 1
        guard !groupings.isEmpty else { return }
        let example = SearchResult.Example(
            since: entry.run.statusChangedAt, address: entry.address, message: entry.run.error?.message)
        try add(SearchResult.Group(count: 1, oldest: tracksOldestRun ? example : nil), of: entry, target: nil)
    }

    /// Counts an actor and its undelivered messages for each of their targets. It reads all those messages.
    mutating func add(_ entry: IndexEntry, undeliveredIn storage: any ActorStorage) throws {
        count += 1
        var targets: [ActorAddress: SearchResult.Group] = [:]
        try storage.forEachItem(in: .undelivered, pageCount: UndeliveredMessage.itemsPerRead) { item in
            let message = try UndeliveredMessage.decode(item.body)
            if targets[message.target] == nil {
                guard targets.count < ActorSearch.groupsMax else { throw Self.tooManyGroups }
                let oldest = SearchResult.Example(
                    since: message.failedAt, address: entry.address, message: message.reason)
                targets[message.target] = SearchResult.Group(count: 1, oldest: oldest)
            }
            targets[message.target]?.messageCount += 1
            return .more
        }
        for (target, group) in targets { try add(group, of: entry, target: target) }
    }

    private mutating func add(
        _ group: SearchResult.Group, of entry: IndexEntry, target: ActorAddress?
    ) throws(ActorError) {
        var keys: [[AttributeValue?]] = [[]]
        for grouping in groupings {
            let values =
                grouping == .target
                ? [Self.value(target?.description ?? "")] : Self.values(of: grouping, in: entry)
            guard keys.count * values.count <= ActorSearch.groupsMax else { throw Self.tooManyGroups }
            keys = keys.flatMap { key in values.map { key + [$0] } }
        }
        for key in keys { groups[key, default: SearchResult.Group()].add(group) }
        if groups.count > ActorSearch.groupsMax { throw Self.tooManyGroups }
    }

    private static let tooManyGroups = ActorError.validation(
        "the actors form more than \(ActorSearch.groupsMax) groups; narrow the filter or the grouping",
        field: "group")

    private static func values(of grouping: ActorGrouping, in entry: IndexEntry) -> [AttributeValue?] {
        switch grouping {
        case .kind: return [value(entry.address.kind.name)]
        case .status: return [value(entry.run.status)]
        case .step: return [value(entry.run.step)]
        case .errorType: return [value(entry.run.error?.type ?? "")]
        case .error: return [value(entry.run.error?.message ?? "")]
        case .attribute(let name):
            let values = entry.attributes?[name] ?? []
            return values.isEmpty ? [nil] : values
        }
    }

    private static func value(_ text: String) -> AttributeValue? {
        text.isEmpty ? nil : AttributeValue(.string(text))
    }
}
