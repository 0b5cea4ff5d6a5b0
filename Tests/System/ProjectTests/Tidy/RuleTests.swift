import Testing

/// Checks that each rule rejects violations and accepts similar valid text.
@Suite("The style rules detect violations")
struct RuleTests {
    private func source(_ text: String, path: String = "Sources/API/Apus/Sample.swift") -> SourceText {
        SourceText(path: path, text: text)
    }

    @Test("File length is limited")
    func fileLengthIsLimited() {
        let lines = { (count: Int) in String(repeating: "// x\n", count: count) }
        #expect(StyleRules.fileLength(source(lines(500))).isEmpty)
        #expect(StyleRules.fileLength(source(lines(501))).count == 1)
        #expect(StyleRules.fileLength(source(lines(800), path: "Tests/A/B.swift")).isEmpty)
        #expect(StyleRules.fileLength(source(lines(801), path: "Tests/A/B.swift")).count == 1)
    }

    @Test("Function length is limited")
    func functionLengthIsLimited() {
        let function = { (head: String, lines: Int) in
            head + " {\n" + String(repeating: "    work()\n", count: lines - 2) + "}\n"
        }
        for head in [
            "func f()", "    public static func f(a: Int = { 1 }()) throws -> [Int]", "init(a: Int)",
            "init?()",
            "    @discardableResult private mutating func f<T>()\n    where T: Sendable", "deinit",
            "subscript(index: Int) -> Int",
        ] {
            let extra = head.contains("\n") ? 1 : 0
            #expect(StyleRules.functionLength(source(function(head, 70 - extra))).isEmpty, "\(head)")
            #expect(StyleRules.functionLength(source(function(head, 71 - extra))).count == 1, "\(head)")
        }
        let requirement =
            "protocol P {\n    func f()\n    var x: Int { get }\n}\n" + function("struct S", 100)
        #expect(StyleRules.functionLength(source(requirement)).isEmpty)
        let braces =
            "func f() {\n    let a = \"{\" // {\n    let b = #\"\\\"{\"#\n}\n" + function("struct S", 100)
        #expect(StyleRules.functionLength(source(braces)).isEmpty)
    }

    @Test("Line length is limited")
    func lineLengthIsLimited() {
        #expect(StyleRules.lineLength(source(String(repeating: "é", count: 110) + "\n")).isEmpty)
        #expect(
            StyleRules.lineLength(source("a\n" + String(repeating: "x", count: 111) + "\n")).map(\.line) == [
                2
            ])
    }

    @Test(
        "Whitespace errors are reported",
        arguments: ["\tlet a = 1\n", "let a = 1 \n", "let a = 1", "let a = 1\r\n", "let a = 1\n\n"])
    func badWhitespaceIsReported(text: String) {
        #expect(StyleRules.whitespace(source(text)).count == 1)
        #expect(StyleRules.whitespace(source("let a = 1\n")).isEmpty)
        #expect(StyleRules.whitespace(source("all:\n\ttrue\n", path: "Makefile")).isEmpty)
    }

    @Test(
        "Forbidden names are reported",
        arguments: [
            "struct StringUtils {}", "public final class LaneManager: Sendable {", "enum Helpers {}",
            "actor Manager {}",
        ])
    func bannedNamesAreReported(text: String) {
        #expect(StyleRules.bannedNames(source(text + "\n")).count == 1)
    }

    @Test("File names are checked without false positives")
    func fileNamesAreCheckedWithoutFalsePositives() {
        #expect(StyleRules.bannedNames(source("", path: "Sources/API/Apus/StringUtils.swift")).count == 1)
        #expect(StyleRules.bannedNames(source("", path: "Sources/API/Apus/Helpers/A.swift")).count == 1)
        for text in [
            "extension FileManager {}", "let manager = FileManager.default", "// struct Utils",
            "struct Util1 {}",
        ] {
            #expect(StyleRules.bannedNames(source(text + "\n")).isEmpty, "\(text)")
        }
    }

    @Test("Markers of unfinished work are reported")
    func unfinishedWorkIsReported() {
        for text in ["// TO" + "DO: later", "// FIX" + "ME", "let a = 1 // X" + "XX", "fatalError(\"no\")"] {
            #expect(StyleRules.unfinishedWork(source(text + "\n")).count == 1, "\(text)")
            #expect(StyleRules.unfinishedWork(source(text + "\n", path: "Tests/A/B.swift")).isEmpty)
        }
        #expect(StyleRules.unfinishedWork(source("// fatalError(\"x\") is not used here\n")).isEmpty)
    }

    @Test("Escape hatches are checked")
    func escapeHatchesNeedComments() {
        for text in [
            "final class A: @unchecked Sendable {}", "nonisolated(unsafe) var a = 1", "precondition(a > 0)",
            "let b = unsafe f()", "let url = \"http://a\"; precondition(a)", "preconditionFailure(\"x\")",
        ] {
            #expect(StyleRules.escapeHatches(source("let a = 1\n\n" + text + "\n")).count == 1, "\(text)")
            #expect(
                StyleRules.escapeHatches(source("// Only one thread ever sees it.\n\n\n" + text + "\n"))
                    .isEmpty)
            #expect(StyleRules.escapeHatches(source("// Too far away.\n\n\n\n" + text + "\n")).count == 1)
            #expect(StyleRules.escapeHatches(source(text + " // Sound, because.\n")).isEmpty)
        }
        #expect(StyleRules.escapeHatches(source("let a = bytes.withUnsafeBytes { $0.count }\n")).isEmpty)
        #expect(StyleRules.escapeHatches(source("let a = \"unsafe\"\n")).isEmpty)
    }

    @Test("Forbidden words are reported")
    func forbiddenWordsAreReported() {
        #expect(StyleRules.forbiddenWords(source("// written with Copi" + "lot\n")).count == 1)
        #expect(StyleRules.forbiddenWords(source("// the pilot\n")).isEmpty)
    }

    @Test(
        "Imports that violate the layers are reported",
        arguments: [
            ("Apus", "ApusRuntime"), ("Apus", "ApusStorage"), ("ApusBase", "ApusWorkflowCore"),
            ("ApusWorkflowCore", "ApusStorage"), ("ApusStorage", "Apus"), ("ApusClient", "ApusRuntime"),
            ("ApusClient", "ApusStorage"), ("ApusGateway", "ApusClient"), ("ApusActorCore", "CApusSQLite"),
            ("ApusGateway/Session", "NIOCore"),
        ])
    func forbiddenImportsAreReported(target: String, module: String) {
        for form in ["import \(module)", "@testable import \(module)", "public import struct \(module).A"] {
            let violations = Layers.violations(in: source(form + "\n", path: "Sources/X/\(target)/A.swift"))
            #expect(violations.count == 1, "\(target): \(form)")
        }
    }

    @Test(
        "Imports of lower layers are allowed",
        arguments: [
            ("Apus", "ApusWorkflowCore"), ("Apus", "ApusBase"), ("ApusMesh", "ApusStorage"),
            ("ApusClient", "Apus"), ("ApusServer", "ApusRuntime"), ("ApusStorage", "CApusSQLite"),
            ("ApusNode", "NIOCore"),
            ("ApusWorkflowCore", "ApusBase"), ("ApusGateway", "NIOHTTP1"), ("ApusClient", "ApusTransport"),
        ])
    func lowerLayerImportsAreAllowed(target: String, module: String) {
        let text = "// import ApusRuntime\nimport \(module)\nlet a = \"import ApusRuntime\"\n"
        #expect(Layers.violations(in: source(text, path: "Sources/X/\(target)/A.swift")).isEmpty)
    }

    @Test("A target without a layer is reported")
    func targetWithoutLayerIsReported() {
        #expect(Layers.violations(in: source("", path: "Sources/X/Attic/A.swift")).count == 1)
        #expect(Layers.violations(in: source("", path: "Examples/Counter/A.swift")).isEmpty)
    }

    @Test(
        "Cores have no side effects",
        arguments: [
            "import Foundation", "import NIOCore", "import Logging", "import Dispatch",
            "import Synchronization",
            "let a = await b()", "let now = Date()", "let clock = ContinuousClock()",
            "try Task.sleep(for: d)",
            "let a = Int.random(in: 0..<5)", "let a = Bool.random()",
        ])
    func coresHaveNoSideEffects(line: String) {
        let (core, host) = ("Sources/Actors/ApusActorCore/A.swift", "Sources/Actors/ApusRuntime/A.swift")
        #expect(!Layers.violations(in: source(line + "\n", path: core)).isEmpty)
        #expect(Layers.violations(in: source(line + "\n", path: host)).isEmpty)
        #expect(Layers.violations(in: source("// \(line)\n", path: core)).isEmpty)
    }

    @Test("Cores may use the randomness they are given")
    func coresMayUseTheRandomnessTheyAreGiven() {
        let text = "let a = Int.random(in: 0..<5, using: &random)\nlet lastUpdate = Update(1)\n"
        #expect(Layers.violations(in: source(text, path: "Sources/Actors/ApusActorCore/A.swift")).isEmpty)
    }

    @Test("Literals and comments are blanked")
    func literalsAndCommentsAreBlanked() {
        let text = #"""
            let a = "x \(f("y)") + "z") w" + b // "c
            let d = """
              func { "quoted" \(e)
              """ + g /* h
            i */ + j
            let k = #"l " \"# + m
            """#
        let code = source(text).code.map { String(decoding: $0, as: UTF8.self) }
        #expect(code.map { $0.filter { $0 != " " } } == ["leta=+b", "letd=", "", "+g", "+j", "letk=+m"])
        #expect(code.map(\.utf8.count) == source(text).lines.map(\.utf8.count))
    }
}
