import ApusBase
import Testing

@testable import ApusWorkflowCore

/// Follows a remote step through its states, and compares each entry with its released encoding.
@Suite("The entries of leased attempts")
struct LeasedAttemptTests {
    enum Ending: CaseIterable { case success, failure, loss }

    private static let failure: FailureRecord = FailureRecord(type: "T", message: "m")
    /// A lease to the worker "w" at time 3.
    private static let leaseBytes: [UInt8] = [3, 3, 18] + Array("leased to a worker".utf8) + [1, 119]
    /// The failure of that attempt at time 5, followed by the checkpoint `7`.
    private static let failureBytes: [UInt8] = [3, 5, 1, 84, 1, 109, 1, 1, 55]

    private func open(in run: inout RunCore) throws -> RunCore.Ticket {
        let (node, recorded) = try run.history.visit(.name("s"), kind: .step, in: .root)
        return run.open(remote: node, in: .root, retry: .default, recorded: recorded)
    }

    private func expectEntry(of run: borrowing RunCore, version: UInt8, endsWith parts: [UInt8]...) throws {
        run.assertInvariants()
        let entry = run.history.entries[0]
        let tail = Array(parts.joined())
        #expect(entry.encoded().first == version)
        #expect(Array(entry.encoded().suffix(tail.count)) == tail)
        #expect(try HistoryEntry.decode(entry.encoded()) == entry)
    }

    @Test("A lease, its checkpoint and its end have golden bytes", arguments: Ending.allCases, [false, true])
    func leaseHasGoldenBytes(ending: Ending, hibernates: Bool) throws {
        var run = RunCoreTests.run()
        var ticket = try open(in: &run)
        _ = run.lease(ticket, to: "w", at: Timestamp(rawValue: 3))
        try expectEntry(of: run, version: 4, endsWith: [1, 3, 1], Self.leaseBytes, [1, 3, 1])
        if hibernates {
            run = RunCoreTests.run(run.history.entries)
            ticket = try open(in: &run)
        }
        _ = run.checkpoint(ticket, json: [55], at: Timestamp(rawValue: 4))
        try expectEntry(of: run, version: 13, endsWith: [1, 3, 1], Self.leaseBytes, [1, 1, 55], [1, 4, 1])
        let end = Timestamp(rawValue: 5)
        switch ending {
        case .success:
            run.endLease(ticket, isSuccess: true)
            _ = run.end(ticket, as: .completed(value: [56]), at: end)
            try expectEntry(of: run, version: 1, endsWith: [1, 3, 0], [0, 1, 56])
        case .failure:
            run.endLease(ticket, isSuccess: false)
            _ = run.fail(ticket, with: Self.failure, after: .microseconds(2), chance: { 0 }, at: end)
            try expectEntry(of: run, version: 13, endsWith: [1, 3, 1], Self.failureBytes, [1, 7, 0])
        case .loss:
            _ = run.loseLease(ticket, with: Self.failure, at: end)
            try expectEntry(of: run, version: 13, endsWith: [1, 3, 1], Self.failureBytes, [1, 5, 1])
        }
    }

    @Test("The origin of a job and the details of its failure have golden bytes")
    func originHasGoldenBytes() throws {
        var run = RunCoreTests.run()
        let ticket = try open(in: &run)
        let origin = JobOrigin(task: "t", inputHash: 9, isSingleAttempt: false, worker: "w")
        let originBytes: [UInt8] = [1, 1, 116, 9, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 119]
        _ = run.lease(ticket, to: "w", origin: origin, at: Timestamp(rawValue: 3))
        try expectEntry(of: run, version: 14, endsWith: Self.leaseBytes, [0, 0], originBytes, [1, 3, 1])
        run.endLease(ticket, isSuccess: false)
        _ = run.fail(
            ticket, with: Self.failure, after: .zero, traceback: "b", chance: { 0 },
            at: Timestamp(rawValue: 5))
        let jobBytes: [UInt8] = [1, 1, 116, 1, 119, 1, 1, 98, 0]
        try expectEntry(of: run, version: 14, endsWith: [1, 109, 0], jobBytes, originBytes, [1, 5, 0])
    }

    @Test("A checkpoint survives a deploy that ends its lease without a failed attempt")
    func checkpointSurvivesWithoutFailures() throws {
        let log = AttemptLog(failures: [], checkpoint: [55])
        let states: [StepState] = [
            .started, .retrying(at: 5, interruptions: 1), .failed(Self.failure, timedOut: false),
        ]
        for state in states {
            let entry = HistoryEntry(
                sequence: 1, path: HistoryPath([.name("s")]), recordedAt: 5,
                operation: .step(state, attempts: 1, log: log, startedAt: 3))
            #expect(try HistoryEntry.decode(entry.encoded()) == entry)
        }
    }

    @Test("A new checkpoint postpones suspicion and failure, but not indefinitely", arguments: 1...21)
    func progressPostponesSuspicion(lastProgress: Int) throws {
        var run = RunCoreTests.run()
        var ticket = try open(in: &run)
        let time = Timestamp(rawValue: 3)
        let origin = JobOrigin(task: "t", inputHash: 9, isSingleAttempt: false, worker: "w")
        let loss = FailureRecord(type: FailureRecord.workerLost, message: "m")
        for attempt in 1...20 {
            _ = run.lease(ticket, to: "w", origin: origin, at: time)
            // Only the last checkpoint of an attempt counts.
            _ = run.checkpoint(ticket, json: [48], at: time)
            _ = run.checkpoint(ticket, json: Array("\(min(attempt, lastProgress))".utf8), at: time)
            if case .fail? = run.loseLease(ticket, with: loss, at: time) {
                #expect(attempt == min(lastProgress + 9, 20))
                return
            }
            run = RunCoreTests.run(try run.history.entries.map { try HistoryEntry.decode($0.encoded()) })
            ticket = try open(in: &run)
            let isSuspect: Bool = run.isSuspect(ticket)
            #expect(isSuspect == (attempt >= min(lastProgress + 2, 8)))
        }
        Issue.record("the step has not failed")
    }

    @Test("A lease replaces the oldest failure of a full entry")
    func leaseFitsInFullEntry() throws {
        var run = RunCoreTests.run()
        let ticket = try open(in: &run)
        let time = Timestamp(rawValue: 3)
        for losses in UInt8(0)...25 {
            _ = run.lease(ticket, to: "w", at: time)
            try expectEntry(of: run, version: 4, endsWith: Self.leaseBytes, [1, 3, losses + 1])
            _ = run.loseLease(ticket, with: Self.failure, at: time)
        }
    }
}
