import Apus
import ApusBase
import ApusProtocol
import Foundation
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("The table of what prevents expiry")
struct ExpiryTableTests {
    private struct Scenario {
        var path: String = "locker/a"
        /// How long the blocker lasts at least.
        var duration: Duration = .days(10)
        let begin: (SteppedNode, String) throws -> Void
        /// Ends a blocker that does not end automatically within 30 days.
        var end: (SteppedNode, String) throws -> Void = { _, _ in }
    }

    /// Returns the first column of the table of reasons in the manual.
    static func documentedReasons() throws -> [String] {
        let page = URL(filePath: #filePath).appending(path: "../../../../../docs/operating/retention.md")
        let lines = try String(contentsOf: page.standardized, encoding: .utf8).split(separator: "\n")
        let table = lines.drop { !$0.hasPrefix("| Reason |") }.prefix { $0.hasPrefix("|") }
        return table.dropFirst(2).map { String($0.split(separator: "`")[1]) }
    }

    private static func command(_ command: Steering.Command) -> (SteppedNode, String) throws -> Void {
        { try $0.command(command, on: $1) }
    }

    private static func call(_ name: String, _ input: String) -> (SteppedNode, String) throws -> Void {
        { try $0.call(name, input, on: $1) }
    }

    private static func send(_ body: String, to queue: String) -> (SteppedNode, String) throws -> Void {
        { try $0.send(body, to: queue, of: $1) }
    }

    private static func failWithBacklog(_ node: SteppedNode, _ path: String) throws {
        try node.send("1", to: "extras", of: path)
        try node.send("-1", to: "jobs", of: path)
    }

    private static func sendToEndedRun(_ node: SteppedNode, _ path: String) throws {
        try node.perform(.create(input: nil), on: "locker/ended")
        try node.call("forward", "1", on: path)
    }

    private static func upload(_ node: SteppedNode, _ path: String) throws {
        var part = BlobWrite(id: Blob.randomID(), name: nil, contentType: nil, from: .client)
        part.advance(to: [UInt8](repeating: 1, count: 256 << 10))
        try node.perform(.blob(.write(part)), on: path)
    }

    private static func connect(_ node: SteppedNode, _ path: String) throws {
        let input = Payload(#"{"number":0}"#)
        var request = ActorRequest(
            target: try #require(ActorAddress(path: path)),
            operation: .connection(ConnectionRequest(.connect, input)))
        request.context = RequestContext(connection: ConnectionID(rawValue: 1))
        request.stream = ReplyChannel(StreamStart(credit: 1 << 30, position: nil)) { _ in }
        node.host.submit(request) { _ in }
    }

    private static func disconnect(_ node: SteppedNode, _ path: String) {
        node.forgetRequests()
        node.restart()
    }

    private static func scenarios(for reason: String) -> [Scenario] {
        let purge = command(.purge(queue: "extras"))
        return switch reason {
        case "parked": [Scenario(begin: command(.park(reason: "")), end: command(.release))]
        case "run":
            [
                Scenario(begin: command(.pause(reason: "")), end: command(.resume)),
                Scenario(path: "locker/condition", begin: call("note", "1"), end: call("open", "null")),
                Scenario(path: "locker/nested", begin: send("1", to: "jobs"), end: send("1", to: "extras")),
            ]
        case "kept": [Scenario(begin: command(.keep), end: command(.unkeep))]
        case "messages":
            [
                Scenario(begin: send("1", to: "extras"), end: purge),
                Scenario(path: "locker/loop", begin: failWithBacklog, end: purge),
            ]
        case "deadLetters": [Scenario(duration: .days(30), begin: send("-1", to: "jobs"))]
        case "schedule": [Scenario(begin: call("remind", "500"))]
        case "undelivered": [Scenario(begin: sendToEndedRun, end: command(.discardUndelivered))]
        case "owedRollback":
            [
                Scenario(path: "locker/owing", begin: command(.cancel(rollback: true))) { node, path in
                    try node.perform(
                        .steer(Steering(.resolveRollback(nil), options: [], reason: "paid")), on: path)
                }
            ]
        case "upload": [Scenario(duration: .minutes(59), begin: upload)]
        case "approval": [Scenario(begin: call("needApproval", "true"), end: call("needApproval", "false"))]
        case "connection": [Scenario(begin: connect, end: disconnect)]
        case "request": [Scenario(begin: { try $0.submit(.awaitRun, to: $1) }, end: disconnect)]
        case "timer": [Scenario(begin: call("publish", "null"))]
        case "policy":
            [Scenario(path: "failures/loop", begin: call("note", "1"), end: send("-1", to: "jobs"))]
        default: []
        }
    }

    @Test(
        "A211: each documented reason keeps an actor, appears in its description, and can end",
        arguments: try documentedReasons(), [false, true])
    func reasonPreventsExpiry(reason: String, staysAwake: Bool) throws {
        let scenarios: [Scenario] = Self.scenarios(for: reason)
        #expect(!scenarios.isEmpty)
        for scenario in scenarios {
            let node: SteppedNode = try .lockers(staysAwake: staysAwake)
            try node.perform(.create(input: nil), on: scenario.path)
            try scenario.begin(node, scenario.path)
            for duration in [.zero, scenario.duration] {
                try node.run(for: duration)
                let description: Payload = try node.describe(scenario.path)
                #expect(description["expiryPreventedBy"]?.string == reason, "\(scenario.path)")
                #expect(description["expiresAt"] == nil)
            }
            try scenario.end(node, scenario.path)
            try node.run(for: .days(31))
            #expect(try !node.exists(scenario.path), "\(scenario.path)")
        }
    }

    @Test("The table lists every reason, and the predicate asks every part")
    func tableAndPartsAreComplete() throws {
        #expect(
            try Self.documentedReasons().sorted() == ExpiryBlocker.Reason.allCases.map(\.rawValue).sorted())
        var visited: Set<String> = ["\(ConnectionPart.self)"]
        try FakeHost(Workshops()).parts.visit { visited.insert("\(type(of: $0))") }
        #expect(Set(ActorParts.types.map { "\($0)" }) == visited)
    }
}
