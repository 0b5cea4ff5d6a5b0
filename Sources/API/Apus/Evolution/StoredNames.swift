import ApusProtocol

/// Maps the current names of a kind's renamed declarations to the former names, which the runtime uses.
package struct StoredNames: Sendable {
    /// The name of the kind's registry property.
    package let label: String
    package let actions: [String: String]
    package let queues: [String: String]
    package let schedules: [String: String]

    init<Definition: DurableActor>(_ definition: Definition, label: String) {
        self.label = label
        actions = DeclarationTable<Definition.Actions>.shared.formerNames
        queues = DeclarationTable<Definition.Queues>.shared.formerNames
        let declared = definition.formerNames.filter { $0.subject == .schedule }.map {
            ($0.current, $0.former)
        }
        schedules = Dictionary(declared) { first, _ in first }
    }

    package func action(_ name: String) -> String { actions[name] ?? name }
    package func queue(_ name: String) -> String { queues[name] ?? name }

    /// Replaces the operation's action or queue name with the name that storage uses.
    package func resolve(_ operation: ActorRequest.Operation) -> ActorRequest.Operation {
        switch operation {
        case .action(let name, let input): .action(action(name), input: input)
        case .send(let name, let body, let options): .send(queue: queue(name), body: body, options: options)
        case .request(let name, let body, let timeout, let options):
            .request(queue: queue(name), body: body, timeoutMillis: timeout, options: options)
        default: operation
        }
    }

    /// Returns the request with current names, so that a former name cannot bypass `authorize`.
    func withCurrentNames(_ request: AccessRequest) -> AccessRequest {
        var request = request
        switch request.operation {
        case .action(let name): request.operation = .action(actions.currentName(of: name))
        case .send(let name): request.operation = .send(queue: queues.currentName(of: name))
        default: break
        }
        return request
    }

    /// Throws if another declaration uses the current or former name of a renamed one.
    /// - Parameters:
    ///   - renames: The former names, by current name.
    ///   - stored: The names under which the declarations are stored.
    ///   - place: The location of the declarations, for the error message.
    static func checkUnambiguous(_ renames: [String: String], among stored: [String], in place: String) throws
    {
        for (current, former) in renames.sorted(by: <) {
            // `stored` lists the renamed declaration itself once, under its former name.
            let isFormerNameReused = stored.count(where: { $0 == former }) > 1
            guard stored.contains(current) || isFormerNameReused else { continue }
            throw EvolutionError(
                """
                \(place): "\(current)" was formerly "\(former)", so no other declaration can use either name
                """)
        }
    }
}

extension [String: String] {
    /// Performs a reverse lookup in a map from current to former names. Returns `stored` if it was not
    /// renamed.
    func currentName(of stored: String) -> String { first { $0.value == stored }?.key ?? stored }
}

extension KindDefinition {
    /// Throws if any rename, removal or state migration that the kind declares is invalid.
    func checkEvolution() throws {
        let actions = DeclarationTable<Definition.Actions>.shared.members.map(\.name)
        try StoredNames.checkUnambiguous(storedNames.actions, among: actions, in: "\(name).Actions")
        let queues = DeclarationTable<Definition.Queues>.shared.members.map(\.name)
        try StoredNames.checkUnambiguous(storedNames.queues, among: queues, in: "\(name).Queues")
        let schedules = definition.formerNames.filter { $0.subject == .schedule }.map(\.former)
        try StoredNames.checkUnambiguous(storedNames.schedules, among: schedules, in: "\(name).formerNames")
        try stateCoding.validate(kind: name)
        try StateCoding.shared(for: Definition.PerConnectionState.self).validate(kind: name)
    }
}
