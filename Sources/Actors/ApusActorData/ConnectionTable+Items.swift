import ApusActorCore
import ApusBase
import ApusStorage

extension ConnectionTable {
    /// Loads the stored items, one page at a time.
    package init(_ storage: any ActorStorage) throws {
        self.init()
        try storage.forEachItem(in: .connection) { item in
            try restore(id: item.id, body: item.body)
            return .more
        }
    }
}
