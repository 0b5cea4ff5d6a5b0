import ApusBase
import ApusProtocol
import ArgumentParser
import Testing

@testable import ApusCLI

@Suite("Problems and filtered histories as text")
struct ProblemTextTests {
    private static let now = Instant(seconds: 1_800_000_000)

    private static func job(with problems: [ActorProblem]?) -> ActorDocument {
        ActorDocument {
            $0.kind = "job"
            $0.key = ["nightly"]
            $0.run = RunDocument { $0.status = .completed }
            $0.problems = problems
        }
    }

    private static func entry(_ path: String, _ fill: (inout EntryDocument) -> Void) -> EntryDocument {
        EntryDocument {
            $0.path = path
            $0.kind = "step"
            $0.status = "completed"
            fill(&$0)
        }
    }

    private static let entries: [EntryDocument] = [
        entry("items/#0/charge") { $0.input = ["card": "Visa-42"] },
        entry("items/#1/charge") {
            $0.status = "retrying"
            $0.failures = [FailureDocument { $0.message = "the Ledger is closed" }]
        },
        entry("items/#1/charge/#0") {
            $0.kind = "rollback"
            $0.status = "due"
        },
        entry("mail") {
            $0.status = "timedOut"
            $0.log = [EntryDocument.LogLine { $0.message = "ledger checked" }]
        },
    ]

    @Test("No row or header of an actor with a problem looks healthy", arguments: ProblemReason.allCases)
    func problemIsShown(reason: ProblemReason) {
        let actor = Self.job(with: [ActorProblem(.failedSchedule, message: "a\nb"), ActorProblem(reason)])
        let style = Style(usesColor: true)
        let screens = [
            ActorText.list(ListDocument(actors: [actor], more: false), now: Self.now, style),
            ActorText.detailLines(actor, now: Self.now, style),
            RunText(actor: actor, history: HistoryDocument()).lines(now: Self.now, style),
        ]
        for lines in screens {
            #expect(lines[1].contains("Failed schedule: a b"))
            #expect(lines.contains { $0.contains(reason.title) })
            #expect(!lines.joined().contains(style(.green, "completed")))
        }
    }

    @Test("A problem is followed by its remedies")
    func remediesAreShown() {
        var problem = ActorProblem(.failedSchedule)
        problem.remedies = [Remedy("Run it", arguments: ["schedules", "run", "job/a b"])]
        let lines = ActorText.detailLines(Self.job(with: [problem]), now: Self.now, .plain)
        #expect(
            Array(lines[1...3]) == [
                "  problem     Failed schedule", "              Run it:",
                "                apus schedules run 'job/a b'",
            ])
    }

    @Test("A history is filtered by text and status")
    func historyIsFiltered() throws {
        func paths(_ text: String?, _ statuses: [String] = []) throws -> [String] {
            try Self.entries.filter(HistoryFilter(text: text, statuses: statuses).matches).map(\.path)
        }
        #expect(try paths("LEDGER") == ["items/#1/charge", "mail"])
        #expect(try paths("visa-42") == ["items/#0/charge"])
        #expect(try paths(nil, ["Ready, timedout"]) == ["items/#1/charge/#0", "mail"])
        #expect(try paths("ledger", ["retrying", "completed"]) == ["items/#1/charge"])
        #expect(throws: ValidationError.self) { try paths(nil, ["broken"]) }
        #expect(throws: ValidationError.self) { try paths("") }
    }

    @Test("A filtered history keeps the enclosing scopes, and counts the matches")
    func filteredHistoryIsPrinted() throws {
        var text = RunText(actor: Self.job(with: nil), history: HistoryDocument { $0.entries = Self.entries })
        text.filter = try HistoryFilter(text: nil, statuses: ["retrying"])
        let lines = text.lines(now: Self.now, .plain)
        #expect(lines.contains("    #1"))
        #expect(!lines.contains { $0.contains("#0") || $0.contains("mail") })
        #expect(lines.last == "  matching operations: 1 of 4")
    }

    @Test("An unknown subcommand is reported instead of its options")
    func unknownSubcommandIsNamed() {
        func problem(_ line: String) -> String? {
            UnknownSubcommand.problem(
                in: line.split(separator: " ").map(String.init), of: OperatorCommand.self)
        }
        #expect(
            problem("cluster status --node a:1")?.hasPrefix(#"`apus cluster` has no subcommand "status""#)
                == true)
        #expect(problem("runs verify")?.hasSuffix(#"did you mean "apus verify"?"#) == true)
        #expect(problem("runs recovr order/a")?.hasSuffix(#"did you mean "recover"?"#) == true)
        for line in [
            "runs show order/a", "runs list order", "help runs", "runs --help", "schedules order", "",
        ] {
            #expect(problem(line) == nil)
        }
    }
}
