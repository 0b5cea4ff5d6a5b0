import Synchronization

/// A method or a property that a user's type declares, whether or not it satisfies a requirement.
package struct TypeMember: Sendable {
    private static let cache: Mutex<[String: [TypeMember]]> = Mutex([:])
    // The patterns are shared because compiling one takes longer than all of its matches for a type.
    private static let qualifiers: Mutex<Regex<Substring>> = Mutex(#/(?:\w+\.)+| throws(?:\([^)]*\))?/#)
    private static let declaration: Mutex<Regex<(Substring, Substring, Substring?, Substring?)>> =
        Mutex(#/\(?(\w+)(?: in _\w+\))?(?:\.getter : (.*)|([<(].*))/#)

    package var name: String
    package var isStatic: Bool = false
    package var isMethod: Bool = false
    /// The fully qualified type, such as `(turn: inout Apus.Turn<Shop.Cart>) async -> ()`.
    package var type: String

    /// The type without modules, generic arguments and `throws`, such as `(turn: inout Turn) async -> ()`.
    package var shape: String {
        Self.qualifiers.withLock { Self.withoutGenericArguments(type).replacing($0, with: "") }
    }

    /// Whether the member's type uses one of these Apus types.
    package func mentions(_ names: [String]) -> Bool {
        type.split { !$0.isLetter && !$0.isNumber && $0 != "." }.contains { word in
            let parts = word.split(separator: ".")
            return parts.count == 2 && parts[0].hasPrefix("Apus") && names.contains(String(parts[1]))
        }
    }

    /// Returns the members of a value's type. Stored properties come from reflection. Other members,
    /// including those in extensions of user protocols, come from the symbol table.
    package static func all(of value: Any) -> [TypeMember] {
        let stored: [TypeMember] = Mirror(reflecting: value).children.map {
            TypeMember(name: $0.label ?? "", type: String(reflecting: Swift.type(of: $0.value)))
        }
        let name = String(reflecting: Swift.type(of: value))
        if let members = cache.withLock({ $0[name] }) { return stored + members }
        let members = ([name] + protocols(of: name)).flatMap(declaredMembers(in:))
        cache.withLock { $0[name] = members }
        return stored + members
    }

    /// Whether `all(of:)` lists every method of a value that is named `name`.
    ///
    /// An optimized build can inline a correct hook, and keep only its helper of the same name. The list also
    /// omits the methods of constrained extensions.
    package static func listsAllMethods(named name: String, of value: Any) -> Bool {
        let type: String = String(reflecting: Swift.type(of: value))
        let related: [String] = ([type] + protocols(of: type)).flatMap {
            symbols(near: withoutGenericArguments($0))
        }
        let isInConstrainedExtension: Bool = related.contains {
            $0.hasPrefix("(extension in ") && $0.contains(">.\(name)(")
        }
        #if DEBUG
        return !isInConstrainedExtension
        #else
        return !isInConstrainedExtension && ProgramSymbols.isExported(Swift.type(of: value))
        #endif
    }

    /// Returns the names of the protocols that a type conforms to.
    static func protocols(of type: String) -> [String] {
        protocols(of: type, among: symbols(near: withoutGenericArguments(type)))
    }

    static func protocols(of type: String, among symbols: [String]) -> [String] {
        let prefix = "protocol conformance descriptor for "
        let name = withoutGenericArguments(type)
        let start = prefix + name
        return symbols.filter { $0.hasPrefix(start) }.compactMap { symbol in
            let words = withoutGenericArguments(String(symbol.dropFirst(prefix.count))).split(separator: " ")
            return words.count > 2 && words[0] == name ? String(words[2]) : nil
        }
    }

    /// Looks up a type's members in the symbol table. Finds nothing for a private type.
    static func declaredMembers(in type: String) -> [TypeMember] {
        declaredMembers(in: type, among: symbols(near: withoutGenericArguments(type)))
    }

    static func declaredMembers(in type: String, among symbols: [String]) -> [TypeMember] {
        let owner = withoutGenericArguments(type) + "."
        let extended = "(extension in \(owner.prefix { $0 != "." })):" + owner
        let prefixes: [String] = [owner, extended, "static " + owner, "static " + extended]
        return symbols.compactMap { symbol in
            guard let prefix = prefixes.first(where: { symbol.hasPrefix($0) }) else { return nil }
            return parse(symbol.dropFirst(prefix.count), isStatic: prefix.hasPrefix("static "))
        }
    }

    /// Parses a symbol without its owner, such as `retention.getter : Apus.RetentionPolicy`.
    private static func parse(_ text: Substring, isStatic: Bool) -> TypeMember? {
        let match = declaration.withLock { text.wholeMatch(of: $0)?.output }
        guard let (_, name, property, method) = match else { return nil }
        return TypeMember(
            name: String(name), isStatic: isStatic, isMethod: method != nil,
            type: String(property ?? method ?? ""))
    }

    private static func symbols(near type: String) -> [String] {
        let module = String(type.prefix { $0 != "." })
        if ["Swift", "Apus", "ApusAgents"].contains(module) { return [] }
        return ProgramSymbols.all(near: type, in: module)
    }

    private static func withoutGenericArguments(_ text: String) -> String {
        var result = ""
        var depth = 0
        var previous = Character(" ")
        for character in text {
            if character == "<" { depth += 1 }
            if depth == 0 { result.append(character) }
            if character == ">", previous != "-" { depth -= 1 }
            previous = character
        }
        return result
    }
}
