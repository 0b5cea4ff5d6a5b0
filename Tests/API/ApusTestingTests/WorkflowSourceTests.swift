import ApusTesting
import Testing

@Suite("Values that steps capture") struct WorkflowSourceTests {
    private static let tally: String = """
        final class Tally: @unchecked Sendable {
            var total = 0
            var names: [String] = []
            var saved: Int { get { load() } set { store(newValue) } }
            func add(_ amount: Int) { lock.withLock { self.total += amount } }
        }
        """
    private static let unstableValues: [String] = [
        "UUID()", "UUID().uuidString", #""order-\(UUID())""#, "Date()", "Date.now", "Int.random(in: 1...9)",
        "hosts.randomElement()", "Order(id: UUID())", "given ?? UUID()", "\nDate(timeIntervalSinceNow: 5)",
    ]
    private static let stableValues: [String] = [
        "w.uuid()", "w.random(in: 1...9)", #"try await w.step("id") { UUID() }"#, "{ UUID() }", #""UUID()""#,
        "1 // UUID()", "/* /* */ UUID() */ 1", ##"#"\(UUID())"#"##, "UUID(uuidString: text)",
        "Int.random(in: 1...9, using: &seeded)", "Date(timeIntervalSince1970: 0)", "1, other = UUID()",
    ]
    private static let captures: [String] = [
        #"try await w.step("a") { send(id) }"#, #"try await w.step("a") { [id] _ in send("\(id)") }"#,
        #"try await w.step("a") { send() } rollback: { undo(key: id) }"#,
        #"try await w.step("a", on: task, input: id)"#, #"let key = [id]; try await w.step("a", { key })"#,
        #"try await w.forEach("a", over: all) { b, item in try await b.step("b") { send(item, id) } }"#,
    ]
    private static let otherUses: [String] = [
        "print(id)", #"try await w.step("a") { send(id: order.id) }"#,
        #"try await w.step("a") { let id = UUID(); send(id) } commit: { turn, id in keep(id) }"#,
        #"for id in all { try await w.step("a") { send(id) } }"#,
        #"if case let .paid(key: id) = event { try await w.step("a") { send(id) } }"#,
        #"try await w.step("a", timeout: id) { send() }"#, #"if try await w.step("a", ask) { print(id) }"#,
    ]

    private func findings(in body: String) -> [String] {
        let source = "func run(_ w: inout Workflow<Self>) async throws {\n\(body)\n}"
        return WorkflowSource.unrecordedCaptures(inFiles: [
            "A": Array(source.utf8), "B": Array(Self.tally.utf8),
        ])
    }

    @Test("A constant is reported exactly if it is unstable and a step uses it")
    func unstableCapturesAreReported() {
        for value in Self.unstableValues + Self.stableValues {
            for use in Self.captures + Self.otherUses {
                let isMistake = Self.unstableValues.contains(value) && Self.captures.contains(use)
                #expect(
                    findings(in: "let id = \(value)\n\(use)").count == (isMistake ? 1 : 0), "\(value); \(use)"
                )
            }
        }
    }

    @Test(
        "A step's change of a local object is reported if later code reads it",
        arguments: [
            ("box.total += 1", "send(box.total)", true), ("box.add(1)", "send(box.total)", true),
            ("box.names.append(name)", "send(box.names.count)", true), ("box.add(1)", "box.add(2)", false),
            ("box.total = 1", "send(box.names)", false), ("box.saved = 1", "send(box.saved)", false),
            ("box.total = 1", "box.total = 2; send(box.total)", false),
            ("box.total == 1", "box.total", false),
        ])
    func lostChangesAreReported(first: String, second: String, isMistake: Bool) {
        let steps = "try await w.step(a) { \(first) }\ntry await w.step(b) { \(second) }"
        #expect(
            findings(in: "let box = Tally()\n" + steps).map { $0.prefix(4) } == (isMistake ? ["A:4:"] : []))
        #expect(findings(in: "let box = injected\n" + steps) == [])
    }

    @Test("A constant ends with its block or its case")
    func scopesEnd() {
        #expect(findings(in: "do { let id = UUID() }\n\(Self.captures[0])") == [])
        #expect(findings(in: "switch a {\ncase 1: let id = UUID()\ndefault: \(Self.captures[0]) }") == [])
    }

    @Test("Incomplete source has no findings")
    func incompleteSourceIsTolerated() {
        let source = Self.captures.joined(separator: "\n")
        for length in 0..<source.count { #expect(findings(in: String(source.prefix(length))) == []) }
        #expect(findings(in: String(repeating: "{", count: 10_000)) == [])
    }

    @Test("The examples have no findings, and a missing folder is an error")
    func foldersAreRead() throws {
        #expect(try WorkflowSource.unrecordedCaptures(inFolder: "Examples/HelpDesk") == [])
        #expect(throws: (any Error).self) { try WorkflowSource.unrecordedCaptures(inFolder: "Missing") }
    }
}
