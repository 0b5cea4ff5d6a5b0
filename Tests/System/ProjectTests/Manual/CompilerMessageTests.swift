import Foundation
import TestSupport
import Testing

/// A test case: the source of an actor with one mistake, and text that the first diagnostic must contain.
private struct Mistake {
    let members: String
    let message: String
    /// Whether the compiler's message is self-explanatory. If not, the troubleshooting page must list it.
    var isClear: Bool = false

    static func inRun(_ body: String, _ message: String, isClear: Bool = false) -> Mistake {
        let members: String = """
            struct State: DurableState { var count = 0 }
            struct Queues: Declarations { let go = Queue<Bool>() }
            func run(_ workflow: inout Workflow<Self>) async throws { \(body) }
            """
        return Mistake(members: members, message: message, isClear: isClear)
    }

    static func inAction(_ action: String, _ message: String) -> Mistake {
        Mistake(members: "struct Actions: Declarations { let act = \(action) }", message: message)
    }
}

@Suite("Compiler messages for common mistakes")
struct CompilerMessageTests {
    private static let sharedSource: String = """
        struct Plain { var count = 0 }
        struct Good: DurableActor {
            struct Queues: Declarations { let go = Queue<Bool>() }
            struct Actions: Declarations { let add = Action<Int, Int> { _, count in count } }
        }
        struct App: Registry { let good = Good() }
        """

    private static let declarationMistakes: [Mistake] = [
        Mistake(
            members: "struct State: DurableState { var plain = Plain() }",
            message: "to protocol 'Decodable'"),
        Mistake(
            members: "struct State: DurableState { var text: String }",
            message: "to protocol 'DurableState'"),
        Mistake(members: "struct State: Codable {}", message: "to protocol 'DurableActor'"),
        Mistake(members: "struct Queues {}", message: "to protocol 'DurableActor'"),
        Mistake(members: "struct Needy: Registry { let good: Good }", message: "to protocol 'Registry'"),
        .inAction(
            "Action<Int, Int> { _, count in await Task.yield(); return count }", "synchronous function type"),
        .inAction("Action<Plain, Int> { _, plain in plain.count }", "to protocol 'Decodable'"),
        .inAction("Action<Void, Void> { _ in }", "type 'Void' does not conform"),
    ]

    private static let expressionMistakes: [Mistake] = [
        .inRun(#"let plain = try await workflow.step("a") { Plain() }; print(plain)"#, "VoidOrNotCodable"),
        .inRun(#"print(try await workflow.step("a") { Plain() }.count)"#, "Codable", isClear: true),
        .inRun(
            #"try await workflow.step("a") { print(1) } commit: { turn, _ in }"#, "receives only the turn",
            isClear: true),
        .inRun(#"let _: Plain = try await workflow.step("a") { Plain() }"#, "must be Codable", isClear: true),
        .inRun(
            #"let (_, _) = try await workflow.turn("a") { _ in (1, 2) }"#, "must be Codable", isClear: true),
        .inRun(
            #"try await workflow.step("a") { print(workflow.key) }"#, "mutable capture of 'inout' parameter"
        ),
        .inRun(#"try await workflow.step("a") {} rollback: {}"#, "only `reversible`", isClear: true),
        .inRun(
            #"try await workflow.step("a") { $0.number } rollback: { print($0) }"#, "only `reversible`",
            isClear: true),
        .inRun(
            #"try await workflow.step("a", input: 1) { _, _ in } commit: { _ in } rollback: {}"#,
            "only `reversible`", isClear: true),
        .inRun(
            #"try await workflow.step("a", rollbackOnFailure: true) { 1 } rollback: { print($0 ?? 0) }"#,
            "only `reversible`", isClear: true),
        .inRun(
            #"try await workflow.step("a", on: RemoteTask<Int, Int>("t"), input: 1, rollback: { _ in })"#,
            "only `reversible`", isClear: true),
        .inRun(
            #"try await workflow.reversible("a", input: 1) { _, _ in } commit: { _ in }"#
                + " rollback: { _, _ in }",
            "'rollbackCommit'", isClear: true),
        .inRun("workflow.state.count += 1", "'state' is a get-only property"),
        .inRun(
            #"try await workflow.call("a", \App.bad, "k") { $0.add(1) }"#, "no member 'bad'", isClear: true),
        .inRun(
            #"try await workflow.call("a", \App.good, "k") { $0.add("one") }"#, "no action", isClear: true),
        .inRun(#"try await workflow.call("a", \App.good, "k") { $0.ad(1) }"#, "no action", isClear: true),
        .inRun(
            #"let _: Int = try await workflow.call("a", \App.good, "k") { $0.ad(1) }"#, "no action",
            isClear: true),
        .inRun(
            #"try await workflow.step("a") { 1 } commit: { $0.state.total = $1 }"#, "no member 'total'",
            isClear: true),
        .inRun(
            #"try await workflow.step("a", timeout: nil, retry: .upTo(3)) { 1 }"#, "must precede",
            isClear: true),
        .inRun(
            #"try await workflow.send("a", true, to: \.go, of: \App.good, key: "k")"#, "label 'key:'",
            isClear: true),
        .inRun(
            #"try await workflow.loop("a", state: 0) { _, page in page.ad(1); return .done }"#,
            "no member 'ad'", isClear: true),
        .inRun(
            #"try await workflow.loop("a", state: 0) { loop, _ in loop.stp(); return .done(1) }"#,
            "no member 'stp'", isClear: true),
        .inRun(#"var sum = 0; try await workflow.loop("a") { _ in sum += 1 }"#, "captured var"),
        .inRun(
            #"try await workflow.loop("a") { _ in try await workflow.step("b") {} }"#,
            "mutable capture of 'inout' parameter"),
        .inRun("print(workflow.state.count)", "can change in a replay", isClear: true),
        .inRun("print(workflow.now.timeIntervalSince1970)", "type 'Timestamp'"),
        .inRun(
            #"_ = try await workflow.next("a", from: \.og)"#, "generic parameter 'Body' could not be inferred"
        ),
        .inRun(
            #"_ = try await workflow.next("a", from: \.go, \.go, within: .zero)"#,
            "map each to a common type", isClear: true),
        .inRun("if case .left(let value) = Either<Int, Int>.first(1) { print(value) }", "'ActorError.Code'"),
    ]

    /// The compiler finds these mistakes only in code without type errors.
    private static let ownershipMistakes: [Mistake] = [
        .inRun(#"Task { try await workflow.step("a") {} }"#, "escaping closure captures 'inout' parameter"),
        .inRun(
            #"async let one = workflow.step("a") { 1 }; print(try await one)"#,
            "noncopyable type that compiler can't verify"),
        .inRun(
            #"_ = try await workflow.attempt("a") { _ in try await workflow.step("b") {} }"#,
            "overlapping accesses"),
        .inRun(
            #"try await workflow.loop("a") { loop in if loop.key.parts.isEmpty { return .done } }"#,
            "missing return in closure"),
    ]

    @Test("A changed capture is an error in every closure that a replay can skip")
    func capturedVariablesAreReported() throws {
        let calls: [String] = [
            #"loop("a") { _ in sum += 1 }"#, #"loop("a") { _ in sum += 1; return .done }"#,
            #"loop("a", state: 0) { _, _ in sum += 1; return .done(1) }"#,
            #"loop("a", state: 0) { _, _ in sum += 1; return .again }"#,
            #"step("a") { sum += 1 }"#, #"step("a") {} commit: { _ in sum += 1 }"#,
            #"reversible("a", input: 1) { _, _ in } rollback: { _, _ in sum += 1 }"#,
            #"turn("a") { _ in sum += 1 }"#,
            #"read("a") { _ in sum += 1; return 1 }"#, #"wait("a") { _ in sum += 1; return true }"#,
            #"next("a", from: \.go) { _ in sum += 1; return true }"#,
            #"forEach("a", over: [1]) { _, _ in sum += 1 }"#, #"race("a", Branch("b") { _ in sum += 1 })"#,
            #"run("a", until: \.go) { _ in sum += 1; return 1 }"#,
        ]
        let output = try compile(calls.map { .inRun("var sum = 0; _ = try await workflow.\($0)", "") })
        for (line, call) in zip(2..., calls) {
            let pattern = try Regex("Mistakes.swift:\(line):[0-9]+: error: mutation of captured var")
            #expect(output.contains(pattern), "\(call)")
        }
    }

    @Test(
        "The first message names the mistake, or the troubleshooting page lists it", arguments: [false, true])
    func firstDiagnosticMatches(afterTypeChecking: Bool) throws {
        let mistakes: [Mistake] =
            afterTypeChecking ? Self.ownershipMistakes : Self.declarationMistakes + Self.expressionMistakes
        let output = try compile(mistakes)
        let page = try String(
            contentsOf: Repository.root.appending(path: "docs/operating/troubleshooting.md"),
            encoding: .utf8)
        for (line, mistake) in zip(2..., mistakes) {
            let messages = output.split(separator: "\n").filter { $0.contains("Mistakes.swift:\(line):") }
            // Use the first error, or the warnings if the mistake compiles.
            let first: String = messages.first { $0.contains("error:") }.map(String.init) ?? messages.joined()
            // Some diagnostics vary between runs, so accept every variant on the troubleshooting page.
            let row = page.split(separator: "\n").first { !mistake.isClear && $0.contains(mistake.message) }
            let alternatives: [String] = row?.matches(of: /, or `([^`]+)`/).map { String($0.1) } ?? []
            let isExpected: Bool = ([mistake.message] + alternatives).contains { first.contains($0) }
            #expect(isExpected, "\(first) for \(mistake.members)")
            let isListed: Bool = page.contains(mistake.message)
            #expect(mistake.isClear || isListed, "the page does not list \(mistake.message)")
        }
    }

    /// Returns the compiler's messages. The first mistake is on line 2.
    private func compile(_ mistakes: [Mistake]) throws -> String {
        let folder = try Folder()
        defer { folder.remove() }
        // Each mistake has one line, so the line number identifies its messages.
        let kinds: [String] = mistakes.enumerated().map {
            "struct Kind\($0): DurableActor { \($1.members.replacing("\n", with: "; ")) }\n"
        }
        try folder.write("import Apus\n" + kinds.joined() + Self.sharedSource, to: "Mistakes.swift")
        let command: String =
            "swiftc -emit-sil -o /dev/null -swift-version 6 -diagnostic-style llvm Mistakes.swift"
        return try folder.run(command.components(separatedBy: " ") + BuildProducts.compilerFlags())
            .output
    }
}
