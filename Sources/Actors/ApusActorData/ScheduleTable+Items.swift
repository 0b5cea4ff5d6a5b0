import ApusActorCore
import ApusStorage

extension ScheduleTable {
    package init(_ items: [StoredItem]) throws {
        self.init()
        for item in items { try restore(id: item.id, value: item.body) }
    }
}
