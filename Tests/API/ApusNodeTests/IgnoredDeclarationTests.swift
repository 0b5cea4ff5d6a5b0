import Apus
import ApusAgents
import ApusServer
import ApusTesting
import Foundation
import Logging
import Testing

protocol PlainKind: DurableActor { init() }

protocol CountingJob: PlainKind {
    func run(_ workflow: inout Workflow<Self>, count: Int) async throws
}

extension CountingJob where Input == NoInput {
    func run(_ workflow: inout Workflow<Self>) async throws { try await run(&workflow, count: 1) }
}

/// These kinds are not private, because the check looks up their symbols.
enum CertainMisses {
    struct Migrations: PlainKind { let migrations = ["CREATE TABLE notes (text)"] }
    struct Retention: PlainKind { let retention = Duration.days(1) }
    struct RenamedRetention: PlainKind { let retentionPolicy = RetentionPolicy(idle: .days(1)) }
    struct Options: PlainKind { let options: ActorOptions? = ActorOptions(idle: .zero) }
    struct Search: PlainKind { func authorizeSearch(_ caller: Caller) -> Bool { true } }

    struct Webhooks: PlainKind { static let webhooks: [Webhook<Self>] = [] }
    struct Wake: PlainKind { func onWake(_ turn: inout Turn<Self>) async {} }
    struct Run: PlainKind { func run(workflow: inout Workflow<Self>) async throws {} }
    struct Connect: PlainKind { func onConnect(_ turn: inout Turn<Self>) {} }
    struct Request: PlainKind { func onRequest(_ request: ActorHTTPRequest) {} }
    struct Cancel: PlainKind {
        mutating func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) {}
    }
    struct Computed: PlainKind { struct Queues: Declarations { var jobs: Queue<Int> { Queue() } } }
    struct Decision: PlainKind, ChatAgent { func mayDecide(on: ToolUse, caller: Caller?) -> Bool { true } }

    /// Each kind with the right form that its error must name.
    static var all: [(any PlainKind.Type, String)] {
        var cases: [(any PlainKind.Type, String)] = [
            (Migrations.self, "let migrations: [SQL]"), (Retention.self, "let retention: RetentionPolicy"),
            (RenamedRetention.self, "let retention: RetentionPolicy"),
            (Options.self, "let options: ActorOptions"), (Search.self, "-> SearchPermission"),
        ]
        #if os(Linux)
        cases += [
            (Webhooks.self, "let webhooks: [Webhook<Self>]"), (Wake.self, "func onWake(_ turn:"),
            (Run.self, "func run(_ workflow:"), (Connect.self, "func onConnect(_ turn:"),
            (Request.self, "func onRequest(_ context:"), (Cancel.self, "remove `mutating`"),
            (Computed.self, "let name = …"), (Decision.self, "func mayDecide(on use:"),
        ]
        #endif
        return cases
    }
}

enum OwnDeclarations {
    struct Run: PlainKind { func run() {} }
    struct RunWithTurn: PlainKind { func run(_ turn: inout Turn<Self>, job: Int) {} }
    struct Inherited: CountingJob { func run(_ workflow: inout Workflow<Self>, count: Int) async throws {} }
    struct Count: PlainKind { let migrations: Int = 3 }
    struct Shared: PlainKind { static let patient = ActorOptions(idle: .days(1)) }
    struct Aliased: PlainKind {
        struct Messages: Declarations { let sent = Event<Int>() }
        typealias Events = Messages
    }

    /// The check cannot see a private type's computed properties.
    private struct Conditional: PlainKind {
        let policy = RetentionPolicy(idle: .days(1))
        let expires: Bool = false
        var retention: RetentionPolicy { expires ? policy : .forever }
    }

    static let all: [any PlainKind.Type] = [
        Run.self, RunWithTurn.self, Inherited.self, Count.self, Shared.self, Aliased.self, Conditional.self,
    ]
}

private struct SingleKind<Kind: PlainKind>: Registry { let item: Kind = Kind() }

@Suite("Declarations that a node would ignore", .timeLimit(.minutes(5)))
struct IgnoredDeclarationTests {
    /// Returns the errors of a node, a test node and a test cluster.
    private func startErrors<Kind: PlainKind>(of _: Kind.Type) async -> [String?] {
        let registry = SingleKind<Kind>()
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        func failure(of start: () async throws -> Void) async -> String? {
            do { try await start() } catch { return "\(error)" }
            return nil
        }
        let node: String? = await failure {
            try await Node.start(registry, configuration: configuration, logger: logger) { Issue.record($0) }
                .stop()
        }
        let testNode: String? = await failure { try await TestNode(registry, logger: logger).stop() }
        let cluster: String? = await failure { try await TestCluster(registry, logger: logger).stop() }
        return [node, testNode, cluster]
    }

    @Test("No node starts if it would certainly ignore a declaration, and the error names the right form")
    func certainMissPreventsStart() async {
        for (kind, advice) in CertainMisses.all {
            let errors: [String?] = await startErrors(of: kind)
            #expect(errors.allSatisfy { $0?.contains(advice) == true }, "\(kind): \(errors)")
        }
    }

    @Test("Every node starts with a declaration that can have a purpose of its own")
    func ownDeclarationAllowsStart() async {
        for kind in OwnDeclarations.all {
            let errors: [String?] = await startErrors(of: kind)
            #expect(errors == [nil, nil, nil], "\(kind)")
        }
    }

    #if os(Linux)
    @Test("The symbol table shows whether a type keeps all of its members")
    func testableTypeIsExported() {
        struct Local { let number: Int = 0 }
        #expect(ProgramSymbols.isExported(OwnDeclarations.Run.self))
        #expect(!ProgramSymbols.isExported(Local.self))
    }
    #endif
}
