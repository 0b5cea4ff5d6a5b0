import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Changing the code of active runs")
struct VersionTests {
    /// The first release of the workflow.
    static let originalScript: LabActor.Script = { workflow, log in
        try await workflow.step("first") { log.record("first") }
        try await workflow.step("second") { log.record("second") }
        _ = try await workflow.next("wait", from: \.jobs)
        try await workflow.step("last") { log.record("last") }
    }

    /// A release that adds two versioned steps: before the second step, and after the wait.
    static let scriptWithAddedSteps: LabActor.Script = { workflow, log in
        try await workflow.step("first") { log.record("first") }
        if try await workflow.version("checks", latest: 2) > 1 {
            try await workflow.step("check") { log.record("check") }
        }
        try await workflow.step("second") { log.record("second") }
        _ = try await workflow.next("wait", from: \.jobs)
        if try await workflow.version("end", latest: 3) == 3 {
            try await workflow.step("report") { log.record("report") }
        }
        try await workflow.step("last") { log.record("last") }
    }

    /// A release that removes the second step.
    static let scriptWithRemovedStep: LabActor.Script = { workflow, log in
        try await workflow.step("first") { log.record("first") }
        try await workflow.removed("second", was: .step)
        _ = try await workflow.next("wait", from: \.jobs)
        try await workflow.step("last") { log.record("last") }
    }

    private func effects(
        of new: @escaping LabActor.Script, after old: @escaping LabActor.Script
    ) async throws
        -> [String]
    {
        try await WorkflowHarness { Lab($0, old) }.run { node in
            try await node.create("lab", "a", input: #"{"start":0}"#)
            _ = try await node.settle("lab", "a")
            try node.deploy(Lab(node.effects, new))
            _ = try await node.settle("lab", "a")
            try await node.send("lab", "a", "jobs", "\"go\"")
            let end = try await node.settle("lab", "a")
            return [end.status] + node.effects.distinctNames
        }.observation
    }

    @Test("W70: a run skips new versioned steps behind its position, and runs those ahead of it")
    func skipsVersionedStepsAlreadyPassed() async throws {
        #expect(
            try await effects(of: Self.scriptWithAddedSteps, after: Self.originalScript) == [
                "completed", "first", "second", "report", "last",
            ])
        let fresh = try await effects(of: Self.scriptWithAddedSteps, after: Self.scriptWithAddedSteps)
        #expect(fresh == ["completed", "first", "check", "second", "report", "last"])
    }

    @Test("W70: a finished scope skips all new versioned steps inside it")
    func finishedScopeSkipsVersionedSteps() async throws {
        let script = { @Sendable (isNew: Bool) -> LabActor.Script in
            { workflow, log in
                _ = try await workflow.attempt("part") { part in
                    try await part.step("inner") { log.record("inner") }
                    if isNew, try await part.version("checks", latest: 2) > 1 {
                        try await part.step("check") { log.record("check") }
                    }
                }
                try await workflow.step("outer") { log.record("outer") }
                _ = try await workflow.next("wait", from: \.jobs)
            }
        }
        #expect(try await effects(of: script(true), after: script(false)) == ["completed", "inner", "outer"])
        let fresh = try await effects(of: script(true), after: script(true))
        #expect(fresh == ["completed", "inner", "check", "outer"])
    }

    @Test("W30: removing a timeout from the code also removes it from an open wait")
    func removedTimeoutNoLongerApplies() async throws {
        let script = { @Sendable (limit: Duration?) -> LabActor.Script in
            { workflow, log in
                let first: String?
                if let limit {
                    first = try await workflow.next("wait", from: \.jobs, within: limit)?.body
                } else {
                    first = try await workflow.next("wait", from: \.jobs).body
                }
                try await workflow.step("end") { log.record(first ?? "nothing") }
            }
        }
        let end = try await WorkflowHarness { Lab($0, script(.seconds(60))) }.run { node -> [String] in
            try await node.create("lab", "a", input: #"{"start":0}"#)
            _ = try await node.settle("lab", "a")
            try node.deploy(Lab(node.effects, script(nil)))
            node.clock.advance(by: .seconds(600))
            _ = try await node.settle("lab", "a")
            try await node.send("lab", "a", "jobs", "\"go\"")
            return [try await node.settle("lab", "a").status] + node.effects.distinctNames
        }.observation
        #expect(end == ["completed", "go"])
    }

    @Test("W70: a run continues past an operation that is marked as removed")
    func runSkipsRemovedOperation() async throws {
        #expect(
            try await effects(of: Self.scriptWithRemovedStep, after: Self.originalScript) == [
                "completed", "first", "second", "last",
            ])
        #expect(
            try await effects(of: Self.scriptWithRemovedStep, after: Self.scriptWithRemovedStep) == [
                "completed", "first", "last",
            ])
    }

    @Test("W70: code that is older than a run's recorded version stalls the run")
    func olderCodeStallsRun() async throws {
        let (end, _, _) = try await WorkflowHarness { Lab($0, Self.scriptWithAddedSteps) }.run(.live) {
            node in
            try await node.create("lab", "a", input: #"{"start":0}"#)
            _ = try await node.settle("lab", "a")
            try node.deploy(
                Lab(node.effects) { workflow, log in
                    try await workflow.step("first") { log.record("first") }
                    _ = try await workflow.version("checks", latest: 1)
                })
            return try await node.settle("lab", "a")
        }
        #expect(end.status == "stalled" && end.reason.contains("version 2 of \"checks\""), "\(end)")
    }

    // MARK: Compatibility checks before deployment

    struct Release: Sendable, CustomTestStringConvertible {
        var testDescription: String
        /// A part of the expected incompatibility message; nil if the release is compatible.
        var mismatch: String?
        var code: LabActor.Script
    }

    static let releases = [
        Release(testDescription: "the same", code: originalScript),
        Release(testDescription: "with gates", code: scriptWithAddedSteps),
        Release(testDescription: "shorter", code: scriptWithRemovedStep),
        Release(testDescription: "with errors of its own") { workflow, log in
            try await workflow.step("first") { log.record("first") }
            try await workflow.step("second") { log.record("second") }
            do { _ = try await workflow.next("wait", from: \.jobs) } catch { throw Oops("around \(error)") }
        },
        Release(testDescription: "without its second step", mismatch: "step second") { workflow, log in
            try await workflow.step("first") { log.record("first") }
            _ = try await workflow.next("wait", from: \.jobs)
        },
        Release(testDescription: "with an error", mismatch: "of the new release") { workflow, log in
            try await workflow.step("first") { log.record("first") }
            try await workflow.step("second") { log.record("second") }
            throw Oops("of the new release")
        },
    ]

    @Test(
        "W72: a replay check reports incompatible code without running any step",
        arguments: releases)
    func replayCheckFindsMismatches(release: Release) async throws {
        let (saved, _, _) = try await WorkflowHarness { Lab($0, Self.originalScript) }.run(.live) { node in
            try await node.create("lab", "a", input: #"{"start":0}"#)
            _ = try await node.settle("lab", "a")
            guard case .document(let saved) = try await node.perform("lab", "a", .read(ReadSavedRun())) else {
                return ""
            }
            return saved.text
        }
        let log = EffectLog()
        let kinds = try RegistryReader.kinds(of: Lab(log, release.code))
        let found = try await ReplayChecker.mismatch(of: ActorCopy(savedRun: saved), for: kinds)
        if let mismatch = release.mismatch {
            #expect(found?.contains(mismatch) ?? false, "\(found ?? "it fits")")
        } else {
            #expect(found == nil)
        }
        #expect(log.entries.isEmpty)
    }
}
