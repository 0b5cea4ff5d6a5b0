import ApusBase
import ApusProtocol
import ArgumentParser
import Testing

@testable import ApusCLI

@Suite("Rollback states and owed rollbacks as text")
struct RollbackTextTests {
    private static let now: Instant = Instant(seconds: 1_800_000_000)

    private func entry(
        _ path: String, _ kind: String, _ status: String, _ state: String? = nil
    ) -> EntryDocument {
        EntryDocument {
            $0.path = path
            $0.kind = kind
            $0.status = status
            $0.rollbackState = state
        }
    }

    private func problem(_ reason: ProblemReason, _ commands: String...) -> ActorProblem {
        var problem = ActorProblem(reason)
        problem.remedies = commands.map { Remedy("Do this", arguments: ["runs", $0, "order/a"]) }
        return problem
    }

    /// Returns the output of `runs show`, with single spaces between the words.
    private func lines(_ entries: [EntryDocument] = [], problems: [ActorProblem]? = nil) -> [String] {
        let actor = ActorDocument {
            $0.run = RunDocument { $0.status = .failed }
            $0.problems = problems
        }
        let text = RunText(actor: actor, history: HistoryDocument { $0.entries = entries })
        return text.lines(now: Self.now, .plain).map { $0.split(separator: " ").joined(separator: " ") }
    }

    @Test("A cancellation names its sender, and is neither a failure nor by hand")
    func cancellationNamesItsSender() {
        var run = RunDocument { $0.status = .cancelled }
        run.failure = FailureDocument {
            $0.type = RollbackCommand.cancel.rawValue
            $0.message = "cancelled by order/a"
        }
        let text = RunText(actor: ActorDocument { $0.run = run }, history: HistoryDocument())
        let output: String = text.lines(now: Self.now, .plain).joined(separator: "\n")
        #expect(output.contains("cancelled by order/a"))
        #expect(!output.contains("by hand") && !output.contains("failed"))
    }

    @Test(
        "Work with a deadline shows its outcome in words",
        arguments: [
            ["timer", #"{"stopped":{"_0":null}}"#, "deadline passed"],
            ["work", #"{"finished":{"_0":7}}"#, "finished 7"],
            ["work", #"{"failed":{"_0":{"message":"declined"}}}"#, "failed: declined"],
            ["work", "7", "work 7"],
        ])
    func deadlineShowsItsOutcome(example: [String]) throws {
        let value = try JSONValue(Array(example[1].utf8))
        var race: EntryDocument = entry("booking", "race", "completed")
        race.branches = ["work", "timer"].map { (name: String) -> EntryDocument.Branch in
            var branch = EntryDocument.Branch()
            branch.name = name
            branch.status = name == example[0] ? "completed" : "cancelled"
            branch.value = name == example[0] ? value : nil
            return branch
        }
        #expect(RunText.result(race, Self.now) == example[2])
    }

    @Test("The header and the row of an operation name its state", arguments: RollbackState.allCases)
    func stateIsNamed(state: RollbackState) {
        let lines: [String] = lines([
            entry("charge", "step", "completed"), entry("charge/#0", "rollback", "due", state.rawValue),
        ])
        #expect(!lines.contains { $0.hasPrefix("rollback") })
        guard let title = state.title else {
            #expect(!lines.contains { $0.hasPrefix("effects") })
            return
        }
        #expect(lines.contains("effects \(title): \"charge\""))
        #expect(lines.contains { $0.hasPrefix("charge step completed, ") && $0.contains(title) })
    }

    @Test(
        "The header names the work that a command has discarded without a rollback",
        arguments: [
            ("rewind", #"; these operations are not rolled back: "a; b", "c" and 2 more; reason: x"#, 1),
            ("restart", #"; these operations are not rolled back: "a; b", "c" and 2 more"#, 1),
            ("rewind", #"; these operations are rolled back first: "a""#, 0),
            ("restart", #"; reason: x; these operations are not rolled back: "a""#, 0),
            ("cancel", #"; these operations are not rolled back: "a""#, 0),
        ])
    func discardedWorkIsNamed(command: String, clauses: String, count: Int) {
        let record = CommandDocument {
            $0.at = Self.now
            $0.command = command
            $0.outcome = "the run has changed" + clauses
        }
        let actor = ActorDocument { $0.run = RunDocument { $0.steering = [record] } }
        let lines: [String] = RunText(actor: actor, history: HistoryDocument()).lines(now: Self.now, .plain)
        let earlier: [String] = lines.filter { $0.contains("the \(command) at ") }
        #expect(earlier.count == count)
        #expect(earlier.allSatisfy { $0.hasSuffix(#"are not rolled back: "a; b", "c" and 2 more"#) })
    }

    @Test("The state is unknown if the node reports none, and a rollback's call has a name")
    func earlierNodeReportsNoState() {
        let lines: [String] = lines([
            entry("ship", "call", "completed"), entry("ship/#0", "rollback", "completed"),
            entry("ship/#0/#0", "call", "completed"),
        ])
        #expect(lines.contains(#"effects rollback unknown: "ship""#))
        #expect(!lines.joined().contains("#0"))
    }

    @Test("A rejected refund is one problem, unless the run's error needs another command")
    func rejectedRefundIsOneProblem() {
        func titles(_ problems: ActorProblem...) -> [String] {
            lines(problems: problems).filter { $0.hasPrefix("problem") }
        }
        let owed: ActorProblem = problem(.owedRollback, "recover")
        #expect(titles(owed, problem(.rollingBack, "retry")) == ["problem Owed rollback"])
        #expect(titles(problem(.failed, "recover"), owed) == ["problem Owed rollback"])
        #expect(titles(problem(.failed, "recover"), problem(.owedRollback, "resolve")).count == 2)
        #expect(titles(problem(.rollingBack, "retry")) == ["problem Rolling back"])
    }

    @Test("A group of runs stays listed unless all of them owe a rollback", arguments: [1, 2])
    func groupIsRemovedOnlyIfAllOwe(count: Int) {
        func report(rollingBack: Int) -> ProblemsDocument {
            ProblemsDocument { report in
                for (reason, count) in [("owedRollback", 1), ("rollingBack", rollingBack)] {
                    var problem = ProblemsDocument.Problem()
                    problem.reason = reason
                    problem.count = count
                    report.problems.append(problem)
                }
            }
        }
        let left = RepeatedProblems.removed(from: report(rollingBack: count), owing: report(rollingBack: 1))
        #expect(left.count == count)
    }

    @Test("`runs show` does not advise itself")
    func showDoesNotAdviseItself() {
        let text: String = lines(problems: [problem(.failed, "show", "restart")]).joined(separator: "\n")
        #expect(!text.contains("apus runs show") && text.contains("apus runs restart"))
    }

    @Test("`runs stuck` shows a run's error instead of general advice")
    func stuckRunShowsError() {
        let run = RunDocument {
            $0.step = "ship"
            $0.explanation = "Use `recover`."
            $0.error = FailureDocument {
                $0.type = "Rejected"
                $0.message = "no such street"
            }
        }
        #expect(ProblemTable.cause(of: run) == #"at "ship": Rejected: no such street"#)
    }

    @Test(
        "Every command that takes a filter accepts --preview and --yes",
        arguments: [
            "runs recover", "runs retry", "runs pause", "runs resume", "runs cancel", "runs restart",
            "actors park", "actors release", "actors keep", "actors unkeep", "queues resend",
            "queues discard",
            "schedules pause --name n", "schedules resume --name n", "schedules run --name n",
        ])
    func bulkCommandAcceptsBothFlags(command: String) throws {
        let words: [String] = "\(command) --kind order --preview --yes".split(separator: " ").map(String.init)
        _ = try OperatorCommand.parseAsRoot(words)
    }
}
