import ApusActorCore
import ApusBase
import ApusProtocol

/// Finds "near misses": declarations that compile but that Apus ignores, such as a hook with the wrong
/// signature. A node logs them as warnings, and they fail the deploy checks.
package enum NearMisses {
    /// Returns a warning with a suggested fix for each ignored declaration in a registry and its kinds.
    package static func warnings(in registry: some Registry, kinds: [any ActorKindDefinition]) -> [String] {
        let served: [String] = Mirror(reflecting: registry).children.map {
            String(reflecting: type(of: $0.value))
        }
        let missing = nonStoredProperties(in: registry).filter {
            !served.contains($0.type) && TypeMember.protocols(of: $0.type).contains("Apus.DurableActor")
        }
        var own: [String] =
            missing.map(notStoredWarning) + duplicateWarnings(in: registry) + middlewareWarnings(in: registry)
        own += editionWarnings(in: registry)
        return own.map { "\(type(of: registry)): \($0)" } + kinds.flatMap(\.diagnostics)
    }

    /// Warns about middleware that is declared with the wrong name or type, or as a static property.
    private static func middlewareWarnings(in registry: some Registry) -> [String] {
        guard RegistryReader.middleware(of: registry).isEmpty else { return [] }
        let stored: [String] = Mirror(reflecting: registry).children.filter {
            $0.value is any StepMiddleware || ($0.value as? [any StepMiddleware])?.isEmpty == false
        }.compactMap(\.label)
        let computed: [String] = nonStoredProperties(in: registry).filter {
            let isValid = $0.name == "stepMiddleware" && !$0.isStatic && $0.mentions(["StepMiddleware"])
            return !isValid && ($0.name == "stepMiddleware" || $0.mentions(["StepMiddleware"]))
        }.map(\.name)
        return (stored + computed).map {
            "`\($0)` would be ignored; write `let stepMiddleware: [any StepMiddleware] = …`"
        }
    }

    /// Warns about kinds that no key path can name, because they share a type of size zero.
    private static func duplicateWarnings(in registry: some Registry) -> [String] {
        func isEmpty<Definition: DurableActor>(_: Definition) -> Bool { MemoryLayout<Definition>.size == 0 }
        let empty = Mirror(reflecting: registry).children.filter {
            ($0.value as? any DurableActor).map { isEmpty($0) } == true
        }
        return Dictionary(grouping: empty) { ObjectIdentifier(type(of: $0.value)) }.values.filter {
            $0.count > 1
        }.map {
            """
            \($0.compactMap(\.label).joined(separator: " and ")) have the type \
            \(type(of: $0[0].value)), so Swift code cannot address them; give the type a stored \
            property, such as `let name: String`
            """
        }.sorted()
    }

    /// Returns a warning for each ignored declaration of one kind.
    static func warnings<Definition: DurableActor>(in definition: Definition, named kind: String) -> [String]
    {
        let members = TypeMember.all(of: definition)
        var found: [String] = hooks.filter { $0.isMisdeclared(in: members) }.map(\.warning)
        // The default `onCancel` is never called, so `SkippedHooks` cannot report it.
        if Definition.CancelOutput.self == NoCancelHandler.self,
            declaredHooks(of: definition).contains("onCancel")
        {
            found.append(SkippedHooks.warning(about: "onCancel"))
        }
        found += definition._ignoredGuards + settingWarnings(of: definition, members)
        found +=
            groupWarnings(Definition.Actions.self, "Actions")
            + groupWarnings(Definition.Queues.self, "Queues")
        found += groupWarnings(Definition.Events.self, "Events")
        found += groupWarnings(Definition.SearchAttributes.self, "SearchAttributes")
        found += stateWarnings(of: Definition.State.self, members)
        if let shared = ValueLayout.mutableClass(in: Definition.State.self) {
            found.append(
                "State contains the class `\(shared)`, whose changes survive a failed turn; use a struct")
        }
        return MisnamedGroups.warnings(about: Definition.self, kind) + found.map { "\(kind): \($0)" }
    }

    // MARK: Hooks

    /// A lifecycle hook of `DurableActor`. Because it has a default implementation, a method with the wrong
    /// signature compiles but is never called.
    private struct Hook {
        var name: String
        /// The expected prefix of the method's `TypeMember.shape`.
        var shape: String = "(inout Turn) -> ()"
        var signature: String = "(_ turn: inout Turn<Self>) throws"

        var warning: String {
            "`\(name)` has the wrong signature and would never be called; write `func \(name)\(signature)`"
        }

        func isMisdeclared(in members: [TypeMember]) -> Bool {
            let similar = members.filter { $0.name.lowercased() == name.lowercased() }
            let isIntended = similar.contains { member in
                let takesNoArguments = member.isMethod && member.shape.hasPrefix("()")
                return member.mentions(["Turn", "Workflow"]) || takesNoArguments
            }
            return isIntended && !isDeclared(in: similar)
        }

        func isDeclared(in members: [TypeMember]) -> Bool {
            members.contains { $0.name == name && $0.isMethod && !$0.isStatic && $0.shape.hasPrefix(shape) }
        }
    }

    /// Returns the names of the hooks whose symbols look correct.
    static func declaredHooks(of definition: some DurableActor) -> [String] {
        let members = TypeMember.all(of: definition)
        return hooks.filter { $0.isDeclared(in: members) }.map(\.name)
    }

    private static let hooks: [Hook] = [
        Hook(
            name: "onCreate", shape: "(_: inout Turn, input: Optional) -> ()",
            signature: "(_ turn: inout Turn<Self>, input: Input?) throws"),
        Hook(name: "onWake"), Hook(name: "onSleep"), Hook(name: "onDestroy"),
        Hook(
            name: "onFailure", shape: "(inout Turn, RunFailure) -> ()",
            signature: "(_ turn: inout Turn<Self>, _ failure: RunFailure) throws"),
        Hook(
            name: "onCancel", shape: "(inout Turn, RunCancellation) ->",
            signature: "(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) throws"),
        Hook(
            name: "onUnreadMessages", shape: "(inout Turn, inout UnreadMessages) -> ()",
            signature: "(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws"),
        Hook(
            name: "onDisconnect",
            shape: "(_: inout Turn, _: ActorConnection, reason: DisconnectReason) -> ()",
            signature:
                "(_ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason)"),
        Hook(name: "makeMemory", shape: "() ->", signature: "() -> Memory"),
        Hook(
            name: "run", shape: "(inout Workflow)",
            signature: "(_ workflow: inout Workflow<Self>) async throws"),
    ]

    // MARK: Settings

    /// Warns about properties that look like a setting, such as `retention`, but have no effect because they
    /// are static or have the wrong name or type.
    private static func settingWarnings(of definition: some DurableActor, _ members: [TypeMember]) -> [String]
    {
        func check(
            _ name: String, _ type: String, isDefault: @autoclosure () -> Bool,
            resembles: (TypeMember) -> Bool
        ) -> [String] {
            let similar = members.filter { !$0.isMethod && resembles($0) }
            let isDeclared = similar.contains {
                $0.name == name && !$0.isStatic && $0.shape == (type.hasPrefix("[") ? "Array" : type)
                    && $0.mentions([type, "SQL", "Webhook", "FormerName"])
            }
            guard !isDeclared, let miss = similar.first, isDefault() else { return [] }
            return [
                "`\(miss.isStatic ? "static " : "")\(miss.name)` would be ignored; "
                    + "write `let \(name): \(type) = …`"
            ]
        }
        var found = check(
            "retention", "RetentionPolicy", isDefault: definition.retention.shortestPeriod == nil
        ) {
            let isPlainDuration = $0.name == "retention" && $0.shape == "Duration"
            return $0.mentions(["RetentionPolicy"]) || isPlainDuration
        }
        found += check("migrations", "[SQL]", isDefault: definition.migrations.isEmpty) {
            ["migration", "migrations"].contains($0.name.lowercased())
        }
        found += check("webhooks", "[Webhook<Self>]", isDefault: definition.webhooks.isEmpty) {
            $0.mentions(["Webhook"])
        }
        found += check("options", "ActorOptions", isDefault: "\(definition.options)" == "\(ActorOptions())") {
            $0.mentions(["ActorOptions"])
        }
        found += check(
            "connectionOptions", "ConnectionOptions",
            isDefault: "\(definition.connectionOptions)" == "\(ConnectionOptions())"
        ) { $0.mentions(["ConnectionOptions"]) }
        found += check("formerNames", "[FormerName]", isDefault: definition.formerNames.isEmpty) {
            $0.mentions(["FormerName"])
        }
        return found
    }

    /// Reports `propertyChanges` and `stateMigrations` declarations that are misnamed, or that are declared
    /// on the kind instead of its state.
    private static func stateWarnings(of state: any DurableState.Type, _ members: [TypeMember]) -> [String] {
        let own = TypeMember.declaredMembers(in: String(reflecting: state))
        return [
            ("propertyChanges", "PropertyChange", state.propertyChanges.isEmpty),
            ("stateMigrations", "StateMigration", state.stateMigrations.isEmpty),
        ].compactMap { name, type, isDefault in
            let others = members + own.filter { $0.name != name || !$0.isStatic || $0.shape != "Array" }
            guard isDefault, let miss = others.first(where: { !$0.isMethod && $0.mentions([type]) }) else {
                return nil
            }
            return "`\(miss.name)` would be ignored; write `static let \(name): [\(type)] = …` in State"
        }
    }

    // MARK: Groups

    private static let declarationTypes: Set<String> = [
        "ActorAction", "ActorAsyncAction", "ActorQuery", "ActorQueryWithInput", "ActorStreamAction",
        "QueueOf",
        "Event", "Signal", "ActorSearchAttribute",
    ]

    private static func groupWarnings<Group: Declarations>(_: Group.Type, _ name: String) -> [String] {
        guard Group.self != NoDeclarations.self else { return [] }
        let table = DeclarationTable<Group>.shared
        guard !table.members.isEmpty else {
            return ["\(name) has no declarations; declare each as a stored property: `let name = …`"]
        }
        return nonStoredProperties(in: table.group).filter { member in
            declarationTypes.contains(member.shape) && !table.members.contains { $0.name == member.name }
        }.map { "in \(name), \(notStoredWarning($0))" }
    }

    /// Returns the computed and static properties of a value's type.
    private static func nonStoredProperties(in value: Any) -> [TypeMember] {
        let stored = Mirror(reflecting: value).children.map(\.label)
        return TypeMember.declaredMembers(in: String(reflecting: type(of: value)))
            .filter { !$0.isMethod && !stored.contains($0.name) }.sorted { $0.name < $1.name }
    }

    private static func notStoredWarning(_ member: TypeMember) -> String {
        """
        the \(member.isStatic ? "static" : "computed") property `\(member.name)` would be ignored; write \
        `let \(member.name) = …`
        """
    }
}
