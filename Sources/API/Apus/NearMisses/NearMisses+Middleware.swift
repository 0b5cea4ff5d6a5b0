extension NearMisses {
    /// Warns about `stepMiddleware` that is declared on a kind instead of the registry.
    /// - Parameter registered: The registry's middleware, which may be taken from that property.
    static func middlewareWarnings(
        onKind definition: some DurableActor, named kind: String, registered: [any StepMiddleware]
    ) -> [String] {
        let name: String = "stepMiddleware"
        let isIgnored: Bool
        if let stored = Mirror(reflecting: definition).children.first(where: { $0.label == name }) {
            let layers: [Any] = stored.value as? [any StepMiddleware] ?? [stored.value]
            let registeredTypes: [ObjectIdentifier] = registered.map { ObjectIdentifier(type(of: $0)) }
            isIgnored = layers.contains { layer in
                layer is any StepMiddleware && !registeredTypes.contains(ObjectIdentifier(type(of: layer)))
            }
        } else {
            let isDeclared: Bool = TypeMember.all(of: definition).contains { $0.name == name && !$0.isMethod }
            isIgnored = isDeclared && registered.isEmpty
        }
        guard isIgnored else { return [] }
        let declaration: String = "let \(name): [any StepMiddleware] = …"
        return ["\(kind): `\(name)` would be ignored; write `\(declaration)` in the registry"]
    }
}
