import ApusBase

/// Finds and validates a registry's kinds by reflection. Each kind is named after its property.
package enum RegistryReader {
    package static func kinds(of registry: some Registry) throws -> [any ActorKindDefinition] {
        RegistryTable.register(registry)
        var kinds: [any ActorKindDefinition] = []
        let middleware = middleware(of: registry)
        for child in Mirror(reflecting: registry).children {
            guard let definition = child.value as? any DurableActor, let label = child.label else { continue }
            _ = try ActorKind(label)
            let kind = kind(definition, named: label, middleware: middleware)
            guard hasStorableOutput(definition) else {
                throw SetupError("\(label): the return type of \"run\" must be Codable and Sendable")
            }
            _ = try ActorKind(kind.name)
            try kind.checkEvolution()
            try checkDeadLetters(of: kind)
            try kind.checkSearchAttributes()
            try kind.checkSchedules()
            try kind.retention.validate(kind: label)
            try InvalidAuthorize.check(definition, kind: label)
            if let event = kind.events.first(where: { $0.hasPrefix("@") }) {
                // The prefix is reserved for built-in events such as `@changes`.
                throw SetupError("\(kind.name): event name \"\(event)\" must not start with @")
            }
            kinds.append(kind)
        }
        let renamed = kinds.filter { $0.name != $0.storedNames.label }.map { ($0.storedNames.label, $0.name) }
        try StoredNames.checkUnambiguous(
            Dictionary(uniqueKeysWithValues: renamed), among: kinds.map(\.name), in: "\(type(of: registry))")
        return kinds
    }

    /// Also finds `let stepMiddleware = [Tenant()]`, whose inferred type does not satisfy the requirement.
    static func middleware(of registry: some Registry) -> [any StepMiddleware] {
        let stored = Mirror(reflecting: registry).children.first { $0.label == "stepMiddleware" }
        return stored?.value as? [any StepMiddleware] ?? registry.stepMiddleware
    }

    private static func checkDeadLetters(of kind: any ActorKindDefinition) throws {
        for (name, queue) in kind.queues.sorted(by: { $0.key < $1.key }) {
            guard let deadLetter = queue.rules.deadLetterQueue else { continue }
            guard deadLetter != name, let other = kind.queues[deadLetter], other.bodyType == queue.bodyType
            else {
                let wanted: String = "a separate dead-letter queue \"\(deadLetter)\" with the same body type"
                throw SetupError("\(kind.name): queue \"\(name)\" needs \(wanted)")
            }
        }
    }

    private static func hasStorableOutput<Definition: DurableActor>(_ definition: Definition) -> Bool {
        let type = Definition.RunOutput.self
        return type == Void.self || type == Never.self || type is any (Codable & Sendable).Type
    }

    package static func kind<Definition: DurableActor>(
        _ definition: Definition, named name: String, middleware: [any StepMiddleware] = []
    ) -> any ActorKindDefinition {
        KindDefinition(name: name, definition: definition, stepMiddleware: middleware)
    }
}
