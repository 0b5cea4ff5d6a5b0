import ApusProtocol
import Foundation
import Testing

@testable import ApusCLI

/// Tests the text that is rendered from a node's JSON responses.
@Suite("Runs as text")
struct RunTextTests {
    private static let now = instant("2026-11-23T03:45:00.000Z")

    private static func instant(_ text: String) -> Instant {
        (try? JSONDecoder().decode(Instant.self, from: Data("\"\(text)\"".utf8))) ?? Instant(seconds: 0)
    }

    private static func runText(run: String, entries: String = "", queues: String = "") throws -> RunText {
        let actor = """
            {"kind":"order","key":["o-1","a b"],"createdAt":"2026-11-23T03:43:25.717Z","awake":true,
            "state":{"status":"pending"},"run":{\(run)},"queues":{\(queues)}}
            """
        let history = "{\"kind\":\"order\",\"key\":[\"o-1\",\"a b\"],\"entries\":[\(entries)]}"
        return RunText(
            actor: try JSONDecoder().decode(ActorDocument.self, from: Data(actor.utf8)),
            history: try JSONDecoder().decode(HistoryDocument.self, from: Data(history.utf8)))
    }

    private static let waitingRun = """
        "status":"waiting","since":"2026-11-23T03:43:26.424Z","startedAt":"2026-11-23T03:43:25.717Z",
        "waitingFor":"a message in \\"approval\\"","explanation":"The run waits for a message."
        """
    private static let retriedStep = """
        {"sequence":1,"path":"validate-order","kind":"step","at":"2026-11-23T03:43:26.417Z",
        "startedAt":"2026-11-23T03:43:25.717Z","attempts":3,"status":"completed","value":null,
        "failures":[{"type":"Refused","message":"answered 500","endedAt":"2026-11-23T03:43:25.817Z"},
        {"type":"Refused","message":"answered 500","endedAt":"2026-11-23T03:43:26.117Z"}]}
        """

    @Test("A cancelled run shows its failed rollback in its details and in a list")
    func cancelledRunShowsFailedRollback() throws {
        let text = try Self.runText(
            run: """
                "status":"cancelled","since":"2026-11-23T03:43:26.424Z","reason":"a rollback has failed",
                "startedAt":"2026-11-23T03:43:25.717Z","explanation":"Use `recover`.",
                "failure":{"type":"Cancellation","message":"by an operator"}
                """)
        #expect(text.lines(now: Self.now, .plain).contains("  details     Use `recover`."))
        let rows = ActorText.list(ListDocument(actors: [text.actor], more: false), now: Self.now, .plain)
        #expect(rows.last?.contains("a rollback has failed") == true)
    }

    @Test("A waiting run shows its wait and history")
    func aWaitingRunShowsItsWaitAndHistory() throws {
        let runText = try Self.runText(
            run: Self.waitingRun, entries: Self.retriedStep, queues: #""approval":2"#)
        #expect(
            runText.lines(now: Self.now, .plain) == [
                "order/o-1/a%20b  waiting for 1m 34s",
                "  details     The run waits for a message.",
                "  started     2026-11-23 03:43:25 UTC",
                "  in memory   yes",
                "  queues      approval (2)",
                "",
                "  OPERATION       KIND  STATUS       TOOK  TRIES  AT            RESULT",
                "  validate-order  step  completed  700 ms      3  03:43:26.417",
                "    2 times Refused: answered 500",
            ])
    }

    @Test("A remote step shows the task, worker and traceback of its attempts")
    func remoteStepShowsItsAttempts() throws {
        let entry = #"""
            {"sequence":1,"path":"encode","kind":"step","at":"2026-11-23T03:43:26.417Z","status":"running",
            "task":"t","worker":"b",
            "failures":[{"type":"E","message":"no","task":"t","worker":"a","traceback":"one\n two\n"}]}
            """#
        let lines = try Self.runText(run: Self.waitingRun, entries: entry).lines(now: Self.now, .plain)
        #expect(
            lines.suffix(4) == [
                "    task t, worker b", "    task t, worker a: E: no", "      one", "       two",
            ])
    }

    @Test("A failed attempt shows its error's description")
    func attemptShowsDescription() throws {
        let entry: String = """
            {"sequence":1,"path":"pay","kind":"step","at":"2026-11-23T03:43:26.417Z","status":"running",
            "failures":[{"type":"E","message":"no","description":"It expired."}]}
            """
        let lines = try Self.runText(run: Self.waitingRun, entries: entry).lines(now: Self.now, .plain)
        #expect(lines.last == "    E: no: It expired.")
    }

    @Test("W60: sends and calls show their target actors") func sendsShowTargets() throws {
        let runText = try Self.runText(
            run: Self.waitingRun,
            entries: """
                {"sequence":1,"path":"tell","kind":"send","at":"2026-11-23T03:43:26.417Z",
                "status":"completed","to":"order/b"},
                {"sequence":2,"path":"count","kind":"call","at":"2026-11-23T03:43:26.500Z",
                "status":"completed","to":"counter/a","value":7},
                {"sequence":3,"path":"wait","kind":"call","at":"2026-11-23T03:43:26.500Z",
                "status":"waiting","to":"counter/a"}
                """)
        let lines = runText.lines(now: Self.now, .plain).suffix(3)
        #expect(
            lines.map { $0.split(separator: " ").joined(separator: " ") } == [
                "tell send completed 03:43:26.417 to order/b",
                "count call completed 03:43:26.500 counter/a 7",
                "wait call waiting 03:43:26.500 counter/a",
            ])
    }

    @Test("An interrupted step shows its idempotency key")
    func anInterruptedStepShowsItsIdempotencyKey() throws {
        let runText = try Self.runText(
            run: Self.waitingRun,
            entries: """
                {"sequence":1,"path":"charge","kind":"step","at":"2026-11-23T03:43:26.417Z",
                "attempts":1,"status":"cancelled","outcome":"unknown","idempotencyKey":"k-7"}
                """)
        #expect(
            runText.lines(now: Self.now, .plain).contains { $0.hasSuffix("unknown, idempotency key k-7") })
    }

    @Test("Joins and races show branch results")
    func joinsAndRacesShowBranchResults() throws {
        let runText = try Self.runText(
            run: Self.waitingRun,
            entries: """
                {"sequence":1,"path":"all","kind":"join","at":"2026-11-23T03:43:26.417Z","status":"failed",
                "branches":[{"name":"a","status":"completed","value":1},
                {"name":"b","status":"failed","failure":{"type":"Oops","message":"no"}}]},
                {"sequence":2,"path":"first","kind":"race","at":"2026-11-23T03:43:26.500Z",
                "status":"completed","branches":[{"name":"bid","status":"completed","value":{"amount":7}},
                {"name":"expire","status":"cancelled"}]}
                """)
        let lines = runText.lines(now: Self.now, .plain).suffix(3)
        #expect(
            lines.map { $0.split(separator: " ").joined(separator: " ") } == [
                "all join failed 03:43:26.417 a, b", "b: Oops: no",
                #"first race completed 03:43:26.500 bid {"amount":7}"#,
            ])
    }

    @Test("Operations are nested by scope")
    func operationsAreNestedByScope() throws {
        let runText = try Self.runText(
            run: Self.waitingRun,
            entries: """
                {"sequence":1,"path":"tasks","kind":"loop","at":"2026-11-23T03:43:26.417Z","status":"running",
                "iteration":7},
                {"sequence":2,"path":"tasks/#6/take","kind":"next","at":"2026-11-23T03:43:26.500Z",
                "status":"completed","messages":[{"id":9,"queue":"tasks","body":{"url":"/x"}}]},
                {"sequence":4,"path":"tasks/#7/take","kind":"next","at":"2026-11-23T03:43:27.500Z",
                "status":"waiting"},
                {"sequence":3,"path":"tasks/#6/work","kind":"turn","at":"2026-11-23T03:43:26.600Z",
                "status":"completed","value":41}
                """)
        #expect(
            runText.lines(now: Self.now, .plain).suffix(7) == [
                "  OPERATION  KIND  STATUS     TOOK  TRIES  AT            RESULT",
                "  tasks      loop  running                 03:43:26.417  iteration 7",
                "    #6",
                #"      take   next  completed               03:43:26.500  tasks {"url":"/x"} (ID 9)"#,
                "      work   turn  completed               03:43:26.600  41",
                "    #7",
                "      take   next  waiting                 03:43:27.500",
            ])
    }

    @Test("Text cannot change the writing direction of a line")
    func directionOverridesAreReplaced() {
        #expect(Phrases.oneLine("a\u{202E}b\u{2066}c") == "a b c")
    }

    static let statusCases: [(String, String, String)] = [
        (
            #""status":"stalled","since":"2026-11-23T03:44:59.500Z","explanation":"It has\nno \"a\".""#,
            "",
            #"  details     It has no "a"."#
        ),
        (
            #""status":"failed","since":"2026-11-23T03:43:29.717Z","failure":{"type":"Oops","message":"no"}"#,
            "",
            "  failed with Oops: no"
        ),
        (
            #""status":"quarantined","since":"2026-11-23T03:44:59.500Z","reason":"turn \"add\": overflow","#
                + #""strikes":[{"at":"2026-11-23T03:44:58.500Z","reason":"the code of run: overflow"}]"#,
            "",
            "  fault       2026-11-23 03:44:58 UTC: the code of run: overflow"
        ),
        (
            #""status":"running","since":"2026-11-23T03:44:59.500Z","#
                + #""steering":[{"at":"2026-11-23T03:44:58.500Z","command":"recover","by":"ada","#
                + #""outcome":"the run's code goes over its history again"}]"#,
            "",
            "  command     2026-11-23 03:44:58 UTC by ada: the run's code goes over its history again"
        ),
        (
            #""status":"completed","since":"2026-11-23T03:43:29.717Z""#, "",
            "  ended       2026-11-23 03:43:29 UTC, after 4.0 s"
        ),
    ]

    @Test("Each status is explained", arguments: statusCases)
    func eachStatusIsExplained(_ run: String, _ entries: String, _ line: String) throws {
        let runText = try Self.runText(
            run: run + #","startedAt":"2026-11-23T03:43:25.717Z""#, entries: entries)
        let lines = runText.lines(now: Self.now, .plain)
        #expect(lines.contains(line), "\(lines)")
    }

    @Test("A watched run prints one line per change")
    func aWatchedRunPrintsOneLinePerChange() throws {
        var changes = RunChanges()
        let first = try Self.runText(run: Self.waitingRun, entries: Self.retriedStep)
        #expect(
            changes.take(first, now: Self.now, .plain) == [
                "03:43:26.417  validate-order  step completed in 700 ms, 3 attempts"
                    + "  2 times Refused: answered 500",
                #"03:43:26.424  run waiting, waiting for a message in "approval""#,
            ])
        #expect(changes.take(first, now: Self.now, .plain) == [])
        let ended =
            #""status":"completed","since":"2026-11-23T03:44:25.717Z","startedAt":"2026-11-23T03:43:25.717Z""#
        let last = try Self.runText(run: ended, entries: Self.retriedStep)
        #expect(changes.take(last, now: Self.now, .plain) == ["03:44:25.717  run completed after 1m 00s"])
    }

    @Test("A watched run shows the end of its sleep")
    func watchedRunShowsEndOfSleep() throws {
        let text = try Self.runText(
            run: """
                "status":"sleeping","since":"2026-11-23T03:43:26.424Z","waitingFor":"a timer",
                "startedAt":"2026-11-23T03:43:25.717Z"
                """,
            entries: """
                {"sequence":1,"path":"nap","kind":"sleep","at":"2026-11-23T03:43:26.424Z","status":"sleeping",
                "until":"2026-11-25T07:45:00.000Z"}
                """)
        var changes = RunChanges()
        let line: String = try #require(changes.take(text, now: Self.now, .plain).last)
        #expect(line.hasSuffix("waiting for a timer, until 2026-11-25 07:45:00 UTC (in 2d 04h)"))
    }

    @Test("Stored text cannot move the cursor")
    func storedTextCannotMoveTheCursor() throws {
        let entry =
            #"{"sequence":1,"path":"a\u001b[2J","kind":"turn","at":"2026-11-23T03:43:26.417Z","#
            + #""status":"completed","value":"x\u001b[2J\u009b"}"#
        let text = try Self.runText(run: Self.waitingRun, entries: entry).lines(now: Self.now, .plain)
            .joined()
        #expect(!text.unicodeScalars.contains { $0.properties.generalCategory == .control })
        #expect(text.contains(#""x\u001b[2J\u009b""#))
    }

    @Test("Colours appear only when asked")
    func coloursAppearOnlyWhenAsked() throws {
        let runText = try Self.runText(run: Self.waitingRun, entries: Self.retriedStep)
        #expect(!runText.lines(now: Self.now, .plain).joined().contains("\u{1B}"))
        let coloured = runText.lines(now: Self.now, Style(usesColor: true)).joined()
        #expect(coloured.contains("\u{1B}[32mcompleted\u{1B}[0m"))
    }
}
