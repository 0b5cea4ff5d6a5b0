/// Finds the messages that a run is still processing: it has neither completed them nor ended the loop
/// iteration that took them.
package struct HeldMessages {
    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// The messages that are still being processed, sorted by message number.
    package var all: [TakenMessage] { messages(under: 0).sorted { $0.number < $1.number } }

    private func messages(under index: Int32) -> [TakenMessage] {
        let item = history.items[Int(index)]
        switch item.entry?.operation {
        case .next(_, let taken):
            return (taken ?? []).enumerated().filter { place, _ in
                item.children[.iteration(UInt64(place))].flatMap { history.items[Int($0)].entry } == nil
            }.map(\.element)
        case .loop(let iteration, _, let result):
            guard result == nil, let current = item.children[.iteration(iteration)] else { return [] }
            return messages(under: current)
        default: return item.children.values.flatMap(messages(under:))
        }
    }
}
