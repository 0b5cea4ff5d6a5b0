/// Detects declaration groups with a wrong name, such as `struct Action: Declarations`.
///
/// Such a group compiles but is ignored. Only debug builds can find it, because optimized builds remove
/// unused types.
enum MisnamedGroups {
    private static let names = [
        "Actions": ["Action", "actions", "Query", "Queries"],
        "Queues": ["Queue", "queues", "Message", "Messages"],
        "Events": ["Event", "events"],
        "Schedules": ["Schedule", "schedules", "Crons"],
        "SearchAttributes": ["SearchAttribute", "Attributes", "Indexes"],
    ]

    /// Returns a warning with the correct name for each misnamed group.
    static func warnings<Definition: DurableActor>(about type: Definition.Type, _ kind: String) -> [String] {
        let groups: [(String, any Declarations.Type)] = [
            ("Actions", Definition.Actions.self), ("Queues", Definition.Queues.self),
            ("Events", Definition.Events.self), ("SearchAttributes", Definition.SearchAttributes.self),
            ("Schedules", Definition.Schedules.self),
        ]
        let typeName = String(reflecting: type)
        let hasSymbols = !TypeMember.protocols(of: typeName).isEmpty
        let module = String(typeName.prefix { $0 != "." })
        let symbols: [String] = hasSymbols ? ProgramSymbols.all(near: typeName, in: module) : []
        let descriptor = "protocol conformance descriptor for"
        let conformance = "\(descriptor) \(typeName) : Apus.DurableActor in "
        let conformingModule = symbols.first { $0.hasPrefix(conformance) }?.dropFirst(conformance.count)
        /// Finds a group in the module that makes an imported type an actor, where `nestedType` cannot.
        func isGroupInExtension(_ name: String) -> Bool {
            guard let conformingModule else { return false }
            let group = "(extension in \(conformingModule)):\(typeName).\(name)"
            return symbols.contains("\(descriptor) \(group) : Apus.Declarations in \(conformingModule)")
        }
        func isGroup(_ name: String) -> Bool {
            // A type alias can give the group another role.
            if groups.contains(where: { "\($0.1)" == name }) { return false }
            if isGroupInExtension(name) { return true }
            // The symbol table rules out a name much faster than a lookup does.
            if hasSymbols, TypeMember.protocols(of: "\(typeName).\(name)").isEmpty { return false }
            return nestedType(name, in: type) is any Declarations.Type
        }
        return groups.filter { $0.1 == NoDeclarations.self }.flatMap { expected, _ in
            (names[expected] ?? []).filter(isGroup).map {
                """
                \(kind): `struct \($0): Declarations` would be ignored; rename it to `struct \(expected): \
                Declarations`
                """
            }
        }
    }

    /// Whether the lookup finds a known nested type, in the builds that use it.
    static var findsNestedTypes: Bool {
        #if DEBUG
        nestedType("Nested", in: SymbolSample.self) == SymbolSample.Nested.self
        #else
        true
        #endif
    }

    /// Looks up a nested struct by its mangled name. This works only for non-generic types.
    private static func nestedType(_ name: String, in type: any Any.Type) -> (any Any.Type)? {
        #if DEBUG
        _mangledTypeName(type).flatMap { _typeByName("\($0)\(name.utf8.count)\(name)V") }
        #else
        // Skip the lookup, because a miss scans all types in the program and would slow down startup.
        nil
        #endif
    }
}
