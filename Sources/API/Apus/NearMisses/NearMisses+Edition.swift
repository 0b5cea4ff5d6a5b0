extension NearMisses {
    /// Finds an edition that is static or computed, if the registry has no effective edition.
    static func editions(in registry: some Registry) -> [NearMiss] {
        guard RegistryReader.edition(of: registry) == nil else { return [] }
        // A stored optional that is nil deliberately selects no edition.
        let unset: [String] = Mirror(reflecting: registry).children
            .filter { type(of: $0.value) == Edition?.self }.compactMap(\.label)
        let members: [TypeMember] =
            TypeMember.all(of: registry) + TypeMember.declaredMembers(inPrivateType: type(of: registry))
        return editionProperties(among: members).filter { !unset.contains($0) }.map {
            ignoredEdition($0, advice: "write `\(Edition.declaration)`")
        }
    }

    /// Finds an edition that is declared on a kind instead of the registry.
    static func editions(onKind definition: some DurableActor) -> [NearMiss] {
        editionProperties(among: TypeMember.all(of: definition)).map {
            ignoredEdition($0, advice: "write `\(Edition.declaration)` in the registry")
        }
    }

    private static func ignoredEdition(_ name: String, advice: String) -> NearMiss {
        NearMiss(
            "`\(name)` would be ignored; \(advice)", isCertain: ["edition", "static edition"].contains(name))
    }

    /// Returns the names of the properties whose type mentions `Edition`.
    private static func editionProperties(among members: [TypeMember]) -> [String] {
        // Compare the qualified name, because a program may have its own type named `Edition`.
        let editionType: String = String(reflecting: Edition.self)
        let properties: [TypeMember] = members.filter { member in
            let words: [Substring] = member.type.split { !$0.isLetter && !$0.isNumber && $0 != "." }
            return !member.isMethod && words.contains(Substring(editionType))
        }
        let names: [String] = properties.map { $0.isStatic ? "static \($0.name)" : $0.name }
        return Set(names).sorted()
    }
}
