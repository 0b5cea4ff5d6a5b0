import ApusActorCore
import ApusBase
import ApusProtocol

/// Finds "near misses": declarations that compile but that Apus ignores, such as a hook with the wrong
/// signature. A certain one prevents the start of a node, and each one fails the deploy checks.
package enum NearMisses {
    /// Returns the ignored declarations of a registry and its kinds.
    package static func all(in registry: some Registry, kinds: [any ActorKindDefinition]) -> [NearMiss] {
        let served: [String] = Mirror(reflecting: registry).children.map {
            String(reflecting: type(of: $0.value))
        }
        let missing = nonStoredProperties(in: registry).filter {
            !served.contains($0.type) && TypeMember.protocols(of: $0.type).contains("Apus.DurableActor")
        }
        var own: [NearMiss] = missing.map { NearMiss(notStoredWarning($0), isCertain: true) }
        own += duplicateWarnings(in: registry).map { NearMiss($0, isCertain: false) }
        own += middleware(in: registry)
        return own.map { $0.prefixed(by: "\(type(of: registry))") } + kinds.flatMap(\.nearMisses)
    }

    /// Returns a message with a suggested fix for each near miss.
    package static func warnings(in registry: some Registry, kinds: [any ActorKindDefinition]) -> [String] {
        all(in: registry, kinds: kinds).map(\.message)
    }

    /// Checks a program before a node serves it, and returns the messages of the uncertain near misses.
    /// - Throws: An error that lists the certain ones, if there are any.
    package static func check(
        _ registry: some Registry, kinds: [any ActorKindDefinition]
    ) throws(SetupError) -> [String] {
        let found: [NearMiss] = all(in: registry, kinds: kinds)
        let errors: [String] = found.filter(\.isCertain).map(\.message)
        guard errors.isEmpty else { throw SetupError(errors.joined(separator: "\n")) }
        return found.map(\.message)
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

    /// Returns the ignored declarations of one kind.
    static func all<Definition: DurableActor>(in definition: Definition, named kind: String) -> [NearMiss] {
        let members = TypeMember.all(of: definition)
        var found: [NearMiss] = hooks.compactMap { $0.nearMiss(among: members, of: definition) }
        // The default `onCancel` is never called, so `SkippedHooks` cannot report it.
        if Definition.CancelOutput.self == NoCancelHandler.self,
            declaredHooks(of: definition).contains("onCancel")
        {
            found.append(NearMiss(SkippedHooks.warning(about: "onCancel"), isCertain: true))
        }
        found += definition._ignoredGuards.map { NearMiss($0, isCertain: true) }
        found += definition._suspectedGuards.map { NearMiss($0, isCertain: false) }
        found += settings(of: definition, members)
        found += declarations(in: Definition.Actions.self, "Actions")
        found += declarations(in: Definition.Queues.self, "Queues")
        found += declarations(in: Definition.Events.self, "Events")
        found += declarations(in: Definition.Schedules.self, "Schedules")
        found += declarations(in: Definition.SearchAttributes.self, "SearchAttributes")
        found += stateSettings(of: Definition.State.self, members)
        if let shared = ValueLayout.mutableClass(in: Definition.State.self) {
            let message: String =
                "State contains the class `\(shared)`, whose changes survive a failed turn; use a struct"
            found.append(NearMiss(message, isCertain: false))
        }
        let misnamed: [String] = MisnamedGroups.warnings(about: Definition.self, kind)
        return misnamed.map { NearMiss($0, isCertain: true) } + found.map { $0.prefixed(by: kind) }
    }

    // MARK: Hooks

    /// A lifecycle hook of `DurableActor`. Because it has a default implementation, a method with the wrong
    /// signature compiles but is never called.
    private struct Hook {
        var name: String
        /// The expected prefix of the method's `TypeMember.shape`.
        var shape: String = "(inout Turn) -> ()"
        var signature: String = "(_ turn: inout Turn<Self>) throws"
        /// The parameter types that show that a method is meant as the hook, and not as a helper.
        var evidence: [String] = ["Turn", "Workflow"]

        var warning: String {
            "`\(name)` has the wrong signature and would never be called; write `func \(name)\(signature)`"
        }

        func nearMiss(among members: [TypeMember], of definition: some DurableActor) -> NearMiss? {
            let similar = members.filter { $0.name.lowercased() == name.lowercased() }
            let isSuspected = similar.contains { member in
                let takesNoArguments = member.isMethod && member.shape.hasPrefix("()")
                return member.mentions(["Turn", "Workflow"]) || takesNoArguments
            }
            guard isSuspected, !isDeclared(in: similar) else { return nil }
            let isIntended: Bool = similar.contains { $0.mentions(evidence) }
            let isCertain: Bool = isIntended && TypeMember.listsAllMethods(named: name, of: definition)
            return NearMiss(warning, isCertain: isCertain)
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
            signature: "(_ workflow: inout Workflow<Self>) async throws", evidence: ["Workflow"]),
    ]

    // MARK: Settings

    /// Finds properties that look like a setting, such as `retention`, but have no effect because they are
    /// static or have the wrong name or type.
    private static func settings<Definition: DurableActor>(
        of definition: Definition, _ members: [TypeMember]
    ) -> [NearMiss] {
        /// - Parameter isIntended: Whether a similar property can have no other purpose.
        func check(
            _ name: String, _ type: String, _ value: @autoclosure () -> Any, resembles: (TypeMember) -> Bool,
            isIntended: ((TypeMember) -> Bool)? = nil
        ) -> [NearMiss] {
            let similar: [TypeMember] = members.filter { !$0.isMethod && resembles($0) }
            guard let first = similar.first, DefaultSetting.isUsed(name, by: Definition.self, value) else {
                return []
            }
            // Other kinds can share a static value that has another name.
            let intended: TypeMember? = similar.first(
                where: isIntended ?? { $0.name == name || !$0.isStatic })
            let miss: TypeMember = intended ?? first
            let property: String = miss.isStatic ? "static \(miss.name)" : miss.name
            let message: String = "`\(property)` would be ignored; write `let \(name): \(type) = …`"
            return [NearMiss(message, isCertain: intended != nil)]
        }
        var found: [NearMiss] = check("retention", "RetentionPolicy", definition.retention) {
            let isPlainDuration = $0.name == "retention" && $0.shape == "Duration"
            return $0.mentions(["RetentionPolicy"]) || isPlainDuration
        }
        found += check(
            "migrations", "[SQL]", definition.migrations,
            resembles: { ["migration", "migrations"].contains($0.name.lowercased()) },
            isIntended: holdsMigrations)
        found += check("webhooks", "[Webhook<Self>]", definition.webhooks) { $0.mentions(["Webhook"]) }
        found += check("options", "ActorOptions", definition.options) { $0.mentions(["ActorOptions"]) }
        found += check("connectionOptions", "ConnectionOptions", definition.connectionOptions) {
            $0.mentions(["ConnectionOptions"])
        }
        found += check("formerNames", "[FormerName]", definition.formerNames) {
            $0.mentions(["FormerName"]) || $0.name == "formerNames"
        }
        return found
    }

    /// A program can also have a `migration` of its own, such as a service or a single statement.
    private static func holdsMigrations(_ member: TypeMember) -> Bool {
        let isText: Bool = member.mentions(["SQL"]) || member.type.contains("Swift.String")
        guard member.name.lowercased() == "migrations" else {
            return member.shape == "Array" && member.mentions(["SQL"])
        }
        return isText && ["Array", "Optional", "SQL", "String"].contains(member.shape)
    }

    /// Reports `propertyChanges` and `stateMigrations` declarations that are misnamed, or that are declared
    /// on the kind instead of its state.
    private static func stateSettings(of state: any DurableState.Type, _ members: [TypeMember]) -> [NearMiss]
    {
        let own = TypeMember.declaredMembers(in: String(reflecting: state))
        return [
            ("propertyChanges", "PropertyChange", state.propertyChanges.isEmpty),
            ("stateMigrations", "StateMigration", state.stateMigrations.isEmpty),
        ].compactMap { name, type, isDefault in
            let others = members + own.filter { $0.name != name || !$0.isStatic || $0.shape != "Array" }
            let similar: [TypeMember] = others.filter { !$0.isMethod && $0.mentions([type]) }
            guard isDefault, let miss = similar.first else { return nil }
            // A state that declares the setting can take its value from another property.
            let isDeclared: Bool = own.contains {
                $0.name == name && $0.isStatic && $0.mentions([type]) && $0.shape == "Array"
            }
            let isIntended: Bool = similar.contains { $0.name == name }
            return NearMiss(
                "`\(miss.name)` would be ignored; write `static let \(name): [\(type)] = …` in State",
                isCertain: isIntended && !isDeclared)
        }
    }

    // MARK: Groups

    private static let declarationTypes: Set<String> = [
        "ActorAction", "ActorAsyncAction", "ActorQuery", "ActorQueryWithInput", "ActorStreamAction",
        "QueueOf",
        "Event", "Signal", "ActorSearchAttribute", "ActorCron", "ActorInterval",
    ]

    private static func declarations<Group: Declarations>(in _: Group.Type, _ name: String) -> [NearMiss] {
        guard Group.self != NoDeclarations.self else { return [] }
        let table = DeclarationTable<Group>.shared
        let ignored: [TypeMember] = nonStoredProperties(in: table.group).filter { member in
            declarationTypes.contains(member.shape) && !table.members.contains { $0.name == member.name }
        }
        guard !table.members.isEmpty else {
            let message: String =
                "\(name) has no declarations; declare each as a stored property: `let name = …`"
            return [NearMiss(message, isCertain: !ignored.isEmpty)]
        }
        let storedTypes: [String] = Mirror(reflecting: table.group).children.map {
            String(reflecting: type(of: $0.value))
        }
        return ignored.map { member in
            // A static property can be the initial value of a stored one.
            let mayBeUsed: Bool = member.isStatic && storedTypes.contains(member.type)
            return NearMiss("in \(name), \(notStoredWarning(member))", isCertain: !mayBeUsed)
        }
    }

    /// Returns the computed and static properties of a value's type.
    static func nonStoredProperties(in value: Any) -> [TypeMember] {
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
