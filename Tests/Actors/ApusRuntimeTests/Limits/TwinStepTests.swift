#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestTiers
import Testing

@testable import ApusTesting
@testable import ApusWorkflowCore
@testable import WorkflowTrials

@Suite("A remote step and its local twin", .systemTier, .timeLimit(.minutes(10)))
struct TwinStepTests {
    enum Event: CaseIterable {
        case pause, park, cancel, rollBack, restart, rewind, rewindEarlier, previewRewind, retryNow, recover
        case destroy, loseRace, failOver, restoreCluster, restoreActor
        case changeTask, changeInput, makeLocal, removeStep, deployAndRevert, deployPaused
    }

    enum Stage: CaseIterable {
        case waitingForLimit, waitingForWorker, running, failed, runningAgain, completed
    }

    /// The quick tier covers only a running job of a hibernated run.
    private static let stages: [Stage] = TestTier.choose(quick: [.running], system: Stage.allCases)
    private static let hibernations: [Bool] = TestTier.choose(quick: [true], system: [false, true])

    @Test("W120: a remote step ends as a local step does", arguments: Event.allCases, stages)
    func remoteStepEndsAsLocalStep(event: Event, stage: Stage) async throws {
        for hibernates in Self.hibernations {
            for retries in stage == .runningAgain ? [3] : [0, 3] {
                var code = TwinCode(isRemote: false, retries: retries, isInRace: event == .loseRace)
                let local = try await observe(code, event, at: stage, hibernates: hibernates)
                code.isRemote = true
                let remote = try await observe(code, event, at: stage, hibernates: hibernates)
                #expect(remote == local, "hibernates: \(hibernates), retries: \(retries)")
            }
        }
    }

    @Test("W120: a changed input restarts a job that has not stored its input", arguments: stages, [0, 3])
    func changedInputRestartsOlderJobs(stage: Stage, retries: Int) async throws {
        guard stage != .runningAgain || retries > 0 else { return }
        var code = TwinCode(isRemote: false, retries: retries, isInRace: false)
        let local = try await observe(code, .changeInput, at: stage, hibernates: true, storesInput: false)
        code.isRemote = true
        #expect(
            try await observe(code, .changeInput, at: stage, hibernates: true, storesInput: false) == local)
    }

    @Test("W120: removing the retries does not accept the result of an input that was not stored")
    func removedRetriesKeepNoOldInput() async throws {
        let code = TwinCode(isRemote: true, retries: 3, isInRace: false)
        let attempts = TwinAttempts()
        let status: String = try await runLive(code.script(attempts)) { node in
            let run = TwinRun(node, code: code, attempts: attempts)
            try await reach(.running, in: run)
            try await run.restart { node.crash() }
            try removeJobInputs(from: node.store)
            try await run.deploy { code in
                code.input = "large"
                code.retries = 0
            }
            try await run.finish()
            return try await node.describe("lab", "a").status
        }
        #expect(status == "failed")
    }

    private func observe(
        _ code: TwinCode, _ event: Event, at stage: Stage, hibernates: Bool, storesInput: Bool = true
    ) async throws -> [String] {
        let attempts = TwinAttempts()
        return try await runLive(code.script(attempts)) { node in
            node.configure { $0.idleOverride = .seconds(1) }
            node.crash()
            let run = TwinRun(node, code: code, attempts: attempts)
            try await reach(stage, in: run)
            try await run.settle(seconds: hibernates ? 3 : 0)
            if code.isRemote, hibernates { #expect(try await !node.describe("lab", "a").isAwake) }
            if !storesInput { try removeJobInputs(from: node.store) }
            try await apply(event, to: run, at: stage, storesInput: storesInput)
            try await run.finish()
            return run.observations
        }
    }

    private func reach(_ stage: Stage, in run: TwinRun) async throws {
        // A local step needs no worker, so it waits for its limit instead.
        let holdsLimit = stage == .waitingForWorker && run.code.isRemote
        if !holdsLimit { try await run.node.override(#"{"concurrency":0}"#) }
        try await run.node.create("lab", "a", input: #"{"start":0}"#)
        if stage == .waitingForLimit || stage == .waitingForWorker { return }
        try await run.startAttempt()
        if stage != .running { try await run.endAttempts(succeeding: stage == .completed) }
        if stage == .runningAgain {
            try await run.send(.retryNow)
            try await run.settle(seconds: 1)
            try await run.startAttempt()
        }
        // Hold back the next attempt of either twin until the event is over.
        try await run.node.override(#"{"concurrency":0}"#)
    }

    private func apply(_ event: Event, to run: TwinRun, at stage: Stage, storesInput: Bool) async throws {
        let node = run.node
        switch event {
        case .pause: try await run.send(.pause(reason: ""), .resume)
        case .park: try await run.send(.park(reason: ""), .release)
        case .cancel: try await run.send(.cancel(rollback: false))
        case .rollBack: try await run.send(.cancel(rollback: true))
        case .restart: try await run.send(.restart())
        case .rewind: try await run.send(.rewind(to: "work"))
        case .rewindEarlier: try await run.send(.rewind(to: "before"))
        case .previewRewind: try await run.send(.rewind(to: "before", isPreview: true))
        case .retryNow: try await run.send(.retryNow)
        case .recover: try await run.send(.recover)
        case .destroy:
            _ = try await node.perform("lab", "a", .destroy)
            try await node.create()
        case .loseRace: _ = try await node.errorCode("lab", "a", .send(queue: "numbers", body: Payload("1")))
        // A job outlasts its node, so it ends like a local step that is not disturbed.
        case .failOver: if run.code.isRemote { try await run.restart { node.crash() } }
        case .restoreCluster: try await run.restore(node.store.reopened())
        case .restoreActor: try await restoreActor(of: run)
        case .changeTask: try await run.deploy { $0.task = "render-2" }
        // A job keeps its input, so it also ends like a local step that is not disturbed.
        case .changeInput where keepsInput(run, at: stage, storesInput: storesInput) && !run.code.isRemote:
            break
        case .changeInput: try await run.deploy { $0.input = "large" }
        case .makeLocal: try await run.deploy { $0.isRemote = false }
        case .removeStep: try await run.deploy { $0.removesStep = true }
        case .deployAndRevert:
            try await run.deploy { $0.diverges = true }
            try await run.deploy { $0.diverges = false }
        case .deployPaused:
            try await run.deploy(pausing: ["lab"]) { _ in }
            _ = try await node.call("lab", "a", "add", "0")
            try await run.send(.resume)
        }
    }

    /// Leaves only the hash of each job's input, as in data from before format version 7.
    private func removeJobInputs(from store: MemoryStore) throws {
        try store.rewriteItems(in: .history) { bytes in
            var entry = try HistoryEntry.decode(bytes)
            guard case .step(let state, let attempts, var log, let startedAt) = entry.operation else {
                return bytes
            }
            log.origin?.input = nil
            entry.operation = .step(state, attempts: attempts, log: log, startedAt: startedAt)
            return entry.encoded()
        }
    }

    private func keepsInput(_ run: TwinRun, at stage: Stage, storesInput: Bool) -> Bool {
        guard storesInput else { return stage == .running && run.code.retries == 0 }
        return [.running, .failed, .runningAgain].contains(stage)
    }

    /// Saves the actor, starts another attempt, and restores the saved data.
    private func restoreActor(of run: TwinRun) async throws {
        try await run.send(.park(reason: ""))
        var pieces: [String] = []
        for number in UInt64(0)..<10 {
            let reply = try await run.node.perform("lab", "a", .steer(Steering(.readImage(piece: number))))
            let piece = try #require(SteeringOutcome(reply.blobOutput)).detail
            let chunk = try ActorImage.decode(#require(Base64.decode(piece)))
            pieces.append(chunk.piece(for: .data))
            if chunk.isLast { break }
        }
        try await run.send(.release)
        try await run.startAttempt()
        try await run.send(.park(reason: ""))
        for piece in pieces { try await run.send(.restore(piece: piece, source: "test")) }
        try await run.send(.release)
    }
}
#endif
