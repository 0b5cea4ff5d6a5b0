/// Groups of declarations under a name that nobody reads, such as `struct Action: Declarations`.
///
/// They compile, and what they declare is absent. Debug builds find them by name; an optimised program has no
/// trace of a type that nothing uses.
enum MisnamedGroups {
    private static let names = [
        "Actions": ["Action", "actions", "Query", "Queries"],
        "Queues": ["Queue", "queues", "Message", "Messages"],
        "Events": ["Event", "events"],
        "SearchAttributes": ["SearchAttribute", "Attributes", "Indexes"],
    ]

    /// A sentence for each such group, with what to write.
    static func sentences<Definition: DurableActor>(about type: Definition.Type, _ kind: String) -> [String] {
        let groups: [(String, any Declarations.Type)] = [
            ("Actions", Definition.Actions.self), ("Queues", Definition.Queues.self),
            ("Events", Definition.Events.self), ("SearchAttributes", Definition.SearchAttributes.self),
        ]
        return groups.filter { $0.1 == NoDeclarations.self }.flatMap { expected, _ in
            (names[expected] ?? []).filter { nested($0, in: type) is any Declarations.Type }.map {
                """
                \(kind): `struct \($0): Declarations` would be ignored; rename it to `struct \(expected): \
                Declarations`
                """
            }
        }
    }

    /// By the name that the compiler gives a structure in a type that is no generic one.
    private static func nested(_ name: String, in type: any Any.Type) -> (any Any.Type)? {
        #if DEBUG
        _mangledTypeName(type).flatMap { _typeByName("\($0)\(name.utf8.count)\(name)V") }
        #else
        // Each miss searches all types of the program, which delays the start.
        nil
        #endif
    }
}
