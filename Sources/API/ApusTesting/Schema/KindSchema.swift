import Apus
import ApusBase

/// A flat description of a kind's stored and wire types, with one entry for each name, property and case.
///
/// A key is a path of stored names, such as `state.items.*.name` or `action add.input`. Flat entries keep the
/// file's diffs and merges small.
struct KindSchema {
    static let versionKey: String = "state migrations"

    /// The schema entries that describe one type or declaration, keyed by path.
    struct Table {
        var entries: [String: String] = [:]
        /// The keys of the properties that stored values must contain.
        var requiredKeys: Set<String> = []
        /// Maps each state entry's key to its property path in the current code. The two differ if a property
        /// was renamed.
        var currentPaths: [String: [String]] = [:]
    }

    private(set) var table: Table = Table()
    /// Each version of the state type, indexed by the number of migrations that have been applied.
    let states: [(coding: StateCoding, table: Table)]

    var entries: [String: String] { table.entries.merging(states.last?.table.entries ?? [:]) { $1 } }

    init(_ kind: any ActorKindDefinition, _ shape: (any (Codable & Sendable).Type) -> TypeShape) {
        let migrations = kind.stateCoding.migrations
        states = (migrations.map { StateCoding($0.source) } + [kind.stateCoding]).map { coding in
            var table = Table()
            table.add(shape(coding.type), at: "state", renames: coding.renames)
            return (coding, table)
        }
        if !migrations.isEmpty { table.entries[Self.versionKey] = "\(migrations.count)" }
        for (number, checksum) in zip(1..., kind.migrationChecksums.checksums) {
            table.entries["migration \(number)"] = checksum
        }
        let declared = kind.declaration(shape)
        table.add(declared.input, at: "input")
        for (key, type) in kind.otherStoredTypes {
            let state = key == "connection state" ? type as? any DurableState.Type : nil
            table.add(shape(type), at: key, renames: state.map { StateCoding($0).renames } ?? [])
        }
        for (noun, members, stored) in [
            ("action", declared.actions, kind.storedNames.actions),
            ("queue", declared.queues, kind.storedNames.queues),
        ] {
            for member in members {
                let key = "\(noun) \(Table.escaped(stored[member.name] ?? member.name))"
                table.entries[key] = member.isStream ? "stream" : noun
                table.add(member.input, at: "\(key).input")
                table.add(member.output, at: "\(key).output")
            }
        }
        for name in kind.storedNames.schedules.values {
            table.entries["schedule \(Table.escaped(name))"] = "renamed"
        }
        for event in declared.events + (declared.connections?.signals ?? []) {
            table.add(event.output ?? .unknown, at: "event \(Table.escaped(event.name))")
        }
        table.add(declared.connections?.parameters, at: "connection parameters")
    }
}

extension KindSchema.Table {
    static func escaped(_ name: String) -> String { name.replacing(".", with: "%2E") }

    fileprivate mutating func add(
        _ shape: TypeShape?, at key: String, path: [String] = [], renames: [PropertyChange] = []
    ) {
        guard let shape else { return }
        currentPaths[key] = path
        switch shape {
        case .formatted(let name): entries[key] = name
        case .optional(let wrapped):
            add(wrapped, at: key, path: path, renames: renames)
            entries[key]?.append("?")
        case .literals(let cases):
            entries[key] = "enum"
            for name in cases { entries["\(key).\(Self.escaped(name))"] = "case" }
        case .numbers(let constants):
            add(.literals(constants.map { "\($0.name)=\($0.text)" }), at: key, path: path)
        case .array(let element), .map(let element):
            entries[key] = shape == .array(element) ? "array" : "dictionary"
            add(element, at: "\(key).*", path: path + ["*"], renames: renames)
        case .pairs(let keyShape, let value):
            entries[key] = "keys and values"
            add(keyShape, at: "\(key).$key", path: path + ["*"], renames: renames)
            add(value, at: "\(key).*", path: path + ["*"], renames: renames)
        case .object(let fields, _), .cases(let fields):
            let isEnum = shape == .cases(fields)
            entries[key] = isEnum ? "enum object" : "object"
            for field in fields {
                let inner = path + [field.name]
                let name = renames.first { $0.matches(inner) }?.formerName ?? field.name
                let child = "\(key).\(Self.escaped(name))"
                add(field.shape, at: child, path: inner, renames: renames)
                if isEnum { entries[child] = "case" }
                if !isEnum, !field.isOptional { requiredKeys.insert(child) }
            }
        case .reference: entries[key] = "unknown"
        default: entries[key] = "\(shape)"
        }
    }
}
