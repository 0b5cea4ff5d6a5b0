import Apus

/// The rules that decide which differences between two descriptions of a kind are breaking changes.
struct SchemaComparison {
    /// The compatible type changes. Within each list, a type can decode every value of the types before it.
    private static let widenings: [[String]] = [
        ["Int8", "Int16", "Int32", "Int", "Int64", "Decimal"], ["Int64", "Int", "Double"],
        ["UInt8", "UInt16", "UInt32", "UInt", "UInt64"], ["UInt8", "UInt16", "UInt32", "Int", "Int64"],
        ["Float", "Double"], ["UUID", "String"], ["URL", "String"],
    ]

    private var old: [String: String]
    private var new: KindSchema.Table
    private var removals: [PropertyChange] = []
    private(set) var breakingChanges: [String] = []

    /// Compares a kind's recorded description with its current schema, and fills `breakingChanges`.
    init(from recorded: [String: String], to schema: KindSchema) {
        old = recorded
        new = schema.table
        let version = old.removeValue(forKey: KindSchema.versionKey).flatMap { Int($0) } ?? 0
        guard schema.states.indices.contains(version) else {
            breakingChanges = [
                "a state migration was removed, so migrated actors would be parked; restore it"
            ]
            return
        }
        // A stored state is decoded as the source type of its first pending migration, so compare with that
        // type.
        let (coding, state) = schema.states[version]
        new.entries.merge(state.entries) { $1 }
        new.requiredKeys.formUnion(state.requiredKeys)
        new.currentPaths = state.currentPaths
        removals = coding.removals + (schema.states.last?.coding.removals ?? [])
        breakingChanges = Set(old.keys).union(new.entries.keys).sorted().compactMap(problem(at:))
        // A migration can give a removed name a new meaning, so check for reuse only without migrations.
        guard schema.states.count == 1 else { return }
        for removal in coding.removals where state.currentPaths.values.contains(where: removal.matches) {
            breakingChanges.append(
                """
                "\(removal.path.joined(separator: "."))" is declared as removed, but State reads it, so only \
                some actors would have their old value; give the new property another name
                """)
        }
    }

    /// Describes the breaking change of the entry `key`, or returns nil if the entry is compatible.
    private func problem(at key: String) -> String? {
        let path = key.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
        let parent = path.dropLast().joined(separator: ".")
        // Skip this entry if its parent changed, so that only the outermost difference is reported.
        if path.count > 1 {
            guard let before = old[parent], let after = new.entries[parent],
                Self.nonOptional(before) == Self.nonOptional(after)
            else { return nil }
        }
        let fallback = path[0] == "state" ? "add a StateMigration" : "decode both forms in `init(from:)`"
        switch (old[key], new.entries[key]) {
        case (nil, let type?): return additionProblem(of: key, path, parent: parent, type: type)
        case ("case"?, nil):
            return """
                the case \(key) was removed, so existing values cannot be decoded; keep its raw value or \
                coding key, or \(fallback)
                """
        case (_?, nil): return removalProblem(of: key, path, parent: parent)
        // Release 0.4 described a dictionary with other keys than strings as an array of unknown elements.
        case (_?, let after?) where after.hasPrefix("keys and values") && old["\(key).*"] == "unknown":
            return nil
        case (let before?, let after?) where !Self.canDecode(before, as: after):
            return key.hasPrefix("migration ")
                ? "database \(key) was edited, but existing actors never repeat it; "
                    + "restore it and append a new one"
                : "\(key) changed from \(before) to \(after); restore the type, or \(fallback)"
        default: return nil
        }
    }

    /// Describes why existing values or clients cannot provide a new entry, or returns nil if they need not.
    private func additionProblem(of key: String, _ path: [String], parent: String, type: String) -> String? {
        let isInAction = key.hasPrefix("action ")
        let isActionInput = isInAction && path.count == 2 && path[1] == "input"
        if isActionInput, !type.hasSuffix("?") {
            return "\(parent) now requires an input, which existing schedules and clients lack; "
                + "make it optional"
        }
        // Allow new required properties in outputs and events, because existing clients ignore them.
        let isInOutput = isInAction && path.dropFirst().first == "output"
        let isResponse = isInOutput || key.hasPrefix("event ")
        guard new.requiredKeys.contains(key), !isResponse else { return nil }
        return """
            \(key) is new and required, so existing values cannot be decoded; make it optional, or give \
            it a default and conform its type to Defaulted
            """
    }

    /// Describes the effect of a removed entry, or returns nil for a state property that is declared as
    /// removed.
    private func removalProblem(of key: String, _ path: [String], parent: String) -> String? {
        let name = path[path.count - 1]
        if let current = new.currentPaths[parent].map({ $0 + [name] }) {
            guard !removals.contains(where: { $0.matches(current) }) else { return nil }
            return
                "\(key) is no longer read; \(DeployFinding.remedy(forUnread: current.joined(separator: ".")))"
        }
        guard path.count == 1 else {
            return """
                \(key) was removed, but existing values and clients have it; if you renamed a property, keep \
                its name with CodingKeys
                """
        }
        let words = name.split(separator: " ", maxSplits: 1)
        let former = words.last ?? ""
        return switch words.first {
        case "action", "queue", "schedule":
            """
            \(key) was removed, but stored work and clients may use it; if you renamed it, declare it with \
            `formerly: "\(former)"`
            """
        case "event": "\(key) was removed; if you renamed it, declare it with `name: \"\(former)\"`"
        case "migration": "database \(key) was removed, so migrated actors would be parked; restore it"
        default: "the \(key) was removed, but existing values and clients may use it; restore it"
        }
    }

    private static func nonOptional(_ type: String) -> String { String(type.prefix { $0 != "?" }) }

    /// Whether the type named `after` decodes every value of the type named `before`.
    private static func canDecode(_ before: String, as after: String) -> Bool {
        let source = nonOptional(before)
        let target = nonOptional(after)
        // Assume that a type with a custom decoder is compatible, because only real data could show
        // otherwise.
        if source == "unknown" || target == "unknown" { return true }
        let wasOptional = source != before
        let isOptional = target != after
        if wasOptional, !isOptional { return false }
        if source == target { return true }
        return widenings.contains { types in
            let widerTypes = types.drop { $0 != source }
            return widerTypes.contains(target)
        }
    }
}
