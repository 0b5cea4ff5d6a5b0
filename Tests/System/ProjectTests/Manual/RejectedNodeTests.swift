import Foundation
import TestSupport
import Testing

/// Checks that unsafe or mistaken code does not compile. The compiler must reject exactly the lines marked
/// `// refused`, with the message that follows the marker.
@Suite("Compile-time errors")
struct RejectedNodeTests {
    @Test("A10: a query cannot change anything")
    func queryCannotMutate() throws {
        try expectCompileErrors(
            #"""
            import Apus

            struct Counter: DurableActor {
                struct State: DurableState { var count = 0 }
                struct Events: Declarations { let changed = Event<Int>() }
                struct Actions: Declarations {
                    let count = Query<Int> { view in view.state.count }
                    let writes = Query<Int> { view in
                        view.state.count += 1 // refused
                        return view.state.count
                    }
                    let replaces = Query<Int> { view in
                        var mine = view.state
                        mine.count = 7
                        view.state = mine // refused
                        return mine.count
                    }
                    let tells = Query<Int> { view in
                        view.broadcast(\.changed, 1) // refused
                        return 1
                    }
                    let ends = Query<Int> { view in
                        view.destroy() // refused
                        return 1
                    }
                    let isATurn = Query<Int> { (turn: inout Turn<Counter>) in // refused
                        turn.state.count
                    }
                }
            }
            """#, by: ["-typecheck"])
    }

    @Test("W19: a step can change the state only in its commit turn")
    func stepMutatesOnlyInCommit() throws {
        try expectCompileErrors(
            """
            import Apus

            struct Counter: DurableActor {
                struct State: DurableState { var count = 0 }

                func run(_ workflow: inout Workflow<Self>) async throws {
                    let before = try await workflow.read("before") { $0.count }
                    let after = try await workflow.step("right") {
                        before + 1
                    } commit: { turn, value in
                        turn.state.count = value
                    }
                    try await workflow.turn("right, too") { turn in turn.state.count += after }

                    workflow.state.count = 1 // refused
                    try await workflow.step("writes") {
                        workflow.state.count = 1 // refused
                    }
                    try await workflow.step("reads") {
                        print(workflow.state.count) // refused
                    }
                    try await workflow.step("has a turn") {
                        try await workflow.turn("inner") { turn in turn.state.count = 1 } // refused
                    }
                    try await workflow.step("asks for a turn") { turn in // refused
                        turn.state.count = 1
                    }
                }
            }
            """, by: ["-typecheck"])
    }

    @Test("W8: a workflow or a turn cannot escape its scope")
    func workflowAndTurnCannotEscape() throws {
        // Keep this source free of type errors, which would hide the escape and ownership diagnostics.
        try expectCompileErrors(
            """
            import Apus

            func keep(_ body: @escaping () -> Void) {}

            struct Escape: DurableActor {
                struct State: DurableState { var count = 0 }

                func run(_ workflow: inout Workflow<Self>) async throws {
                    try await helper(&workflow)
                    keep { // refused
                        _ = workflow.now
                    }
                    Task { // refused
                        _ = workflow.random()
                    }
                    try await workflow.turn("turn") { turn in
                        keep { // refused
                            turn.state.count = 1
                        }
                    }
                    try await workflow.turn("right") { turn in turn.state.count = 1 }
                }

                func helper(_ workflow: inout Workflow<Self>) async throws {
                    try await workflow.loop("right") { loop in try await loop.sleep("s", for: .seconds(1)) }
                }
            }

            struct Outer: DurableActor {
                func run(_ workflow: inout Workflow<Self>) async throws {
                    _ = try await workflow.attempt("outer inside of the scope") { scope in // refused
                        try await workflow.sleep("s", for: .seconds(1))
                    }
                }
            }

            struct Copy: DurableActor {
                func run(_ workflow: inout Workflow<Self>) async throws { // refused
                    let copy = workflow
                    print(copy.now)
                }
            }
            """, by: ["-emit-sil", "-o", "/dev/null"])
    }

    @Test("Common beginner mistakes produce helpful compiler errors")
    func commonMistakesHaveHelpfulErrors() throws {
        try expectCompileErrors(
            #"""
            import Apus
            import ApusClient

            struct Card { var number = "" }
            final class Basket { var items: [String] = [] }

            struct Shop: Registry { let order = Order() }

            struct Order: DurableActor {
                struct Approval: Codable, Sendable { var approved: Bool }
                struct State: DurableState { var paid = false }
                struct Queues: Declarations {
                    let approvals = Queue<Approval>()
                    let cards = Queue<Card>() // refused: does not conform to protocol
                }
                struct Actions: Declarations {
                    let pay = Action<Int, Bool> { turn, amount in amount > 0 }
                    let fetch = Action<NoInput, Int> { turn in // refused: async
                        try await Task.sleep(for: .seconds(1))
                        return 1
                    }
                }

                func run(_ workflow: inout Workflow<Self>) async throws {
                    workflow.step("forgotten") { 1 } // refused: 'async' but is not marked with 'await'
                    try await workflow.step("card") { // refused: the result must be Codable
                        let card = Card()
                        return card
                    }
                    try await workflow.step(5) { 1 } // refused: expected argument type 'String'
                    let basket = Basket()
                    try await workflow.step("shares") {
                        basket.items.append("lamp") // refused: non-Sendable type
                    }
                    workflow.state.paid = true // refused: get-only property
                    let decision = try await workflow.next("wait", from: \.approvals)
                    try await decision.complete(true) // refused: declare it as CompletableQueue
                    _ = try await workflow.next("wait", from: \.approval) // refused: has no member 'approval'
                    try await workflow.sleep("a moment", for: 3) // refused: expected argument type 'Duration'
                    try await workflow.turn("sleeps") { turn in // refused: async
                        try await Task.sleep(for: .seconds(1))
                    }
                    let copy = workflow.input.missing // refused: has no member 'missing'
                }
            }

            struct Needy: DurableActor {
                struct State: DurableState { var name: String } // refused: does not conform to protocol
            }

            func use(_ client: Client<Shop>) async throws {
                try await client.order("o-1").pay("4") // refused: no action with this name and input type
                try await client.order("o-1").pays(4) // refused: no action with this name and input type
                try await client.orders("o-1").pay(4) // refused: has no dynamic member 'orders'
                try await client.order(12).pay(4) // refused: no exact matches in call
                try await client.order("o-1").send(true, to: \.approvals) // refused:
            }
            """#, by: ["-typecheck"])
    }

    private func expectCompileErrors(_ program: String, by mode: [String]) throws {
        let folder = try Folder()
        defer { folder.remove() }
        try folder.write(program, to: "Program.swift")
        let (_, output) = try folder.run(
            ["swiftc"] + mode + ["-swift-version", "6", "-parse-as-library", "-no-color-diagnostics"]
                + BuildProducts.compilerFlags() + ["Program.swift"])
        var refused: [Int: String] = [:]
        for match in output.matches(of: /Program.swift:(\d+):\d+: error: (.*)/) {
            if let line = Int(match.1) { refused[line, default: ""] += match.2 + "; " }
        }
        var marked: [Int: String] = [:]
        for (index, line) in program.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
            let parts = line.split(separator: "// refused", omittingEmptySubsequences: false)
            if parts.count > 1 {
                marked[index + 1] = parts[1].trimmingPrefix(":").trimmingPrefix(" ").description
            }
        }
        #expect(Set(refused.keys) == Set(marked.keys), "\(output)")
        for (line, sentence) in marked where !sentence.isEmpty {
            let said = refused[line] ?? ""
            #expect(said.contains(sentence), "line \(line): \(said)")
        }
    }
}
