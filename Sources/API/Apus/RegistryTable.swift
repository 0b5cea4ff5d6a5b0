import ApusBase
import ApusProtocol
import Synchronization

/// The names of a registry's kinds.
package struct RegistryTable<R: Registry>: Sendable {
    private let names: [(label: String, name: String, type: any Any.Type)]

    fileprivate init(_ registry: R) {
        names = Mirror(reflecting: registry).children.compactMap { child in
            child.label.map {
                ($0, (child.value as? any DurableActor)?.storedKindName(for: $0) ?? $0, type(of: child.value))
            }
        }
    }

    /// Returns the stored name of a kind.
    /// - Throws: `request.malformed` if the kind is not a stored property of the registry, or if its type has
    ///   no properties and is registered more than once.
    package func name<Definition: DurableActor>(
        of path: KeyPath<R, Definition>
    ) throws(ActorError) -> String {
        let candidates = names.filter { $0.type == Definition.self }
        if candidates.count == 1 { return candidates[0].name }
        // Key paths to properties of size zero are all equal, so they cannot tell two kinds of one type
        // apart.
        let text = "\(path)"
        guard MemoryLayout<Definition>.size > 0,
            let name = candidates.first(where: { text.hasSuffix("." + $0.label) })
        else {
            throw .badRequest(
                candidates.isEmpty
                    ? """
                    kind \(Definition.self) is not registered in \(R.self); add a stored \
                    property: `let name = …`
                    """
                    : """
                    \(R.self) registers type \(Definition.self) more than once, and the type has \
                    no properties that distinguish the kinds
                    """)
        }
        return name.name
    }

    /// The names of the registry that a node has received. Only a process without one calls `R()`.
    package static var shared: RegistryTable { RegistryTables.table(of: R.self) }

    /// Takes the names from the user's instance, because constructing another could open its resources again.
    static func register(_ registry: R) {
        let table = RegistryTable(registry)
        RegistryTables.cache.withLock { $0[ObjectIdentifier(R.self)] = table }
    }
}

private enum RegistryTables {
    static let cache = Mutex<[ObjectIdentifier: any Sendable]>([:])

    static func table<R: Registry>(of type: R.Type) -> RegistryTable<R> {
        if let table = cache.withLock({ $0[ObjectIdentifier(type)] }) as? RegistryTable<R> { return table }
        // Create the table outside the lock, because the registry's initializer is user code.
        let made = RegistryTable(R())
        cache.withLock { $0[ObjectIdentifier(type)] = made }
        return made
    }
}

extension ActorAddress {
    /// Returns the address of an actor. Throws if the kind is not registered or the key is invalid.
    package static func of<R: Registry, Definition: DurableActor>(
        _ kind: KeyPath<R, Definition>, _ key: [any ActorKeyConvertible]
    ) throws(ActorError) -> ActorAddress {
        let name = try RegistryTable<R>.shared.name(of: kind)
        do {
            return ActorAddress(kind: try ActorKind(name), key: try ActorKey(key.flatMap { $0.keyParts }))
        } catch { throw .badRequest("\(error)") }
    }
}
