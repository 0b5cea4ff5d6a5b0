import Apus
import ApusClient
import ApusTesting
import Testing

protocol SleepyActor: DurableActor {}
extension SleepyActor { func onSleep(turn: inout Turn<Self>) {} }

/// These kinds have incorrect declarations. They are not private, because near-miss detection looks up their
/// symbols.
enum NearlyRight {
    struct Hooks: SleepyActor {
        func onCreate(_ turn: inout Turn<Self>) {}
        func onWake(_ turn: inout Turn<Self>) async {}
        static func onDestroy(_ turn: inout Turn<Self>) {}
        func onCancel(_ turn: inout Turn<Self>) {}
        func run(_ workflow: borrowing Workflow<Self>) async throws {}
    }

    struct Settings: DurableActor {
        // Declaring the class `@unchecked Sendable` is the mistake under test.
        final class Box: Codable, @unchecked Sendable { var count: Int = 0 }
        struct State: DurableState { var boxes: [String: Box?] = [:] }
        struct Actions: Declarations {
            let stored = Query<Int> { _ in 1 }
            var computed: Query<Int> { Query { _ in 1 } }
        }

        static let retention = RetentionPolicy(completed: .days(1))
        let migrations: [String] = ["CREATE TABLE notes (text)"]
        let options: ActorOptions? = ActorOptions(idle: .zero)
    }

    struct Draft: DurableActor {
        final class Constant: Codable, Sendable { let count: Int }
        struct State: DurableState { var isDiscarded: Bool = false, constant: Constant? }
        struct Actions: Declarations {
            let destroy = Action<NoInput, NoOutput> { $0.state.isDiscarded = true }
            let firings = Action<NoInput, NoOutput> { _ in }
        }

        private static let policy = RetentionPolicy(idle: .days(1))
        var retention: RetentionPolicy { Self.policy }
        let options = ActorOptions()
        let migrations: [SQL] = []

        func onWake(_ turn: inout Turn<Self>) throws(ActorError) {}
        func onDisconnect(_ turn: inout Turn<Self>, _: ActorConnection<Self>, reason: DisconnectReason) {}
    }

    struct Forgotten: DurableActor {}

    struct Kinds: Registry {
        let hooks = Hooks()
        let settings = Settings()
        let draft = Draft()
        let job = ClosureActor()
        var forgotten: Forgotten { Forgotten() }
    }
}

private struct Drafts: Registry { let draft = NearlyRight.Draft() }

@Suite("Near misses")
struct NearMissTests {
    #if os(Linux)
    @Test("Each ignored declaration is reported, and no correct one")
    func ignoredDeclarationsAreReported() throws {
        let registry = NearlyRight.Kinds()
        let found = NearMisses.warnings(in: registry, kinds: try RegistryReader.kinds(of: registry))
        #expect(
            found.map { "\($0.prefix { $0 != ":" }) \($0.split(separator: "`")[1])" } == [
                "Kinds forgotten", "hooks onCreate", "hooks onWake", "hooks onSleep", "hooks onDestroy",
                "hooks onCancel", "hooks run", "settings static retention", "settings migrations",
                "settings options", "settings computed", "settings Box",
            ])
    }
    #endif

    @Test("The self-checks of reflection and symbols pass, however the tests are linked")
    func selfChecksPass() {
        #expect(ReflectionChecks.warnings == [])
    }

    @Test("An action named destroy never destroys the actor by accident")
    func actionNamedDestroyKeepsActor() async throws {
        let node = try await TestNode(Drafts())
        let draft = node.client.draft("a")
        try await draft[action: \.destroy]()
        await #expect(throws: ActorError.self) { try await draft.destroy() }
        #expect(try await draft.snapshot().state.isDiscarded)
        await #expect(throws: ActorError.self) { try await draft.firings() }
        #expect(try await draft.builtIn.firings().isEmpty)
        try await draft.builtIn.destroy()
        await #expect(throws: ActorError.self) { try await draft.snapshot() }
        await node.stop()
    }
}
