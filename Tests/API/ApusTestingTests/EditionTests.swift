import Apus
import Synchronization
import Testing

struct EditionPlainKind: DurableActor {}

struct EditionDeclaringKind: DurableActor { let edition: Edition = .v1 }

struct StaticEditionRegistry: Registry { static let edition: Edition = .v1 }

struct ComputedEditionRegistry: Registry { var edition: Edition { .v1 } }

@Suite struct EditionTests {
    private struct Current: Registry {
        let edition = Edition.v1
        let item: EditionPlainKind = EditionPlainKind()
    }

    private struct Earlier: Registry { let edition: EditionPlainKind = EditionPlainKind() }

    private struct Static: Registry { private static let edition: Edition = .v1 }

    private struct Computed: Registry { var edition: Edition { .v1 } }

    private final class Messages: Sendable { let all: Mutex<[String]> = Mutex([]) }

    private func nearMisses(in registry: some Registry) throws -> [String] {
        NearMisses.warnings(in: registry, kinds: try RegistryReader.kinds(of: registry))
    }

    /// Reports one old rule twice, and returns the resulting warnings.
    private func oldRuleWarnings(in registry: some Registry) throws -> [String] {
        let kinds: [any ActorKindDefinition] = try RegistryReader.kinds(of: registry)
        let messages = Messages()
        kinds[0].oldRules.setHandler { message in messages.all.withLock { $0.append(message) } }
        kinds[0].oldRules.report(.wakeError, detail: "first")
        kinds[0].oldRules.report(.wakeError, detail: "second")
        return messages.all.withLock { $0 }
    }

    @Test func kindsReceiveTheEditionOfTheirRegistry() throws {
        let editions: [Edition?] = try RegistryReader.kinds(of: Current()).map { $0.edition }
        #expect(editions == [Edition.v1])
        #expect(try nearMisses(in: Current()).isEmpty)
    }

    @Test func otherPropertiesNamedEditionSelectNoEdition() throws {
        struct Labelled: Registry { let edition: String = "professional" }
        let names: [String] = try RegistryReader.kinds(of: Earlier()).map { $0.name }
        #expect(names == ["edition"])
        #expect(RegistryReader.edition(of: Earlier()) == nil)
        #expect(RegistryReader.edition(of: Labelled()) == nil)
        #expect(try nearMisses(in: Earlier()).isEmpty)
        #expect(try nearMisses(in: Labelled()).isEmpty)
    }

    @Test func storedEditionMayBeOptionalOrHaveAnotherName() {
        struct Wrapped: Registry { let edition: Edition? = Edition.v1 }
        struct Renamed: Registry { let rules: Edition = .v1 }
        #expect(RegistryReader.edition(of: Wrapped()) == Edition.v1)
        #expect(RegistryReader.edition(of: Renamed()) == Edition.v1)
    }

    @Test func ignoredEditionIsReported() throws {
        struct Misplaced: Registry { let item: EditionDeclaringKind = EditionDeclaringKind() }
        let results: [[String]] = try [
            nearMisses(in: StaticEditionRegistry()), nearMisses(in: ComputedEditionRegistry()),
            nearMisses(in: Misplaced()),
        ]
        for warnings in results {
            #expect(warnings.count == 1)
            #expect(warnings.joined().contains("would be ignored; write `let edition = Edition.v1`"))
        }
    }

    #if os(Linux)
    @Test("An ignored edition of a private or local registry is reported, but not for its namesake")
    func ignoredEditionOfPrivateRegistryIsReported() throws {
        struct Local: Registry { static let edition: Edition = .v1 }
        func namesake() -> some Registry {
            struct Local: Registry { struct Inner { static let edition: Edition = .v1 } }
            return Local()
        }
        let advice = "would be ignored; write `let edition = Edition.v1`"
        #expect(try nearMisses(in: Static()) == ["Static: `static edition` \(advice)"])
        #expect(try nearMisses(in: Computed()) == ["Computed: `edition` \(advice)"])
        #expect(try nearMisses(in: Local()) == ["Local: `static edition` \(advice)"])
        #expect(try nearMisses(in: namesake()) == [])
    }
    #endif

    @Test func oldRuleIsReportedOnceAndOnlyWithoutAnEdition() throws {
        let warnings: [String] = try oldRuleWarnings(in: Earlier())
        #expect(warnings.count == 1)
        #expect(warnings.joined().contains("`let edition = Edition.v1`"))
        #expect(try oldRuleWarnings(in: Current()).isEmpty)
    }
}
