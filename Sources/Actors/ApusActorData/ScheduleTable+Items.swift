import ApusActorCore
import ApusBase
import ApusStorage

extension ScheduleTable {
    package init(_ items: [StoredItem]) throws {
        self.init()
        for item in items { try restore(id: item.id, value: item.body) }
    }

    /// Loads the stored items, one page at a time.
    /// - Parameter keepsInputs: Pass false for a table that is only described. Its inputs can have 64 MiB.
    package init(_ storage: any ActorStorage, keepsInputs: Bool) throws {
        self.init()
        try storage.forEachItem(in: .schedule) { item in
            try restore(id: item.id, value: item.body, keepsInput: keepsInputs)
            return .more
        }
    }
}
