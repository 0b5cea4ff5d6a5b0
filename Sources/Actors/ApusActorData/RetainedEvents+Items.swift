import ApusActorCore
import ApusBase
import ApusStorage

extension RetainedEvents {
    /// Loads the stored events with the given names, one page at a time.
    package init(_ storage: any ActorStorage, names: some Sequence<String>) throws {
        self.init()
        for name in names {
            let (first, last) = Self.ids(of: name)
            try storage.forEachItem(in: .event, from: first) { item in
                if last.lexicographicallyPrecedes(item.id) { return .stop }
                try restore(id: item.id, value: item.body)
                return .more
            }
        }
    }
}
