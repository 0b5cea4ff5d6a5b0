import ApusBase
import CApusTraps
import Foundation
import Logging
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("Attributing exits to actors")
struct ExitSuspectsTests {
    private static let second: UInt64 = 1_000_000

    /// Restarts a modelled node until an actor has enough strikes, or for 30 exits. Every actor asks to run
    /// once a second, in random order, and the culprit traps on another thread as soon as it runs.
    private func exitsUntilQuarantine(
        of culprit: ExitMark, among actors: [ExitMark: ExitEvidence.Activity], _ random: inout SplitMix64
    ) -> (exits: Int, history: ExitSuspects) {
        var history = ExitSuspects()
        var now = Self.second
        for exits in 0..<30 {
            if history.strikes.values.contains(where: { $0.count >= ExitSuspects.strikesMax }) {
                return (exits, history)
            }
            var queue = SuspectQueue(history, processStart: now)
            var active = [ExitMark: ExitEvidence.Activity]()
            while active[culprit] == nil {
                now += Self.second
                for mark in actors.keys.sorted().shuffled(using: &random)
                where queue.admit(mark, now: now) { active[mark] = actors[mark] }
            }
            history.add(
                ExitEvidence(cause: .foreignThread, time: now, actors: active, trial: queue.trial),
                now: now)
        }
        return (30, history)
    }

    @Test("D55: retrying suspects one at a time quarantines the culprit and no other actor")
    func onlyCulpritIsQuarantined() {
        for seed in 0..<300 as Range<UInt64> {
            var random = SplitMix64(seed: seed)
            var actors: [ExitMark: ExitEvidence.Activity] = [:]
            let count = seed < 2 ? 512 : UInt64.random(in: 1...(seed < 20 ? 64 : 8), using: &random)
            for number in 1...count {
                actors[number << 2] = [.returned, .suspended, .running, .blocking].randomElement(
                    using: &random)
            }
            let (exits, history) = exitsUntilQuarantine(of: 4, among: actors, &random)
            let quarantined = history.strikes.filter { $0.value.count >= ExitSuspects.strikesMax }
            #expect(Array(quarantined.keys) == [4], "seed \(seed)")
            #expect(exits <= (count <= 8 ? 3 : count <= 64 ? 4 : 5), "seed \(seed): \(exits) exits")
        }
    }

    @Test("D55: SIGKILL blames no actor that is computing, waiting or only sometimes in a turn")
    func ordinaryKillsBlameNoActor() {
        var history = ExitSuspects()
        for time in 1...100 as ClosedRange<UInt64> {
            let actors: [ExitMark: ExitEvidence.Activity] = [
                4: .blocking, 8: .suspended, 12: time % 8 == 0 ? .returned : .running,
            ]
            history.add(ExitEvidence(cause: .unknown, time: time, actors: actors), now: time)
            #expect(history.strikes.isEmpty && history.suspects.isEmpty)
        }
    }

    @Test("Ten unexplained exits in short calls of one actor quarantine it")
    func repeatedUnexplainedExitsCount() {
        var history = ExitSuspects()
        let counts = (1...10).map { _ in
            history.add(ExitEvidence(cause: .unknown, time: 1, actors: [4: .running]), now: 1)
            return history.strikes[4]?.count ?? 0
        }
        #expect(counts == [0, 0, 0, 0, 0, 0, 0, 0, 1, 2])
    }

    @Test("D55: on a busy node, ten exits in a row during one suspect's retries quarantine only that suspect")
    func culpritIsFoundBesideNewActors() {
        for seed in 0..<50 as Range<UInt64> {
            var random = SplitMix64(seed: seed)
            var history = ExitSuspects()
            var now = Self.second
            var actors = [4, 8, 12] as [ExitMark]
            var exits = 0
            while history.strikes[4]?.count != ExitSuspects.strikesMax, exits < 30 {
                var queue = SuspectQueue(history, processStart: now)
                var active = [ExitMark: ExitEvidence.Activity]()
                while active[4] == nil {
                    now += Self.second
                    for mark in actors.shuffled(using: &random)
                    where queue.admit(mark, now: now) {
                        active[mark] = .suspended
                    }
                }
                // An actor that has never been a suspect is in a step at every exit.
                actors.append(ExitMark(actors.count + 1) << 2)
                active[ExitMark(actors.count) << 2] = .suspended
                history.add(
                    ExitEvidence(cause: .foreignThread, time: now, actors: active, trial: queue.trial),
                    now: now)
                exits += 1
            }
            #expect(Array(history.strikes.keys) == [4] && exits == 11, "seed \(seed): \(exits) exits")
        }
    }

    @Test("After two unexplained exits in one long call, --pause applies, but the actor gets no strike")
    func repeatedKillsEnablePause() {
        var history = ExitSuspects()
        let expectations = (1...3).map { _ in
            history.add(ExitEvidence(cause: .unknown, time: 1, actors: [4: .blocking]), now: 1)
            return history.expectsAnotherExit
        }
        #expect(expectations == [false, true, true] && history.strikes.isEmpty)
    }

    @Test("Direct evidence blames only its actor, and expires after an hour")
    func directEvidenceExpires() {
        var history = ExitSuspects()
        history.add(ExitEvidence(cause: .actor(4, reason: "r"), time: 1, actors: [8: .blocking]), now: 1)
        #expect(Array(history.strikes.keys) == [4] && history.suspects.isEmpty && history.culprit == 4)
        history.add(ExitEvidence(cause: .unknown, time: 0, actors: [:]), now: 3_601 * Self.second)
        #expect(history == ExitSuspects())
    }

    @Test("No suspect waits once the process has run for 30 seconds")
    func isolationIsBounded() {
        var history = ExitSuspects()
        let actors = Dictionary(
            uniqueKeysWithValues: (1...200).map { (ExitMark($0 << 2), ExitEvidence.Activity.running) })
        history.add(ExitEvidence(cause: .lowMemory, time: 1, actors: actors), now: 1)
        var queue = SuspectQueue(history, processStart: 0)
        var lateQueue = queue
        let counts = [0, 2, 4, 30].map { seconds in
            actors.keys.count { queue.admit($0, now: seconds * Self.second) }
        }
        #expect(counts == [0, 25, 25, 200])
        let admittedCount = actors.keys.count { lateQueue.admit($0, now: 30 * Self.second) }
        #expect(admittedCount == 200 && lateQueue.trial.count == 200)
    }

    @Test("D55: a waiting run gets no strike for exits that changing actors cause, even during its trials")
    func waitingRunIsNotBlamed() {
        var random = SplitMix64(seed: 1)
        var history = ExitSuspects()
        for time in 2...500 as ClosedRange<UInt64> {
            let isOnTrial = time % 8 != 0 && Bool.random(using: &random)
            let exit = ExitEvidence(
                cause: .foreignThread, time: time, actors: [4: .suspended, time << 2: .returned],
                trial: isOnTrial ? [4] : [])
            history.add(exit, now: time)
            #expect(history.strikes.isEmpty)
        }
    }

    @Test("D55: the only active actor is quarantined even if its exits come long after its trials")
    func lateCulpritIsQuarantined() {
        var history = ExitSuspects()
        for time in 1...10 as ClosedRange<UInt64> {
            history.add(ExitEvidence(cause: .lowMemory, time: time, actors: [4: .suspended]), now: time)
        }
        #expect(history.strikes[4]?.count == ExitSuspects.strikesMax)
    }

    @Test("D55: an actor that first runs a minute after each start is quarantined on a busy node")
    func scheduledCulpritIsQuarantined() {
        var history = ExitSuspects()
        for minute in 1...11 as ClosedRange<UInt64> {
            let now = minute * 60 * Self.second
            var queue = SuspectQueue(history, processStart: now - 60 * Self.second)
            let isAdmitted = queue.admit(4, now: now)
            #expect(isAdmitted)
            let exit = ExitEvidence(
                cause: .foreignThread, time: now, actors: [4: .returned, 8: .suspended], trial: queue.trial)
            history.add(exit, now: now)
        }
        #expect(history.strikes.mapValues(\.count) == [4: ExitSuspects.strikesMax])
    }

    @Test(
        "D55: code that outlasts its trials and exhausts memory is quarantined, unless another always runs",
        arguments: [false, true])
    func slowAllocatorIsQuarantined(isAmbiguous: Bool) {
        var history = ExitSuspects()
        for time in 11...20 as ClosedRange<UInt64> {
            let actors: [ExitMark: ExitEvidence.Activity] = [
                4: .blocking, 8: isAmbiguous ? .blocking : .suspended, time << 2: .running,
            ]
            history.add(ExitEvidence(cause: .lowMemory, time: time, actors: actors), now: time)
        }
        #expect(history.strikes.mapValues(\.count) == (isAmbiguous ? [:] : [4: ExitSuspects.strikesMax]))
    }

    @Test("The ledger file carries evidence to the next process, and damage to it blames no actor")
    func ledgerSurvivesItsProcess() throws {
        let directory = NSTemporaryDirectory() + "apus-ledger-\(UUID())"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func open() throws -> ExitLedger {
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            return try #require(ExitLedger(directory: directory, ownsProcess: false, logger: logger))
        }
        try open().note(.exitCall, 4, reason: String(repeating: "é", count: 1_000))
        #expect(try open().strikes(of: 4).map(\.reason) == [String(repeating: "é", count: 239)])
        let url = URL(fileURLWithPath: directory + "/running")
        let bytes = try Data(contentsOf: url)
        try open().removeStrikes(of: 4)
        #expect(try open().strikes(of: 4).isEmpty)
        for count in [0, 100, bytes.count - 1] {
            try bytes.prefix(count).write(to: url)
            #expect(try open().history == ExitSuspects())
        }
        try bytes.write(to: url)
        let last = try open()
        #expect(last.strikes(of: 4).count == 1)
        last.close()
        #expect(try open().history == ExitSuspects())
    }
}
