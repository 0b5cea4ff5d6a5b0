extension NearMisses {
    /// Finds `stepMiddleware` that is declared on a kind instead of the registry.
    /// - Parameter registered: The registry's middleware, which may be taken from that property.
    static func middleware(
        onKind definition: some DurableActor, registered: [any StepMiddleware]
    ) -> [NearMiss] {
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
        let message: String = "`\(name)` would be ignored; write `\(declaration)` in the registry"
        return [NearMiss(message, isCertain: true)]
    }

    /// Finds middleware that is declared with the wrong name or type, or as a static property.
    static func middleware<Program: Registry>(in registry: Program) -> [NearMiss] {
        let name: String = "stepMiddleware"
        guard RegistryReader.middleware(of: registry).isEmpty,
            DefaultSetting.isUsed(name, by: Program.self, { registry.stepMiddleware })
        else { return [] }
        func miss(_ property: String, isCertain: Bool) -> NearMiss {
            let declaration: String = "let \(name): [any StepMiddleware] = …"
            return NearMiss("`\(property)` would be ignored; write `\(declaration)`", isCertain: isCertain)
        }
        let stored: [String] = Mirror(reflecting: registry).children.filter {
            $0.value is any StepMiddleware || ($0.value as? [any StepMiddleware])?.isEmpty == false
        }.compactMap(\.label)
        let others: [TypeMember] = nonStoredProperties(in: registry).filter {
            $0.name == name || $0.mentions(["StepMiddleware"])
        }
        return stored.map { miss($0, isCertain: true) }
            + others.map { miss($0.name, isCertain: $0.name == name) }
    }
}
