import ApusProtocol

/// The operations of a run, nested by scope.
struct HistoryTree {
    struct Branch {
        /// The last part of the path: an operation's name, or `#3` for a loop's iteration.
        var name: String
        /// The history entry, or `nil` for a scope without its own entry, such as an iteration.
        var entry: EntryDocument?
        var children: [Branch] = []

        /// The name to display. Only numbers identify a rollback and its calls in a path.
        var title: String {
            switch entry?.kind {
            case "rollback": "rollback"
            case "call" where name.hasPrefix("#") && UInt64(name.dropFirst()) != nil: "call"
            default: name
            }
        }
    }

    private(set) var branches: [Branch] = []

    init(_ entries: [EntryDocument]) {
        for entry in entries.sorted(by: { $0.sequence < $1.sequence }) {
            let parts = entry.path.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
            Self.insert(entry, parts[...], into: &branches)
        }
    }

    private static func insert(
        _ entry: EntryDocument, _ path: ArraySlice<String>, into branches: inout [Branch]
    ) {
        guard let name = path.first else { return }
        // Search from the end, because most operations belong to the newest scope.
        let found = branches.lastIndex { $0.name == name }
        let index = found ?? branches.endIndex
        if found == nil { branches.append(Branch(name: name)) }
        let rest = path.dropFirst()
        if rest.isEmpty {
            branches[index].entry = entry
        } else {
            insert(entry, rest, into: &branches[index].children)
        }
    }

    /// Each branch with its depth, parents before children.
    var flattened: [(depth: Int, branch: Branch)] {
        func walk(_ branches: [Branch], _ depth: Int) -> [(depth: Int, branch: Branch)] {
            branches.flatMap { [(depth: depth, branch: $0)] + walk($0.children, depth + 1) }
        }
        return walk(branches, 0)
    }
}
